//! Moves a group's records forward to the state that they have in another cluster, by the ordinary outcomes.

use std::ops::Range;

use super::Queue;
use crate::record::Offset;
use crate::share::delays::Among;
use crate::share::examined::Examined;
use crate::share::ledger::{count, overlap};
use crate::share::portable::{QueueState, Stage};
use crate::share::settle::{Delay, DelayedJobs, Outcome};

/// An installation stops at this many ranges of unsettled records, or of changes. No group reaches that by itself.
const RANGES_MAX: usize = 600_000;
/// Each range that becomes due takes a pass over the delayed records. A later installation continues.
const DUE_RANGES_MAX: usize = 100;

impl Queue {
    /// Changes only records before `end` that wait for a worker or for their time.
    ///
    /// The outcomes ascend, because a new leader takes every record before a settled one as due unless it is delayed.
    pub(in crate::share) fn install(&mut self, state: &QueueState, end: Offset, wall_ms: i64) {
        for (offsets, stage) in state.ranges() {
            let offsets = Offset::new(offsets.start)..Offset::new(offsets.end).min(end);
            let unsettled =
                self.available.len() + self.settling.len() + self.delayed.totals().ranges as usize;
            if offsets.is_empty() || unsettled.max(self.transitions.len()) >= RANGES_MAX {
                break;
            }

            let outcome = self.outcome_of(stage, wall_ms);
            let due = self.available.overlapping(&offsets);
            let mut behind: Vec<_> = due
                .map(|(range, &failures)| (range.clone(), Delay { failures, due_ms: wall_ms }))
                .chain(
                    self.delayed
                        .within(offsets.clone(), Among::All)
                        .map(|(range, wait)| (range, wait.delay())),
                )
                .filter(|(_, known)| advances(&outcome, *known))
                .map(|(range, _)| overlap(&range, &offsets))
                .collect();
            behind.sort_unstable_by_key(|range| range.start);

            for range in behind {
                self.delayed.remove(&range);
                self.impose(range, outcome.clone());
            }
        }
        self.install_due(state);
    }

    /// Makes the delayed records due that an operator has made due in the other cluster.
    fn install_due(&mut self, state: &QueueState) {
        let is_due = |stage: &Stage| matches!(stage, Stage::Delayed(_, 0)) && self.policy.local.stores_locks;
        let due = state.ranges().filter(|(_, stage)| is_due(stage));
        let due = due.map(|(offsets, _)| Offset::new(offsets.start)..Offset::new(offsets.end));
        let behind: Vec<_> =
            due.filter(|offsets| self.delayed.overlaps(offsets)).take(DUE_RANGES_MAX).collect();

        for offsets in behind {
            self.make_due(&DelayedJobs { offsets, includes_scheduled: true });
        }
    }

    /// An unsettled job keeps at least one delivery, even if this cluster has a lower limit.
    fn outcome_of(&self, stage: Stage, wall_ms: i64) -> Outcome {
        let most = self.policy.delivery_count_limit.saturating_sub(1);
        match stage {
            Stage::Delayed(failures, due_ms) if due_ms > wall_ms => {
                Outcome::Postponed(Delay { failures: failures.min(most), due_ms })
            }
            Stage::Open(failures) | Stage::Delayed(failures, _) => Outcome::Failed(failures.min(most)),
            Stage::Settled => Outcome::Settled,
            Stage::Cancelled => Outcome::Cancelled,
        }
    }

    fn impose(&mut self, offsets: Range<Offset>, outcome: Outcome) {
        if outcome == Outcome::Cancelled {
            self.withdraw(&offsets);
            self.examined = Examined::default();
        } else {
            self.take(&offsets);
        }

        if matches!(outcome, Outcome::Settled | Outcome::Cancelled) {
            self.emit(offsets, outcome);
        } else {
            // The commit treats the outcome as the end of a lock.
            self.locked += count(&offsets);
            self.propose(offsets, 0, outcome);
        }
    }
}

/// Whether an outcome changes a record that has these failures and this due time.
fn advances(outcome: &Outcome, known: Delay) -> bool {
    match outcome {
        Outcome::Failed(failures) => *failures > known.failures,
        Outcome::Postponed(delay) => (delay.failures, delay.due_ms) > (known.failures, known.due_ms),
        _ => true,
    }
}
