//! The assignors, as pure functions.
//!
//! An assignor gives every partition to exactly one member that subscribes to its topic. Running an assignor on its own
//! result changes nothing. This matters because a new coordinator recomputes the target from the members' current
//! partitions, which must not move.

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
    /// The member's current partitions, which may include deleted or unsubscribed ones.
    pub(super) partitions: PartitionSet,
}

/// The partitions of each member, in the order of `members`.
pub(super) fn assign(assignor: Assignor, topics: &Topics, members: &[Subscriber<'_>]) -> Vec<PartitionSet> {
    match assignor {
        Assignor::Uniform => uniform::assign(topics, members),
        Assignor::Range => range::assign(topics, members),
    }
}

/// The indexes of the members that subscribe to a topic.
fn subscribers(topic: TopicId, members: &[Subscriber<'_>]) -> impl Iterator<Item = usize> {
    (0..members.len()).filter(move |at| members[*at].topics.contains(&topic))
}
