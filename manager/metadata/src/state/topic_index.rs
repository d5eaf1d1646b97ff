//! What the metadata derives from its topics, so that one change does not cost a walk over all topics.
//!
//! Nothing here is stored. A node computes the index again when it reads a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rpds::{ListSync, RedBlackTreeSetSync};
use uuid::Uuid;

use super::metadata::Metadata;
use super::model::{Topic, TopicKind};
use super::names::{BrokerId, TopicId};
use super::replicas::Replicas;

/// After so many changes, the list of changes starts over. Each reader then looks at all topics once.
const MAX_CHANGES: usize = 4_096;

/// The partitions that a broker already holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Load {
    /// Its replicas, including those of partitions that it should lead.
    pub replicas: u64,
    /// The partitions that it should lead.
    pub leaders: u64,
}

impl Load {
    /// What these partitions put on each broker that has any of them.
    pub(crate) fn of<'a>(partitions: impl Iterator<Item = &'a Replicas>) -> BTreeMap<BrokerId, Self> {
        let mut loads: BTreeMap<BrokerId, Self> = BTreeMap::new();
        for (place, broker) in partitions.flat_map(|replicas| replicas.as_slice().iter().enumerate()) {
            let load = loads.entry(*broker).or_default();
            load.replicas += 1;
            load.leaders += u64::from(place == 0);
        }
        loads
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TopicIndex {
    /// Only brokers with a replica are listed.
    loads: Arc<BTreeMap<BrokerId, Load>>,
    /// The linked topics, by their sources.
    linked: RedBlackTreeSetSync<(String, TopicId)>,
    changes: Changes,
}

/// The topics that have changed, the latest first. Successive versions share the list's tail. The last element is
/// `None`.
#[derive(Clone)]
struct Changes(ListSync<Option<TopicId>>);

impl Default for Changes {
    fn default() -> Self {
        Self(ListSync::new_sync().push_front(None))
    }
}

// The way to a state is no part of that state.
impl PartialEq for Changes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Changes {}

impl std::fmt::Debug for Changes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

impl TopicIndex {
    pub(super) fn of(topics: &[Arc<Topic>]) -> Self {
        let mut index = Self::default();
        topics.iter().for_each(|topic| index.add(topic));

        Self { changes: Changes::default(), ..index }
    }

    pub(super) fn add(&mut self, topic: &Topic) {
        let loads = Arc::make_mut(&mut self.loads);
        for (broker, added) in loads_of(topic) {
            let load = loads.entry(broker).or_default();
            load.replicas += added.replicas;
            load.leaders += added.leaders;
        }

        if let Some(key) = link_key(topic) {
            self.linked.insert_mut(key);
        }
        self.note_change(topic.id);
    }

    /// Takes out a topic that was added.
    pub(super) fn remove(&mut self, topic: &Topic) {
        let loads = Arc::make_mut(&mut self.loads);
        for (broker, removed) in loads_of(topic) {
            let load = loads.entry(broker).or_default();
            load.replicas -= removed.replicas;
            load.leaders -= removed.leaders;
        }
        loads.retain(|_, load| load.replicas > 0);

        if let Some(key) = link_key(topic) {
            self.linked.remove_mut(&key);
        }
        self.note_change(topic.id);
    }

    fn note_change(&mut self, topic: TopicId) {
        if self.changes.0.len() > MAX_CHANGES {
            self.changes = Changes::default();
        }
        self.changes.0.push_front_mut(Some(topic));
    }
}

fn loads_of(topic: &Topic) -> BTreeMap<BrokerId, Load> {
    Load::of(topic.partitions.iter().map(|partition| &partition.replicas))
}

fn link_key(topic: &Topic) -> Option<(String, TopicId)> {
    let TopicKind::Records(configs) = &topic.kind else { return None };
    Some((configs.link_source()?.to_owned(), topic.id))
}

impl Metadata {
    /// The replicas and the preferred leaderships of a broker.
    pub fn load_of(&self, broker: BrokerId) -> Load {
        self.topic_index.loads.get(&broker).copied().unwrap_or_default()
    }

    /// The number of partitions in all topics.
    pub fn partition_count(&self) -> u64 {
        self.topic_index.loads.values().map(|load| load.leaders).sum()
    }

    /// The topics that are linked to any source.
    pub fn linked_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topic_index.linked.iter().filter_map(|(_, id)| self.topic_by_id(*id))
    }

    /// The topics that are linked to this source.
    pub fn topics_linked_to<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a Arc<Topic>> + use<'a> {
        let [first, last] = [Uuid::nil(), Uuid::max()].map(|id| (source.to_owned(), TopicId::new(id)));
        self.topic_index.linked.range(first..=last).filter_map(|(_, id)| self.topic_by_id(*id))
    }

    /// The topics that were created, changed or deleted since an earlier version on this node.
    ///
    /// `None` if the caller must look at all topics: the earlier version is too old, or something has changed that
    /// applies to all topics, such as a broker or a cluster config.
    pub fn topics_changed_since(&self, earlier: &Self) -> Option<BTreeSet<TopicId>> {
        let is_rest_unchanged = self.level == earlier.level
            && Arc::ptr_eq(&self.brokers, &earlier.brokers)
            && Arc::ptr_eq(&self.demotions, &earlier.demotions)
            && Arc::ptr_eq(&self.slow_disks, &earlier.slow_disks)
            && Arc::ptr_eq(&self.recovery, &earlier.recovery)
            && Arc::ptr_eq(&self.held, &earlier.held)
            && Arc::ptr_eq(&self.cluster_configs, &earlier.cluster_configs)
            && Arc::ptr_eq(&self.dynamic_configs, &earlier.dynamic_configs);

        let [now, before] = [self, earlier].map(|metadata| &metadata.topic_index.changes.0);
        let count = now.len().checked_sub(before.len()).filter(|_| is_rest_unchanged)?;
        let mut changes = now.iter();
        let changed = changes.by_ref().take(count).flatten().copied().collect();

        std::ptr::eq(changes.next()?, before.first()?).then_some(changed)
    }
}
