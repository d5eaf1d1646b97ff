//! Evens out the traffic of the brokers by swapping the leaders of a busy and a quiet partition. No I/O, no clock.
//!
//! A swap copies nothing, and keeps the leaders as evenly spread as they were, so [balancing](super::balance) never
//! undoes it. Each swap brings two brokers closer together by more than the usual noise, so the swaps end.
//!
//! The plan adds each partition's traffic to its preferred leader. So nothing is swapped while that would be wrong:
//! while other brokers lead a noticeable part of the traffic, or while a broker is not fit.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use raft_core::GroupId;

use super::balance::{Class, Imbalance, Reorder};
use super::plan::Situation;
use crate::disks::NEARLY_FULL;
use crate::placement::{Candidate, Load};
use crate::state::{BrokerId, Metadata, Partition};

/// A broker with less traffic than this keeps its leaders, in bytes per second.
const QUIET: u64 = 1 << 20;
/// A broker may exceed the mean by this percentage. A swap needs a difference that exceeds its gain by as much.
const TOLERANCE: u64 = 10;
/// The least gain that is worth two elections, as a percentage of the mean.
const LEAST_GAIN: u64 = 2;
/// How many of the busiest brokers a round tries to relieve.
const TRIED: usize = 3;
/// A swapped partition keeps its leader for this long.
const RESTS_FOR: Duration = Duration::from_secs(300);
/// A rate without a new report counts for this long. A new leader needs [`LEAST_SAMPLES`] for its first report.
const KEPT_FOR: Duration = Duration::from_secs(300);

/// How often a broker calls [`TrafficMeter::sample`].
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);
/// A broker reports the median of so many samples, so that a consumer's brief replay moves no leader.
const LEAST_SAMPLES: usize = 5;
const MOST_SAMPLES: usize = 13;
/// How many partitions a broker reports.
const MAX_REPORTED: usize = 200;

/// Measures the traffic of the partitions that one broker leads.
#[derive(Debug, Default)]
pub struct TrafficMeter {
    /// For each partition, the bytes at the last sample, and the last rates.
    partitions: BTreeMap<GroupId, (u64, VecDeque<u64>)>,
}

impl TrafficMeter {
    /// Takes the total bytes of each partition that the broker leads. Returns the bytes per second of the busiest ones.
    pub fn sample(
        &mut self,
        totals: impl Iterator<Item = (GroupId, u64)>,
        elapsed: Duration,
    ) -> Vec<(GroupId, u64)> {
        let mut before = std::mem::take(&mut self.partitions);
        let mut busiest = Vec::new();

        for (group, total) in totals.filter(|(_, total)| *total > 0) {
            let mut rates = VecDeque::new();
            if let Some((earlier_total, earlier_rates)) = before.remove(&group) {
                rates = earlier_rates;
                rates.truncate(MOST_SAMPLES - 1);
                rates.push_front((total.saturating_sub(earlier_total) as f64 / elapsed.as_secs_f64()) as u64);
            }

            if rates.len() >= LEAST_SAMPLES {
                let mut sorted = Vec::from(rates.clone());
                sorted.sort_unstable();
                busiest.push((group, sorted[(sorted.len() - 1) / 2]));
            }
            self.partitions.insert(group, (total, rates));
        }

        busiest.sort_unstable_by_key(|(group, rate)| (Reverse(*rate), *group));
        busiest.truncate(MAX_REPORTED);
        busiest
    }
}

/// What a manager remembers of the brokers' reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The bytes per second of each partition, and the age of that figure.
    rates: BTreeMap<GroupId, (u64, Duration)>,
    /// The swapped partitions, and the time since their swap.
    resting: BTreeMap<GroupId, Duration>,
    /// The partitions of `rates` that their preferred leaders do not lead.
    displaced: BTreeSet<GroupId>,
}

