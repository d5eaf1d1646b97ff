//! How to read the share groups and the configs of groups, and their invariants.

use std::sync::{Arc, LazyLock};

use super::configs::{ConfigDef, sqs};
use super::groups::{
    GroupConfigs, GroupSettings, Groups, OffsetReset, ShareGroup, Subscription, is_valid_name,
};
use super::invariants::rule;
use super::level::FeatureLevel;
use super::metadata::Metadata;
use super::names::TopicId;
use super::settings::SettingError;

impl Metadata {
    /// The share group with this name.
    pub fn share_group(&self, name: &str) -> Option<&Arc<ShareGroup>> {
        self.groups.by_name.get(name)
    }

    /// The share group with this number. `None` if it was deleted, or if this version is older than the group.
    pub fn share_group_by_number(&self, number: u64) -> Option<&Arc<ShareGroup>> {
        self.groups.by_number.get(&number)
    }

    /// All share groups, sorted by name.
    pub fn share_groups(&self) -> impl ExactSizeIterator<Item = &Arc<ShareGroup>> {
        self.groups.by_name.values()
    }

    /// The names of the share groups with this prefix, sorted.
    pub fn share_group_names<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let rest = self.groups.by_name.range(prefix.to_owned()..).map(|(name, _)| name.as_str());
        rest.take_while(move |name| name.starts_with(prefix))
    }

    /// The names of the groups whose dead-letter topic this is, sorted.
    pub fn dead_letter_sources<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a str> {
        let rest = self.groups.sources.range((topic.to_owned(), String::new())..);
        rest.take_while(move |(letters, _)| letters == topic).map(|(_, group)| group.as_str())
    }

    /// The share groups that have a start in this topic, the oldest first.
    pub fn share_groups_of(&self, topic: TopicId) -> impl Iterator<Item = &Arc<ShareGroup>> {
        self.groups.readers_of(topic).filter_map(|number| self.share_group_by_number(number))
    }

    /// The configs that count for a group of any kind. It need not exist.
    pub fn group_configs(&self, name: &str) -> GroupConfigs {
        static NONE: LazyLock<GroupSettings> = LazyLock::new(GroupSettings::default);
        let mut configs = self.group_settings(name).unwrap_or(&NONE).configs(&self.cluster_configs);

        // As in SQS, a failing message then stays in its queue, and is delivered again.
        if self.has_lost_dead_letter_queue(name, &configs) {
            configs.delivery_count_limit = GroupConfigs::UNLIMITED;
        }
        configs
    }

    /// Whether the group with these configs is a queue whose RedrivePolicy names a queue that was deleted.
    pub fn has_lost_dead_letter_queue(&self, name: &str, configs: &GroupConfigs) -> bool {
        configs.dead_letter_topic.as_ref().is_some_and(|letters| self.topic(letters.as_str()).is_none())
            && self
                .topic(name)
                .is_some_and(|topic| self.topic_configs(topic).own(&sqs::REDRIVE_POLICY).is_some())
    }

    /// The configs that were set for a group. `None` if there are none.
    pub fn group_settings(&self, name: &str) -> Option<&GroupSettings> {
        self.groups.settings.get(name)
    }

    /// Checks that a group's limits can be divided among so many partitions.
    pub(super) fn check_limits(&self, group: &str, partitions: usize) -> Result<(), SettingError> {
        self.group_settings(group).map_or(Ok(()), |settings| settings.limits().check_partitions(partitions))
    }

    /// Whether a config was set for a group, or as the cluster's default for all groups.
    pub fn is_set_for_group(&self, name: &str, config: &ConfigDef) -> bool {
        self.group_settings(name).is_some_and(|settings| settings.get(config).is_some())
            || self.cluster_configs.default_of(config).is_some()
    }

    /// The groups for which configs are set, sorted.
    pub fn configured_groups(&self) -> impl ExactSizeIterator<Item = &str> {
        self.groups.settings.keys().map(String::as_str)
    }

    pub(super) fn check_groups(&self) -> Result<(), &'static str> {
        let groups = &self.groups;
        rule(
            self.level >= FeatureLevel::SHARE_GROUPS || *groups == Groups::default(),
            "there are no groups below their level",
        )?;
        rule(groups.by_number.size() == groups.by_name.size(), "the number of a share group is used once")?;
        let mut names = groups.by_name.keys().chain(groups.settings.keys());
        rule(names.all(|name| is_valid_name(name)), "a group has a valid name")?;
        rule(groups.settings.values().all(|it| !it.is_empty()), "only configs that were set are stored")?;
        for group in self.share_groups() {
            rule((1..=groups.last_number).contains(&group.number), "a share group's number was given out")?;
            group
                .topics
                .iter()
                .try_for_each(|(id, subscription)| self.check_subscription(*id, subscription))?;
        }
        Ok(())
    }

    fn check_subscription(&self, topic: TopicId, subscription: &Subscription) -> Result<(), &'static str> {
        let topic = self.topic_by_id(topic).filter(|topic| !topic.kind.is_internal());
        let topic = topic.ok_or("a share group reads only existing topics of records")?;
        let (first, last) = (subscription.number, self.groups.last_number);
        rule((1..=last).contains(&first), "a subscription's number was given out")?;
        rule(subscription.partitions <= topic.partitions.len(), "a topic does not lose partitions")?;
        subscription.resets.iter().try_for_each(|(partition, (number, offset))| {
            rule(first < *number && *number <= last, "a reset is newer than its subscription")?;
            rule(
                topic.partition(*partition).is_some() && *offset >= OffsetReset::CONFIGURED,
                "a reset names an offset",
            )
        })
    }
}
