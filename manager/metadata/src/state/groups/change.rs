//! The changes of a group, and why they are refused.

use serde::{Deserialize, Serialize};

use super::{MAX_GROUP_NAME_BYTES, MAX_READERS_BELOW_LEVEL_10};
use crate::state::configs::ConfigChange;
use crate::state::{PartitionId, SettingError, TopicId, TopicName};

/// A change of one group. It happens as a whole or not at all. The order is that of the log: append only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupChange {
    /// Creates the share group unless it exists, and gives it a start in those of these topics in which it has none. Topics that
    /// are internal or do not exist are skipped.
    Subscribe(Vec<TopicId>),
    /// Makes the share group begin anew at these offsets. It is created and subscribed as far as that needs.
    Reset(Vec<OffsetReset>),
    /// Makes the share group forget these topics.
    DeleteOffsets(Vec<TopicId>),
    /// Deletes the share group. Its configs stay, as in Kafka.
    Delete,
    /// Changes configs, in this order. The group may be of any kind, and need not exist.
    Configs(Vec<ConfigChange>),
    /// Like [`Self::Subscribe`], but a new start is the beginning of each partition, whatever the configs say.
    SubscribeFromEarliest(Vec<TopicId>),
    /// Deletes the share group and its configs, if it still has this number. With `None`, deletes the configs if there is still no
    /// such group. From feature level 10 on.
    Expire(Option<u64>),
}

impl GroupChange {
    /// Whether it ends the group's delivery state in a partition of this topic.
    pub fn drops(&self, topic: TopicId) -> bool {
        match self {
            Self::Reset(resets) => resets.iter().any(|reset| reset.topic == topic),
            Self::DeleteOffsets(topics) => topics.contains(&topic),
            Self::Delete | Self::Expire(_) => true,
            Self::Subscribe(_) | Self::SubscribeFromEarliest(_) | Self::Configs(_) => false,
        }
    }
}

/// The offset at which a share group begins anew in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetReset {
    /// The topic.
    pub topic: TopicId,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset to deliver. Only [`Self::CONFIGURED`] may be negative.
    pub offset: i64,
}

impl OffsetReset {
    /// In place of an offset: `share.auto.offset.reset` decides.
    pub const CONFIGURED: i64 = -1;
}

/// Why a group was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum GroupRefused {
    /// The name is empty or too long.
    #[error("the name of a group must have 1 to {MAX_GROUP_NAME_BYTES} bytes")]
    BadName,
    /// The share group does not exist.
    #[error("there is no such share group")]
    Unknown,
    /// A reset names a partition that does not exist, or one of an internal topic.
    #[error("there is no partition {partition} in a non-internal topic with id {topic}")]
    UnknownPartition {
        /// The topic.
        topic: TopicId,
        /// The partition.
        partition: PartitionId,
    },
    /// A reset names an offset below -1.
    #[error("invalid offset {offset}: use 0 or more, or -1 for share.auto.offset.reset")]
    BadOffset {
        /// The offset.
        offset: i64,
    },
    /// A config is invalid.
    #[error(transparent)]
    Setting(SettingError),
    /// There are as many share groups as possible.
    #[error(
        "there would be too many share groups: delete some, set group.share.expiration.ms, or raise max.metadata.entries"
    )]
    TooManyGroups,
    /// As many share groups as possible read this topic.
    #[error(
        "more than {MAX_READERS_BELOW_LEVEL_10} share groups would read topic '{topic}': delete some, or upgrade all nodes"
    )]
    TooManyReaders {
        /// The topic.
        topic: TopicName,
    },
    /// The share groups have as many starts as possible.
    #[error(
        "the share groups would have too many subscriptions and reset partitions: delete some groups or their \
         offsets, or raise max.metadata.entries"
    )]
    TooManyStarts,
    /// As many groups as possible have configs.
    #[error(
        "too many groups would have configs: delete the configs of some groups, or raise max.metadata.entries"
    )]
    TooManyConfigured,
    /// All 2^64 numbers are used up.
    #[error("the cluster has run out of ids for share groups")]
    Exhausted,
}
