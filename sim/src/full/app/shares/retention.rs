//! The retention of a queue, which deletes only finished jobs (X57).
//!
//! X34 lets a job expire only if its record is deleted. A history with this retention has no trims, so every
//! acknowledged job must be finished, failed, cancelled or still there.

use std::collections::BTreeMap;
use std::ops::Range;

use broker_core::record::Offset;
use broker_core::share::{Ledger, Subscription};

use super::each;
use super::tally::Tally;
use super::violation::{BrokenInvariant, demand};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant::X57;

/// A group after a reset, and where it starts then.
type Reset = (Subscription, Offset);

#[derive(Debug)]
pub(crate) struct QueueRetention {
    /// The last reset of each group, as the managers have it.
    resets: Vec<Reset>,
    /// The resets by which each start of the log was first chosen. A later reset may ask for deleted jobs.
    decisions: BTreeMap<Offset, Vec<Reset>>,
    mutant: Option<Mutant>,
}

impl QueueRetention {
    pub(crate) fn new(groups: usize, mutant: Option<Mutant>) -> Self {
        let first = |group| (Subscription { group, reset: 0 }, Offset::ZERO);
        Self { resets: (0..groups as u64).map(first).collect(), decisions: BTreeMap::new(), mutant }
    }

    pub(crate) fn reset(&mut self, of: Subscription, start: Offset) {
        self.resets[of.group as usize] = (of, start);
    }

    /// Where a leader with this ledger lets the log start, if all records before `old_end` are old enough.
    pub(super) fn start(&mut self, ledger: &Ledger, old_end: Offset) -> Offset {
        let groups: Vec<_> = self.resets.iter().map(|(of, _)| *of).collect();
        let unfinished = match self.mutant {
            Some(Mutant::RetentionIgnoresJobs) => old_end,
            Some(Mutant::RetentionPassesReadJobs) => {
                let read = ledger.groups().map(|(_, group)| group.end()).min();
                read.unwrap_or(Offset::ZERO)
            }
            Some(Mutant::RetentionIgnoresReset) => {
                let begun: Vec<_> = groups.iter().map(|of| Subscription { reset: 0, ..*of }).collect();
                ledger.first_unfinished(&begun).offset
            }
            _ => ledger.first_unfinished(&groups).offset,
        };

        let start = old_end.min(unfinished);
        self.decisions.entry(start).or_insert_with(|| self.resets.clone());
        start
    }

    /// The command to start at `chosen` has deleted these offsets. `tally_of` has the committed state of a group.
    pub(super) fn check<'a>(
        &self,
        chosen: Offset,
        deleted: &Range<Offset>,
        tally_of: impl Fn(u64) -> Option<&'a Tally>,
    ) -> Result<(), BrokenInvariant> {
        for (of, start) in self.decisions.get(&chosen).into_iter().flatten() {
            let is_unfinished = |offset: &Offset| match tally_of(of.group) {
                Some(tally) if tally.reset >= of.reset => {
                    tally.reset == of.reset && !tally.is_finished(*offset)
                }
                _ => offset >= start,
            };

            let lost = each(deleted).find(is_unfinished);
            demand!(lost.is_none(), X57, "deletes {deleted:?}, although {of:?} has not finished {lost:?}");
        }
        Ok(())
    }
}
