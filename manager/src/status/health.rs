//! The replicas of one partition: which are in sync, and which brokers the partition needs.

use std::collections::BTreeSet;

use manager_metadata::{BrokerId, Partition, Replicas, Topic, Transition};
use raft_core::{GroupId, NodeId};

use super::PartitionStatus;
use super::connections::BrokenConnections;
use super::view::ClusterView;

/// What a manager knows about the replicas of a partition.
pub(crate) struct ReplicaHealth<'a> {
    pub(super) partition: &'a Partition,
    /// The brokers that count: the assigned ones, or the original ones until a move ends.
    pub(super) voters: &'a Replicas,
    pub(super) leader: Option<NodeId>,
    /// The voters that are away or behind. In a large cluster, most partitions have none.
    pub(super) missing: Vec<BrokerId>,
    /// How many voters are connected.
    pub(super) live: usize,
    /// How many of those have room on their disks.
    with_room: usize,
    transition: Option<Transition<'a>>,
    /// The new brokers that the leader does not list as behind. Each may have taken an original broker's vote already.
    promoted: Vec<BrokerId>,
    is_pinned: bool,
}

impl<'a> ReplicaHealth<'a> {
    pub(crate) fn of(view: &'a ClusterView, there: &BTreeSet<BrokerId>, partition: &'a Partition) -> Self {
        let transition = view.metadata.transition(partition.group);
        let voters = transition.map_or(&partition.replicas, |transition| transition.original);
        let behind = view.behind.get(&partition.group).map_or(&[][..], Vec::as_slice);

        let leader = view.leaders.get(&partition.group).map(|(_, node)| *node);
        let can_lead =
            |node: &NodeId| view.live.contains(node) && !view.metadata.fitness(*node).counts_as_away();
        let leader = leader.filter(can_lead).or_else(|| unreached_leader(view, there, voters));
        // A leader whose metadata has stopped does not hear of a move, so it has copied nothing.
        let has_stopped =
            |node: NodeId| view.behind.get(&GroupId::ROOT).is_some_and(|all| all.contains(&node));
        let is_stuck = leader.is_some_and(|node| !voters.contains(node) && has_stopped(node));
        let is_in_sync = |broker: &BrokerId| there.contains(broker) && !is_stuck && !behind.contains(broker);

        let connected = || voters.as_slice().iter().filter(|broker| there.contains(broker));
        Self {
            partition,
            voters,
            leader,
            missing: voters.as_slice().iter().copied().filter(|broker| !is_in_sync(broker)).collect(),
            live: connected().count(),
            with_room: connected().filter(|broker| !view.full.contains(broker)).count(),
            transition,
            promoted: transition.into_iter().flat_map(Transition::adding).filter(is_in_sync).collect(),
            is_pinned: view.metadata.is_pinned(partition.group),
        }
    }

    pub(super) fn in_sync(&self) -> impl Iterator<Item = BrokerId> {
        let voters = self.voters.as_slice().iter().copied();
        voters.filter(|id| self.leader.is_some() && !self.missing.contains(id))
    }

    pub(super) fn is_stopped(&self) -> bool {
        // A recovered partition has a leader although most of its replicas are lost.
        self.live < self.voters.majority() && self.leader.is_none()
    }

    /// Whether a connected broker lacks records, or may lack some.
    pub(super) fn is_copying(&self) -> bool {
        self.in_sync().count() < self.live || self.transition.is_some()
    }

    /// Whether it has a leader and all its copies.
    pub(crate) fn is_whole(&self) -> bool {
        self.leader.is_some() && self.missing.is_empty()
    }

    /// The partition with this number, for a page.
    pub(crate) fn status(&self, topic: &Topic, id: u32) -> PartitionStatus {
        PartitionStatus {
            topic: topic.name.to_string(),
            partition: id,
            leader: self.leader.map(NodeId::as_u64),
            replicas: self.partition.replicas.as_slice().iter().map(|id| id.as_u64()).collect(),
            in_sync: self.in_sync().map(NodeId::as_u64).collect(),
            is_stopped: self.is_stopped(),
            adding: self.transition.into_iter().flat_map(Transition::adding).map(NodeId::as_u64).collect(),
            removing: self
                .transition
                .into_iter()
                .flat_map(Transition::removing)
                .map(NodeId::as_u64)
                .collect(),
            is_pinned: self.is_pinned,
        }
    }

    /// Whether it may depend on a broker that it moves away from, and that the metadata does not name.
    pub(super) fn may_need_others(&self) -> bool {
        self.partition.epoch > 0 && self.in_sync().count() < self.voters.majority()
    }

    /// Whether it takes no records, because too many of the brokers that are there have full disks.
    pub(super) fn lacks_room(&self) -> bool {
        let majority = self.voters.majority();
        self.live >= majority && self.with_room < majority
    }

    /// The brokers that it cannot do without. If a majority has free space now, or fast disks, that must remain so.
    pub(super) fn needed(
        &self,
        full: &BTreeSet<BrokerId>,
        slow: &BTreeSet<BrokerId>,
    ) -> impl Iterator<Item = BrokerId> {
        let counts_room = !full.is_empty() && !self.lacks_room();
        let has_room = move |id: &BrokerId| !(counts_room && full.contains(id));
        let fast = self.in_sync().filter(move |id| has_room(id) && !slow.contains(id));
        let counts_speed = !slow.is_empty() && fast.count() >= self.voters.majority();

        let has_majority = move |replicas: &Replicas, without: BrokerId| {
            let in_sync = self.in_sync().chain(self.promoted.iter().copied());
            let remaining = in_sync.filter(|id| replicas.contains(*id) && *id != without);
            let good = remaining.filter(|id| has_room(id) && !(counts_speed && slow.contains(id)));
            good.count() >= replicas.majority()
        };

        // Only the leader knows how far the voters have changed, so both ends of a move must keep a majority.
        let may_have_changed =
            self.transition.is_some_and(|it| !self.promoted.is_empty() || it.adding().next().is_none());
        let brokers = self.voters.as_slice().iter().chain(&self.promoted).copied();
        brokers.filter(move |broker| {
            !has_majority(self.voters, *broker)
                || may_have_changed && !has_majority(&self.partition.replicas, *broker)
        })
    }

    /// The brokers without which no in-sync replica would reach a majority.
    pub(super) fn needed_to_connect(&self, broken: &BrokenConnections) -> impl Iterator<Item = BrokerId> {
        let could_elect = move |without: BrokerId| {
            let remaining = || self.in_sync().filter(move |id| *id != without);
            let reached = |candidate| remaining().filter(|id| !broken.separates(candidate, *id)).count();
            remaining().any(|candidate| reached(candidate) >= self.voters.majority())
        };

        self.in_sync().filter(move |broker| !broken.is_empty() && !could_elect(*broker))
    }
}

/// The voter that must be the leader, because this manager is cut off from it, and all other voters know a leader.
fn unreached_leader(view: &ClusterView, there: &BTreeSet<BrokerId>, voters: &Replicas) -> Option<BrokerId> {
    let cut_off = &view.reassignment.as_ref()?.cut_off;

    voters.as_slice().iter().copied().find(|broker| {
        let mut others = voters.as_slice().iter().filter(|other| there.contains(other));
        cut_off.get(broker).is_some_and(|witnesses| others.all(|other| witnesses.contains(other)))
    })
}
