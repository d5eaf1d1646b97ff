//! Pins partitions, and starts and ends their reassignments and moves.

use std::sync::Arc;

use raft_core::{GroupId, LogIndex};

use crate::state::assignments::AssignmentChange;
use crate::state::command::Response;
use crate::state::level::FeatureLevel;
use crate::state::metadata::Metadata;
use crate::state::model::Topic;
use crate::state::names::TopicId;
use crate::state::refused::{AlterSettingsRefused, SetReplicasRefused};
use crate::state::replicas::Replicas;

impl Metadata {
    pub(super) fn assign(&mut self, at: LogIndex, change: AssignmentChange) -> Response {
        match change {
            AssignmentChange::CreateTopic { name, id, kind, partitions } => {
                let created = self.create_topic(at, name, id, kind, partitions);
                Response::CreateTopic(created.inspect(|created| self.pin(at, created.groups.iter())))
            }
            AssignmentChange::AddPartitions { topic, first, partitions } => {
                let added = self.add_partitions(at, topic, first, partitions);
                Response::AddPartitions(added.inspect(|groups| self.pin(at, groups.iter())))
            }
            AssignmentChange::Reassign { group, replicas } => {
                Response::SetReplicas(self.reassign(at, group, replicas))
            }
            AssignmentChange::Cancel { group } => Response::SetReplicas(self.cancel(at, group)),
            AssignmentChange::Complete { group, epoch } => {
                Response::SetReplicas(self.complete(at, group, epoch))
            }
            AssignmentChange::Unpin { topic } => Response::AlterSettings(self.unpin(at, topic)),
        }
    }

    /// Sets the replicas, and remembers the previous ones until the move is complete or has returned to them.
    pub(super) fn begin_move(
        &mut self,
        at: LogIndex,
        group: GroupId,
        epoch: u64,
        target: Replicas,
    ) -> Result<u64, SetReplicasRefused> {
        let original = self.original_replicas(group)?;
        let is_back = target.is_permutation_of(&original);
        let chosen = self.overridden_choice(group, &target);
        let epoch = self.set_replicas(at, group, epoch, target)?;

        self.remember_choice(group, chosen);
        if is_back {
            self.moves.remove_mut(&group);
        } else if self.level >= FeatureLevel::MOVES && !self.assignments.original.contains_key(&group) {
            self.moves.insert_mut(group, original);
        }
        Ok(epoch)
    }

    /// The brokers that a user has chosen for a partition, if `target` has other brokers.
    fn overridden_choice(&self, group: GroupId, target: &Replicas) -> Option<Replicas> {
        if self.level < FeatureLevel::ACCESS_KEYS || !self.is_pinned(group) {
            return None;
        }

        let chosen = self.assignments.chosen.get(&group).unwrap_or(&self.partition(group)?.replicas);
        target.without(chosen).next().map(|_| chosen.clone())
    }

    fn remember_choice(&mut self, group: GroupId, chosen: Option<Replicas>) {
        if self.assignments.chosen.get(&group) == chosen.as_ref() {
            return;
        }

        let all = &mut Arc::make_mut(&mut self.assignments).chosen;
        all.remove(&group);
        all.extend(chosen.map(|chosen| (group, chosen)));
    }

    /// The replicas of a partition from before its transition, if it is in one.
    fn original_replicas(&self, group: GroupId) -> Result<Replicas, SetReplicasRefused> {
        let partition = self.partition(group).ok_or(SetReplicasRefused::Unknown { group })?;
        Ok(self.transition(group).map_or(&partition.replicas, |transition| transition.original).clone())
    }

    fn unpin(&mut self, at: LogIndex, topic: TopicId) -> Result<(), AlterSettingsRefused> {
        let topic = self.topic_by_id(topic).ok_or(AlterSettingsRefused::Unknown { topic })?.clone();

        for group in topic.partitions.iter().map(|partition| partition.group) {
            if !self.is_pinned(group) {
                continue;
            }

            let assignments = Arc::make_mut(&mut self.assignments);
            assignments.pinned.remove(&group);
            assignments.chosen.remove(&group);
            if let Some(original) = assignments.original.remove(&group) {
                self.moves.insert_mut(group, original);
            }
            self.changed_at = at;
        }
        Ok(())
    }

    /// Pins partitions, which ends their reassignments.
    fn pin(&mut self, at: LogIndex, groups: impl IntoIterator<Item = GroupId>) {
        let assignments = Arc::make_mut(&mut self.assignments);
        for group in groups {
            assignments.original.remove(&group);
            assignments.pinned.insert(group);
        }
        self.changed_at = at;
    }

    fn reassign(
        &mut self,
        at: LogIndex,
        group: GroupId,
        target: Replicas,
    ) -> Result<u64, SetReplicasRefused> {
        let partition = self.partition(group).ok_or(SetReplicasRefused::Unknown { group })?;
        let original = self.original_replicas(group)?;
        let is_complete = target.is_permutation_of(&original);
        let epoch = self.set_replicas(at, group, partition.epoch, target)?;

        self.moves.remove_mut(&group);
        self.remember_choice(group, None);
        if is_complete {
            self.pin(at, [group]);
        } else {
            Arc::make_mut(&mut self.assignments).original.insert(group, original);
            self.changed_at = at;
        }
        Ok(epoch)
    }

    fn cancel(&mut self, at: LogIndex, group: GroupId) -> Result<u64, SetReplicasRefused> {
        let (topic, id) = self.partition_of(group).ok_or(SetReplicasRefused::Unknown { group })?;
        let original = self.assignments.original.get(&group).ok_or(SetReplicasRefused::NoReassignment)?;
        // A broker that has begun to drain meanwhile gets its replica back, and the managers then move it.
        self.check_replicas(original, Some(original), &topic.kind).map_err(SetReplicasRefused::Placement)?;
        let (topic, original) = (Topic::clone(topic), original.clone());
        Arc::make_mut(&mut self.assignments).original.remove(&group);
        self.remember_choice(group, None);
        Ok(self.put_replicas(at, topic, id, original))
    }

    fn complete(&mut self, at: LogIndex, group: GroupId, epoch: u64) -> Result<u64, SetReplicasRefused> {
        let partition = self.partition(group).ok_or(SetReplicasRefused::Unknown { group })?;
        if partition.epoch != epoch {
            return Err(SetReplicasRefused::OtherEpoch { epoch: partition.epoch });
        }
        if self.moves.remove_mut(&group) {
            self.changed_at = at;
            return Ok(epoch);
        }
        if !self.assignments.original.contains_key(&group) {
            return Err(SetReplicasRefused::NoReassignment);
        }
        self.pin(at, [group]);
        Ok(epoch)
    }

    /// Forgets the assignments of a deleted topic.
    pub(super) fn forget_assignments(&mut self, topic: &Topic) {
        for partition in &topic.partitions {
            self.moves.remove_mut(&partition.group);
            if self.is_pinned(partition.group) {
                let assignments = Arc::make_mut(&mut self.assignments);
                assignments.pinned.remove(&partition.group);
                assignments.original.remove(&partition.group);
                assignments.chosen.remove(&partition.group);
            }
        }
    }
}
