//! Topics, their settings, their partitions, and the brokers that hold them.

use std::sync::Arc;

use raft_core::{GroupId, LogIndex};

use crate::state::MAX_PARTITIONS_PER_TOPIC;
use crate::state::command::{NewGroups, TopicCreated, TopicDeleted};
use crate::state::configs::TopicSettings;
use crate::state::internal::InternalTopic;
use crate::state::level::FeatureLevel;
use crate::state::metadata::Metadata;
use crate::state::model::{BrokerState, Partition, Topic, TopicKind};
use crate::state::names::{PartitionId, TopicId, TopicName, TopicRef};
use crate::state::refused::{
    AddPartitionsRefused, AlterSettingsRefused, CreateTopicRefused, DeleteTopicRefused, PlacementRefused,
    SetReplicasRefused,
};
use crate::state::replicas::Replicas;
use crate::state::settings::{SettingChange, SettingKey};

impl Metadata {
    pub(super) fn create_topic(
        &mut self,
        at: LogIndex,
        name: TopicName,
        id: TopicId,
        kind: TopicKind,
        partitions: Vec<Replicas>,
    ) -> Result<TopicCreated, CreateTopicRefused> {
        if let Some(existing) = self.topic(name.as_str()) {
            return Err(CreateTopicRefused::Exists { name, id: existing.id });
        }
        if let (TopicKind::TransactionState, Some(existing)) =
            (&kind, self.internal_topic(InternalTopic::TransactionState))
        {
            return Err(CreateTopicRefused::Exists { name: existing.name.clone(), id: existing.id });
        }
        if id.as_uuid().is_nil() || self.topic_by_id(id).is_some() {
            return Err(CreateTopicRefused::BadId { id });
        }
        if !kind.may_be_named(&name) {
            return Err(CreateTopicRefused::ReservedName { name });
        }
        let count = partitions.len();
        if !(1..=MAX_PARTITIONS_PER_TOPIC).contains(&count) {
            return Err(CreateTopicRefused::PartitionCount { partitions: count });
        }
        self.check_partitions(PartitionId::new(0), &partitions, &kind)
            .map_err(|(partition, why)| CreateTopicRefused::Placement { partition, why })?;
        let exhausted = || CreateTopicRefused::Exhausted { partitions: count };
        let incarnation = self.next_incarnation;
        let next_incarnation = incarnation.checked_add(1).ok_or_else(exhausted)?;
        let groups = self.next_groups(incarnation, count).ok_or_else(exhausted)?;

        self.next_incarnation = next_incarnation;
        let (kind, partitions) =
            (kind.inheriting(&self.cluster_configs), self.new_partitions(groups, partitions));
        self.put_grown(at, Topic { name, id, kind, partitions, created_at: at });
        Ok(TopicCreated { id, groups })
    }

    /// The groups of `count` new partitions. `None` if there are not enough numbers left.
    fn next_groups(&self, incarnation: u32, count: usize) -> Option<NewGroups> {
        let count = u32::try_from(count).ok()?;
        self.next_group.checked_add(count)?;
        Some(NewGroups { first: GroupId::new(self.next_group, incarnation), count })
    }

    /// Makes new partitions with these groups, which [`Self::next_groups`] has chosen.
    fn new_partitions(&mut self, groups: NewGroups, partitions: Vec<Replicas>) -> Vec<Partition> {
        self.next_group += groups.count;
        let partition = |(group, replicas)| {
            let genesis = self.voters(&replicas);
            Partition { group, genesis, replicas, epoch: 0 }
        };
        groups.iter().zip(partitions).map(partition).collect()
    }

    /// Stores a topic with new partitions.
    fn put_grown(&mut self, at: LogIndex, topic: Topic) {
        for (number, first) in topic.runs() {
            self.by_group.insert_mut(number, first);
        }
        self.put_topic(at, topic);
    }

