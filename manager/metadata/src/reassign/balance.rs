//! Spreads replicas and preferred leaders evenly over the brokers, for example after one has joined. No I/O, no clock.
//!
//! As in [`placement`](crate::placement), each topic is spread first, and no move for the totals makes a topic less even.
//!
//! This happens only while no broker is draining or waits to be replaced, because each move copies a whole partition. Pinned
//! partitions count as load, but stay where their user put them.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use raft_core::GroupId;
use serde::{Deserialize, Serialize};

use super::plan::{Move, Situation, exchange};
use super::space::{FreeSpace, Need};
use super::targets::{Aim, Targets};
use crate::disks::{BALANCE_LIMIT, NEARLY_FULL};
use crate::placement::{Candidate, Count, Load};
use crate::state::{BrokerId, Metadata, Partition, Replicas, Topic};

/// A partition is large if it has more than this fraction of the fullest broker's bytes.
const LARGE_FRACTION: u64 = 20;

/// The same brokers in another order, so that another one leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reorder {
    /// The group of the partition.
    pub group: GroupId,
    /// The epoch of its replicas before the change.
    pub epoch: u64,
    /// Its brokers, the new preferred leader first.
    pub replicas: Replicas,
    /// What the change evens out.
    pub cause: Imbalance,
}

/// Why a partition gets another preferred leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Imbalance {
    /// The brokers lead different numbers of partitions.
    Counts,
    /// The brokers lead different amounts of traffic.
    Traffic,
}

impl Reorder {
    /// Makes one of a partition's brokers its preferred leader.
    pub(super) fn of(partition: &Partition, leader: BrokerId, cause: Imbalance) -> Self {
        let replicas = partition.replicas.led_by(leader);
        Self { group: partition.group, epoch: partition.epoch, replicas, cause }
    }
}

/// The topics with a partition that has several replicas on one host, although another host could take one of them. `ready`
/// lists the brokers that are live and have free space. Pinned partitions count too.
pub fn topics_sharing_hosts<'a>(metadata: &'a Metadata, ready: &[BrokerId]) -> Vec<&'a Topic> {
    if metadata.hosts().is_empty() {
        return Vec::new();
    }

    let mut brokers = metadata.candidates(ready);
    brokers.retain(|broker| broker.is_live && broker.fitness.is_fit());
    let targets = Targets::new(&brokers, metadata, std::iter::empty(), FreeSpace::default());

    let could_separate =
        |partition: &Partition| targets.separate_hosts(&partition.replicas, Need::default()).is_some();
    metadata
        .topics()
        .map(|topic| &**topic)
        .filter(|topic| topic.partitions.iter().any(could_separate))
        .collect()
}

/// Partitions that are balanced together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// Those of `__consumer_offsets`. A new leader interrupts consumer groups, so other topics never make them move.
    Coordinators,
    /// All others. They even out the total load, including that of the coordinators.
    Records,
}