impl Traffic {
    /// Begins a round with the latest reports.
    pub fn hear(&mut self, reported: impl Iterator<Item = (GroupId, u64)>, elapsed: Duration) {
        let ages = self.rates.values_mut().map(|(_, age)| age).chain(self.resting.values_mut());
        ages.for_each(|age| *age = age.saturating_add(elapsed));
        self.rates.retain(|_, (_, age)| *age < KEPT_FOR);
        self.resting.retain(|_, age| *age < RESTS_FOR);

        self.rates.extend(reported.map(|(group, rate)| (group, (rate, Duration::ZERO))));
    }

    /// Notes who really leads the busy partitions.
    pub fn hear_leaders(&mut self, metadata: &Metadata, leader_of: impl Fn(GroupId) -> Option<BrokerId>) {
        let is_displaced = |group: &GroupId| {
            metadata
                .partition(*group)
                .is_some_and(|it| leader_of(*group) != Some(it.replicas.preferred_leader()))
        };
        self.displaced = self.rates.keys().copied().filter(is_displaced).collect();
    }

    /// A partition has got another preferred leader.
    pub fn rest(&mut self, group: GroupId) {
        self.resting.insert(group, Duration::ZERO);
    }

    fn rate(&self, group: GroupId) -> u64 {
        self.rates.get(&group).map_or(0, |(rate, _)| *rate)
    }

    /// The traffic that other brokers than the preferred ones lead.
    fn displaced_rate(&self) -> u64 {
        self.displaced.iter().map(|group| self.rate(*group)).fold(0, u64::saturating_add)
    }
}

/// A partition whose leader may change.
struct Movable<'a> {
    partition: &'a Partition,
    rate: u64,
    /// The position of its topic in [`Leaders::topics`].
    topic: usize,
    is_queue: bool,
}

/// What the brokers should lead.
struct Leaders<'a> {
    traffic: BTreeMap<BrokerId, u64>,
    mean: u64,
    movable: BTreeMap<BrokerId, Vec<Movable<'a>>>,
    topics: Vec<BTreeMap<BrokerId, Load>>,
}

impl Situation<'_> {
    /// The two halves of the best swap for one of the busiest brokers. Empty if no swap is worth it.
    pub(super) fn level_traffic(&self, brokers: &[Candidate]) -> Vec<Reorder> {
        let mut live = self.metadata.brokers().map(|it| it.id()).filter(|id| self.is_live(*id));
        if !live.all(|id| self.metadata.fitness(id).is_fit()) {
            return Vec::new();
        }

        let brokers = brokers.iter().filter(|it| !self.disks.exceeds(it.broker, NEARLY_FULL));
        let mut traffic: BTreeMap<BrokerId, u64> = brokers.map(|it| (it.broker, 0)).collect();
        for (group, (rate, _)) in &self.traffic.rates {
            let Some(partition) = self.metadata.partition(*group) else { continue };
            traffic
                .entry(partition.replicas.preferred_leader())
                .and_modify(|sum| *sum = sum.saturating_add(*rate));
        }

        let mean = traffic.values().map(|sum| sum / traffic.len() as u64).sum::<u64>();
        let limit = QUIET.max(mean.saturating_add(mean / 100 * TOLERANCE));
        let mut busy: Vec<BrokerId> = traffic.keys().copied().filter(|id| traffic[id] > limit).collect();
        let is_miscounted = self.traffic.displaced_rate() > mean / 100 * LEAST_GAIN;
        if busy.is_empty() || is_miscounted || !self.metadata.cluster_configs().balances_traffic() {
            return Vec::new();
        }

        busy.sort_by_key(|id| Reverse(traffic[id]));
        let leaders = self.leaders(traffic, mean);
        busy.into_iter().take(TRIED).find_map(|from| leaders.best_swap(from)).unwrap_or_default()
    }

    fn leaders(&self, traffic: BTreeMap<BrokerId, u64>, mean: u64) -> Leaders<'_> {
        let mut leaders = Leaders { traffic, mean, movable: BTreeMap::new(), topics: Vec::new() };
        let may_swap = |it: &&Partition| {
            !self.keep_leader.contains(&it.group) && !self.traffic.resting.contains_key(&it.group)
        };

        for topic in self.topics(Class::Records) {
            let is_queue = self.is_queue(topic);
            for partition in self.partitions(topic).filter(may_swap) {
                let movable = Movable {
                    partition,
                    rate: self.traffic.rate(partition.group),
                    topic: leaders.topics.len(),
                    is_queue,
                };
                leaders.movable.entry(partition.replicas.preferred_leader()).or_default().push(movable);
            }
            leaders.topics.push(Load::of(topic.partitions.iter().map(|partition| &partition.replicas)));
        }
        leaders
    }
}