    pub(super) fn put_topic(&mut self, at: LogIndex, topic: Topic) {
        if let Some(old) = self.by_id.get(&topic.id) {
            self.topic_index.remove(old);
        }
        self.topic_index.add(&topic);

        let topic = Arc::new(topic);
        self.topics.insert_mut(topic.name.clone(), topic.clone());
        self.by_id.insert_mut(topic.id, topic);
        self.changed_at = at;
    }

    /// Whether these brokers can hold new partitions, the first with number `first`. Returns the first one that they
    /// cannot hold.
    fn check_partitions(
        &self,
        first: PartitionId,
        partitions: &[Replicas],
        kind: &TopicKind,
    ) -> Result<(), (u32, PlacementRefused)> {
        (first.as_u32()..).zip(partitions).try_for_each(|(partition, replicas)| {
            self.check_replicas(replicas, None, kind).map_err(|why| (partition, why))
        })
    }

    /// Whether these brokers can hold a partition that is on the brokers `held` now.
    pub(super) fn check_replicas(
        &self,
        replicas: &Replicas,
        held: Option<&Replicas>,
        kind: &TopicKind,
    ) -> Result<(), PlacementRefused> {
        for &broker in replicas.as_slice() {
            let is_new = !held.is_some_and(|held| held.contains(broker));
            match self.broker(broker).map(|known| known.state) {
                None => return Err(PlacementRefused::UnknownBroker { broker }),
                Some(BrokerState::Draining) if is_new => return Err(PlacementRefused::Draining { broker }),
                Some(_) => {}
            }
        }
        kind.check_majority(self.level, replicas)
    }

    pub(super) fn delete_topic(
        &mut self,
        at: LogIndex,
        topic: TopicRef,
    ) -> Result<TopicDeleted, DeleteTopicRefused> {
        if !self.cluster_configs.allows_topic_deletion() {
            return Err(DeleteTopicRefused::Disabled);
        }

        let found = match &topic {
            TopicRef::Name(name) => self.topic(name.as_str()),
            TopicRef::Id(id) => self.topic_by_id(*id),
        };
        let Some(found) = found.cloned() else { return Err(DeleteTopicRefused::Unknown { topic }) };
        self.note_deletion(at, &found);
        self.topics.remove_mut(&found.name);
        self.by_id.remove_mut(&found.id);
        self.topic_index.remove(&found);
        self.forget_assignments(&found);
        self.end_hold(at, found.id);
        self.groups.forget_topic(found.id);
        for (number, _) in found.runs() {
            self.by_group.remove_mut(&number);
        }
        self.changed_at = at;
        Ok(TopicDeleted { name: found.name.clone(), id: found.id, partitions: found.partitions.len() as u32 })
    }

    pub(super) fn add_partitions(
        &mut self,
        at: LogIndex,
        topic: TopicId,
        first: PartitionId,
        partitions: Vec<Replicas>,
    ) -> Result<NewGroups, AddPartitionsRefused> {
        let found = self.topic_by_id(topic).ok_or(AddPartitionsRefused::Unknown { topic })?;
        if found.kind.is_internal() {
            return Err(AddPartitionsRefused::FixedCount);
        }
        let (had, added) = (found.partitions.len(), partitions.len());
        if had != first.as_usize() {
            return Err(AddPartitionsRefused::OtherCount { partitions: had });
        }
        let total = had.saturating_add(added);
        if added == 0 || total > MAX_PARTITIONS_PER_TOPIC {
            return Err(AddPartitionsRefused::PartitionCount { partitions: total });
        }
        for group in self.share_groups_of(topic) {
            self.check_limits(&group.name, total).map_err(AddPartitionsRefused::GroupLimit)?;
        }
        self.check_partitions(first, &partitions, &found.kind)
            .map_err(|(partition, why)| AddPartitionsRefused::Placement { partition, why })?;
        let incarnation = found.partitions[0].group.incarnation();
        let groups = self.next_groups(incarnation, added).ok_or(AddPartitionsRefused::Exhausted)?;

        let mut grown = Topic::clone(found);
        grown.partitions.extend(self.new_partitions(groups, partitions));
        self.put_grown(at, grown);
        Ok(groups)
    }

