//! Administrators who reassign partitions, and what the metadata must say about that.
//!
//! A reassignment is listed from its start until it is complete or cancelled, and cancelling restores the original replicas.

use std::collections::{BTreeMap, BTreeSet};

use manager_metadata::{AssignmentChange, BrokerId, Metadata, Replicas};
use raft_core::{GroupId, NodeId};

use crate::full::app::{Verdict, demand};
use crate::rng::Rng;

#[derive(Clone, Debug)]
struct Partition {
    replicas: Replicas,
    epoch: u64,
    /// Its replicas before the reassignment that is in progress.
    original: Option<Replicas>,
}

impl Partition {
    fn set(&mut self, replicas: Replicas) {
        self.epoch += 1;
        self.replicas = replicas;
    }
}

/// The first partition of each topic.
#[derive(Debug, Default)]
pub(super) struct Reassignments(BTreeMap<GroupId, Partition>);

fn set(replicas: &Replicas) -> BTreeSet<BrokerId> {
    replicas.as_slice().iter().copied().collect()
}

impl Reassignments {
    /// A change of a partition. `None` if there is no partition.
    pub(super) fn draw(&self, rng: &mut Rng) -> Option<AssignmentChange> {
        let groups: Vec<GroupId> = self.0.keys().copied().collect();
        let group = *rng.pick(&groups)?;
        Some(match rng.below(4) {
            0 => AssignmentChange::Cancel { group },
            1 => AssignmentChange::Complete { group, epoch: self.epoch(group) },
            _ => {
                let (first, count) = (rng.below(3), rng.between(1, 3));
                let brokers = (first..first + count).map(|at| NodeId::new(at % 3 + 1));
                let replicas = Replicas::new(brokers.collect()).expect("different brokers");
                AssignmentChange::Reassign { group, replicas }
            }
        })
    }

    pub(super) fn epoch(&self, group: GroupId) -> u64 {
        self.0.get(&group).map_or(0, |partition| partition.epoch)
    }

    /// Does what a change says. Returns whether that is possible.
    pub(super) fn execute(&mut self, change: AssignmentChange) -> bool {
        match change {
            AssignmentChange::Reassign { group, replicas } => self.0.get_mut(&group).is_some_and(|it| {
                let original = it.original.take().unwrap_or_else(|| it.replicas.clone());
                it.original = Some(original).filter(|original| set(original) != set(&replicas));
                if it.replicas != replicas {
                    it.set(replicas);
                }
                true
            }),
            AssignmentChange::Cancel { group } => self
                .0
                .get_mut(&group)
                .is_some_and(|it| it.original.take().map(|original| it.set(original)).is_some()),
            AssignmentChange::Complete { group, epoch } => {
                self.0.get_mut(&group).is_some_and(|it| it.epoch == epoch && it.original.take().is_some())
            }
            _ => false,
        }
    }

    /// Compares the metadata after a command with the model, which learns of new and deleted topics here.
    pub(super) fn check(&mut self, metadata: &Metadata) -> Verdict {
        self.0.retain(|group, _| metadata.partition(*group).is_some());
        for found in metadata.topics().map(|topic| &topic.partitions[0]) {
            let new = || Partition { replicas: found.replicas.clone(), epoch: 0, original: None };
            let model = self.0.entry(found.group).or_insert_with(new);
            demand!(found.replicas == model.replicas, "has {found:?} in place of {model:?}");
            let changes = model.original.as_ref().map(|original| {
                let (original, target) = (set(original), set(&model.replicas));
                (&target - &original, &original - &target)
            });
            let listed = metadata.reassignment(found.group);
            let listed =
                listed.map(|it| (it.adding.into_iter().collect(), it.removing.into_iter().collect()));
            demand!(listed == changes, "lists the reassignment {listed:?} for {model:?}");
        }
        Ok(())
    }
}
