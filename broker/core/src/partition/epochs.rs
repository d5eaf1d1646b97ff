//! The offset at which each leader epoch begins (KIP-101).
//!
//! With this table, a client finds out after a change of leader whether its records are still in the log. The table has
//! committed entries only.

use serde::{Deserialize, Serialize};

use crate::record::{LeaderEpoch, Offset};

/// The leader epochs of a partition's committed entries, each with its first offset. Both increase strictly.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochTable {
    starts: Vec<(LeaderEpoch, Offset)>,
}

impl EpochTable {
    /// Adds the epoch of a committed entry. `next` is the offset of the next record. An epoch without any record
    /// disappears when the next epoch begins.
    pub fn note(&mut self, epoch: LeaderEpoch, next: Offset) {
        if self.latest().is_some_and(|latest| latest >= epoch) {
            return;
        }
        if self.starts.last().is_some_and(|(_, start)| *start == next) {
            self.starts.pop();
        }
        self.starts.push((epoch, next));
    }

    /// How many epochs end at or before `offset`.
    pub(super) fn count_before(&self, offset: Offset) -> usize {
        self.starts.partition_point(|(_, start)| *start <= offset).saturating_sub(1)
    }

    /// Forgets the epochs that end at or before `offset`.
    pub(super) fn start_at(&mut self, offset: Offset) {
        self.starts.drain(..self.count_before(offset));
        self.starts.shrink_to_fit();
    }

    /// Whether epochs and offsets increase. Otherwise the table does not come from a partition.
    pub(super) fn is_sound(&self) -> bool {
        self.starts.is_sorted_by(|(epoch, start), (next, next_start)| epoch < next && start < next_start)
    }

    /// The newest epoch; `None` if no entry is committed.
    pub fn latest(&self) -> Option<LeaderEpoch> {
        self.starts.last().map(|(epoch, _)| *epoch)
    }

    /// The epoch of the record at `offset`, which must lie below the high watermark.
    pub fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.starts.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|at| self.starts[at].0)
    }

    /// Finds the largest epoch that is not above `epoch`, and its end (exclusive): the start of the next epoch, or
    /// `log_end`. `None` if `epoch` is newer than the latest one. An epoch before the first one has no records, so it ends
    /// where the first one begins.
    pub fn end_of(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if self.latest()? < epoch {
            return None;
        }
        let after = self.starts.partition_point(|(known, _)| *known <= epoch);
        let found = after.checked_sub(1).map_or(epoch, |at| self.starts[at].0);
        Some((found, self.starts.get(after).map_or(log_end, |(_, start)| *start)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epoch(number: u64) -> LeaderEpoch {
        LeaderEpoch::from_term(raft_core::Term::new(number))
    }

    fn offset(number: i64) -> Offset {
        Offset::new(number)
    }

    #[test]
    fn an_epoch_ends_where_the_next_one_with_records_begins() {
        let mut table = EpochTable::default();
        table.note(epoch(1), offset(0));
        table.note(epoch(2), offset(10));
        table.note(epoch(3), offset(10));
        table.note(epoch(5), offset(20));
        table.note(epoch(5), offset(25));
        assert_eq!(table.at(offset(9)), Some(epoch(1)));
        assert_eq!(table.at(offset(10)), Some(epoch(3)));
        assert_eq!(table.at(offset(21)), Some(epoch(5)));
        assert_eq!(table.end_of(epoch(1), offset(30)), Some((epoch(1), offset(10))));
        assert_eq!(table.end_of(epoch(2), offset(30)), Some((epoch(1), offset(10))));
        assert_eq!(table.end_of(epoch(4), offset(30)), Some((epoch(3), offset(20))));
        assert_eq!(table.end_of(epoch(5), offset(30)), Some((epoch(5), offset(30))));
        assert_eq!(table.end_of(epoch(6), offset(30)), None);
        assert_eq!(table.end_of(epoch(0), offset(30)), Some((epoch(0), offset(0))));
    }
}
