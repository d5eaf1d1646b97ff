//! Decides which partitions get a replica on another broker. No I/O, and no clock.
//!
//! A broker that is away for too long is *lost*. Each of its partitions then gets another live broker in its place. The
//! same happens to partitions on a broker that is draining. When all brokers are there, [`super::balance`] spreads what they
//! hold.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{GroupId, NodeId};

use super::balance::{Class, Reorder};
use super::targets::Targets;
use crate::placement::Candidate;
use crate::state::{BrokerId, BrokerState, Metadata, Partition, Replicas, count_partitions};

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
    /// The registered brokers that are not connected, and for how long. All others are live.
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
    /// A broker is lost once it is away for this long.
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
    /// For each lost or draining broker: how many of its partitions have too few live replicas to change anything.
    pub stopped: BTreeMap<BrokerId, usize>,
    /// For each broker with stuck copies: how many of them no other live broker can take.
    pub stuck: BTreeMap<BrokerId, usize>,
}

impl Situation<'_> {
    /// Plans the next moves. The same situation gives the same plan.
    pub fn plan(&self) -> Plan {
        let mut plan = Plan::default();
        let leaving: BTreeSet<BrokerId> = self.leaving().collect();
        let is_whole = leaving.is_empty() && self.away.is_empty();
        if !is_whole && leaving.is_empty() && self.stuck.is_empty() {
            return plan;
        }
        let room = MOVES_AT_ONCE.saturating_sub(self.moving.len());
        let brokers = self.targets();
        let new_targets = |brokers| Targets::new(brokers, self.metadata, self.moving.values().copied());
        let mut targets = new_targets(&brokers);
        if !leaving.is_empty() || !self.stuck.is_empty() {
            self.empty(&leaving, room, &mut targets, &mut plan);
        }
        if is_whole && plan.moves.is_empty() {
            // Coordinators go first, because their moves change the load that the other partitions even out.
            let coordinators = self.coordinator_loads(&brokers);
            plan.moves = self.level_replicas(Class::Coordinators, room, new_targets(&coordinators));
            if plan.moves.is_empty() {
                plan.moves = self.level_replicas(Class::Records, room, targets);
            }
            if plan.moves.is_empty() && self.moving.is_empty() {
                plan.orders = self.level_leaders(Class::Coordinators, ORDERS_AT_ONCE, &coordinators);
                if plan.orders.is_empty() {
                    plan.orders = self.level_leaders(Class::Records, ORDERS_AT_ONCE, &brokers);
                }
            }
        }
        plan
    }

    /// Moves replicas away from the brokers that are leaving, and from those where their copy is stuck.
    fn empty(&self, leaving: &BTreeSet<BrokerId>, room: usize, targets: &mut Targets, plan: &mut Plan) {
        for partition in self.metadata.topics().flat_map(|topic| &topic.partitions) {
            let Some(from) = self.replica_to_move(partition, leaving) else { continue };
            if self.moving.contains_key(&partition.group) {
                continue;
            }
            if !self.may_lose(partition, from) {
                *plan.stopped.entry(from).or_default() += 1;
                continue;
            }
            let stuck = self.stuck.get(&partition.group).filter(|copy| copy.on == from);
            let can_return =
                |before: &BrokerId| targets.contains(*before) && !partition.replicas.contains(*before);
            let back = stuck.and_then(|copy| copy.before).filter(can_return);
            let may_go_on = stuck.is_none_or(|copy| copy.may_go_on);
            let other = || targets.find(&partition.replicas, from).filter(|_| may_go_on);
            let Some(to) = back.or_else(other) else {
                let counts = if stuck.is_some() { &mut plan.stuck } else { &mut plan.homeless };
                *counts.entry(from).or_default() += 1;
                continue;
            };
            // A good copy is in no hurry. It waits for a broker that restarts, if that one keeps the copies in more racks.
            let neighbours = |broker| targets.neighbours(&partition.replicas, from, broker).in_rack;
            let mut returning = self.away.keys().filter(|broker| !leaving.contains(broker));
            if self.is_good(partition, from) && returning.any(|broker| neighbours(*broker) < neighbours(to)) {
                continue;
            }
            if plan.moves.len() < room && !targets.is_busy(to) && !self.postponed.contains(&partition.group) {
                let Some(replicas) = exchange(&partition.replicas, from, to) else { continue };
                targets.moved(from, to);
                plan.moves.push(Move { group: partition.group, epoch: partition.epoch, from, to, replicas });
            }
        }
    }

    fn is_live(&self, broker: BrokerId) -> bool {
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
        self.away.get(&broker).is_some_and(|time| *time >= self.restore_after)
    }

    /// The brokers that should hold nothing.
    fn leaving(&self) -> impl Iterator<Item = BrokerId> {
        let brokers = self.metadata.brokers();
        let leaves = |id: BrokerId, state| self.is_lost(id) || state == BrokerState::Draining;
        brokers.filter(move |broker| leaves(broker.id(), broker.state)).map(|broker| broker.id())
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

    /// Whether the partition can do without this replica: a majority of its replicas is live, or it has a leader. And no good
    /// copy goes while another one is away.
    fn may_lose(&self, partition: &Partition, from: BrokerId) -> bool {
        let brokers = partition.replicas.as_slice();
        let live = brokers.iter().filter(|broker| self.is_live(**broker)).count();
        let has_majority = live >= partition.replicas.majority() || self.led.contains(&partition.group);
        has_majority && (!self.is_good(partition, from) || live == brokers.len())
    }
}

/// The same brokers with `to` in the place of `from`.
pub(super) fn exchange(replicas: &Replicas, from: BrokerId, to: BrokerId) -> Option<Replicas> {
    let brokers = replicas.as_slice().iter().map(|broker| if *broker == from { to } else { *broker });
    Replicas::new(brokers.collect()).ok()
}

impl Plan {
    /// What an operator has to do, so that the partitions of these brokers can move. `away` as in [`Situation`].
    pub fn advice(&self, away: &BTreeMap<BrokerId, Duration>) -> Vec<String> {
        let is_away = |broker: &BrokerId| away.contains_key(broker);
        let homeless = self.homeless.iter().map(|(broker, count)| {
            if is_away(broker) {
                format!(
                    "broker {broker} is unavailable, and no other broker can take {count} of its partitions: start a broker \
                     with a new id, or restart broker {broker}. If its disk is lost, start the broker with an empty disk, and \
                     run: flotilla cluster replace {broker}"
                )
            } else {
                format!(
                    "broker {broker} is draining, and no other broker can take {count} of its partitions: start a broker \
                     with a new id"
                )
            }
        });
        let stopped = self.stopped.iter().map(|(broker, count)| {
            let partitions = count_partitions(*count as u64);
            format!(
                "{partitions} of broker {broker} cannot move, because too few replicas are live: restart the brokers that \
                 are down"
            )
        });
        let stuck = self.stuck.iter().map(|(broker, count)| {
            let partitions = count_partitions(*count as u64);
            format!(
                "copying {partitions} to broker {broker} is stuck: free up space on the broker's disk, or check its log"
            )
        });
        homeless.chain(stopped).chain(stuck).collect()
    }
}

#[cfg(test)]
mod tests;
