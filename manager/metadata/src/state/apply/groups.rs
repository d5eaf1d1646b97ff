//! Changes of share groups, and of the configs of groups.

use std::collections::BTreeMap;

use raft_core::LogIndex;

use crate::state::configs::ConfigChange;
use crate::state::entries::Entries;
use crate::state::groups::{
    GroupChange, GroupRefused, GroupSettings, MAX_READERS_BELOW_LEVEL_10, OffsetReset, ShareGroup,
    Subscription, is_valid_name,
};
use crate::state::{FeatureLevel, Metadata, Topic, TopicId};

/// A share group while a command changes it.
struct Draft<'a> {
    metadata: &'a Metadata,
    group: ShareGroup,
    last_number: u64,
}

impl Metadata {
    pub(super) fn change_group(
        &mut self,
        at: LogIndex,
        name: &str,
        change: GroupChange,
    ) -> Result<(), GroupRefused> {
        if !is_valid_name(name) {
            return Err(GroupRefused::BadName);
        }
        let existing = self.share_group(name).ok_or(GroupRefused::Unknown);
        let draft = match change {
            GroupChange::Configs(changes) => return self.alter_group_configs(at, name, &changes),
            GroupChange::Delete => {
                existing?;
                self.groups.remove(name);
                self.changed_at = at;
                return Ok(());
            }
            GroupChange::Expire(number) => return self.expire_group(at, name, number),
            GroupChange::Subscribe(topics) => Draft::of(self, name)?.subscribed(&topics, false)?,
            GroupChange::SubscribeFromEarliest(topics) => Draft::of(self, name)?.subscribed(&topics, true)?,
            GroupChange::Reset(resets) => Draft::of(self, name)?.reset(&resets)?,
            GroupChange::DeleteOffsets(topics) => {
                existing?;
                Draft::of(self, name)?.without(&topics)
            }
        };
        let Draft { group, last_number, .. } = draft;
        let before = self.share_group(name);
        let starts = self.groups.starts - before.map_or(0, |it| it.starts()) + group.starts();
        if !self.has_room(Entries::ShareStarts, self.groups.starts, starts) {
            return Err(GroupRefused::TooManyStarts);
        }
        if before.is_none_or(|before| **before != group) {
            self.groups.put(group);
            (self.groups.last_number, self.changed_at) = (last_number, at);
        }
        Ok(())
    }

    /// Whether this version would accept a change. To ask first spares the managers' log the refused ones.
    ///
    /// # Errors
    /// See [`GroupRefused`].
    pub fn check_group_change(&self, name: &str, change: &GroupChange) -> Result<(), GroupRefused> {
        self.clone().change_group(self.changed_at, name, change.clone())
    }

    fn expire_group(&mut self, at: LogIndex, name: &str, number: Option<u64>) -> Result<(), GroupRefused> {
        if self.share_group(name).map(|group| group.number) != number {
            return Err(GroupRefused::Unknown);
        }
        if self.groups.settings.contains_key(name) || number.is_some() {
            self.groups.configure(name, GroupSettings::default());
            self.groups.remove(name);
            self.changed_at = at;
        }
        Ok(())
    }

    fn alter_group_configs(
        &mut self,
        at: LogIndex,
        name: &str,
        changes: &[ConfigChange],
    ) -> Result<(), GroupRefused> {
        let before = self.group_settings(name).cloned().unwrap_or_default();
        let after = before.altered(changes).map_err(GroupRefused::Setting)?;
        after.check_bounds(changes, &self.cluster_configs).map_err(GroupRefused::Setting)?;
        if after == before {
            return Ok(());
        }

        let topics = self.share_group(name).into_iter().flat_map(|group| group.topics());
        let partitions =
            topics.filter_map(|id| self.topic_by_id(id)).map(|topic| topic.partitions.len()).max();
        after.limits().check_partitions(partitions.unwrap_or(0)).map_err(GroupRefused::Setting)?;

        if before.is_empty() && self.count(Entries::ConfiguredGroups) >= self.limit(Entries::ConfiguredGroups)
        {
            return Err(GroupRefused::TooManyConfigured);
        }
        self.groups.configure(name, after);
        self.changed_at = at;
        Ok(())
    }
}

impl<'a> Draft<'a> {
    /// The group with this name, or a new one.
    fn of(metadata: &'a Metadata, name: &str) -> Result<Self, GroupRefused> {
        let mut last_number = metadata.groups.last_number;
        let group = match metadata.share_group(name) {
            Some(group) => ShareGroup::clone(group),
            None if metadata.count(Entries::ShareGroups) >= metadata.limit(Entries::ShareGroups) => {
                return Err(GroupRefused::TooManyGroups);
            }
            None => {
                ShareGroup { name: name.to_owned(), number: next(&mut last_number)?, topics: BTreeMap::new() }
            }
        };
        Ok(Self { metadata, group, last_number })
    }

    fn subscribed(mut self, topics: &[TopicId], from_earliest: bool) -> Result<Self, GroupRefused> {
        for id in topics {
            if let Some(topic) = self.topic(*id) {
                self.subscribe(topic, from_earliest)?;
            }
        }
        Ok(self)
    }

    fn reset(mut self, resets: &[OffsetReset]) -> Result<Self, GroupRefused> {
        for &OffsetReset { topic, partition, offset } in resets {
            let found = self.topic(topic).filter(|found| found.partition(partition).is_some());
            let found = found.ok_or(GroupRefused::UnknownPartition { topic, partition })?;
            if offset < OffsetReset::CONFIGURED {
                return Err(GroupRefused::BadOffset { offset });
            }
            self.subscribe(found, false)?;
            let reset = (next(&mut self.last_number)?, offset);
            self.group.topics.entry(topic).and_modify(|it| _ = it.resets.insert(partition, reset));
        }
        Ok(self)
    }

    fn without(mut self, topics: &[TopicId]) -> Self {
        for topic in topics {
            self.group.topics.remove(topic);
        }
        self
    }

    fn topic(&self, id: TopicId) -> Option<&'a Topic> {
        self.metadata.topic_by_id(id).map(|topic| &**topic).filter(|topic| !topic.kind.is_internal())
    }

    fn subscribe(&mut self, topic: &Topic, from_earliest: bool) -> Result<(), GroupRefused> {
        if self.group.reads(topic.id) {
            return Ok(());
        }
        if self.metadata.level < FeatureLevel::CLUSTER_CONFIGS
            && self.metadata.share_groups_of(topic.id).count() >= MAX_READERS_BELOW_LEVEL_10
        {
            return Err(GroupRefused::TooManyReaders { topic: topic.name.clone() });
        }
        self.metadata
            .check_limits(&self.group.name, topic.partitions.len())
            .map_err(GroupRefused::Setting)?;

        let number = next(&mut self.last_number)?;
        let partitions = if from_earliest { 0 } else { topic.partitions.len() };
        self.group.topics.insert(topic.id, Subscription { number, partitions, resets: BTreeMap::new() });
        Ok(())
    }
}

fn next(last_number: &mut u64) -> Result<u64, GroupRefused> {
    *last_number = last_number.checked_add(1).ok_or(GroupRefused::Exhausted)?;
    Ok(*last_number)
}