    pub(super) fn alter_settings(
        &mut self,
        at: LogIndex,
        topic: TopicId,
        changes: Vec<SettingChange>,
    ) -> Result<(), AlterSettingsRefused> {
        let found = self.topic_by_id(topic).cloned().ok_or(AlterSettingsRefused::Unknown { topic })?;
        let TopicKind::Records(settings) = &found.kind else { return Err(AlterSettingsRefused::NoSettings) };
        let mut settings = settings.clone();
        let sets_policy = changes.iter().any(|change| change.key() == SettingKey::CleanupPolicy);
        changes
            .into_iter()
            .try_for_each(|change| settings.change(change))
            .map_err(AlterSettingsRefused::Setting)?;
        self.put_settings(at, &found, settings, sets_policy)
    }

    /// Replaces the configs of a topic of records. To set its `cleanup.policy` ends a hold, even with the same value.
    pub(super) fn put_settings(
        &mut self,
        at: LogIndex,
        topic: &Topic,
        settings: TopicSettings,
        sets_policy: bool,
    ) -> Result<(), AlterSettingsRefused> {
        if *self.topic_configs(topic) != settings {
            self.check_settings(topic, &settings)?;
            self.put_topic(at, Topic { kind: TopicKind::Records(settings), ..topic.clone() });
        }
        if sets_policy {
            self.end_hold(at, topic.id);
        }
        Ok(())
    }

    /// Checks that each partition of a topic has enough replicas for these configs.
    pub(super) fn check_settings(
        &self,
        topic: &Topic,
        settings: &TopicSettings,
    ) -> Result<(), AlterSettingsRefused> {
        topic.numbered().try_for_each(|(id, partition)| {
            let checked = settings.check_majority_at(self.level, &partition.replicas);
            checked.map_err(|why| AlterSettingsRefused::Placement { partition: id.as_u32(), why })
        })
    }

    pub(super) fn set_replicas(
        &mut self,
        at: LogIndex,
        group: GroupId,
        epoch: u64,
        replicas: Replicas,
    ) -> Result<u64, SetReplicasRefused> {
        let (topic, id) = self.partition_of(group).ok_or(SetReplicasRefused::Unknown { group })?;
        let partition = &topic.partitions[id.as_usize()];
        if partition.epoch != epoch {
            return Err(SetReplicasRefused::OtherEpoch { epoch: partition.epoch });
        }
        self.check_replicas(&replicas, Some(&partition.replicas), &topic.kind)
            .map_err(SetReplicasRefused::Placement)?;
        if partition.replicas == replicas {
            return Ok(epoch);
        }
        Ok(self.put_replicas(at, Topic::clone(topic), id, replicas))
    }

    /// Stores a topic with other replicas for one of its partitions. Returns their epoch.
    pub(super) fn put_replicas(
        &mut self,
        at: LogIndex,
        mut topic: Topic,
        id: PartitionId,
        replicas: Replicas,
    ) -> u64 {
        let partition = &mut topic.partitions[id.as_usize()];
        // Counting one by one never gets there.
        let epoch = partition.epoch.saturating_add(1);
        (partition.replicas, partition.epoch) = (replicas, epoch);
        self.put_topic(at, topic);
        epoch
    }
}

impl TopicKind {
    /// Checks that a majority of the replicas is as many as the topic demands.
    pub(crate) fn check_majority(
        &self,
        level: FeatureLevel,
        replicas: &Replicas,
    ) -> Result<(), PlacementRefused> {
        let Self::Records(settings) = self else { return Ok(()) };
        settings.check_majority_at(level, replicas)
    }
}
