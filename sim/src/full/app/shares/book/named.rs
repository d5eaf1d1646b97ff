//! What the jobs with deduplication ids add to the book (X41, X50 and X65). The ids follow the jobs of the first group.

use broker_core::partition::DateIds;
use broker_core::record::named::{id_of, original_offset};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::share::AcknowledgeType;
use broker_core::share::{Ledger, Outcome, RecordState, Subscription};
use bytes::Bytes;

use super::{Book, BrokenInvariant, demand};
use crate::full::app::compaction::{Ledger as Records, records_of};
use crate::full::app::shares::ids::EarlierJob;
use crate::full::app::shares::tally::Tally;
use crate::full::marks::Mark;
use crate::invariant::Invariant::{X41, X50, X65};

impl Book {
    /// An id for a sender to replace, near an offset.
    pub(crate) fn id_from(&self, offset: Offset) -> Option<String> {
        self.ids.first_from(offset).map(str::to_owned)
    }

    /// The first job from an offset on that will not run again, with its id. A redrive may send any such job.
    pub(crate) fn ended_from(&self, from: Offset) -> Option<(Offset, String)> {
        let mut jobs = self.ids.since_reset.range(from..);
        jobs.find(|(offset, _)| !self.may_run(**offset)).map(|(offset, id)| (*offset, id.clone()))
    }

    /// The partition has stored a batch of any kind.
    pub(in crate::full::app::shares) fn check_one_job_per_id(
        &mut self,
        batch: &Bytes,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        if !self.ids.is_dated() {
            return Ok(());
        }

        for record in records_of(batch).map_err(|seen| (X65, seen))? {
            let Some(id) = id_of(&record) else { continue };
            self.ids.since_reset.insert(record.offset, id.to_owned());

            let jobs = self.ids.since_reset.range(records.offsets().start..).filter(|(_, own)| *own == id);
            let unfinished: Vec<_> = jobs.map(|(offset, _)| *offset).filter(|at| self.may_run(*at)).collect();
            demand!(unfinished.len() <= 1, X65, "has the unfinished jobs {unfinished:?} with the id {id}");
        }
        Ok(())
    }

    fn may_run(&self, offset: Offset) -> bool {
        let tally = self.tallies.values().next_back().and_then(|tallies| tallies.get(&0));
        tally.is_none_or(|it| {
            !it.is_finished(offset) && !matches!(it.state(offset), RecordState::Archiving(_))
        })
    }

    pub(in crate::full::app::shares) fn dated(&mut self, date: DateIds) {
        self.ids.dated(date);
    }

    /// Call it after each entry.
    pub(in crate::full::app::shares) fn forget_ids(&mut self, records: &Records) {
        let tally = self.tallies.values().next_back().and_then(|tallies| tallies.get(&0));
        let reset = tally.map(|tally| tally.reset);
        if std::mem::replace(&mut self.ids.reset, reset) != reset {
            self.ids.since_reset.clear();
        }

        self.ids
            .forget(|at| at < records.offsets().start || tally.is_some_and(|tally| tally.is_finished(at)));
        self.hit_if(self.ids.has_outlived(), Mark::IdOutlivedWindow);
    }

    /// The partition has stored a named batch that is no replacement.
    pub(in crate::full::app::shares) fn stored(&mut self, batch: &Bytes) -> Result<(), BrokenInvariant> {
        let original = records_of(batch).map_err(|seen| (X41, seen))?.first().and_then(original_offset);

        for (offset, earlier) in self.note_ids(batch)? {
            if let Some(original) = original {
                let is_superseded = earlier.is_remembered && earlier.offset > Offset::new(original);
                demand!(
                    !is_superseded,
                    X65,
                    "redrives offset {original}, whose id has moved to {}",
                    earlier.offset
                );
                self.hit_if(earlier.is_remembered, Mark::IdFollowedRedrive);
                continue;
            }
            demand!(
                !earlier.is_remembered,
                X41,
                "stores the id of offset {} again at {offset}",
                earlier.offset
            );
        }
        Ok(())
    }

    /// A replica has applied a replacement in an entry of `epoch`, and has come to `ledger`.
    pub(in crate::full::app::shares) fn replaced(
        &mut self,
        epoch: LeaderEpoch,
        batch: &Bytes,
        ledger: &Ledger,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        let mut tallies = self.tallies.values().next_back().cloned().unwrap_or_default();
        let found = ledger.group(0).map(Tally::of);

        for (_, EarlierJob { offset, is_remembered }) in self.note_ids(batch)? {
            let Some(tally) = tallies.get_mut(&0) else { break };
            let of = Subscription { group: 0, reset: tally.reset };
            // The leader repeats the cancellation, perhaps after a reset.
            self.to_cancel.insert((0, offset));

            // After a reset, the partition may still know the id of a job that had been finished.
            let is_known = is_remembered || found.as_ref().is_some_and(|found| found.is_finished(offset));
            let is_waiting = offset >= records.offsets().start
                && !matches!(tally.state(offset), RecordState::Archiving(_));

            if is_known && is_waiting && tally.advance(offset, &Outcome::Cancelled).is_some() {
                let last = self.deliveries.get(&(epoch, of, offset));
                let has_run = last.is_some_and(|last| last.end == Some(AcknowledgeType::Accept));
                demand!(!has_run, X50, "replaces offset {offset} of {of:?}, after {last:?}");

                self.replaced.insert((of, offset), epoch);
                self.hit_if(true, Mark::JobReplaced);
            }
        }

        let expected = tallies.get(&0);
        demand!(found.as_ref() == expected, X50, "has {found:?} after a replacement, and not {expected:?}");
        self.tallies.insert(epoch, tallies);
        Ok(())
    }

    /// A worker gets a job, or uses its lock on a job. Only a deposed leader may allow that for a replaced job.
    pub(super) fn check_not_replaced(
        &self,
        (epoch, of, offset): (LeaderEpoch, Subscription, Offset),
    ) -> Result<(), BrokenInvariant> {
        let replaced = self.replaced.get(&(of, offset));
        demand!(
            replaced.is_none_or(|it| *it > epoch),
            X50,
            "lets a worker run offset {offset} of {of:?} in epoch {epoch}, after its replacement in {replaced:?}"
        );
        Ok(())
    }

    /// Returns the offsets of the records whose ids an earlier job had, each with that job.
    fn note_ids(&mut self, batch: &Bytes) -> Result<Vec<(Offset, EarlierJob)>, BrokenInvariant> {
        let mut repeats = Vec::new();
        for record in records_of(batch).map_err(|seen| (X41, seen))? {
            let id = id_of(&record).ok_or_else(|| (X41, format!("has {record:?}, which lacks its id")))?;
            repeats.extend(self.ids.stored(id, record.offset).map(|earlier| (record.offset, earlier)));
        }
        Ok(repeats)
    }
}