impl Situation<'_> {
    pub(super) fn topics(&self, class: Class) -> impl Iterator<Item = &Topic> {
        let coordinators = class == Class::Coordinators;
        self.metadata.topics().map(|topic| &**topic).filter(move |it| it.kind.is_internal() == coordinators)
    }

    /// Whether a share group reads this topic. A new leader then has to wait for the running jobs.
    pub(super) fn is_queue(&self, topic: &Topic) -> bool {
        self.metadata.share_groups_of(topic.id).next().is_some()
    }

    /// The partitions of a topic that may move.
    pub(super) fn partitions<'a>(&self, topic: &'a Topic) -> impl Iterator<Item = &'a Partition> {
        topic.partitions.iter().filter(|partition| {
            self.is_settled(partition)
                && !self.metadata.is_pinned(partition.group)
                && self.is_complete(partition)
        })
    }

    /// The same brokers with only the load of the coordinators.
    pub(super) fn coordinator_loads(&self, brokers: &[Candidate]) -> Vec<Candidate> {
        let count = |holds: &dyn Fn(&Replicas) -> bool| {
            self.metadata.internal_partitions().filter(|(_, it)| holds(&it.replicas)).count() as u64
        };
        let load = |broker| Load {
            replicas: count(&|replicas| replicas.contains(broker)),
            leaders: count(&|replicas| replicas.preferred_leader() == broker),
        };
        brokers.iter().map(|candidate| Candidate { load: load(candidate.broker), ..*candidate }).collect()
    }

    /// Moves replicas away from racks and hosts with another replica of their partition, then from the brokers with the most of their
    /// topic, and then from the fullest brokers, at most `room` of them. Differences of less than a tenth stay as they are.
    ///
    /// Each move makes one of these more even, and none that comes before it less so. So this ends. Large partitions
    /// move first, as far as that also evens out the bytes.
    pub(super) fn level_replicas(&self, class: Class, room: usize, mut targets: Targets) -> Vec<Move> {
        let mut moves: BTreeMap<GroupId, Move> = BTreeMap::new();
        for aim in [Aim::Racks, Aim::Hosts, Aim::Topic, Aim::Loads] {
            if matches!(aim, Aim::Topic | Aim::Loads) && class == Class::Records && targets.may_improve(aim) {
                self.level_large_partitions(aim, room, &mut targets, &mut moves);
            }

            let mut goes_on = targets.may_improve(aim);
            for topic in self.topics(class) {
                if !goes_on || moves.len() >= room {
                    break;
                }
                let before = moves.len();
                self.level_topic(topic, aim, room, &mut targets, &mut moves, None);
                goes_on = moves.len() == before || targets.may_improve(aim);
            }
        }
        moves.into_values().collect()
    }

    /// Tries each partition that has a noticeable share of a broker's bytes, the largest first.
    fn level_large_partitions(
        &self,
        aim: Aim,
        room: usize,
        targets: &mut Targets,
        moves: &mut BTreeMap<GroupId, Move>,
    ) {
        let mut stored: BTreeMap<BrokerId, u64> = BTreeMap::new();
        let mut large = Vec::new();
        for (group, bytes) in self.disks.listed() {
            let Some((topic, id)) = self.metadata.partition_of(group) else { continue };
            let replicas =
                moves.get(&group).map_or(&topic.partitions[id.as_usize()].replicas, |it| &it.replicas);
            for broker in replicas.as_slice() {
                let sum = stored.entry(*broker).or_default();
                *sum = sum.saturating_add(bytes);
            }
            large.push((Reverse(bytes), group, topic));
        }

        let most = stored.values().copied().max().unwrap_or(0);
        large
            .retain(|(Reverse(bytes), _, topic)| *bytes > most / LARGE_FRACTION && !topic.kind.is_internal());
        large.sort_unstable_by_key(|(bytes, group, _)| (*bytes, *group));

        for (Reverse(bytes), group, topic) in large {
            if moves.contains_key(&group) {
                continue;
            }

            self.level_topic(topic, aim, room, targets, moves, Some((group, &stored)));
            if let Some(next) = moves.get(&group) {
                stored.entry(next.from).and_modify(|sum| *sum = sum.saturating_sub(bytes));
                let sum = stored.entry(next.to).or_default();
                *sum = sum.saturating_add(bytes);
            }
        }
    }

    /// With `only`, moves at most that partition, and only if the brokers' bytes become more even.
    fn level_topic(
        &self,
        topic: &Topic,
        aim: Aim,
        room: usize,
        targets: &mut Targets,
        moves: &mut BTreeMap<GroupId, Move>,
        only: Option<(GroupId, &BTreeMap<BrokerId, u64>)>,
    ) {
        let planned =
            topic.partitions.iter().map(|it| moves.get(&it.group).map_or(&it.replicas, |it| &it.replicas));
        let mut in_topic = Load::of(planned);
        let mut of_topic = match aim {
            Aim::Topic if targets.is_spread(&in_topic) => return,
            Aim::Topic => Some(targets.within(&in_topic)),
            Aim::Racks | Aim::Hosts | Aim::Loads => None,
        };
        for partition in self.partitions(topic).filter(|it| !self.postponed.contains(&it.group)) {
            let Partition { group, epoch, replicas, .. } = partition;
            if moves.len() >= room || moves.contains_key(group) || only.is_some_and(|(it, _)| it != *group) {
                continue;
            }
            let held = |broker| in_topic.get(&broker).map_or(0, |load| load.replicas);
            let need = Need { bytes: self.disks.size(partition), limit: BALANCE_LIMIT };
            let stored = |broker| only.map(|(_, stored)| stored.get(&broker).copied().unwrap_or(0));
            let evens_bytes = |from, to| {
                stored(from).zip(stored(to)).is_none_or(|(from, to)| from.saturating_sub(to) > need.bytes)
            };
            let keeps_even = |from, to| held(to) < held(from) && evens_bytes(from, to);
            let chosen = of_topic.as_ref().unwrap_or(targets).improve(partition, aim, need, keeps_even);
            let Some((from, to)) = chosen else { continue };
            let Some(changed) = exchange(replicas, from, to) else { continue };
            targets.moved(from, to, need.bytes);
            of_topic.iter_mut().for_each(|targets| targets.moved(from, to, need.bytes));
            in_topic.entry(from).or_default().replicas -= 1;
            in_topic.entry(to).or_default().replicas += 1;
            moves.insert(*group, Move { group: *group, epoch: *epoch, from, to, replicas: changed });
        }
    }

    /// Lets other replicas lead partitions of brokers that should lead too many, at most `room` partitions.
    /// Queues come last, so that other topics even out the totals if they can.
    pub(super) fn level_leaders(&self, class: Class, room: usize, brokers: &[Candidate]) -> Vec<Reorder> {
        let mut totals: BTreeMap<BrokerId, u64> =
            brokers.iter().map(|broker| (broker.broker, broker.load.leaders)).collect();
        let (queues, others): (Vec<_>, Vec<_>) = self.topics(class).partition(|topic| self.is_queue(topic));

        let mut orders = Vec::new();
        for topic in others.into_iter().chain(queues) {
            let mut in_topic = Load::of(topic.partitions.iter().map(|partition| &partition.replicas));
            for partition in self.partitions(topic).filter(|it| !self.keep_leader.contains(&it.group)) {
                if orders.len() >= room {
                    return orders;
                }
                let count = |id: &BrokerId| {
                    Some((Count { in_topic: in_topic.get(id)?.leaders, in_total: *totals.get(id)? }, *id))
                };
                let [first, others @ ..] = partition.replicas.as_slice() else { continue };
                let others = others.iter().filter(|broker| !self.disks.exceeds(**broker, NEARLY_FULL));
                let both = count(first).zip(others.filter_map(count).min());
                let Some(((most, first), (least, next))) = both else { continue };
                if !most.should_give_to(least) {
                    continue;
                }
                for (broker, count) in [(first, most.minus_one()), (next, least.plus_one())] {
                    in_topic.entry(broker).or_default().leaders = count.in_topic;
                    totals.insert(broker, count.in_total);
                }
                orders.push(Reorder::of(partition, next, Imbalance::Counts));
            }
        }
        orders
    }
}
