//! The brokers that can take replicas, and which one is best. No I/O, no clock.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::COPIES_AT_ONCE;
use super::space::{FreeSpace, Need};
use crate::placement::{Candidate, Count, Load};
use crate::state::hosts::Hosts;
use crate::state::racks::{RackNumber, Racks};
use crate::state::{BrokerId, Fitness, Metadata, Partition, Replicas};

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Targets {
    /// The replicas of each broker. Unless this is [`within`](Self::within) a topic, all count as one topic.
    loads: BTreeMap<BrokerId, Count>,
    /// The brokers of each rack, those with the fewest replicas first. `None` has those that name no rack.
    by_rack: BTreeMap<Option<RackNumber>, BTreeSet<(Count, BrokerId)>>,
    /// Also of brokers that take nothing.
    racks: Racks,
    hosts: Hosts,
    /// Only of the brokers that are not fit.
    unfit: BTreeMap<BrokerId, Fitness>,
    /// `max.replicas.per.broker`
    replicas_max: u64,
    /// How many copies each broker is getting.
    copies: BTreeMap<BrokerId, usize>,
    /// How many replicas each broker would have if all had the same number, rounded down.
    share: u64,
    pub(super) space: FreeSpace,
}

/// How many other replicas of a partition fail together with a broker. Racks count before hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Neighbours {
    pub(super) in_rack: usize,
    on_host: usize,
}

/// How good a broker is for a replica of a partition, whatever the broker's load. The least is best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    in_rack: usize,
    fitness: Fitness,
    on_host: usize,
}

/// What a move should make better.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    /// Fewer replicas of the partition share a rack.
    Racks,
    /// Fewer replicas of the partition share a host.
    Hosts,
    /// The replicas of the partition's topic are spread more evenly.
    Topic,
    /// The numbers of replicas on the brokers become more even.
    Loads,
}

impl Targets {
    /// `copying` names a broker for each copy that it is getting.
    pub(super) fn new(
        brokers: &[Candidate],
        metadata: &Metadata,
        copying: impl Iterator<Item = BrokerId>,
        space: FreeSpace,
    ) -> Self {
        let mut copies = BTreeMap::new();
        copying.for_each(|broker| *copies.entry(broker).or_default() += 1);
        let count =
            |it: &Candidate| (it.broker, Count { in_topic: it.load.replicas, in_total: it.load.replicas });
        let fitness = metadata.brokers().map(|it| (it.id(), metadata.fitness(it.id())));

        let unloaded = Self {
            loads: BTreeMap::new(),
            by_rack: BTreeMap::new(),
            racks: metadata.racks(),
            hosts: metadata.hosts(),
            unfit: fitness.filter(|(_, fitness)| !fitness.is_fit()).collect(),
            replicas_max: brokers.first().map_or(0, |broker| broker.replicas_max),
            copies,
            share: 0,
            space,
        };
        unloaded.with_loads(brokers.iter().map(count).collect())
    }

    /// The same brokers, ordered by the replicas of one topic first.
    pub(super) fn within(&self, topic: &BTreeMap<BrokerId, Load>) -> Self {
        let loads = self.loads.iter().map(|(broker, count)| {
            (*broker, Count { in_topic: topic.get(broker).map_or(0, |load| load.replicas), ..*count })
        });
        self.with_loads(loads.collect())
    }

    fn with_loads(&self, loads: BTreeMap<BrokerId, Count>) -> Self {
        let mut by_rack: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (broker, count) in &loads {
            by_rack.entry(self.racks.of(*broker)).or_default().insert((*count, *broker));
        }
        let share = loads.values().map(|count| count.in_topic).sum::<u64>() / loads.len().max(1) as u64;
        Self {
            loads,
            by_rack,
            racks: self.racks.clone(),
            hosts: self.hosts.clone(),
            unfit: self.unfit.clone(),
            replicas_max: self.replicas_max,
            copies: self.copies.clone(),
            space: self.space.clone(),
            share,
        }
    }

