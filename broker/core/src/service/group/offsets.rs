//! Committed offsets: how far a group has read each partition.

use core::time::Duration;

use manager_metadata::{PartitionId, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use super::names::{Generation, GroupName, InstanceId, MemberId};
use crate::record::{LeaderEpoch, Offset};

/// The default of `offset.metadata.max.bytes`.
pub const OFFSET_METADATA_BYTES_MAX: usize = 4096;

/// A topic. If a topic is deleted and created again, the new one has another id, and its offsets start anew.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupTopic {
    /// Its id.
    pub id: TopicId,
    /// Its name.
    pub name: TopicName,
}

/// How far a group has read a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedOffset {
    /// The offset of the next record to read. As in Kafka it can be any number, also a negative one: see
    /// [`Offset::committed`].
    pub offset: Offset,
    /// The leader epoch of the last record that was read, if the client knows it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// A text of the client, no longer than `offset.metadata.max.bytes`.
    pub metadata: String,
}

/// The committed offsets of a topic, by partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOffsets {
    /// The topic.
    pub topic: GroupTopic,
    /// Its partitions.
    pub partitions: Vec<(PartitionId, CommittedOffset)>,
}

/// Commits offsets, in place of those that were committed before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The group. It may have an empty name.
    pub group: GroupName,
    /// The generation of the member; `None` if the client is no member.
    pub generation: Option<Generation>,
    /// The member's id; `None` if the client is no member.
    pub member: Option<MemberId>,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// How long the offsets are kept; `None` for the coordinator's setting. Only old clients choose it.
    pub retention: Option<Duration>,
    /// The offsets.
    pub topics: Vec<TopicOffsets>,
}

/// Partitions of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPartitions {
    /// The topic.
    pub topic: GroupTopic,
    /// The numbers of its partitions.
    pub partitions: Vec<PartitionId>,
}

/// The offsets of a group at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupOffsets {
    /// The committed offsets.
    pub committed: Vec<TopicOffsets>,
    /// The partitions for which a transaction has an offset that is neither committed nor aborted yet. Sorted.
    pub unstable: Vec<(TopicId, PartitionId)>,
}

/// The offsets that were not deleted, because the group still reads their topics.
pub type StillSubscribed = Vec<TopicName>;
