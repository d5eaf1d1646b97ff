//! Reserves a record while its replacement may enter the log. No member can acquire a reserved record.
//!
//! The record keeps its state, and may still become due. So nothing must be undone if the replacement fails.

use std::ops::Range;
use std::sync::Arc;

use rangemap::RangeSet;

use super::Queue;
use super::jobs::TOO_MANY_CANCELLED;
use crate::partition::ReplacementPermit;
use crate::record::Offset;
use crate::service::PartitionError;
use crate::share::settle::Transition;

/// A record that no member may acquire.
#[derive(Debug)]
pub(super) struct Reservation {
    permit: Arc<ReplacementPermit>,
    /// The number of a change that was issued after the permit was revoked.
    barrier: Option<u64>,
}

impl Queue {
    /// Whether a member has the record, or the end of its lock is not committed.
    pub(in crate::share) fn is_running(&self, offset: Offset) -> bool {
        self.locks.contains_key(&offset)
            || self.settling.get(&offset).is_some_and(|deliveries| *deliveries > 0)
    }

    /// Reserves all records that a replacement would cancel, or none.
    pub(in crate::share) fn reserve(
        &mut self,
        permit: &Arc<ReplacementPermit>,
    ) -> Result<(), PartitionError> {
        permit.earlier().try_for_each(|offset| self.check_replaceable(offset))?;
        if permit.earlier().filter(|offset| *offset >= self.unseen).count() > self.room_to_cancel() {
            return Err(PartitionError::NotReplaced(TOO_MANY_CANCELLED.to_owned()));
        }

        let reservation = |offset| (offset, Reservation { permit: permit.clone(), barrier: None });
        self.reserved.extend(permit.earlier().map(reservation));
        Ok(())
    }

    fn check_replaceable(&self, offset: Offset) -> Result<(), PartitionError> {
        let refusal = |why: &str| Err(PartitionError::NotReplaced(why.to_owned()));

        if self.locks.contains_key(&offset) {
            return refusal("a worker is running the earlier job: try again when that attempt has ended");
        }
        if self.is_undecided(offset) || self.reserved.contains_key(&offset) {
            return Err(PartitionError::IdInFlight);
        }
        if self.held.contains_key(&offset) {
            return refusal(
                "the earlier job is held, and the later jobs of its key would overtake a replacement: run that job \
                 again with `flotilla queue retry`, or give it up with `flotilla queue discard`",
            );
        }
        Ok(())
    }

    /// Takes note that a revoked permit allows nothing more. The leader has issued `issued` changes, and has committed
    /// `committed`.
    pub(in crate::share) fn end_replacement(
        &mut self,
        permit: &ReplacementPermit,
        issued: u64,
        committed: u64,
    ) {
        if !permit.is_used() && permit.earlier().any(|offset| self.reserved.contains_key(&offset)) {
            // The node may be appending the replacement right now. Once any later change is committed, the permit has
            // the answer, and beginning the same reset again changes nothing else.
            for offset in permit.earlier() {
                self.reserved.entry(offset).and_modify(|reserved| reserved.barrier = Some(issued + 1));
            }
            self.transitions.push(Transition::Begin(Offset::ZERO));
        }
        self.release_reservations(committed);
    }

    /// Cancels the reserved records whose replacements are in the log, and frees those whose replacements never will
    /// be.
    pub(in crate::share) fn release_reservations(&mut self, committed: u64) {
        let mut replaced = RangeSet::new();
        for (offset, reserved) in std::mem::take(&mut self.reserved) {
            if reserved.permit.is_used() && !self.is_undecided(offset) {
                replaced.insert(offset..offset.plus(1));
            } else if reserved.permit.is_used() || reserved.barrier.is_none_or(|barrier| barrier > committed)
            {
                self.reserved.insert(offset, reserved);
            }
        }

        // These changes follow the replacement in the log, so they are never committed without the replacement.
        for offsets in replaced {
            self.cancel_idle(&offsets);
        }
    }

    /// Keeps the reservations of the queue before a reset.
    pub(in crate::share) fn inherit_reservations(&mut self, earlier: Self) {
        self.reserved = earlier.reserved;
    }

    /// The end of the offsets that members may acquire from the start of this range on.
    pub(super) fn end_before_reserved(&self, offsets: Range<Offset>) -> Offset {
        self.reserved.range(offsets.clone()).next().map_or(offsets.end, |(offset, _)| *offset)
    }

    /// Whether the record waits for a commit or for the managers, and may be available afterwards.
    fn is_undecided(&self, offset: Offset) -> bool {
        self.is_changing(&(offset..offset.plus(1))) || self.exhausted.contains_key(&offset)
    }
}