    /// Whether the replicas of a topic are as even as is worth a copy. The cost does not depend on the number of brokers.
    pub(super) fn is_spread(&self, topic: &BTreeMap<BrokerId, Load>) -> bool {
        let held =
            || topic.iter().filter(|(broker, _)| self.contains(**broker)).map(|(_, load)| load.replicas);
        let least = held().min().filter(|_| held().count() == self.loads.len());
        is_even(held().max().unwrap_or(0), least.unwrap_or(0))
    }

    /// Whether this broker is live and can take replicas.
    pub(super) fn contains(&self, broker: BrokerId) -> bool {
        self.loads.contains_key(&broker)
    }

    /// Whether this broker gets no further copy until another one is complete.
    pub(super) fn is_busy(&self, broker: BrokerId) -> bool {
        self.copies.get(&broker).is_some_and(|copies| *copies >= COPIES_AT_ONCE)
    }

    /// The best broker for a replica that leaves `from`: the one with the best [`Rank`], and then the one
    /// with the fewest replicas. It is busy only if all such brokers are. Brokers without the needed space are skipped.
    pub(super) fn find(&self, replicas: &Replicas, from: BrokerId, need: Need) -> Option<BrokerId> {
        let best = self.by_rack.iter().filter_map(|(rack, brokers)| {
            let in_rack = self.racks.count(*rack, others(replicas, from));
            let free = brokers
                .iter()
                .filter(|(_, broker)| !replicas.contains(*broker) && self.space.fits(*broker, need));
            let ranks = free.map(|(load, broker)| {
                let on_host = self.hosts.count(*broker, others(replicas, from));
                (
                    Rank { in_rack, fitness: self.fitness(*broker), on_host },
                    self.is_busy(*broker),
                    *load,
                    *broker,
                )
            });

            // The brokers are sorted by load, so the search usually ends at the first one.
            let ideal = ranks
                .clone()
                .find(|(rank, is_busy, ..)| rank.fitness.is_fit() && rank.on_host == 0 && !is_busy);
            ideal.or_else(|| ranks.min())
        });
        best.min().map(|(.., broker)| broker)
    }

    /// How good `broker` is for the replica that leaves `from`.
    pub(super) fn rank(&self, replicas: &Replicas, from: BrokerId, broker: BrokerId) -> Rank {
        let Neighbours { in_rack, on_host } = self.neighbours(replicas, from, broker);
        Rank { in_rack, fitness: self.fitness(broker), on_host }
    }

    fn fitness(&self, broker: BrokerId) -> Fitness {
        self.unfit.get(&broker).copied().unwrap_or_default()
    }

    /// How many replicas are in the rack and on the host of `broker`, without the one on `from`.
    pub(super) fn neighbours(&self, replicas: &Replicas, from: BrokerId, broker: BrokerId) -> Neighbours {
        Neighbours {
            in_rack: self.racks.count(self.racks.of(broker), others(replicas, from)),
            on_host: self.hosts.count(broker, others(replicas, from)),
        }
    }

    /// A move that leaves fewer replicas on one host, and no more in one rack: the broker that gives its replica away, and the
    /// broker that gets it. The second broker is not busy, and stays within `max.replicas.per.broker`.
    pub(super) fn separate_hosts(&self, replicas: &Replicas, need: Need) -> Option<(BrokerId, BrokerId)> {
        let sharing =
            replicas.as_slice().iter().filter(|from| self.hosts.count(**from, others(replicas, **from)) > 0);
        let moves = sharing.filter_map(|&from| {
            let to = self.find(replicas, from, need).filter(|to| !self.is_busy(*to))?;
            let before = self.neighbours(replicas, from, from);
            let after = self.neighbours(replicas, from, to);

            let is_better = after.on_host < before.on_host && after.in_rack <= before.in_rack;
            let has_room = self.loads.get(&to)?.in_total < self.replicas_max;
            (is_better && has_room).then_some((*self.loads.get(&from)?, from, to))
        });
        moves.max().map(|(_, from, to)| (from, to))
    }

    /// Counts a replica for another broker, which is getting the copy.
    pub(super) fn moved(&mut self, from: BrokerId, to: BrokerId, bytes: u64) {
        self.space.reserve(to, bytes);
        self.change(from, Count::minus_one);
        self.change(to, Count::plus_one);
        *self.copies.entry(to).or_default() += 1;
    }

