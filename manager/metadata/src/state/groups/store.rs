//! All share groups and all configs of groups, with their indexes.

use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize};

use super::{GroupSettings, ShareGroup};
use crate::state::TopicId;
use crate::state::configs::group_table::DEAD_LETTER_TOPIC;

/// A clone copies only a few pointers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(in crate::state) struct Groups {
    /// The last number that a group, a subscription or a reset has got.
    pub(in crate::state) last_number: u64,
    pub(in crate::state) by_name: RedBlackTreeMapSync<String, Arc<ShareGroup>>,
    pub(in crate::state) by_number: RedBlackTreeMapSync<u64, Arc<ShareGroup>>,
    /// Each topic with the number of each group that reads it.
    pub(in crate::state) readers: RedBlackTreeSetSync<(TopicId, u64)>,
    /// The sum of [`ShareGroup::starts`].
    pub(in crate::state) starts: usize,
    /// No entry is empty.
    pub(in crate::state) settings: RedBlackTreeMapSync<String, GroupSettings>,
    /// Each dead-letter topic in `settings` with the name of each group that has it.
    pub(in crate::state) sources: RedBlackTreeSetSync<(String, String)>,
}

/// [`Groups`] without its indexes. The lists are sorted by name.
#[derive(Serialize, Deserialize)]
struct Stored {
    last_number: u64,
    share_groups: Vec<ShareGroup>,
    settings: Vec<(String, GroupSettings)>,
}

impl Groups {
    /// Stores a share group in place of the one with its name.
    pub(in crate::state) fn put(&mut self, group: ShareGroup) {
        self.remove(&group.name);
        let group = Arc::new(group);
        self.starts += group.starts();
        for topic in group.topics() {
            self.readers.insert_mut((topic, group.number));
        }
        self.by_name.insert_mut(group.name.clone(), group.clone());
        self.by_number.insert_mut(group.number, group);
    }

    pub(in crate::state) fn remove(&mut self, name: &str) {
        let Some(group) = self.by_name.get(name).cloned() else { return };
        self.by_name.remove_mut(name);
        self.by_number.remove_mut(&group.number);
        self.starts -= group.starts();
        for topic in group.topics() {
            self.readers.remove_mut(&(topic, group.number));
        }
    }

    /// Replaces the configs of a group.
    pub(in crate::state) fn configure(&mut self, name: &str, settings: GroupSettings) {
        if let Some(before) = self.settings.get(name).and_then(|before| source(name, before)) {
            self.sources.remove_mut(&before);
        }
        if let Some(after) = source(name, &settings) {
            self.sources.insert_mut(after);
        }

        if settings.is_empty() {
            self.settings.remove_mut(name);
        } else {
            self.settings.insert_mut(name.to_owned(), settings);
        }
    }

    /// The numbers of the groups that read a topic, ascending.
    pub(in crate::state) fn readers_of(&self, topic: TopicId) -> impl Iterator<Item = u64> {
        self.readers.range((topic, 0)..=(topic, u64::MAX)).map(|(_, number)| *number)
    }

    /// Takes a deleted topic out of all groups.
    pub(in crate::state) fn forget_topic(&mut self, topic: TopicId) {
        for number in self.readers_of(topic).collect::<Vec<_>>() {
            if let Some(group) = self.by_number.get(&number) {
                let mut group = ShareGroup::clone(group);
                group.topics.remove(&topic);
                self.put(group);
            }
        }
    }
}

/// The entry of a group in [`Groups::sources`].
fn source(name: &str, settings: &GroupSettings) -> Option<(String, String)> {
    Some((settings.get(&DEAD_LETTER_TOPIC)?.to_owned(), name.to_owned()))
}

impl From<Stored> for Groups {
    fn from(stored: Stored) -> Self {
        let settings: RedBlackTreeMapSync<String, GroupSettings> = stored.settings.into_iter().collect();
        let sources = settings.iter().filter_map(|(name, settings)| source(name, settings)).collect();
        let mut groups = Self { last_number: stored.last_number, settings, sources, ..Self::default() };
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
