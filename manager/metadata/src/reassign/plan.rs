//! Decides which partitions get a replica on another broker. No I/O, and no clock.
//!
//! A broker that is away for too long is *lost*. Each of its partitions then gets another live broker in its place. The
//! same happens to partitions on a broker that is draining. A nearly full broker gives some replicas away. When
//! nothing else has to move, [`super::balance`] spreads what the brokers hold. No copy begins that does not fit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{GroupId, NodeId};

use super::balance::{Class, Reorder};
use super::space::{FreeSpace, Need};
use super::targets::Targets;
use super::traffic::Traffic;
use crate::disks::{COPY_LIMIT, CRITICAL, Disks, NEARLY_FULL};
use crate::placement::Candidate;
use crate::state::{BrokerId, BrokerState, Demotion, Metadata, Partition, Replicas, TopicName};

/// How many partitions are copied to new brokers at the same time, in the whole cluster.
pub const MOVES_AT_ONCE: usize = 256;
/// How many of them are copied to the same broker, so that its clients still get most of its disk and network.
pub const COPIES_AT_ONCE: usize = 8;
/// How many partitions get another preferred leader in one round.
const ORDERS_AT_ONCE: usize = 8;

/// What the decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// The metadata.
    pub metadata: &'a Metadata,
    /// What the live brokers report about their disks.
    pub disks: &'a Disks,
    /// The traffic of the busiest partitions.
    pub traffic: &'a Traffic,
    /// The registered brokers that are not connected or whose disks hang, and for how long. All others are live.
    pub away: &'a BTreeMap<BrokerId, Duration>,
    /// The partitions that are being copied, each with the broker that gets the copy.
    pub moving: &'a BTreeMap<GroupId, BrokerId>,
    /// The partitions whose copy does not grow.
    pub stuck: &'a BTreeMap<GroupId, Stuck>,
    /// Brokers that get no copies, because their disks are full, or an earlier copy is stuck.
    pub avoided: &'a BTreeSet<BrokerId>,
    /// Partitions that do not move in this round.
    pub postponed: &'a BTreeSet<GroupId>,
    /// Partitions that get no other preferred leader in this round.
    pub keep_leader: &'a BTreeSet<GroupId>,
    /// Partitions that are led, although the metadata does not tell why. See [`super::tracker::MoveTracker::has_leaders`].
    pub led: &'a BTreeSet<GroupId>,
    /// A broker is lost once it is away for this long, unless it is demoted for maintenance.
    pub restore_after: Duration,
}

/// A copy that does not grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// The broker that should get it.
    pub on: BrokerId,
    /// The broker that had the replica before, and may still have it.
    pub before: Option<BrokerId>,
    /// Whether another broker may try. A partition that is too large would fill the disks of all brokers, one after
    /// another.
    pub may_go_on: bool,
    /// If the disk of `on` is full: the broker that still has the vote. The partition returns there, even if that broker is
    /// lost or draining, so that `on` can delete the unfinished copy.
    pub cancel_to: Option<BrokerId>,
}

/// One partition gets another broker in the place of one that it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The group of the partition.
    pub group: GroupId,
    /// The epoch of its replicas before the move.
    pub epoch: u64,
    /// The broker that loses its replica.
    pub from: BrokerId,
    /// The broker that gets one.
    pub to: BrokerId,
    /// All brokers of the partition after the move.
    pub replicas: Replicas,
}

/// The next moves, and the partitions that cannot move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// At most one for each partition. With those under way, there are at most [`MOVES_AT_ONCE`], and [`COPIES_AT_ONCE`] for
    /// each broker.
    pub moves: Vec<Move>,
    /// Partitions that another one of their brokers should lead. They copy nothing.
    pub orders: Vec<Reorder>,
    /// For each lost or draining broker: how many of its partitions no other live broker can take.
    pub homeless: BTreeMap<BrokerId, usize>,
    /// For each lost or draining broker: how many of its partitions fit on no other disk, and how many bytes are missing.
    pub too_large: BTreeMap<BrokerId, (usize, u64)>,
    /// Moves back to a broker that still has its replica, so they copy nothing. A copy's disk is full, or its reason is
    /// gone, or the copy should replace another broker.
    pub cancellations: Vec<Move>,
    /// For each lost or draining broker: how many of its partitions have too few live replicas to change anything.
    pub stopped: BTreeMap<BrokerId, usize>,
    /// For each broker with stuck copies: how many of them no other live broker can take.
    pub stuck: BTreeMap<BrokerId, usize>,
    /// The topics whose pins prevent a move or a change of the leader. Only the tracker adds them.
    pub pinned: BTreeSet<TopicName>,
}

