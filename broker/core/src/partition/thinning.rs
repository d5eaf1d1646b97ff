//! Limits the memory of the index, by merging the blocks of older batches.
//!
//! The index is part of each snapshot, and all replicas must write the same snapshot, whatever their version. So no replica
//! thins its index by itself. The leader proposes a [`ThinIndex`] command once the feature level allows that.

use serde::{Deserialize, Serialize};

use super::state::{Inner, PartitionState};
use crate::record::Offset;

/// The number of newest blocks that stay small, because most lookups concern them: about 4 MiB of batches.
const DENSE_BLOCKS: usize = 64;
/// The fewest blocks that are worth a command: about 8 MiB of batches.
const BLOCKS_MIN: usize = 128;
/// The most blocks of one command, which runs on the node's thread: about 1 GiB of batches.
const BLOCKS_MAX: usize = 16_384;
/// In a partition with share groups, a mark is kept if more log entries than this precede it in its block. Any number of
/// acknowledgements can lie between two batches, and a reader must be able to skip them.
const SHARED_ENTRIES_MAX: u64 = 256;

/// A command that merges small blocks of the index. It keeps every mark up to the last seal and the last step of the cleaner,
/// so no block ever spans a seal or a step. The answer is empty.
///
/// Propose it only from feature level 11 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThinIndex {
    /// The marks at and before this offset are kept.
    from: Offset,
    /// The marks at and after this offset are kept.
    until: Offset,
}

/// Decides when the leader of a partition proposes a [`ThinIndex`]. Not replicated.
#[derive(Debug, Default)]
pub struct Thinning {
    /// No block before this offset can be merged, so the next check begins here.
    checked_until: Offset,
}

impl Thinning {
    /// The command to propose now, if any. If a command is lost, the next call returns it again.
    pub fn due(&mut self, state: &PartitionState) -> Option<ThinIndex> {
        let inner = state.lock();
        let blocks_from = |offset| inner.index.mergeable_from(offset, inner.entries_max());

        let mut checked = blocks_from(self.checked_until.max(inner.last_boundary())).take(BLOCKS_MAX);
        let from = checked.find_map(|(offset, is_mergeable)| {
            self.checked_until = offset;
            is_mergeable.then_some(offset)
        })?;

        let following = blocks_from(from).take(BLOCKS_MAX + DENSE_BLOCKS).count();
        let old = following.checked_sub(DENSE_BLOCKS).filter(|old| *old >= BLOCKS_MIN)?;
        let (until, _) = blocks_from(from).nth(old)?;
        Some(ThinIndex { from, until })
    }
}

impl Inner {
    /// The offset of the last seal or step. The state does not list the earlier ones, so all marks up to here must be kept.
    fn last_boundary(&self) -> Offset {
        let sealed = self.seals.as_ref().map_or(Offset::ZERO, |seals| seals.last);
        let stepped = self.base.as_ref().map_or(Offset::ZERO, |base| base.stepped_at);
        sealed.max(stepped)
    }

    fn entries_max(&self) -> u64 {
        if self.deliveries.is_some() { SHARED_ENTRIES_MAX } else { u64::MAX }
    }
}

impl PartitionState {
    /// Applies a [`ThinIndex`].
    pub(crate) fn thin_index(&self, command: ThinIndex) {
        let mut inner = self.lock();
        let from = command.from.max(inner.last_boundary());
        let entries_max = inner.entries_max();

        inner.index.thin(from, command.until, entries_max);
    }
}

#[cfg(test)]
mod tests;
