//! Which records a share group may leave unfinished in a healed cluster (X19 and X47).

use std::collections::BTreeSet;

use broker_core::record::Offset;
use broker_core::share::{RecordState, SharePolicy};

use super::each;
use super::order::Keys;
use super::violation::BrokenInvariant;
use crate::full::marks::Mark;
use crate::invariant::Invariant::{X19, X47};

/// No history lasts until this wall time.
pub(super) const NEVER_MS: i64 = 24 * 3_600_000;

/// The records of a group that are held, or delayed until next week.
#[derive(Default)]
pub(super) struct Leftovers {
    stuck: BTreeSet<Offset>,
    /// How many count against the limit on delayed records, and how many of those have never failed.
    delayed: u32,
    scheduled: u32,
    /// How many count against the limit on records in backoff.
    in_backoff: u32,
    /// How many other records have come due after a delay, and are unfinished. Only a blocked record stays so.
    overdue: u32,
}

/// The most records that a group delays by their timestamps.
fn delay_capacity(policy: &SharePolicy) -> u32 {
    policy.max_delayed_records + policy.max_delayed_records / 100
}

fn backoff_limit(policy: &SharePolicy) -> u32 {
    policy.local.max_backoff_records.unwrap_or(policy.max_delayed_records)
}

/// With this many delayed records, a group does not even read the records that are due.
pub(super) fn most_delayed(policy: &SharePolicy) -> u32 {
    delay_capacity(policy) + backoff_limit(policy)
}

impl Leftovers {
    pub(super) fn of(keys: &Keys<'_>) -> Self {
        let mut all = Self::default();

        for (offset, state) in keys.tally.states().filter(|(at, _)| *at >= keys.records.offsets().start) {
            match state {
                RecordState::Delayed(delay) | RecordState::Deferred(delay) if delay.due_ms > NEVER_MS => {
                    all.stuck.insert(offset);
                    all.delayed += 1;
                    all.scheduled += u32::from(delay.failures == 0);
                    all.in_backoff +=
                        u32::from(delay.failures > 0 && matches!(state, RecordState::Delayed(_)));
                }
                RecordState::Delayed(_) | RecordState::Deferred(_) => all.overdue += 1,
                RecordState::Held(_) => {
                    all.stuck.insert(offset);
                    all.in_backoff += 1;
                }
                _ => {}
            }
        }
        all
    }

    /// Checks that all other records are finished, unless the leftovers block them or a limit keeps them unread.
    /// `is_far` says whether a record's timestamp schedules it for next week. Returns the rare path that was reached.
    pub(super) fn check(
        &self,
        keys: &Keys<'_>,
        is_far: impl Fn(Offset) -> bool,
    ) -> Result<Option<Mark>, BrokenInvariant> {
        let Keys { policy, tally, records } = *keys;
        let stop = self.stop(keys, &is_far);
        let readable = tally.start..stop.unwrap_or(records.offsets().end);

        let most_blocked = policy.local.max_blocked_ranges + self.scheduled.min(delay_capacity(&policy));
        let blocked = match policy.local.is_ordered {
            true => keys.blocked_by(&self.stuck, readable.clone(), most_blocked),
            false => BTreeSet::new(),
        };

        let is_left =
            |at: &Offset| !tally.is_finished(*at) && !self.stuck.contains(at) && !blocked.contains(at);
        if let Some(offset) = each(&readable).find(is_left) {
            let state = tally.state(offset);
            let waits = !matches!(state, RecordState::Archiving(_)) && !tally.locks.contains_key(&offset);
            let Self { delayed, in_backoff, .. } = self;
            return Err((
                if waits && *delayed > 0 { X47 } else { X19 },
                format!(
                    "has {state:?} for offset {offset} of {:?}, beside {delayed} jobs of next week and {in_backoff} \
                     in backoff or held",
                    records.offsets()
                ),
            ));
        }

        let first_far = self.stuck.iter().find(|at| is_far(**at));
        let has_passed = first_far.is_some_and(|first| {
            tally
                .states()
                .any(|(at, state)| at > *first && *state == RecordState::Settled && !keys.is_gone(at))
        });
        Ok(stop.map(|_| Mark::DelayBoundReached).or(has_passed.then_some(Mark::DuePassedScheduled)))
    }

    /// The offset at which a limit on delayed records may stop the group.
    fn stop(&self, keys: &Keys<'_>, is_far: impl Fn(Offset) -> bool) -> Option<Offset> {
        let Keys { policy, tally, records } = *keys;
        let overdue = if policy.local.is_ordered { self.overdue } else { 0 };
        let load = self.delayed + overdue.saturating_sub(policy.local.max_blocked_ranges);

        if self.in_backoff >= backoff_limit(&policy) || load >= most_delayed(&policy) {
            Some(tally.end())
        } else if load >= delay_capacity(&policy) {
            let unread = tally.end().max(records.offsets().start)..records.offsets().end;
            each(&unread).find(|at| !tally.is_finished(*at) && is_far(*at))
        } else {
            None
        }
    }
}
