//! The invariants of the metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::access::{Access, MAX_KEYS_PER_USER};
use super::level::FeatureLevel;
use super::metadata::Metadata;
use super::model::{Partition, Topic};
use super::{MAX_BROKER_ID, MAX_PARTITIONS_PER_TOPIC, PRODUCER_IDS_PER_BLOCK};

pub(super) fn rule(holds: bool, name: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(name) }
}

impl Metadata {
    /// Checks the rules in the documentation of [`crate::state`], and more. For tests, and for [`Metadata::decode`].
    ///
    /// # Errors
    /// The first rule that is broken.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        self.check_nodes()?;
        self.check_access()?;
        self.check_groups()?;
        rule(self.is_within_limits(), "users, ACLs, quotas and groups have a bound")?;
        let mut assigned = self.assignments.groups().chain(self.moves.keys().copied());
        rule(assigned.all(|group| self.partition(group).is_some()), "only existing partitions are assigned")?;
        let mut reassigning = self.reassigning();
        rule(reassigning.all(|group| !self.moves.contains_key(&group)), "a partition is in one transition")?;
        let mut held = self.held.iter().map(|id| self.topic_by_id(*id));
        rule(
            held.all(|topic| topic.is_some_and(|it| it.asks_for_compaction())),
            "only compact topics are held",
        )?;
        let (mut groups, mut runs) = (BTreeSet::new(), 0);
        for (name, topic) in self.topics.iter() {
            rule(*name == topic.name, "a topic is stored under its own name")?;
            self.check_topic(topic)?;
            runs += topic.runs().count();
            for (id, partition) in topic.numbered() {
                rule(groups.insert(partition.group.number()), "a group number is used once")?;
                let found = self.partition_of(partition.group);
                rule(found == Some((topic, id)), "a partition is found by its group")?;
                self.check_partition(topic, partition)?;
            }
        }
        rule(self.by_id.size() == self.topics.size(), "the index by id has only existing topics")?;
        rule(self.by_group.size() == runs, "the index by group has only existing topics")?;
        rule(
            self.next_group >= 1 && self.next_incarnation >= 1,
            "group numbers and incarnations start at 1",
        )?;
        let block = PRODUCER_IDS_PER_BLOCK as i64;
        rule(
            self.next_producer_id >= 0 && self.next_producer_id % block == 0,
            "producer ids go in whole blocks",
        )
    }

    fn check_nodes(&self) -> Result<(), &'static str> {
        for (id, broker) in self.brokers.iter() {
            rule(*id == broker.id(), "a broker is stored under its own id")?;
            rule(id.as_u64() <= MAX_BROKER_ID, "a broker's id fits Kafka's protocol")?;
            rule(!self.retired.contains(&broker.replica), "a disk that was replaced does not return")?;
        }
        rule(
            self.cluster_configs.is_valid(&self.brokers.keys().copied().collect()),
            "cluster configs are valid, and come from registered brokers",
        )?;
        rule(
            self.demotions().all(|(id, _)| self.broker(id).is_some()),
            "only registered brokers are demoted",
        )?;
        rule(
            self.slow_disks().all(|id| self.broker(id).is_some()),
            "only registered brokers have slow disks",
        )?;
        rule(
            self.listeners.iter().all(|(id, listeners)| self.broker(*id).is_some() && !listeners.is_empty()),
            "only registered brokers advertise listeners",
        )?;
        let mut unconfirmed = self.recovery.unconfirmed.iter();
        rule(
            unconfirmed.all(|id| self.broker(*id).is_some()),
            "a recovery waits only for registered brokers",
        )?;
        let brokers = self.brokers.values().map(|broker| broker.knows);
        let mut known = self.managers.values().copied().chain(brokers);
        rule(known.all(|knows| knows >= self.level), "every node knows the feature level")
    }

    fn check_access(&self) -> Result<(), &'static str> {
        let access = &self.access;
        rule(
            self.level >= FeatureLevel::ACCESS || **access == Access::default(),
            "the first level has no users",
        )?;
        rule(
            !access.is_on || access.is_chosen || !access.superusers.is_empty(),
            "a superuser can let everyone in again",
        )?;
        rule(
            !access.is_chosen || self.level >= FeatureLevel::CLOSED_START,
            "the feature level can store the choice of access control",
        )?;
        rule(access.copies.iter().all(|(acl, _)| access.has_rule(acl)), "only existing ACLs have a source")?;
        for key in access.keys.iter() {
            rule(access.has_password(&key.user), "an access key belongs to a user with a password")?;
            rule(
                access.keys.ids_of(&key.user).len() <= MAX_KEYS_PER_USER,
                "a user's access keys have a bound",
            )?;
        }
        let mut credentials = access.credentials();
        rule(
            credentials.all(|(_, mechanism, credential)| {
                credential.check(mechanism).is_ok() && credential.level() <= self.level
            }),
            "a credential fits its mechanism",
        )
    }

    fn check_topic(&self, topic: &Arc<Topic>) -> Result<(), &'static str> {
        rule(!topic.id.as_uuid().is_nil(), "no topic has the nil id")?;
        rule(self.by_id.get(&topic.id) == Some(topic), "a topic is found by its id")?;
        rule(topic.kind.may_be_named(&topic.name), "an internal topic has one of its names")?;
        rule(
            self.topic_configs(topic).level() <= self.level,
            "the feature level can store the configs of a topic",
        )?;
        rule(
            topic.kind.clone().inheriting(&self.cluster_configs) == topic.kind,
            "a topic inherits the defaults of the cluster",
        )?;
        let count = topic.partitions.len();
        rule((1..=MAX_PARTITIONS_PER_TOPIC).contains(&count), "a topic has 1 to 10,000 partitions")?;
        rule(topic.created_at <= self.changed_at, "a topic is not newer than the state")
    }

    fn check_partition(&self, topic: &Topic, partition: &Partition) -> Result<(), &'static str> {
        rule(self.is_allocated(partition.group), "a group was allocated")?;
        rule(!partition.genesis.voters().is_empty(), "a group has first voters")?;
        let brokers = partition.replicas.as_slice();
        rule(brokers.iter().all(|id| self.broker(*id).is_some()), "a replica is on a registered broker")?;
        rule(
            topic.kind.check_majority(self.level, &partition.replicas).is_ok(),
            "a majority has as many replicas as the topic demands",
        )?;
        let first = partition.genesis.voters().iter().map(|voter| voter.node);
        let mut brokers = brokers.to_vec();
        brokers.sort_unstable();
        rule(partition.epoch > 0 || first.eq(brokers), "the replicas of epoch 0 are the first ones")
    }
}
