//! The committed offsets of one group.

use core::time::Duration;
use std::collections::BTreeMap;

use broker_core::record::Offset;
use broker_core::service::group::{CommittedOffset, GroupTopic, TopicOffsets, TopicPartitions};
use manager_metadata::{PartitionId, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use super::{OFFSET_BYTES, TOPIC_BYTES};
use crate::coordinator::LogTime;

/// The committed offsets of one group, by topic and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OffsetTable {
    topics: BTreeMap<TopicId, Topic>,
    bytes: u64,
}

/// The offsets of one topic. Never without partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Topic {
    name: TopicName,
    partitions: BTreeMap<PartitionId, Kept>,
}

/// An offset, and how long it is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    committed: CommittedOffset,
    at: LogTime,
    /// Set if the client has chosen the retention.
    expires_at: Option<LogTime>,
}

impl Topic {
    fn bytes(&self) -> u64 {
        let offsets = self.partitions.values().map(|kept| offset_bytes(&kept.committed));
        topic_bytes(&self.name) + offsets.sum::<u64>()
    }

    fn newest(&self) -> Option<&Kept> {
        self.partitions.values().max_by_key(|kept| kept.at)
    }
}

impl Kept {
    fn is_expired(&self, now: LogTime, idle_since: LogTime, retention: Duration) -> bool {
        now >= self.expires_at.unwrap_or_else(|| self.at.max(idle_since).after(retention))
    }
}

/// Which offsets of a group may expire.
pub(super) struct Expiry<'a> {
    /// The time in the log.
    pub(super) now: LogTime,
    /// The group has had no members since then. No offset of it expires earlier than `retention` after that.
    pub(super) idle_since: LogTime,
    /// How long offsets are kept.
    pub(super) retention: Duration,
    /// Whether the group still reads the topic with this name.
    pub(super) is_subscribed: &'a dyn Fn(&str) -> bool,
}

impl Expiry<'_> {
    fn takes(&self, topic: &Topic, kept: &Kept) -> bool {
        kept.is_expired(self.now, self.idle_since, self.retention)
            && !(self.is_subscribed)(topic.name.as_str())
    }
}

impl OffsetTable {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// How much memory the offsets take, in bytes, roughly.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many bytes a commit would add. Too large if it names a partition twice.
    pub(super) fn growth(&self, commit: &[TopicOffsets]) -> u64 {
        let added = commit.iter().map(|offsets| {
            let known = self.topics.get(&offsets.topic.id);
            let partitions = offsets.partitions.iter().map(|(partition, committed)| {
                let before = known.and_then(|topic| topic.partitions.get(partition));
                offset_bytes(committed).saturating_sub(before.map_or(0, |kept| offset_bytes(&kept.committed)))
            });
            partitions.sum::<u64>() + known.map_or(topic_bytes(&offsets.topic.name), |_| 0)
        });
        added.sum()
    }

    pub(super) fn commit(&mut self, commit: Vec<TopicOffsets>, at: LogTime, retention: Option<Duration>) {
        let expires_at = retention.map(|retention| at.after(retention));
        for TopicOffsets { topic: GroupTopic { id, name }, partitions } in commit {
            if partitions.is_empty() {
                continue;
            }

            let topic = self.topics.entry(id).or_insert_with(|| {
                self.bytes += topic_bytes(&name);
                Topic { name, partitions: BTreeMap::new() }
            });
            for (partition, committed) in partitions {
                self.bytes += offset_bytes(&committed);
                if let Some(old) = topic.partitions.insert(partition, Kept { committed, at, expires_at }) {
                    self.bytes -= offset_bytes(&old.committed);
                }
            }
        }
    }

    /// Sets the offset 0 in those of these partitions that have no offset. The new offsets expire with the topic's
    /// newest one.
    pub(super) fn start(&mut self, id: TopicId, partitions: impl Iterator<Item = PartitionId>) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        let Some(&Kept { at, expires_at, .. }) = topic.newest() else { return };

