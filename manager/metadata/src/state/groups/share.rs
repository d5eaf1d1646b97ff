//! One share group: its topics, and where it begins to read them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::state::{PartitionId, TopicId};

/// A share group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareGroup {
    /// The name. No other existing share group has it.
    pub name: String,
    /// No other share group ever has this number, not even a later one of the same name.
    pub number: u64,
    pub(in crate::state) topics: BTreeMap<TopicId, Subscription>,
}

/// Where a share group begins to read a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStart {
    /// At least 1. It rises whenever the group must begin anew in this partition: with a reset, and with a subscription after
    /// its offsets were deleted.
    pub reset: u64,
    /// The first offset.
    pub at: StartAt,
}

/// The first offset of a share group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartAt {
    /// `share.auto.offset.reset` decides.
    Configured,
    /// The first record. The partition is newer than the subscription, and so are all its records.
    Earliest,
    /// A user has chosen this offset, which is not negative.
    Offset(i64),
}

/// What a group knows about one of its topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::state) struct Subscription {
    /// The [`ShareStart::reset`] of the partitions that are not in `resets`.
    pub(in crate::state) number: u64,
    /// How many partitions start where the configs say. The others, such as those added since, start at their beginning.
    pub(in crate::state) partitions: usize,
    /// The number and the offset of the last reset.
    pub(in crate::state) resets: BTreeMap<PartitionId, (u64, i64)>,
}

impl ShareGroup {
    /// Where the group begins in a partition. `None` if it has neither subscribed to the topic nor was reset on it, or if its
    /// offsets there were deleted.
    pub fn start(&self, topic: TopicId, partition: PartitionId) -> Option<ShareStart> {
        let subscription = self.topics.get(&topic)?;
        let (reset, at) = match subscription.resets.get(&partition) {
            Some(&(reset, ..0)) => (reset, StartAt::Configured),
            Some(&(reset, offset)) => (reset, StartAt::Offset(offset)),
            None if partition.as_usize() < subscription.partitions => {
                (subscription.number, StartAt::Configured)
            }
            None => (subscription.number, StartAt::Earliest),
        };
        Some(ShareStart { reset, at })
    }

    /// The topics in which it has a start, sorted by id. They all exist.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = TopicId> {
        self.topics.keys().copied()
    }

    /// Whether it has a start in this topic.
    pub fn reads(&self, topic: TopicId) -> bool {
        self.topics.contains_key(&topic)
    }

    /// What it counts towards the limit on starts.
    pub(in crate::state) fn starts(&self) -> usize {
        self.topics.values().map(|subscription| 1 + subscription.resets.len()).sum()
    }
}
