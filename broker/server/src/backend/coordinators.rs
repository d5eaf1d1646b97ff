//! Finds the partition of an internal topic that coordinates a group or a transactional id, and the broker that leads it.

use manager_metadata::{InternalTopic, Partition, Topic};
use raft_core::{GroupId, NodeId};

use super::ClusterBackend;
use crate::leaders;

impl ClusterBackend {
    /// The Raft group that coordinates `key`. `None` until the internal topic exists.
    pub(crate) fn coordinating_group(&self, topic: InternalTopic, key: &str) -> Option<GroupId> {
        Some(partition_of(self.metadata().internal_topic(topic)?, key)?.group)
    }

    /// The broker that coordinates `key`, if there is one now. Starts to create the internal topic if it is missing.
    pub(crate) fn find_coordinator(&self, topic: InternalTopic, key: &str) -> Option<NodeId> {
        let metadata = self.metadata();
        let Some(found) = metadata.internal_topic(topic) else {
            self.topic_changes.create_internal(topic);
            return None;
        };
        let partition = partition_of(found, key)?;
        let live = leaders::live(self.handle());
        let leader = leaders::leader(self.handle(), partition, &live);
        let heard =
            || self.remote_leaders().of(partition.group, self.handle(), &live).map(|heard| heard.leader);
        leader.map(|(node, _)| node).or_else(heard)
    }
}

/// Never changes, because an internal topic always keeps its number of partitions.
pub(crate) fn partition_of<'a>(topic: &'a Topic, key: &str) -> Option<&'a Partition> {
    topic.partitions.get(hash(key) as usize % topic.partitions.len().max(1))
}

/// The hash that Kafka uses: that of a Java string, as a number that is not negative.
fn hash(key: &str) -> u32 {
    let of_java = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(unit.into());
    match key.encode_utf16().fold(0, of_java) {
        i32::MIN => 0,
        hash => hash.unsigned_abs(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If this changed, groups would lose their offsets, and producers their transactions.
    #[test]
    fn a_key_stays_with_its_partition_in_every_version() {
        assert_eq!(hash(""), 0);
        assert_eq!(hash("hello"), 99_162_322);
        assert_eq!(hash("console-consumer"), 648_006_740);
        assert_eq!(hash("polygenelubricants"), 0, "the hash is the smallest number");
        assert_eq!(hash("größe 😀"), 175_604_178);
    }
}