impl Leaders<'_> {
    /// Among the swaps that move the fewest queues, the one after which the busier one of `from` and its partner has
    /// the least traffic.
    fn best_swap(&self, from: BrokerId) -> Option<Vec<Reorder>> {
        type Rank = (Reverse<u8>, u64);

        let least_gain = self.mean / 100 * LEAST_GAIN;
        let mut best: Option<(Rank, &Partition, &Partition, BrokerId)> = None;

        for hot in self.movable.get(&from)?.iter().filter(|it| it.rate > least_gain) {
            for &to in &hot.partition.replicas.as_slice()[1..] {
                let Some((other, led)) = self.traffic.get(&to).zip(self.movable.get(&to)) else { continue };
                let difference = self.traffic[&from].saturating_sub(*other);
                let most_gain = difference.saturating_sub(self.mean / 100 * TOLERANCE);

                for cold in led.iter().filter(|it| it.partition.replicas.contains(from)) {
                    let gain = hot.rate.saturating_sub(cold.rate);
                    if !(least_gain..=most_gain).contains(&gain) || !self.keeps_even(hot, from, cold, to) {
                        continue;
                    }

                    let queues = u8::from(hot.is_queue) + u8::from(cold.is_queue);
                    let worth = (Reverse(queues), gain.min(difference - gain));
                    if best.is_none_or(|(most, ..)| worth > most) {
                        best = Some((worth, hot.partition, cold.partition, to));
                    }
                }
            }
        }

        let (_, hot, cold, to) = best?;
        Some(vec![Reorder::of(hot, to, Imbalance::Traffic), Reorder::of(cold, from, Imbalance::Traffic)])
    }

    /// Whether the leaders of both topics stay as evenly spread.
    fn keeps_even(&self, hot: &Movable<'_>, from: BrokerId, cold: &Movable<'_>, to: BrokerId) -> bool {
        let leads = |topic: usize, broker| self.topics[topic].get(&broker).map_or(0, |load| load.leaders);

        hot.topic == cold.topic
            || leads(hot.topic, from) > leads(hot.topic, to)
                && leads(cold.topic, to) > leads(cold.topic, from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupId = GroupId::new(1, 1);

    #[test]
    fn a_replay_of_a_minute_does_not_count_as_traffic() {
        let mut meter = TrafficMeter::default();
        let mut total = 0;
        let reported: Vec<_> = (0..30)
            .map(|sample| {
                total += if (12..16).contains(&sample) { 15_000_000 } else { 15_000 };
                meter.sample([(GROUP, total)].into_iter(), SAMPLE_INTERVAL)
            })
            .collect();

        assert!(reported[..5].iter().all(Vec::is_empty));
        assert!(reported[5..].iter().all(|report| *report == [(GROUP, 1_000)]));
    }

    #[test]
    fn a_rate_outlasts_a_change_of_the_leader_but_not_its_partition() {
        let mut traffic = Traffic::default();
        traffic.hear([(GROUP, 7)].into_iter(), Duration::ZERO);

        traffic.hear(std::iter::empty(), SAMPLE_INTERVAL * (LEAST_SAMPLES as u32 + 2));
        assert_eq!(traffic.rate(GROUP), 7);

        traffic.hear(std::iter::empty(), KEPT_FOR);
        assert_eq!(traffic, Traffic::default());
    }
}
