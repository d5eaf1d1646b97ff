//! What this broker remembers of the recent past, which Metadata needs beside the present. No I/O; time is counted in
//! rounds, so a process that was suspended does not take others for long gone.
//!
//! - A broker that is down stays listed for a few rounds. librdkafka forgets a partition's new leader for a second if the
//!   response that names this leader no longer lists the old one. After that it must go: tools ask every listed broker.
//! - New partitions are withheld until all have had a leader, because some clients fail on a new topic without leaders.
//! - A partition without a leader keeps the epoch of its last one. With -1, Java's client would accept an older leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use broker_core::record::LeaderEpoch;
use manager_metadata::{Metadata, Partition, Topic};
use raft_core::{GroupId, LogIndex, NodeId, ReplicaId};

/// The time between two calls of [`History::round`].
pub(super) const ROUND: Duration = Duration::from_secs(1);
/// A broker is fenced once it was down in this many rounds in a row.
const FENCED_AFTER: u32 = 4;
/// A partition that has not had a leader for this many rounds is shown without one, so that operators can see it.
const NEW_FOR: usize = 30;
/// Requests wait for the first leader of a partition during this many rounds.
const AWAITED_FOR: usize = 3;

/// See the module's documentation. Group numbers only rise, so they tell which partitions are new.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The brokers that are down, and for how many rounds.
    down: BTreeMap<NodeId, u32>,
    /// Those of them that are connected with another disk than the registered one. They serve no clients.
    wiped: BTreeSet<NodeId>,
    epochs: BTreeMap<GroupId, LeaderEpoch>,
    /// The highest group number in each of the last [`NEW_FOR`] rounds, the latest first.
    highest: VecDeque<u32>,
    /// The numbers of new groups that were seen as the last one of a topic.
    ends: BTreeSet<u32>,
    /// The version of the metadata in the last round.
    changed_at: LogIndex,
}

impl History {
    /// Begins a round. `peers` are the connected brokers with their disks. The partitions of the first round are not new.
    pub(super) fn round(&mut self, metadata: &Metadata, peers: &[ReplicaId]) {
        let down =
            metadata.brokers().filter(|broker| !peers.contains(&broker.replica)).map(|broker| broker.id());
        self.down =
            down.map(|id| (id, self.down.get(&id).map_or(1, |rounds| rounds.saturating_add(1)))).collect();
        self.wiped = peers.iter().map(|peer| peer.node).filter(|id| self.down.contains_key(id)).collect();
        let mut highest = self.highest.front().copied().unwrap_or(0);
        if std::mem::replace(&mut self.changed_at, metadata.changed_at()) != metadata.changed_at() {
            self.epochs.retain(|group, _| metadata.partition(*group).is_some());
            for topic in metadata.topics() {
                self.saw_topic(topic);
                highest = highest.max(last_number(topic));
            }
        }
        self.highest.push_front(highest);
        self.highest.truncate(NEW_FOR);
        self.ends = self.ends.split_off(&self.highest_before(NEW_FOR));
    }

    /// The highest group number of so many rounds ago, or of the first round.
    fn highest_before(&self, rounds: usize) -> u32 {
        self.highest.get(rounds).or(self.highest.back()).copied().unwrap_or(u32::MAX)
    }

    /// Notes how many partitions a topic has, so that it keeps showing them while it gets more.
    pub(super) fn saw_topic(&mut self, topic: &Topic) {
        if last_number(topic) > self.highest_before(NEW_FOR) {
            self.ends.insert(last_number(topic));
        }
    }

    pub(super) fn saw_leader(&mut self, group: GroupId, epoch: LeaderEpoch) {
        self.epochs.entry(group).and_modify(|known| *known = epoch.max(*known)).or_insert(epoch);
    }

    pub(super) fn last_epoch(&self, group: GroupId) -> Option<LeaderEpoch> {
        self.epochs.get(&group).copied()
    }

    /// Whether a broker was down in the last few rounds, and has not returned since. `live` are the connected nodes.
    pub(super) fn is_long_down(&self, broker: NodeId, live: &[NodeId]) -> bool {
        let has_returned = live.contains(&broker) && !self.wiped.contains(&broker);
        !has_returned && self.down.get(&broker).is_some_and(|rounds| *rounds >= FENCED_AFTER)
    }

    /// The partitions that have appeared within so many rounds, and have not had a leader.
    fn starting<'a>(&'a self, topic: &'a Topic, rounds: usize) -> impl Iterator<Item = &'a Partition> {
        let old = count_up_to(topic, self.highest_before(rounds));
        topic.partitions[old..].iter().filter(|partition| !self.epochs.contains_key(&partition.group))
    }

    /// Only groups with a higher number are [awaited](Self::awaited).
    pub(super) fn awaited_after(&self) -> u32 {
        self.highest_before(AWAITED_FOR)
    }

