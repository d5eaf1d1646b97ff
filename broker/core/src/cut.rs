//! A cut: the transactions that a cluster had committed at one moment, described for each partition.
//!
//! Backups and links copy each partition at its own pace, and drop the markers, so a copy cannot tell which batches
//! belong together. A restore or a forced promotion therefore leaves out every transactional batch that a cut does not
//! contain. `docs/internals/transactions.md` explains how a cut is taken.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::record::{Batch, ControlBatch, Offset};

/// Orders the cuts of one cluster without a clock. Cuts with the same id contain the same transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CutId {
    /// The sum of the leader epochs of all transaction coordinators.
    pub epochs: u64,
    /// How many commits the coordinators have proposed in those epochs.
    pub commits: u64,
}

impl fmt::Display for CutId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epochs, self.commits)
    }
}

/// One partition in a cut. The default contains no transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCut {
    /// Every batch from this offset on was written after the cut, or belongs to a transaction that was open. A copy has
    /// *reached* the cut once the copy ends here or later.
    pub end: Offset,
    /// The first offset of each open transaction that has records before `end`, by producer id.
    pub open: BTreeMap<i64, Offset>,
}

impl PartitionCut {
    /// The cut contains every committed batch before this offset. A cleaner that has passed the offset may have removed
    /// values of the cut.
    pub fn stable(&self) -> Offset {
        self.open.values().copied().fold(self.end, Offset::min)
    }

    /// Whether a batch belongs to a transaction that the cut does not contain.
    pub fn excludes(&self, batch: &Batch) -> bool {
        let header = batch.header();
        let first_excluded =
            self.open.get(&header.producer_id).map_or(self.end, |first| self.end.min(*first));

        header.is_transactional() && !header.is_control() && batch.base_offset() >= first_excluded
    }

    /// The bytes of a batch, or an abort marker if the cut excludes the batch. The marker takes consumers past the
    /// offsets.
    pub fn filter(&self, batch: &Batch) -> Bytes {
        if !self.excludes(batch) {
            return batch.bytes().clone();
        }

        let last = Offset::new(batch.end_offset().as_i64() - 1);
        ControlBatch::in_place_of(batch.header()).encode(last, batch.leader_epoch())
    }
}

/// The offset of a group in one partition, if that group commits offsets in transactions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutOffset {
    /// The name of the group.
    pub group: String,
    /// The committed offset.
    pub offset: Offset,
    /// The text that was committed with the offset.
    pub metadata: String,
}
