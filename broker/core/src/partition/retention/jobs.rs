//! What a queue's partition must keep beyond its retention: its unfinished jobs, and what a link has not copied.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::record::Offset;
use crate::share::{Ledger, Subscription};

/// A link that has been silent for this long may have ended for good.
const LINK_SILENCE_MAX: Duration = Duration::from_secs(3_600);

/// The first job that retention must keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// Every share group has finished the jobs before this offset. It may lie before the start of the log.
    pub offset: Offset,
    /// The number of a group that has not finished the job. `None` if no group reads the queue yet.
    pub group: Option<u64>,
}

impl Ledger {
    /// The first job that one of these groups has not finished. A group that has not begun since its last reset has
    /// finished nothing, and neither has a queue that has no group.
    pub fn first_unfinished(&self, groups: &[Subscription]) -> Unfinished {
        let of_group = |of: &Subscription| {
            let begun = self.group(of.group).filter(|ledger| ledger.reset() >= of.reset);
            Unfinished { offset: begun.map_or(Offset::ZERO, |ledger| ledger.start()), group: Some(of.group) }
        };
        let first = groups.iter().map(of_group).min_by_key(|unfinished| unfinished.offset);

        first.unwrap_or(Unfinished { offset: Offset::ZERO, group: None })
    }
}

/// How far the links have copied a partition, judging by their fetches from this replica. Not replicated.
#[derive(Debug, Default)]
pub struct LinkProgress(Mutex<Heard>);

#[derive(Debug, Default)]
struct Heard {
    /// The lowest offset that was fetched since the last look, which is that of the slowest link.
    lowest: Option<Offset>,
    /// The same at the last look that found a fetch, with the time of that look.
    last: Option<(Offset, Instant)>,
}

impl LinkProgress {
    /// A link fetches from this offset, so it has copied the earlier records.
    pub fn note_fetch(&self, from: Offset) {
        let lowest = &mut self.0.lock().lowest;
        *lowest = Some(lowest.map_or(from, |lowest| lowest.min(from)));
    }

    /// The first offset that a link still needs. `None` if no link has fetched lately.
    pub fn needs_from(&self, now: Instant) -> Option<Offset> {
        let heard = &mut *self.0.lock();
        heard.last = heard.lowest.take().map(|offset| (offset, now)).or(heard.last);

        heard.last.filter(|(_, at)| now.duration_since(*at) < LINK_SILENCE_MAX).map(|(offset, _)| offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::{Cause, Change, Delay, Outcome, Transition};

    const QUEUE: Subscription = Subscription { group: 7, reset: 1 };
    const OTHER: Subscription = Subscription { group: 8, reset: 1 };

    /// The queue's group has finished the jobs before offset 10, except that job 4 has this outcome.
    fn ledger_with(outcome: Outcome) -> Ledger {
        let records = |from, to, outcome| Transition::Records(Offset::new(from)..Offset::new(to), outcome);
        let transitions = [
            Transition::Begin(Offset::ZERO),
            records(0, 4, Outcome::Settled),
            records(4, 5, outcome),
            records(5, 10, Outcome::Settled),
        ];

        let mut ledger = Ledger::default();
        transitions.into_iter().for_each(|transition| ledger.apply(&Change { of: QUEUE, transition }));
        ledger
    }

    #[test]
    fn a_job_is_kept_in_every_state_but_the_final_ones() {
        let delay = Delay { failures: 1, due_ms: 100 };
        let cause = Cause::Rejected(1);
        let first = |outcome| ledger_with(outcome).first_unfinished(&[QUEUE]).offset.as_i64();

        let unfinished = [
            Outcome::Failed(1),
            Outcome::Delayed(delay),
            Outcome::Postponed(delay),
            Outcome::Held(cause.clone()),
            Outcome::Archiving(cause),
        ];
        assert_eq!(unfinished.map(first), [4; 5]);
        assert_eq!([Outcome::Settled, Outcome::Cancelled, Outcome::Archived].map(first), [10; 3]);
    }

    #[test]
    fn all_jobs_are_kept_for_a_group_that_is_missing_new_or_reset() {
        let ledger = ledger_with(Outcome::Settled);
        let all = |group| Unfinished { offset: Offset::ZERO, group };

        assert_eq!(ledger.first_unfinished(&[]), all(None));
        assert_eq!(ledger.first_unfinished(&[QUEUE, OTHER]), all(Some(8)));
        assert_eq!(ledger.first_unfinished(&[Subscription { reset: 2, ..QUEUE }]), all(Some(7)));
    }

    #[test]
    fn the_slowest_link_counts_until_it_has_been_silent_for_long() {
        let start = Instant::now();
        let links = LinkProgress::default();
        assert_eq!(links.needs_from(start), None);

        [9, 5, 12].into_iter().for_each(|offset| links.note_fetch(Offset::new(offset)));
        assert_eq!(links.needs_from(start), Some(Offset::new(5)));

        links.note_fetch(Offset::new(12));
        assert_eq!(links.needs_from(start), Some(Offset::new(12)));
        assert_eq!(links.needs_from(start + LINK_SILENCE_MAX / 2), Some(Offset::new(12)));
        assert_eq!(links.needs_from(start + LINK_SILENCE_MAX), None);
    }
}