        let committed = CommittedOffset { offset: Offset::ZERO, leader_epoch: None, metadata: String::new() };
        for partition in partitions {
            topic.partitions.entry(partition).or_insert_with(|| {
                self.bytes += offset_bytes(&committed);
                Kept { committed: committed.clone(), at, expires_at }
            });
        }
    }

    /// Changes the offsets of a topic, but not their times.
    pub(super) fn edit(&mut self, id: TopicId, edit: impl Fn(PartitionId, &mut CommittedOffset)) {
        let Some(topic) = self.topics.get_mut(&id) else { return };

        self.bytes -= topic.bytes();
        topic.partitions.iter_mut().for_each(|(partition, kept)| edit(*partition, &mut kept.committed));
        self.bytes += topic.bytes();
    }

    /// The offset that was committed last in a topic.
    pub(super) fn newest(&self, topic: TopicId) -> Option<&CommittedOffset> {
        Some(&self.topics.get(&topic)?.newest()?.committed)
    }

    /// The partitions with an offset.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (TopicId, PartitionId)> {
        self.topics.iter().flat_map(|(id, topic)| topic.partitions.keys().map(|partition| (*id, *partition)))
    }

    pub(super) fn delete(&mut self, deleted: &[TopicPartitions]) {
        for TopicPartitions { topic, partitions } in deleted {
            for partition in partitions {
                self.remove(topic.id, *partition);
            }
        }
    }

    /// The topics, sorted by id.
    pub(super) fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.topics.keys().copied()
    }

    pub(super) fn forget_topic(&mut self, id: TopicId) {
        if let Some(topic) = self.topics.remove(&id) {
            self.bytes -= topic.bytes();
        }
    }

    /// Moves the time of each commit. A retention that the client has chosen keeps its length.
    pub(super) fn restamp(&mut self, moved: impl Fn(LogTime) -> LogTime) {
        for kept in self.topics.values_mut().flat_map(|topic| topic.partitions.values_mut()) {
            let retention = kept.expires_at.map(|end| end.as_millis().saturating_sub(kept.at.as_millis()));
            kept.at = moved(kept.at);
            kept.expires_at = retention.map(|millis| kept.at.after(Duration::from_millis(millis)));
        }
    }

    pub(super) fn has_expired(&self, expiry: &Expiry<'_>) -> bool {
        self.topics.values().any(|topic| topic.partitions.values().any(|kept| expiry.takes(topic, kept)))
    }

    pub(super) fn expire(&mut self, expiry: &Expiry<'_>) {
        let expired = self.topics.iter().flat_map(|(id, topic)| {
            let kept = topic.partitions.iter().filter(|(_, kept)| expiry.takes(topic, kept));
            kept.map(|(partition, _)| (*id, *partition))
        });

        for (topic, partition) in expired.collect::<Vec<_>>() {
            self.remove(topic, partition);
        }
    }

    /// All offsets, sorted by topic id and partition.
    pub(super) fn all(&self) -> Vec<TopicOffsets> {
        let topics = self.topics.iter().map(|(id, topic)| TopicOffsets {
            topic: GroupTopic { id: *id, name: topic.name.clone() },
            partitions: topic.partitions.iter().map(|(id, kept)| (*id, kept.committed.clone())).collect(),
        });
        topics.collect()
    }

    pub(super) fn get(&self, topic: TopicId, partition: PartitionId) -> Option<&CommittedOffset> {
        self.topics.get(&topic)?.partitions.get(&partition).map(|kept| &kept.committed)
    }

    fn remove(&mut self, id: TopicId, partition: PartitionId) {
        let Some(topic) = self.topics.get_mut(&id) else { return };
        if let Some(kept) = topic.partitions.remove(&partition) {
            self.bytes -= offset_bytes(&kept.committed);
        }

        if topic.partitions.is_empty() {
            self.forget_topic(id);
        }
    }

    /// Whether the size is right and no topic is empty.
    pub(super) fn is_sound(&self) -> bool {
        self.topics.values().all(|topic| !topic.partitions.is_empty())
            && self.bytes == self.topics.values().map(Topic::bytes).sum::<u64>()
    }
}

fn topic_bytes(name: &TopicName) -> u64 {
    (TOPIC_BYTES + name.as_str().len()) as u64
}

fn offset_bytes(committed: &CommittedOffset) -> u64 {
    (OFFSET_BYTES + committed.metadata.len()) as u64
}
