//! Lists the unfinished records of a group for an operator, and finds the oldest.

use std::ops::Range;

use super::Queue;
use crate::record::Offset;
use crate::service::share::{Earliest, JobQuery, JobRange, JobState, KeyBacklog, LISTED_KEYS};
use crate::share::delays::{Among, Wait};
use crate::share::ledger::{ALL, overlap};
use crate::share::moment::{Moment, later};

/// A search for the oldest record passes at most this many ranges.
const SEARCHED_RANGES_MAX: usize = 20_000;

/// The candidates for the record that has been due for the longest time.
#[derive(Debug, Default)]
pub(in crate::share) struct Oldest {
    /// Records whose timestamps say when they became due.
    pub(in crate::share) offsets: Vec<Offset>,
    /// When a delayed record became due.
    pub(in crate::share) due_ms: Option<i64>,
}

impl Queue {
    /// The first `most` ranges of unfinished records among these offsets that may match a query. If no waiting
    /// record matches, the [unread records](Self::list_unread) are left out.
    pub(in crate::share) fn unfinished(
        &self,
        now: Moment,
        wanted: &Range<Offset>,
        most: usize,
        query: &JobQuery,
    ) -> Vec<JobRange> {
        let searched: Box<dyn Iterator<Item = Range<Offset>>> = match (query.key, &self.order) {
            (Some(key), Some(order)) => Box::new(order.possible_ranges_of(key)),
            _ => Box::new(std::iter::once(ALL)),
        };

        let searched =
            searched.map(|offsets| overlap(&offsets, wanted)).filter(|offsets| !offsets.is_empty());
        searched.flat_map(|offsets| self.list(now, &offsets, most, query)).take(most).collect()
    }

    /// The records among these offsets that the group has not read.
    pub(in crate::share) fn list_unread(&self, offsets: Range<Offset>) -> impl Iterator<Item = JobRange> {
        self.unread(offsets).map(|offsets| job(&offsets, None, 0))
    }

    /// The last reasons for the failures of up to `most` ranges among these offsets.
    pub(in crate::share) fn reasons(&self, wanted: &Range<Offset>, most: usize) -> Vec<(Range<i64>, String)> {
        let failed = self.reasons.overlapping(wanted).filter(|(offsets, _)| !self.held.overlaps(offsets));
        let failed = failed.map(|(offsets, reason)| (offsets, reason.as_str()));
        let held =
            self.held.overlapping(wanted).filter_map(|(offsets, cause)| Some((offsets, cause.reason()?)));

        let mut all: Vec<_> = failed.take(most).chain(held.take(most)).collect();
        all.sort_unstable_by_key(|(offsets, _)| offsets.start);
        all.into_iter().take(most).map(|(offsets, reason)| (numbers(offsets), reason.to_owned())).collect()
    }

    /// The held keys, and then the keys with the most blocked records.
    pub(in crate::share) fn largest_backlogs(&self, now: Moment) -> Vec<KeyBacklog> {
        let Some(order) = &self.order else { return Vec::new() };
        let held = self.held.iter().flat_map(|(offsets, _)| order.keys.keys_within(offsets.clone()));

        let backlog = |(key, blocked, first): (String, u64, Offset)| {
            let first = self.list(now, &(first..first.plus(1)), 1, &JobQuery::default()).pop();
            KeyBacklog { key, blocked, first }
        };
        order.keys.largest_backlogs(held.collect(), LISTED_KEYS).into_iter().map(backlog).collect()
    }

    /// Where to look for the oldest record that waits for a worker. A record that an operator has made due has a
    /// timestamp in the future, so the first waiting record is not enough.
    pub(in crate::share) fn oldest_waiting(&self) -> Oldest {
        let (waiting, unread, due_ms): (Box<dyn Iterator<Item = Range<Offset>>>, _, _) = match &self.order {
            Some(order) => {
                let due_ms =
                    order.ready.first().and_then(|first| self.overdue.get(first)).map(|it| it.due_ms);
                (Box::new(order.ready.ascending()), order.cursor, due_ms)
            }
            None => {
                let available = self.available.iter().map(|(offsets, _)| offsets.clone());
                (Box::new(available), self.unseen, self.overdue.next_due_ms())
            }
        };
        let unread =
            self.available.overlapping(unread..ALL.end).next().map(|(next, _)| next.start.max(unread));

        let mut waiting = waiting.take(SEARCHED_RANGES_MAX).peekable();
        let first = waiting.peek().map(|offsets| offsets.start);
        let untouched = waiting.find_map(|offsets| self.first_untouched(offsets));

        let mut offsets: Vec<_> = first.into_iter().chain(untouched.or(unread)).collect();
        offsets.dedup();
        Oldest { offsets, due_ms }
    }

    /// Where to look for the oldest record that is due but blocked.
    pub(in crate::share) fn oldest_blocked(&self) -> Oldest {
        let available =
            self.available.iter().take(if self.order.is_some() { SEARCHED_RANGES_MAX } else { 0 });
        let parts = available.flat_map(|(offsets, _)| self.split_by_blocker(offsets.clone()));
        let mut blocked = parts.filter(|(_, blocker)| blocker.is_some()).map(|(offsets, _)| offsets.start);
        let Some(first) = blocked.next() else { return Oldest::default() };

        match self.overdue.get(first) {
            Some(wait) => {
                let untouched = blocked.take(SEARCHED_RANGES_MAX).find(|at| self.overdue.get(*at).is_none());
                Oldest { offsets: untouched.into_iter().collect(), due_ms: Some(wait.due_ms) }
            }
            None => Oldest { offsets: vec![first], due_ms: None },
        }
    }

