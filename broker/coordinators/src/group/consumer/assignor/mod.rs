//! The assignors, as pure functions.
//!
//! Each gives every partition to exactly one member that subscribes to its topic. Each also leaves its own result as it is:
//! a new coordinator computes the target again from what the members have, and that must not move anything.

mod range;
#[cfg(test)]
mod tests;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};

use broker_core::service::group::{Assignor, PartitionSet};
use manager_metadata::TopicId;

/// The number of partitions of each topic.
pub(super) type Topics = BTreeMap<TopicId, u32>;

/// A member, as an assignor sees it.
#[derive(Debug)]
pub(super) struct Subscriber<'a> {
    pub(super) topics: &'a BTreeSet<TopicId>,
    /// What it has now. That may include anything.
    pub(super) partitions: PartitionSet,
}

/// The partitions of each member, in the order of `members`.
pub(super) fn assign(assignor: Assignor, topics: &Topics, members: &[Subscriber<'_>]) -> Vec<PartitionSet> {
    match assignor {
        Assignor::Uniform => uniform::assign(topics, members),
        Assignor::Range => range::assign(topics, members),
    }
}

/// The places of the members that subscribe to a topic.
fn subscribers(topic: TopicId, members: &[Subscriber<'_>]) -> impl Iterator<Item = usize> {
    (0..members.len()).filter(move |at| members[*at].topics.contains(&topic))
}