    /// The groups of a topic whose first leaders are worth a short wait.
    pub(super) fn awaited<'a>(&'a self, topic: &'a Topic) -> impl Iterator<Item = GroupId> {
        self.starting(topic, AWAITED_FOR).map(|partition| partition.group)
    }

    /// How many partitions of a topic clients may see. Those of one request appear together, since the number of partitions
    /// decides where a key goes.
    pub(super) fn published(&self, topic: &Topic) -> usize {
        let Some(first) = self.starting(topic, NEW_FOR).next() else { return topic.partitions.len() };
        let end = self.ends.range(..first.group.number()).next_back().copied().unwrap_or(0);
        count_up_to(topic, end.max(self.highest_before(NEW_FOR)))
    }
}

fn last_number(topic: &Topic) -> u32 {
    topic.partitions.last().map_or(0, |partition| partition.group.number())
}

/// How many partitions of a topic have a group number of at most `number`.
fn count_up_to(topic: &Topic, number: u32) -> usize {
    topic.partitions.partition_point(|partition| partition.group.number() <= number)
}

#[cfg(test)]
mod tests {
    use manager_metadata::{Command, PartitionId, TopicId, TopicName, TopicRef};
    use raft_core::{DiskId, Term};

    use super::*;
    use crate::testing::{apply, cluster, lines};

    fn epoch(term: u64) -> LeaderEpoch {
        LeaderEpoch::from_term(Term::new(term))
    }

    /// A history that began before the topic `new` was created with two partitions.
    fn after_creation() -> (History, Metadata) {
        let (mut history, mut metadata) = (History::default(), cluster());
        history.round(&metadata, &[]);
        let Topic { kind, partitions, .. } = lines(&metadata).clone();
        let (name, id) = (TopicName::new("new").expect("a name"), TopicId::random());
        let partitions = vec![partitions[0].replicas.clone(); 2];
        apply(&mut metadata, Command::CreateTopic { name, id, kind, partitions });
        (history, metadata)
    }

    fn new(metadata: &Metadata) -> &Topic {
        metadata.topic("new").expect("the topic")
    }

    #[test]
    fn a_broker_is_fenced_after_some_rounds_in_a_row() {
        let (mut history, metadata, broker) = (History::default(), cluster(), NodeId::new(2));
        for _ in 0..2 {
            for _ in 0..FENCED_AFTER {
                assert!(!history.is_long_down(broker, &[]));
                history.round(&metadata, &[]);
            }
            assert!(history.is_long_down(broker, &[]));
            assert!(!history.is_long_down(broker, &[broker]), "it is back before the next round");
            history.round(&metadata, &[crate::testing::broker(2)]);
        }
    }

    #[test]
    fn a_broker_that_is_connected_with_another_disk_counts_as_down() {
        let (mut history, metadata, broker) = (History::default(), cluster(), NodeId::new(2));
        (0..FENCED_AFTER).for_each(|_| history.round(&metadata, &[ReplicaId::new(broker, DiskId::new(77))]));
        assert!(history.is_long_down(broker, &[broker]));
    }

    #[test]
    fn new_partitions_appear_together_once_each_has_had_a_leader() {
        let (mut history, mut metadata) = after_creation();
        assert_eq!(history.published(lines(&metadata)), 1, "it is older than the history");
        let mut elect = |metadata: &Metadata, partition: usize| {
            history.saw_topic(new(metadata));
            history.saw_leader(new(metadata).partitions[partition].group, epoch(1));
            history.published(new(metadata))
        };
        assert_eq!([0, 1].map(|partition| elect(&metadata, partition)), [0, 2]);
        let (topic, first) = (new(&metadata).id, PartitionId::new(2));
        let partitions = vec![new(&metadata).partitions[0].replicas.clone(); 2];
        apply(&mut metadata, Command::AddPartitions { topic, first, partitions });
        assert_eq!([2, 3].map(|partition| elect(&metadata, partition)), [2, 4]);
    }

    #[test]
    fn a_topic_that_gets_no_leaders_is_not_awaited_for_long_and_is_shown_in_the_end() {
        let (mut history, metadata) = after_creation();
        for round in 0..NEW_FOR {
            assert_eq!(history.published(new(&metadata)), 0);
            assert_eq!(history.awaited(new(&metadata)).count(), if round <= AWAITED_FOR { 2 } else { 0 });
            history.round(&metadata, &[]);
        }
        assert_eq!(history.published(new(&metadata)), 2);
    }

    #[test]
    fn the_highest_epoch_is_kept_until_the_topic_is_deleted() {
        let (mut history, mut metadata) = after_creation();
        let group = lines(&metadata).partitions[0].group;
        [7, 5].into_iter().for_each(|term| history.saw_leader(group, epoch(term)));
        history.round(&metadata, &[]);
        assert_eq!(history.last_epoch(group), Some(epoch(7)));
        let topic = TopicRef::Id(lines(&metadata).id);
        apply(&mut metadata, Command::DeleteTopic { topic });
        history.round(&metadata, &[]);
        assert_eq!(history.last_epoch(group), None);
    }
}
