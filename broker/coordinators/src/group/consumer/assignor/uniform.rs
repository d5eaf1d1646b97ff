//! Gives all members about the same number of partitions, and moves as few partitions as possible.
//!
//! In the result, no member could take a partition from one that has two more than itself. If all subscribe to the same
//! topics, their counts therefore differ by one at most.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use broker_core::service::group::PartitionSet;
use manager_metadata::{PartitionId, TopicId};

use super::{Subscriber, Topics, subscribers};

/// How many topics a move chooses from. The choice spreads each topic over the members, and need not be optimal.
const TOPICS_COMPARED: usize = 16;

/// The partitions of one member.
#[derive(Clone, Default)]
struct Load {
    /// No topic is without partitions.
    topics: BTreeMap<TopicId, Vec<PartitionId>>,
    count: usize,
}

impl Load {
    fn add(&mut self, topic: TopicId, partition: PartitionId) {
        self.topics.entry(topic).or_default().push(partition);
        self.count += 1;
    }

    fn take(&mut self, topic: TopicId) -> Option<PartitionId> {
        let partitions = self.topics.get_mut(&topic)?;
        let partition = partitions.pop()?;
        if partitions.is_empty() {
            self.topics.remove(&topic);
        }
        self.count -= 1;
        Some(partition)
    }

    fn count_of(&self, topic: &TopicId) -> usize {
        self.topics.get(topic).map_or(0, Vec::len)
    }
}

pub(super) fn assign(topics: &Topics, members: &[Subscriber<'_>]) -> Vec<PartitionSet> {
    let mut loads = vec![Load::default(); members.len()];
    let mut kept = PartitionSet::new();
    for (member, load) in members.iter().zip(&mut loads) {
        for &(topic, partition) in &member.partitions {
            let exists = topics.get(&topic).is_some_and(|count| partition.as_u32() < *count);
            if exists && member.topics.contains(&topic) && kept.insert((topic, partition)) {
                load.add(topic, partition);
            }
        }
    }

    hand_out(topics, &kept, members, &mut loads);
    while level(members, &mut loads) {}

    let flat = |load: Load| {
        load.topics
            .into_iter()
            .flat_map(|(topic, it)| it.into_iter().map(move |partition| (topic, partition)))
    };
    loads.into_iter().map(|load| flat(load).collect()).collect()
}

/// Gives each free partition to the least loaded subscriber. Topics with the fewest subscribers come first.
fn hand_out(topics: &Topics, kept: &PartitionSet, members: &[Subscriber<'_>], loads: &mut [Load]) {
    let free =
        |topic| (0..topics[&topic]).map(PartitionId::new).filter(move |it| !kept.contains(&(topic, *it)));
    let mut open: Vec<TopicId> =
        topics.keys().copied().filter(|topic| free(*topic).next().is_some()).collect();
    open.sort_by_cached_key(|topic| subscribers(*topic, members).count());

    for topic in open {
        let mut takers: BinaryHeap<_> =
            subscribers(topic, members).map(|at| Reverse((loads[at].count, at))).collect();
        for partition in free(topic) {
            let Some(Reverse((count, at))) = takers.pop() else { break };
            loads[at].add(topic, partition);
            takers.push(Reverse((count + 1, at)));
        }
    }
}

/// Moves partitions from the most loaded members to the least loaded. Returns whether any partition moved, in which
/// case another pass may find more moves. Each move lowers the sum of the squared counts, so the passes end.
fn level(members: &[Subscriber<'_>], loads: &mut [Load]) -> bool {
    let mut by_count: BTreeSet<(usize, usize)> = loads.iter().map(|load| load.count).zip(0..).collect();
    let mut has_moved = false;

    while let Some((most, giver)) = by_count.pop_last() {
        let mut takers = by_count.iter().take_while(|(count, _)| count + 2 <= most);
        let found = takers.find_map(|&(count, taker)| {
            let shared = loads[giver].topics.keys().filter(|topic| members[taker].topics.contains(topic));
            let lead = |topic: &&TopicId| {
                loads[giver].count_of(topic) as isize - loads[taker].count_of(topic) as isize
            };
            Some((count, taker, *shared.take(TOPICS_COMPARED).max_by_key(lead)?))
        });
        let Some((fewest, taker, topic)) = found else { continue };
        let Some(partition) = loads[giver].take(topic) else { continue };

        loads[taker].add(topic, partition);
        by_count.remove(&(fewest, taker));
        by_count.extend([(most - 1, giver), (fewest + 1, taker)]);
        has_moved = true;
    }

    has_moved
}
