//! Spreads replicas and preferred leaders evenly over the brokers, for example after one has joined. No I/O, no clock.
//!
//! This happens only while all brokers are there and none is draining, because each move copies a whole partition. Pinned
//! partitions count as load, but stay where their user put them.

use std::collections::BTreeMap;

use raft_core::GroupId;

use super::plan::{Move, Situation, exchange};
use super::targets::{Aim, Targets};
use crate::placement::{Candidate, Load};
use crate::state::{BrokerId, Partition, Replicas};

/// The same brokers in another order, so that another one leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reorder {
    /// The group of the partition.
    pub group: GroupId,
    /// The epoch of its replicas before the change.
    pub epoch: u64,
    /// Its brokers, the new preferred leader first.
    pub replicas: Replicas,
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
    /// The partitions of a class that may move.
    fn partitions(&self, class: Class) -> impl Iterator<Item = &Partition> {
        let coordinators = class == Class::Coordinators;
        let topics = self.metadata.topics().filter(move |it| it.kind.is_internal() == coordinators);
        topics.flat_map(|topic| &topic.partitions).filter(|Partition { group, .. }| {
            !self.moving.contains_key(group)
                && !self.stuck.contains_key(group)
                && !self.metadata.is_pinned(*group)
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

    /// Moves replicas away from racks with another replica of their partition, and then from the fullest brokers to the
    /// emptiest ones, at most `room` of them. Differences of less than a tenth stay as they are.
    ///
    /// No move brings more replicas into one rack, and each makes something more even. So this ends.
    pub(super) fn level_replicas(&self, class: Class, room: usize, mut targets: Targets) -> Vec<Move> {
        let mut moves: BTreeMap<GroupId, Move> = BTreeMap::new();
        for aim in [Aim::Racks, Aim::Loads] {
            let mut goes_on = targets.may_improve(aim);
            for partition in self.partitions(class).filter(|it| !self.postponed.contains(&it.group)) {
                if !goes_on || moves.len() >= room {
                    break;
                }
                let Partition { group, epoch, replicas, .. } = partition;
                if moves.contains_key(group) {
                    continue;
                }
                let Some((from, to)) = targets.improve(partition, aim) else { continue };
                let Some(changed) = exchange(replicas, from, to) else { continue };
                targets.moved(from, to, replicas.preferred_leader() == from);
                moves.insert(*group, Move { group: *group, epoch: *epoch, from, to, replicas: changed });
                goes_on = targets.may_improve(aim);
            }
        }
        moves.into_values().collect()
    }

    /// Lets other replicas lead partitions of brokers that should lead too many, at most `room` partitions.
    pub(super) fn level_leaders(&self, class: Class, room: usize, brokers: &[Candidate]) -> Vec<Reorder> {
        let mut leaders: BTreeMap<BrokerId, u64> =
            brokers.iter().map(|broker| (broker.broker, broker.load.leaders)).collect();
        let mut orders = Vec::new();
        for partition in self.partitions(class).filter(|it| !self.keep_leader.contains(&it.group)) {
            if orders.len() >= room {
                break;
            }
            let [first, others @ ..] = partition.replicas.as_slice() else { continue };
            let next = others.iter().filter_map(|id| Some((*leaders.get(id)?, *id))).min();
            let (Some(most), Some((least, next))) = (leaders.get(first).copied(), next) else { continue };
            if most <= least + 1 {
                continue;
            }
            let (first, mut order) = (*first, partition.replicas.as_slice().to_vec());
            order.retain(|id| *id != next);
            order.insert(0, next);
            let Ok(replicas) = Replicas::new(order) else { continue };
            leaders.extend([(next, least + 1), (first, most - 1)]);
            orders.push(Reorder { group: partition.group, epoch: partition.epoch, replicas });
        }
        orders
    }
}