impl Situation<'_> {
    /// Plans the next moves. The same situation gives the same plan.
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let leaving = leaving(self.metadata, self.away, self.restore_after);
        let room = MOVES_AT_ONCE.saturating_sub(self.moving.len());
        let brokers = self.targets();
        let space = FreeSpace::new(self.disks, self.metadata, self.moving);
        let new_targets = |brokers: &[Candidate]| {
            Targets::new(brokers, self.metadata, self.moving.values().copied(), space.clone())
        };
        let mut targets = new_targets(&brokers);

        // A full disk stops writes and a missing replica does not, so the fullest disks get the free space first.
        self.relieve(CRITICAL, room, &mut targets, &mut plan.moves);
        self.relieve(COPY_LIMIT, room, &mut targets, &mut plan.moves);
        if !leaving.is_empty() || !self.stuck.is_empty() {
            self.empty(&leaving, room, &mut targets, &mut plan);
        }
        self.relieve(NEARLY_FULL, room, &mut targets, &mut plan.moves);

        if plan.moves.is_empty() && brokers.len() > 1 && self.may_balance(&leaving) {
            let mut brokers = brokers.clone();
            brokers.retain(|it| it.fitness.is_fit());

            // Coordinators go first, because their moves change the load that the other partitions even out.
            let coordinators = self.coordinator_loads(&brokers);
            plan.moves = self.level_replicas(Class::Coordinators, room, new_targets(&coordinators));
            if plan.moves.is_empty() {
                plan.moves = self.level_replicas(Class::Records, room, new_targets(&brokers));
            }
            if plan.moves.is_empty() && self.moving.is_empty() {
                plan.orders = self.level_leaders(Class::Coordinators, ORDERS_AT_ONCE, &coordinators);
                if plan.orders.is_empty() {
                    plan.orders = self.level_leaders(Class::Records, ORDERS_AT_ONCE, &brokers);
                }
                if plan.orders.is_empty() {
                    plan.orders = self.level_traffic(&brokers);
                }
            }
        }
        plan
    }

    /// The topics whose pins prevent a move or a change of the leader. `plan` is the result of [`Self::plan`].
    pub(super) fn blocked_by_pins(&self, plan: &Plan) -> BTreeSet<TopicName> {
        let is_idle = plan.moves.is_empty() && plan.orders.is_empty() && self.moving.is_empty();
        let Some(metadata) = is_idle.then(|| self.metadata.without_pins()).flatten() else {
            return BTreeSet::new();
        };

        let free = Situation { metadata: &metadata, ..*self }.plan();
        let groups =
            free.moves.iter().map(|next| next.group).chain(free.orders.iter().map(|order| order.group));
        let pinned = groups.filter(|group| self.metadata.is_pinned(*group));
        pinned.filter_map(|group| Some(metadata.partition_of(group)?.0.name.clone())).collect()
    }

    /// Balancing waits while a broker drains or may return soon, and while a lost broker has replicas that could be replaced.
    fn may_balance(&self, leaving: &BTreeSet<BrokerId>) -> bool {
        let mut partitions = self.metadata.topics().flat_map(|topic| &topic.partitions);
        let awaits_replica = |it: &Partition| !self.is_complete(it) && self.has_majority(it);

        leaving.iter().chain(self.away.keys()).all(|broker| self.is_lost(*broker))
            && (leaving.is_empty() || !partitions.any(awaits_replica))
    }

    /// Moves replicas away from the brokers that are leaving, and from those where their copy is stuck.
    fn empty(&self, leaving: &BTreeSet<BrokerId>, room: usize, targets: &mut Targets, plan: &mut Plan) {
        let relieved: BTreeSet<GroupId> = plan.moves.iter().map(|next| next.group).collect();
        let mut unplaced = Vec::new();

        for partition in self.metadata.topics().flat_map(|topic| &topic.partitions) {
            let Partition { group, epoch, ref replicas, .. } = *partition;
            let Some(from) = self.replica_to_move(partition, leaving) else { continue };
            if relieved.contains(&group) {
                continue;
            }

            let move_to = |to| Some(Move { group, epoch, from, to, replicas: exchange(replicas, from, to)? });
            if self.moving.contains_key(&group) {
                let kept = self.replica_to_keep(partition, from, leaving, targets);
                plan.cancellations.extend(kept.and_then(move_to));
                continue;
            }

            let stuck = self.stuck.get(&group).filter(|copy| copy.on == from);
            if let Some(back) = stuck.and_then(|copy| move_to(copy.cancel_to?)) {
                plan.cancellations.push(back);
                continue;
            }
            if !self.may_lose(partition, from) {
                *plan.stopped.entry(from).or_default() += 1;
                continue;
            }

            let need = Need { bytes: self.disks.size(partition), limit: COPY_LIMIT };
            let can_return = |before: &BrokerId| {
                targets.contains(*before) && !replicas.contains(*before) && targets.space.fits(*before, need)
            };
            let back = stuck.and_then(|copy| copy.before).filter(can_return);
            let may_go_on = stuck.is_none_or(|copy| copy.may_go_on);
            let other = || targets.find(replicas, from, need).filter(|_| may_go_on);
            let Some(to) = back.or_else(other) else {
                match stuck {
                    Some(_) => *plan.stuck.entry(from).or_default() += 1,
                    None => unplaced.push((partition, from)),
                }
                continue;
            };

            // A good copy is in no hurry. It waits for a broker that restarts, if that one keeps the copies in more racks.
            let neighbours = |broker| targets.neighbours(replicas, from, broker).in_rack;
            let mut returning = self.away.keys().filter(|broker| !leaving.contains(broker));
            if self.is_good(partition, from) && returning.any(|broker| neighbours(*broker) < neighbours(to)) {
                continue;
            }

            if plan.moves.len() < room && !targets.is_busy(to) && !self.postponed.contains(&group) {
                targets.moved(from, to, need.bytes);
                plan.moves.extend(move_to(to));
            }
        }

        self.explain(unplaced, leaving, targets.space.clone(), plan);
    }

    /// The broker that a partition's unfinished move would remove, if that broker should take the place of `from`.
    /// The copy then replaces `from`, and no second copy is needed.
    fn replica_to_keep(
        &self,
        partition: &Partition,
        from: BrokerId,
        leaving: &BTreeSet<BrokerId>,
        targets: &Targets,
    ) -> Option<BrokerId> {
        let Partition { group, ref replicas, .. } = *partition;
        let is_target = self.moving.get(&group) == Some(&from);
        if is_target || self.metadata.is_pinned(group) || !self.may_lose(partition, from) {
            return None;
        }

        let need = Need { bytes: self.disks.size(partition), limit: COPY_LIMIT };
        let rank = |broker| targets.rank(replicas, from, broker);
        let best = targets.find(replicas, from, need).map(rank);

        self.metadata.transition(group)?.removing().find(|old| {
            self.metadata.broker(*old).is_some()
                && self.is_live(*old)
                && !leaving.contains(old)
                && !self.disks.exceeds(*old, NEARLY_FULL)
                && best.is_none_or(|best| rank(*old) <= best)
        })
    }

    /// Records for each replica without a target whether a broker is missing, or disk space.
    fn explain(
        &self,
        unplaced: Vec<(&Partition, BrokerId)>,
        leaving: &BTreeSet<BrokerId>,
        mut space: FreeSpace,
        plan: &mut Plan,
    ) {
        for (partition, from) in unplaced {
            let brokers = self.disks.reports().keys().copied();
            let others = brokers.filter(|it| !leaving.contains(it) && !partition.replicas.contains(*it));

            match space.overbook(others, self.disks.size(partition).max(1)) {
                0 => *plan.homeless.entry(from).or_default() += 1,
                missing => {
                    let (count, bytes) = plan.too_large.entry(from).or_default();
                    *count += 1;
                    *bytes = bytes.saturating_add(missing);
                }
            }
        }
    }

    pub(super) fn is_live(&self, broker: BrokerId) -> bool {
        !self.away.contains_key(&broker)
    }

    /// Whether this broker should get a copy of the partition, which does not grow.
    fn is_stuck(&self, partition: &Partition, broker: BrokerId) -> bool {
        self.stuck.get(&partition.group).is_some_and(|copy| copy.on == broker)
    }

    /// Whether the replica on this broker is of use to its partition.
    fn is_good(&self, partition: &Partition, broker: BrokerId) -> bool {
        self.is_live(broker) && !self.is_stuck(partition, broker)
    }

    fn is_lost(&self, broker: BrokerId) -> bool {
        is_lost(self.metadata, self.away, self.restore_after, broker)
    }

    /// The live brokers in service that can take copies, with their loads.
    fn targets(&self) -> Vec<Candidate> {
        let brokers = self.metadata.brokers().map(|broker| broker.id());
        let live: Vec<NodeId> = brokers.filter(|id| self.is_live(*id)).collect();
        let mut targets = self.metadata.candidates(&live);
        targets.retain(|target| target.is_live && !self.avoided.contains(&target.broker));
        targets
    }

    /// The replica of a partition that should go first: a stuck one, which holds nothing yet, and then a lost one.
    fn replica_to_move(&self, partition: &Partition, leaving: &BTreeSet<BrokerId>) -> Option<BrokerId> {
        let brokers = partition.replicas.as_slice().iter().copied();
        let should_go = |broker: &BrokerId| leaving.contains(broker) || self.is_stuck(partition, *broker);
        brokers
            .filter(should_go)
            .min_by_key(|broker| (!self.is_stuck(partition, *broker), self.is_live(*broker)))
    }

    /// Whether the partition can do without this replica. No good copy goes while another one is away.
    fn may_lose(&self, partition: &Partition, from: BrokerId) -> bool {
        self.has_majority(partition) && (!self.is_good(partition, from) || self.is_complete(partition))
    }

    /// Whether a majority of the partition's replicas is live, or the partition has a leader.
    pub(super) fn has_majority(&self, partition: &Partition) -> bool {
        let live = partition.replicas.as_slice().iter().filter(|broker| self.is_live(**broker)).count();
        live >= partition.replicas.majority() || self.led.contains(&partition.group)
    }

    /// Whether all replicas of the partition are live.
    pub(super) fn is_complete(&self, partition: &Partition) -> bool {
        partition.replicas.as_slice().iter().all(|broker| self.is_live(*broker))
    }

    /// Whether neither the managers nor a user are moving the partition.
    pub(super) fn is_settled(&self, Partition { group, .. }: &Partition) -> bool {
        !self.moving.contains_key(group)
            && !self.stuck.contains_key(group)
            && self.metadata.transition(*group).is_none()
    }
}

fn is_lost(
    metadata: &Metadata,
    away: &BTreeMap<BrokerId, Duration>,
    after: Duration,
    broker: BrokerId,
) -> bool {
    let is_expected_back = matches!(metadata.demotion(broker), Some(Demotion::Maintenance { .. }));
    away.get(&broker).is_some_and(|time| *time >= after) && !is_expected_back
}

/// The brokers that should hold nothing, because they are lost or draining.
pub(super) fn leaving(
    metadata: &Metadata,
    away: &BTreeMap<BrokerId, Duration>,
    restore_after: Duration,
) -> BTreeSet<BrokerId> {
    let leaves = |id, state| state == BrokerState::Draining || is_lost(metadata, away, restore_after, id);
    metadata.brokers().filter(|broker| leaves(broker.id(), broker.state)).map(|broker| broker.id()).collect()
}

/// The same brokers with `to` in the place of `from`.
pub(super) fn exchange(replicas: &Replicas, from: BrokerId, to: BrokerId) -> Option<Replicas> {
    let brokers = replicas.as_slice().iter().map(|broker| if *broker == from { to } else { *broker });
    Replicas::new(brokers.collect()).ok()
}

#[cfg(test)]
mod tests;