    /// The first of these available records that was never delayed, and never failed.
    fn first_untouched(&self, offsets: Range<Offset>) -> Option<Offset> {
        let mut next = offsets.start;
        for (overdue, _) in self.overdue.within(offsets.clone(), Among::All).take(SEARCHED_RANGES_MAX) {
            if overdue.start > next {
                break;
            }
            next = overdue.end;
        }
        (next < offsets.end && self.available.get(&next) == Some(&0)).then_some(next)
    }

    /// The first `most` ranges among these offsets that may match a query, whatever their keys.
    fn list(&self, now: Moment, wanted: &Range<Offset>, most: usize, query: &JobQuery) -> Vec<JobRange> {
        let mut all = Vec::new();
        let mut add = |ranges: &mut dyn Iterator<Item = JobRange>| {
            all.extend(ranges.filter(|range| !range.offsets.is_empty() && query.may_match(range)).take(most));
        };
        let plain =
            |offsets: &Range<Offset>, state, attempts| job(&overlap(offsets, wanted), Some(state), attempts);
        let unread = |offsets: &Range<Offset>| job(&overlap(offsets, wanted), None, 0);

        if query.admits(JobState::Waiting) || query.admits(JobState::Blocked) {
            add(&mut self.list_waiting(wanted.start..wanted.end.min(self.unseen)));
        }
        if let Some(Earliest { due_ms, offset, records }) = query.earliest {
            let from = (due_ms, Offset::new(offset.max(0)));
            let is_wanted = |wait| query.admits(state_of(wait));
            let earliest = self.delayed.earliest(wanted, from, records.min(Earliest::RECORDS_MAX), is_wanted);
            add(&mut earliest.into_iter().flat_map(|at| self.list_delayed(at..at.plus(1), Among::All)));
        } else if query.admits_delayed() {
            let among = if query.admits(JobState::Scheduled) { Among::All } else { Among::Failed };
            add(&mut self.list_delayed(wanted.clone(), among));
        }
        if query.admits(JobState::Waiting) {
            add(&mut self.list_unread(wanted.clone()));
        }
        add(&mut self.settling.scheduled().overlapping(wanted).map(unread));

        // A job runs until the end of its lock is committed.
        let ending = self.settling.overlapping(wanted).filter(|(_, deliveries)| **deliveries > 0);
        let locks = self.locks.overlapping(wanted);
        add(&mut ending.map(|(offsets, deliveries)| plain(offsets, JobState::Running, *deliveries)));
        add(&mut locks.map(|(offsets, lock)| JobRange {
            locked_until_ms: Some(later(now.wall_ms, lock.deadline.since(now.time))),
            ..plain(offsets, JobState::Running, lock.delivery_count)
        }));

        let exhausted = self.exhausted.overlapping(wanted);
        let archiving = self.archiving.overlapping(wanted);
        let held = self.held.overlapping(wanted);
        add(&mut exhausted.map(|(offsets, failures)| plain(offsets, JobState::Failing, *failures)));
        add(&mut archiving.map(|(offsets, cause)| plain(offsets, JobState::Failing, cause.deliveries())));
        add(&mut held.map(|(offsets, cause)| plain(offsets, JobState::Held, cause.deliveries())));

        all.sort_unstable_by_key(|range| range.offsets.start);
        all.truncate(most);
        all
    }

    fn list_waiting(&self, read: Range<Offset>) -> impl Iterator<Item = JobRange> {
        let available = self.available.overlapping(read.clone());
        available.flat_map(move |(offsets, &failures)| {
            self.split_by_blocker(overlap(offsets, &read)).map(move |(offsets, blocker)| {
                let state = if blocker.is_some() { JobState::Blocked } else { JobState::Waiting };
                JobRange { blocked_by: blocker.map(Offset::as_i64), ..job(&offsets, Some(state), failures) }
            })
        })
    }

    fn list_delayed(&self, wanted: Range<Offset>, among: Among) -> impl Iterator<Item = JobRange> {
        self.delayed.within(wanted, among).flat_map(|(offsets, wait)| {
            self.split_by_blocker(offsets).map(move |(offsets, blocker)| JobRange {
                due_ms: Some(wait.due_ms),
                blocked_by: blocker.map(Offset::as_i64),
                ..job(&offsets, Some(state_of(wait)), wait.failures)
            })
        })
    }
}

fn state_of(wait: Wait) -> JobState {
    if wait.failures == 0 { JobState::Scheduled } else { JobState::Retrying }
}

fn job(offsets: &Range<Offset>, state: Option<JobState>, attempts: u16) -> JobRange {
    JobRange {
        offsets: numbers(offsets),
        state,
        attempts,
        due_ms: None,
        locked_until_ms: None,
        blocked_by: None,
    }
}

fn numbers(offsets: &Range<Offset>) -> Range<i64> {
    offsets.start.as_i64()..offsets.end.as_i64()
}