    /// A broker that takes nothing is not counted.
    fn change(&mut self, broker: BrokerId, change: impl FnOnce(Count) -> Count) {
        let Some(load) = self.loads.get_mut(&broker) else { return };
        let brokers = self.by_rack.entry(self.racks.of(broker)).or_default();
        brokers.remove(&(*load, broker));
        *load = change(*load);
        brokers.insert((*load, broker));
    }

    /// Whether any move can have this aim. If not, there is no need to look at the partitions, of which there may be
    /// hundreds of thousands.
    pub(super) fn may_improve(&self, aim: Aim) -> bool {
        match aim {
            // While an operator names the racks of one broker after another, the others may be in any rack.
            Aim::Racks => !self.by_rack.contains_key(&None),
            Aim::Hosts => !self.hosts.is_empty(),
            Aim::Topic => true,
            Aim::Loads => {
                let most = self.loads.values().map(|load| load.in_total).max().unwrap_or(0);
                let mut free = self.loads.iter().filter(|(broker, _)| !self.is_busy(**broker));
                free.any(|(_, load)| !is_even(most, load.in_total))
            }
        }
    }

    /// The broker that should give its replica of a partition away, and the one that should get it. `None` if the partition
    /// should stay as it is. Only racks and hosts are worth a move that `keeps_even` refuses.
    pub(super) fn improve(
        &self,
        partition: &Partition,
        aim: Aim,
        need: Need,
        keeps_even: impl Fn(BrokerId, BrokerId) -> bool,
    ) -> Option<(BrokerId, BrokerId)> {
        let brokers = partition.replicas.as_slice();
        let neighbours = |broker, from| self.neighbours(&partition.replicas, from, broker);
        let loads = brokers.iter().filter_map(|broker| Some((*self.loads.get(broker)?, *broker)));
        let target = |from| self.find(&partition.replicas, from, need).filter(|to| !self.is_busy(*to));
        match aim {
            Aim::Racks if !self.racks.share(brokers) => None,
            Aim::Racks => {
                let (_, from) = loads.filter(|(_, broker)| neighbours(*broker, *broker).in_rack > 0).max()?;
                let to = target(from)
                    .filter(|to| neighbours(*to, from).in_rack < neighbours(from, from).in_rack)?;
                Some((from, to))
            }
            Aim::Hosts => self.separate_hosts(&partition.replicas, need),
            // The fullest broker may be alone in its rack, so that no other can take its replica.
            Aim::Topic | Aim::Loads => {
                let moves = loads.filter_map(|(load, from)| {
                    let to = self.level_to(load.in_topic, from, target).filter(|to| keeps_even(from, *to))?;
                    (neighbours(to, from) <= neighbours(from, from)).then_some((load, from, to))
                });
                moves.max().map(|(_, from, to)| (from, to))
            }
        }
    }

    /// The `target` of a broker with `load` replicas, if that has clearly fewer. A broker with less than its share gives only to
    /// its own rack or host, which may be a large one. Others would have to give the replica back.
    fn level_to(
        &self,
        load: u64,
        from: BrokerId,
        target: impl Fn(BrokerId) -> Option<BrokerId>,
    ) -> Option<BrokerId> {
        let (has_more, rack) = (load > self.share, self.racks.of(from));
        let host = self.hosts.of(from);
        if !has_more && rack.is_none() && host.is_none() {
            return None;
        }

        let is_near = |to| if rack.is_some() { self.racks.of(to) == rack } else { self.hosts.of(to) == host };
        let to = target(from).filter(|to| has_more || is_near(*to))?;
        (!is_even(load, self.loads.get(&to)?.in_topic)).then_some(to)
    }
}

/// The brokers of a partition without one of them.
fn others(replicas: &Replicas, from: BrokerId) -> impl Iterator<Item = BrokerId> {
    replicas.as_slice().iter().copied().filter(move |broker| *broker != from)
}

/// Whether the difference is less than a tenth, and not worth a copy.
fn is_even(most: u64, least: u64) -> bool {
    most <= least + 1 + least / 10
}
