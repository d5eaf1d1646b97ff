//! The ids of the named batches that are in the log but not applied. A truncation removes them again.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use raft_core::{LogId, LogIndex};

use super::partition::Origin;
use crate::partition::state::PartitionState;
use crate::partition::step::Step;
use crate::record::LeaderEpoch;
use crate::record::named::{BatchIds, IdHash};

#[derive(Debug, Default)]
pub(in crate::partition) struct PendingIds {
    batches: VecDeque<(LogIndex, Origin, BatchIds)>,
    /// How many of the batches have each id. Only a link brings an id twice.
    counts: HashMap<IdHash, usize>,
}

impl PendingIds {
    /// Whether the leader must refuse a batch at `at`: it repeats an id of the appended state, or is a replacement
    /// without a permit.
    pub(in crate::partition) fn refuse(&self, at: LogId, batch: &Bytes, state: &PartitionState) -> bool {
        let Some(ids) = BatchIds::of(batch) else { return false };
        if ids.iter().any(|hashed| self.counts.contains_key(&hashed.id)) {
            return true;
        }

        if ids.is_replacement() {
            !state.permits.allow(LeaderEpoch::from_term(at.term), &ids, &state.offsets_of(&ids))
        } else {
            state.is_any_repeated(&ids)
        }
    }

    /// Takes the ids of an entry, which is a batch or the step of a link.
    pub(in crate::partition) fn appended(&mut self, id: LogId, entry: &Bytes, state: &PartitionState) {
        if let Some((_, chunk)) = Step::decode(entry) {
            for ids in BatchIds::of_run(entry.slice_ref(chunk)) {
                self.push(id.index, Origin::Link, ids);
            }
        } else if let Some(ids) = BatchIds::of(entry) {
            if ids.is_replacement() {
                state.permits.note_appended(LeaderEpoch::from_term(id.term), &ids);
            }
            self.push(id.index, Origin::Sender, ids);
        }
    }

    pub(in crate::partition) fn truncated(&mut self, after: LogIndex) {
        for (index, origin, ids) in std::mem::take(self).batches {
            if index <= after {
                self.push(index, origin, ids);
            }
        }
    }

    /// Moves the ids of a committed entry to the partition's table.
    pub(in crate::partition) fn applied(&mut self, index: LogIndex, state: &PartitionState) {
        let count = self.batches.iter().take_while(|(first, ..)| *first == index).count();
        if count == 0 {
            return;
        }

        for (_, origin, ids) in self.batches.drain(..count) {
            state.note_ids(&ids, origin);
            for hashed in ids.iter() {
                match self.counts.get_mut(&hashed.id) {
                    Some(count @ 2..) => *count -= 1,
                    _ => drop(self.counts.remove(&hashed.id)),
                }
            }
        }
        if self.batches.is_empty() {
            // A replica needs many slots only while it catches up.
            *self = Self::default();
        }
    }

    fn push(&mut self, index: LogIndex, origin: Origin, ids: BatchIds) {
        for hashed in ids.iter() {
            *self.counts.entry(hashed.id).or_default() += 1;
        }
        self.batches.push_back((index, origin, ids));
    }
}
