//! The ids of the named batches that are in the log but not applied. A truncation removes them again.

use std::collections::{HashSet, VecDeque};

use bytes::Bytes;
use raft_core::LogIndex;

use crate::partition::state::PartitionState;
use crate::record::named::{Claims, IdHash};

#[derive(Debug, Default)]
pub(in crate::partition) struct PendingIds {
    batches: VecDeque<(LogIndex, Claims)>,
    ids: HashSet<IdHash>,
}

impl PendingIds {
    /// Whether a batch repeats an id of the appended state.
    pub(in crate::partition) fn is_repeated(&self, batch: &Bytes, state: &PartitionState) -> bool {
        Claims::of(batch).is_some_and(|claims| {
            claims.0.iter().any(|claim| self.ids.contains(&claim.id)) || state.repeats(&claims).is_some()
        })
    }

    pub(in crate::partition) fn appended(&mut self, index: LogIndex, batch: &Bytes) {
        if let Some(claims) = Claims::of(batch) {
            self.ids.extend(claims.0.iter().map(|claim| claim.id));
            self.batches.push_back((index, claims));
        }
    }

    pub(in crate::partition) fn truncated(&mut self, after: LogIndex) {
        self.batches.retain(|(index, _)| *index <= after);
        self.ids = self.batches.iter().flat_map(|(_, claims)| &claims.0).map(|claim| claim.id).collect();
    }

    /// Moves the ids of a committed batch to the partition's table.
    pub(in crate::partition) fn applied(&mut self, index: LogIndex, state: &PartitionState) {
        let Some((_, claims)) = self.batches.front().filter(|(first, _)| *first == index) else { return };
        state.note_job_ids(claims);

        for claim in &claims.0 {
            self.ids.remove(&claim.id);
        }
        self.batches.pop_front();
        if self.batches.is_empty() {
            // A replica needs many slots only while it catches up.
            *self = Self::default();
        }
    }
}
