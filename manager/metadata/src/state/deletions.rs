//! The last deleted topics, and the brokers that stored them.
//!
//! A broker that is cut off from the managers does not know of a deletion, and older Produce requests identify a topic
//! by its name. So a name may be used again only once the old partitions can accept no more records.

use std::collections::BTreeSet;
use std::sync::Arc;

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::level::FeatureLevel;
use super::metadata::Metadata;
use super::model::{Partition, Topic};
use super::names::{BrokerId, TopicName};

/// The oldest deletions are forgotten while all deletions together have more different replica sets than this.
const REPLICA_SETS_MAX: usize = 4_096;

/// A deleted topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// The topic's name.
    pub name: TopicName,
    /// The incarnation of the topic's groups.
    pub incarnation: u32,
    /// The entry that deleted the topic.
    pub at: LogIndex,
    replica_sets: BTreeSet<ReplicaSet>,
}

/// The brokers that may vote in a partition, and the fewest of them that can commit a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ReplicaSet {
    brokers: BTreeSet<BrokerId>,
    majority: usize,
}

/// What the partitions of a deleted topic can still do, from the most harmless to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remains {
    /// No partition has a majority.
    Nothing,
    /// This broker may still store the only replica of a partition.
    OnlyReplica(BrokerId),
    /// This broker and others may still be the majority of a partition.
    Majority(BrokerId),
}

impl Deletion {
    /// What remains of the topic, if only the brokers for which `may_store` is true may still have their replicas.
    pub fn remains(&self, may_store: impl Fn(BrokerId) -> bool) -> Remains {
        let of_set = |set: &ReplicaSet| {
            let left: Vec<BrokerId> = set.brokers.iter().copied().filter(|it| may_store(*it)).collect();
            match left[..] {
                [broker] if set.majority == 1 => Remains::OnlyReplica(broker),
                [broker, ..] if left.len() >= set.majority => Remains::Majority(broker),
                _ => Remains::Nothing,
            }
        };

        self.replica_sets.iter().map(of_set).max().unwrap_or(Remains::Nothing)
    }
}

impl Metadata {
    /// The last deletions, the newest first.
    pub fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.deletions.iter().rev().map(|deletion| &**deletion)
    }

    /// Call this while the metadata still contains the topic.
    pub(super) fn note_deletion(&mut self, at: LogIndex, topic: &Topic) {
        if self.level < FeatureLevel::TOPIC_CHANGES {
            return;
        }

        let deletion = Deletion {
            name: topic.name.clone(),
            incarnation: topic.partitions[0].group.incarnation(),
            at,
            replica_sets: topic.partitions.iter().map(|partition| self.replica_set(partition)).collect(),
        };
        let deletions = Arc::make_mut(&mut self.deletions);
        deletions.push_back(Arc::new(deletion));

        let mut sets: usize = deletions.iter().map(|it| it.replica_sets.len()).sum();
        while sets > REPLICA_SETS_MAX && deletions.len() > 1 {
            sets -= deletions.pop_front().map_or(0, |oldest| oldest.replica_sets.len());
        }
    }

    /// During a move, the voters are any mix of the original brokers and the assigned brokers.
    fn replica_set(&self, partition: &Partition) -> ReplicaSet {
        let assigned = &partition.replicas;
        let original = self.transition(partition.group).map_or(assigned, |it| it.original);

        ReplicaSet {
            brokers: assigned.as_slice().iter().chain(original.as_slice()).copied().collect(),
            majority: assigned.majority().min(original.majority()),
        }
    }
}
