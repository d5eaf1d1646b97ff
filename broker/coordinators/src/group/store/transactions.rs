//! The store as a participant of transactions.

use std::collections::BTreeSet;

use broker_core::cut::CutOffset;
use broker_core::participant::{Begin, CLOSED_MAX, MarkerCount};
use broker_core::service::ActiveProducer;
use broker_core::service::group::{GroupName, TopicOffsets};
use broker_core::service::transaction::{Marker, Txn};
use manager_metadata::{PartitionId, TopicId};

use super::pending::PendingOffsets;
use super::{Applied, GroupStore, StoredGroup};

impl GroupStore {
    /// The number of markers that it has applied.
    pub fn markers(&self) -> MarkerCount {
        self.pending.as_ref().map(PendingOffsets::markers).unwrap_or_default()
    }

    /// Whether [`Command::ForgetMarkers`](super::Command::ForgetMarkers) would change anything.
    pub fn remembers_any_of(&self, count: MarkerCount) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.participant.remembers_any_of(count))
    }

    pub(super) fn forget_markers(&mut self, count: MarkerCount) -> Applied {
        self.pending.iter_mut().for_each(|pending| pending.participant.forget_markers(count));
        Applied::Done
    }

    /// The partitions for which open transactions have offsets of this group, sorted.
    pub fn unstable(&self, group: &GroupName) -> Vec<(TopicId, PartitionId)> {
        self.pending.iter().flat_map(|pending| pending.partitions(group)).collect()
    }

    /// The open transaction of a producer id.
    pub fn open_transaction(&self, producer: i64) -> Option<Txn> {
        Some(self.pending.as_ref()?.participant.get(producer)?.0)
    }

    /// The producers with an open transaction.
    pub fn producers(&self) -> Vec<ActiveProducer> {
        self.pending.iter().flat_map(PendingOffsets::producers).collect()
    }

    /// Whether a group exists and lacks [`Command::MarkTransactional`](super::Command::MarkTransactional).
    pub fn lacks_transactional_mark(&self, group: &GroupName) -> bool {
        self.groups.get(group).is_some_and(|stored| !stored.is_transactional)
    }

    pub(super) fn transactional_groups(&self) -> impl Iterator<Item = &GroupName> {
        self.groups.iter().filter(|(_, stored)| stored.is_transactional).map(|(name, _)| name)
    }

    /// The committed offsets of the groups that commit in transactions.
    pub fn transactional_offsets(&self) -> Vec<(TopicId, PartitionId, CutOffset)> {
        let mut all = Vec::new();
        for name in self.transactional_groups() {
            for TopicOffsets { topic, partitions } in self.offsets(name) {
                all.extend(partitions.into_iter().map(|(partition, committed)| {
                    let group = name.as_str().to_owned();
                    (
                        topic.id,
                        partition,
                        CutOffset { group, offset: committed.offset, metadata: committed.metadata },
                    )
                }));
            }
        }
        all
    }

    pub(super) fn has_pending(&self, group: &GroupName) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.partitions(group).next().is_some())
    }

    pub(super) fn commit_txn_offsets(
        &mut self,
        group: GroupName,
        begin: Begin,
        topics: Vec<TopicOffsets>,
    ) -> Applied {
        if self.pending.as_ref().is_some_and(|pending| !pending.participant.admits(begin)) {
            return Applied::NotOpen;
        }

        let of_group =
            if self.groups.contains_key(&group) { 0 } else { StoredGroup::default().bytes(&group) };
        if !self.has_room_for_offsets(of_group + PendingOffsets::growth(&topics)) {
            return Applied::Full;
        }

        self.create(&group);
        self.pending
            .get_or_insert_with(|| PendingOffsets::new(CLOSED_MAX))
            .write(begin.txn, group, topics, self.now);
        Applied::Done
    }

    /// Applies a marker. This needs no free space, so it also succeeds in a full store.
    pub(super) fn end_txn(&mut self, marker: Marker) -> Applied {
        let at = self.now;
        for (group, topics) in self.pending.get_or_insert_with(|| PendingOffsets::new(CLOSED_MAX)).end(marker)
        {
            self.change(&group, |stored| stored.offsets.commit(topics, at, None));
        }
        Applied::Done
    }

    /// Drops a group's pending offsets for these partitions. A later commit marker must not bring them back.
    pub(super) fn supersede(
        &mut self,
        group: &GroupName,
        partitions: impl Iterator<Item = (TopicId, PartitionId)>,
    ) {
        if self.has_pending(group) {
            let partitions: BTreeSet<_> = partitions.collect();
            self.supersede_if(group, |topic, partition| partitions.contains(&(topic, partition)));
        }
    }

    pub(super) fn supersede_if(
        &mut self,
        group: &GroupName,
        is_superseded: impl Fn(TopicId, PartitionId) -> bool,
    ) {
        if let Some(pending) = &mut self.pending {
            pending.supersede(group, is_superseded);
        }
    }
}
