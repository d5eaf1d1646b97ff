//! The replica assignments that users have chosen, and their reassignments in progress (KIP-455).
//!
//! A partition is *pinned* once a user has chosen its brokers. The managers do not move a pinned partition to balance the
//! cluster, but they still replace a replica on a lost or draining broker, or on a disk that is about to reject writes.
//! Their own moves are no reassignments, and pin nothing. A [`Transition`] describes both kinds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use super::metadata::Metadata;
use super::model::TopicKind;
use super::names::{BrokerId, PartitionId, TopicId, TopicName};
use super::replicas::Replicas;

/// A change in which a user chooses the brokers of partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AssignmentChange {
    /// Like [`super::Command::CreateTopic`] and with its response, but pins the partitions.
    CreateTopic {
        /// The name of the topic.
        name: TopicName,
        /// Its id, which the proposer draws.
        id: TopicId,
        /// What it holds, and its configs.
        kind: TopicKind,
        /// The replicas of each partition.
        partitions: Vec<Replicas>,
    },
    /// Like [`super::Command::AddPartitions`] and with its response, but pins the new partitions.
    AddPartitions {
        /// The topic.
        topic: TopicId,
        /// The number of the first new partition.
        first: PartitionId,
        /// The replicas of each new partition.
        partitions: Vec<Replicas>,
    },
    /// Starts a reassignment, or gives a running one another target. One that needs no other brokers completes at once.
    /// This and the following changes get a [`super::Response::SetReplicas`].
    Reassign {
        /// The group of the partition.
        group: GroupId,
        /// The target replicas.
        replicas: Replicas,
    },
    /// Ends a reassignment, and restores the replicas from before it.
    Cancel {
        /// The group of the partition.
        group: GroupId,
    },
    /// Ends a move, or ends a reassignment and pins the partition. The partition's leader sends this once the target
    /// replicas are the committed voters.
    Complete {
        /// The group of the partition.
        group: GroupId,
        /// The epoch of the replicas that the leader has compared with its voters.
        epoch: u64,
    },
    /// Unpins all partitions of a topic. A reassignment in progress continues as a move of the managers. The response
    /// is a [`super::Response::AlterSettings`].
    Unpin {
        /// The topic.
        topic: TopicId,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignments {
    pub(super) pinned: BTreeSet<GroupId>,
    /// The partitions that are being reassigned, with their replicas from before the reassignment.
    pub(super) original: BTreeMap<GroupId, Replicas>,
    /// See [`Metadata::overridden_pins`]. From feature level 14 on, it is a part of its own in the encoded state.
    #[serde(skip)]
    pub(super) chosen: BTreeMap<GroupId, Replicas>,
}

impl Assignments {
    pub(super) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.pinned.iter().chain(self.original.keys()).chain(self.chosen.keys()).copied()
    }
}

/// A reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reassignment {
    /// The target replicas, followed by those of `removing`.
    pub replicas: Vec<BrokerId>,
    /// The target replicas that the partition did not have before.
    pub adding: Vec<BrokerId>,
    /// The replicas that it had before and that are not in the target, without decommissioned brokers.
    pub removing: Vec<BrokerId>,
}

/// A partition whose voters are on the way to its assigned brokers, through a reassignment or a move of the managers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transition<'a> {
    /// The brokers from before the transition. They vote until their successors have caught up.
    pub original: &'a Replicas,
    /// The assigned brokers.
    pub target: &'a Replicas,
}

impl<'a> Transition<'a> {
    /// The brokers that get a replica.
    pub fn adding(self) -> impl Iterator<Item = BrokerId> + 'a {
        self.target.without(self.original)
    }

    /// The brokers that lose their replicas. Some may be decommissioned already.
    pub fn removing(self) -> impl Iterator<Item = BrokerId> + 'a {
        self.original.without(self.target)
    }
}

impl Metadata {
    /// The transition of this partition, if it is in one. Below feature level 13, the managers' moves are not recorded.
    pub fn transition(&self, group: GroupId) -> Option<Transition<'_>> {
        let original = self.assignments.original.get(&group).or_else(|| self.moves.get(&group))?;
        Some(Transition { original, target: &self.partition(group)?.replicas })
    }

    /// The groups of the partitions that are in a transition.
    pub fn in_transition(&self) -> impl Iterator<Item = GroupId> {
        self.reassigning().chain(self.moves.keys().copied())
    }

    /// The same metadata as if no partition were pinned. `None` if none is.
    pub(crate) fn without_pins(&self) -> Option<Self> {
        let original = self.assignments.original.clone();
        let assignments = Arc::new(Assignments { original, ..Assignments::default() });
        (!self.assignments.pinned.is_empty()).then(|| Self { assignments, ..self.clone() })
    }

    /// Whether a user has chosen the brokers of this partition, or is reassigning it.
    pub fn is_pinned(&self, group: GroupId) -> bool {
        self.assignments.pinned.contains(&group) || self.assignments.original.contains_key(&group)
    }

    /// The pinned partitions to which the managers have given other brokers, each with the brokers that its user chose.
    pub fn overridden_pins(&self) -> impl Iterator<Item = (GroupId, &Replicas)> {
        self.assignments.chosen.iter().map(|(group, chosen)| (*group, chosen))
    }

    /// The groups of the partitions that users are reassigning, in ascending order.
    pub fn reassigning(&self) -> impl Iterator<Item = GroupId> {
        self.assignments.original.keys().copied()
    }

    /// The reassignment of this partition, if a user has started one and it is not complete.
    pub fn reassignment(&self, group: GroupId) -> Option<Reassignment> {
        self.assignments.original.get(&group).and_then(|_| self.as_reassignment(group))
    }

    /// The transition of this partition in Kafka's terms, also if the managers have started it.
    pub fn as_reassignment(&self, group: GroupId) -> Option<Reassignment> {
        let transition = self.transition(group)?;
        let adding = transition.adding().collect();
        let removing: Vec<_> = transition.removing().filter(|id| self.broker(*id).is_some()).collect();
        Some(Reassignment { replicas: [transition.target.as_slice(), &removing].concat(), adding, removing })
    }
}
