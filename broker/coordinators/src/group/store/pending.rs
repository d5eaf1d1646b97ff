//! Offsets that transactions have written, and that count only once their commit marker arrives.

use std::collections::{BTreeMap, BTreeSet};

use broker_core::participant::{MarkerCount, Participant};
use broker_core::record::Offset;
use broker_core::service::group::{CommittedOffset, GroupName, GroupTopic, TopicOffsets};
use broker_core::service::transaction::{Marker, Txn};
use broker_core::service::{ActiveProducer, OpenTransaction};
use manager_metadata::{PartitionId, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use super::{OFFSET_BYTES, TOPIC_BYTES};
use crate::coordinator::LogTime;

/// The transactions of a store, and their offsets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingOffsets {
    pub(super) participant: Participant<Open>,
    /// The offsets for each partition, in the order in which they were written. Nothing in here is empty.
    groups: BTreeMap<GroupName, BTreeMap<(TopicId, PartitionId), Vec<Pending>>>,
    bytes: u64,
    /// How many transactions have begun here.
    begun: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Open {
    /// The groups for which it may have offsets.
    groups: BTreeSet<GroupName>,
    /// Stands for its first offset, by which `kafka-transactions.sh abort` names it.
    serial: i64,
    written_at: LogTime,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pending {
    producer: i64,
    topic: TopicName,
    offset: CommittedOffset,
}

/// An upper limit on the size of the offset once it is committed, so that applying a marker never needs free space.
fn pending_bytes(topic: &TopicName, offset: &CommittedOffset) -> u64 {
    (TOPIC_BYTES + topic.as_str().len() + OFFSET_BYTES + offset.metadata.len()) as u64
}

fn bytes_of<'a>(offsets: impl IntoIterator<Item = &'a Pending>) -> u64 {
    offsets.into_iter().map(|it| pending_bytes(&it.topic, &it.offset)).sum()
}

impl PendingOffsets {
    pub(super) fn new(closed_max: usize) -> Self {
        Self { participant: Participant::new(closed_max), groups: BTreeMap::new(), bytes: 0, begun: 0 }
    }

    /// How much memory the offsets take, in bytes, roughly.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many bytes these offsets add, at most.
    pub(super) fn growth(topics: &[TopicOffsets]) -> u64 {
        let of_topic = |it: &TopicOffsets| {
            it.partitions.iter().map(|(_, offset)| pending_bytes(&it.topic.name, offset)).sum::<u64>()
        };
        topics.iter().map(of_topic).sum()
    }

    pub(super) fn markers(&self) -> MarkerCount {
        self.participant.markers()
    }

    /// The partitions of a group that have pending offsets, sorted.
    pub(super) fn partitions(&self, group: &GroupName) -> impl Iterator<Item = (TopicId, PartitionId)> {
        self.groups.get(group).into_iter().flat_map(|partitions| partitions.keys().copied())
    }

    pub(super) fn producers(&self) -> impl Iterator<Item = ActiveProducer> {
        self.participant.open().map(|(txn, open)| {
            let timestamp_ms = i64::try_from(open.written_at.as_millis()).unwrap_or(i64::MAX);
            let transaction = Some(OpenTransaction { first_offset: Offset::new(open.serial), timestamp_ms });
            ActiveProducer { id: txn.producer.id, epoch: txn.producer.epoch, last_sequence: -1, transaction }
        })
    }

    /// Adds offsets of a transaction that the participant admits.
    pub(super) fn write(&mut self, txn: Txn, group: GroupName, topics: Vec<TopicOffsets>, at: LogTime) {
        let producer = txn.producer.id;
        let open =
            self.participant.begin(txn, Open { groups: BTreeSet::new(), serial: self.begun, written_at: at });
        self.begun = self.begun.max(open.serial.saturating_add(1));
        open.written_at = at;
        open.groups.insert(group.clone());

        for TopicOffsets { topic, partitions } in topics {
            for (partition, offset) in partitions {
                let written =
                    self.groups.entry(group.clone()).or_default().entry((topic.id, partition)).or_default();
                self.bytes -= bytes_of(written.iter().filter(|it| it.producer == producer));
                written.retain(|it| it.producer != producer);

                self.bytes += pending_bytes(&topic.name, &offset);
                written.push(Pending { producer, topic: topic.name.clone(), offset });
            }
        }
    }

    /// Applies a marker and returns the offsets to commit, which replace those that other transactions wrote earlier.
    pub(super) fn end(&mut self, marker: Marker) -> Vec<(GroupName, Vec<TopicOffsets>)> {
        let mut committed = Vec::new();
        for group in self.participant.end(marker.txn).map(|open| open.groups).unwrap_or_default() {
            let mut topics = Vec::new();
            self.change(&group, |(id, partition), written| {
                let Some(at) = written.iter().position(|it| it.producer == marker.txn.producer.id) else {
                    return;
                };

                let Pending { topic: name, offset, .. } = written.remove(at);
                if marker.commit {
                    written.drain(..at);
                    topics.push(TopicOffsets {
                        topic: GroupTopic { id, name },
                        partitions: vec![(partition, offset)],
                    });
                }
            });
            committed.push((group, topics));
        }

        committed
    }

    /// Drops a group's offsets for some partitions, because they were committed or deleted later.
    pub(super) fn supersede(
        &mut self,
        group: &GroupName,
        is_superseded: impl Fn(TopicId, PartitionId) -> bool,
    ) {
        self.change(group, |(topic, partition), written| {
            if is_superseded(topic, partition) {
                written.clear();
            }
        });
    }

    /// Changes a group's offsets in one topic.
    pub(super) fn edit(
        &mut self,
        group: &GroupName,
        topic: TopicId,
        edit: impl Fn(PartitionId, &mut CommittedOffset),
    ) {
        self.change(group, |(id, partition), written| {
            if id == topic {
                written.iter_mut().for_each(|pending| edit(partition, &mut pending.offset));
            }
        });
    }

    fn change(
        &mut self,
        group: &GroupName,
        mut change: impl FnMut((TopicId, PartitionId), &mut Vec<Pending>),
    ) {
        let Some(partitions) = self.groups.get_mut(group) else { return };
        partitions.retain(|partition, written| {
            self.bytes -= bytes_of(&*written);
            change(*partition, written);
            self.bytes += bytes_of(&*written);
            !written.is_empty()
        });

        if partitions.is_empty() {
            self.groups.remove(group);
        }
    }

    /// Whether the size is right, and each offset belongs to an open transaction.
    pub(super) fn is_sound(&self) -> bool {
        let all = || {
            self.groups
                .iter()
                .flat_map(|(group, it)| it.values().flatten().map(move |pending| (group, pending)))
        };
        let is_open = |(group, pending): (&GroupName, &Pending)| {
            self.participant.get(pending.producer).is_some_and(|(_, open)| open.groups.contains(group))
        };

        self.participant.is_sound()
            && all().all(is_open)
            && self.bytes == bytes_of(all().map(|(_, pending)| pending))
    }
}
