//! All share groups and all configs of groups, with their indexes and invariants.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::share::Subscription;
use super::{
    GroupConfigs, GroupSettings, MAX_CONFIGURED_GROUPS, MAX_SHARE_GROUPS, MAX_SHARE_GROUPS_PER_TOPIC,
    MAX_SHARE_STARTS, ShareGroup, is_valid_name,
};
use crate::state::invariants::rule;
use crate::state::{FeatureLevel, Metadata, TopicId};

/// A clone copies only a few pointers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(in crate::state) struct Groups {
    /// The last number that a group, a subscription or a reset has got.
    pub(in crate::state) last_number: u64,
    pub(super) by_name: RedBlackTreeMapSync<String, Arc<ShareGroup>>,
    by_number: RedBlackTreeMapSync<u64, Arc<ShareGroup>>,
    /// The numbers of the groups that read a topic. No set is empty.
    readers: RedBlackTreeMapSync<TopicId, BTreeSet<u64>>,
    /// The sum of [`ShareGroup::starts`].
    pub(super) starts: usize,
    /// No entry is empty.
    pub(super) settings: RedBlackTreeMapSync<String, GroupSettings>,
}

/// [`Groups`] without its indexes. The lists are sorted by name.
#[derive(Serialize, Deserialize)]
struct Stored {
    last_number: u64,
    share_groups: Vec<ShareGroup>,
    settings: Vec<(String, GroupSettings)>,
}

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

    /// The share groups that have a start in this topic, the oldest first.
    pub fn share_groups_of(&self, topic: TopicId) -> impl Iterator<Item = &Arc<ShareGroup>> {
        let numbers = self.groups.readers.get(&topic).into_iter().flatten();
        numbers.filter_map(|number| self.share_group_by_number(*number))
    }

    /// The configs that count for a group of any kind. It need not exist.
    pub fn group_configs(&self, name: &str) -> GroupConfigs {
        self.group_settings(name).map_or_else(GroupConfigs::default, |settings| settings.configs().clone())
    }

    /// The configs that were set for a group. `None` if there are none.
    pub fn group_settings(&self, name: &str) -> Option<&GroupSettings> {
        self.groups.settings.get(name)
    }

    /// The groups for which configs are set, sorted.
    pub fn configured_groups(&self) -> impl ExactSizeIterator<Item = &str> {
        self.groups.settings.keys().map(String::as_str)
    }

    pub(in crate::state) fn check_groups(&self) -> Result<(), &'static str> {
        let groups = &self.groups;
        rule(
            self.level >= FeatureLevel::SHARE_GROUPS || *groups == Groups::default(),
            "there are no groups below their level",
        )?;
        rule(groups.by_number.size() == groups.by_name.size(), "the number of a share group is used once")?;
        rule(
            groups.by_name.size() <= MAX_SHARE_GROUPS
                && groups.starts <= MAX_SHARE_STARTS
                && groups.settings.size() <= MAX_CONFIGURED_GROUPS
                && groups.readers.values().all(|readers| readers.len() <= MAX_SHARE_GROUPS_PER_TOPIC),
            "groups have a bound",
        )?;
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
            rule(topic.partition(*partition).is_some() && *offset >= 0, "a reset names an offset")
        })
    }
}

impl Groups {
    /// Stores a share group in place of the one with its name.
    pub(super) fn put(&mut self, group: ShareGroup) {
        self.remove(&group.name);
        let group = Arc::new(group);
        self.starts += group.starts();
        for topic in group.topics() {
            let mut readers = self.readers.get(&topic).cloned().unwrap_or_default();
            readers.insert(group.number);
            self.readers.insert_mut(topic, readers);
        }
        self.by_name.insert_mut(group.name.clone(), group.clone());
        self.by_number.insert_mut(group.number, group);
    }

    pub(super) fn remove(&mut self, name: &str) {
        let Some(group) = self.by_name.get(name).cloned() else { return };
        self.by_name.remove_mut(name);
        self.by_number.remove_mut(&group.number);
        self.starts -= group.starts();
        for topic in group.topics() {
            let mut readers = self.readers.get(&topic).cloned().unwrap_or_default();
            readers.remove(&group.number);
            if readers.is_empty() {
                self.readers.remove_mut(&topic);
            } else {
                self.readers.insert_mut(topic, readers);
            }
        }
    }

    /// Takes a deleted topic out of all groups.
    pub(in crate::state) fn forget_topic(&mut self, topic: TopicId) {
        for number in self.readers.get(&topic).cloned().unwrap_or_default() {
            if let Some(group) = self.by_number.get(&number) {
                let mut group = ShareGroup::clone(group);
                group.topics.remove(&topic);
                self.put(group);
            }
        }
    }
}

impl From<Stored> for Groups {
    fn from(stored: Stored) -> Self {
        let settings = stored.settings.into_iter().collect();
        let mut groups = Self { last_number: stored.last_number, settings, ..Self::default() };
        stored.share_groups.into_iter().for_each(|group| groups.put(group));
        groups
    }
}

impl From<Groups> for Stored {
    fn from(groups: Groups) -> Self {
        Self {
            last_number: groups.last_number,
            share_groups: groups.by_name.values().map(|group| ShareGroup::clone(group)).collect(),
            settings: groups.settings.iter().map(|(name, set)| (name.clone(), set.clone())).collect(),
        }
    }
}
