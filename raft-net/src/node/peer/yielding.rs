//! Finds the rate at which copies delay no client.
//!
//! A copy that takes too much builds a queue, on a link or before a disk. Two kinds of delay show that queue: the time
//! that this node's commits take, and the time that each learner takes to acknowledge an append. The second kind also
//! covers the learner's link and disk, which other leaders may need. The rate falls if a delay is clearly longer than
//! usual twice in a row, and otherwise rises faster and faster.
//!
//! Delays can grow for other reasons. So a delay that lasts although the rate has fallen far becomes the usual delay,
//! and the rate has a minimum.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::{LogIndex, NodeId, Time};

use crate::node::peer::copy_budget::CopyId;

/// The lowest rate, in bytes per second.
const MIN_RATE: u64 = 32 << 10;
/// The lowest rate while a copy replaces a missing voter. Copies also begin with this rate.
const MIN_REPAIR_RATE: u64 = 128 << 10;
/// How much longer than usual a delay may always be.
const TOLERANCE: Duration = Duration::from_millis(10);
/// The same on a node without clients. A short queue keeps the link full.
const IDLE_TOLERANCE: Duration = Duration::from_millis(200);
/// The part of the rate that remains when a queue grows. This and the next four are in thousandths.
const KEPT: u64 = 600;
/// How much the rate rises in the next step after that, and how much more in each further step.
const MIN_GROWTH: u64 = 20;
const ACCELERATION: u64 = 3;
const MAX_GROWTH: u64 = 150;
/// The growth on a node without clients.
const IDLE_GROWTH: u64 = 500;
/// At this fraction of the recent peak rate, the copies are not the cause of a long delay.
const HARMLESS_FRACTION: u64 = 8;
/// A client's entry, or the wait of a repair, counts for this long.
const RECENT: Duration = Duration::from_secs(2);
/// An append without an acknowledgement after this time is lost. After this time without copies, the rate starts over.
const FORGET_AFTER: Duration = Duration::from_secs(30);
/// The usual delay is a mean over about so many steps.
const MEMORY_STEPS: u32 = 32;
/// The same while it adapts to long delays that the copies do not cause.
const SHORT_MEMORY_STEPS: u32 = 8;

pub(crate) struct Yielding {
    /// In bytes per second.
    rate: u64,
    /// The highest recent rate. It loses a hundredth in each step.
    peak: u64,
    /// How much the rate rises in the next step, in thousandths.
    growth: u64,
    /// What began before this time says nothing about the present rate.
    lowered_at: Time,
    /// The last entry of each append without an acknowledgement, and when the append was sent.
    in_flight: BTreeMap<CopyId, VecDeque<(LogIndex, Time)>>,
    commits: Delay,
    learners: BTreeMap<NodeId, Delay>,
    has_clients_until: Time,
    repairs_until: Time,
    copies_until: Time,
}

impl Default for Yielding {
    fn default() -> Self {
        Self {
            rate: MIN_REPAIR_RATE,
            peak: 0,
            growth: MAX_GROWTH,
            lowered_at: Time::ZERO,
            in_flight: BTreeMap::new(),
            commits: Delay::default(),
            learners: BTreeMap::new(),
            has_clients_until: Time::ZERO,
            repairs_until: Time::ZERO,
            copies_until: Time::ZERO,
        }
    }
}

impl Yielding {
    pub(super) fn rate(&self) -> u64 {
        self.rate
    }

    /// A copy waits for the budget. A repair is a copy in a group that lacks a voter.
    pub(super) fn waits(&mut self, now: Time, is_repair: bool) {
        self.copies_until = now.after(FORGET_AFTER);
        if is_repair {
            self.repairs_until = now.after(RECENT);
        }
    }

    pub(super) fn sent(&mut self, now: Time, copy: CopyId, last: LogIndex) {
        let appends = self.in_flight.entry(copy).or_default();

        // If entries are sent again, their first append was lost.
        appends.truncate(appends.partition_point(|(earlier, _)| *earlier < last));
        appends.push_back((last, now));
    }

    /// A member has all entries up to the index that `matched` returns.
    pub(crate) fn acknowledged(
        &mut self,
        now: Time,
        copy: CopyId,
        matched: impl FnOnce() -> Option<LogIndex>,
    ) {
        let Some(appends) = self.in_flight.get_mut(&copy) else { return };
        let matched = matched();

        let count = appends.partition_point(|(last, _)| Some(*last) <= matched);
        for (_, sent_at) in appends.drain(..count) {
            if sent_at >= self.lowered_at {
                self.learners.entry(copy.1).or_default().add(now.since(sent_at));
            }
        }
    }

    /// This node has committed a client's entry.
    pub(crate) fn committed(&mut self, now: Time, began: Time) {
        self.serves_client(now);
        if began >= self.lowered_at {
            self.commits.add(now.since(began));
        }
    }

    /// This node takes part in the commit of a client's entry.
    pub(crate) fn serves_client(&mut self, now: Time) {
        self.has_clients_until = now.after(RECENT);
    }

    /// One step, with each ping. The rate rises only while it `is_limiting` a copy.
    pub(super) fn adapt(&mut self, now: Time, is_limiting: bool) {
        let has_clients = now < self.has_clients_until;
        let tolerance = if has_clients { TOLERANCE } else { IDLE_TOLERANCE };
        let least = if now < self.repairs_until { MIN_REPAIR_RATE } else { MIN_RATE };
        let is_idle = now >= self.copies_until;
        let is_harmless = is_idle || self.rate <= least.max(self.peak / HARMLESS_FRACTION);

        self.check_in_flight(now);
        let delays = self.learners.values_mut().chain([&mut self.commits]);
        let verdict = delays.filter_map(|delay| delay.end_step(tolerance, is_harmless)).max();

        match verdict {
            _ if is_idle => {
                *self = Self {
                    commits: self.commits,
                    has_clients_until: self.has_clients_until,
                    ..Self::default()
                };
            }
            Some(Verdict::Queue) => self.lower(now),
            Some(Verdict::Usual) | None if is_limiting => {
                let acceleration = if verdict.is_some() { ACCELERATION } else { 0 };
                self.growth = MAX_GROWTH.min(self.growth + acceleration);
                let growth = if has_clients { self.growth } else { IDLE_GROWTH };
                self.rate = self.rate.saturating_add(self.rate / 1_000 * growth);
            }
            _ => {}
        }

        self.rate = self.rate.max(least);
        self.peak = self.rate.max(self.peak - self.peak / 100);
    }

    fn lower(&mut self, now: Time) {
        self.rate = self.rate / 1_000 * KEPT;
        self.growth = MIN_GROWTH;
        self.lowered_at = now;

        for delay in self.learners.values_mut().chain([&mut self.commits]) {
            delay.last_long = None;
        }
    }

    /// Notes how long the acknowledgements have been missing, and forgets the appends that are lost.
    fn check_in_flight(&mut self, now: Time) {
        self.in_flight.retain(|(_, learner), appends| {
            appends.retain(|(_, sent_at)| now.since(*sent_at) < FORGET_AFTER);

            let oldest = appends.iter().find(|(_, sent_at)| *sent_at >= self.lowered_at);
            if let Some(((_, sent_at), delay)) = oldest.zip(self.learners.get_mut(learner)) {
                delay.unfinished = delay.unfinished.max(now.since(*sent_at));
            }
            !appends.is_empty()
        });
    }
}

/// What the delay of a step shows, from the best case to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Usual,
    /// The delay is long for the first time, or is shrinking.
    Unclear,
    Queue,
}

/// One kind of delay: its usual length, and its measurements in the present step.
#[derive(Clone, Copy, Default)]
struct Delay {
    usual: Duration,
    /// The mean difference between a step's delay and the usual delay.
    deviation: Duration,
    /// How many steps the usual delay includes.
    steps: u32,
    /// The delay of the last step, if that was clearly longer than usual.
    last_long: Option<Duration>,
    sum: Duration,
    count: u32,
    /// The longest wait that has not ended.
    unfinished: Duration,
}

impl Delay {
    fn add(&mut self, delay: Duration) {
        self.sum = self.sum.saturating_add(delay);
        self.count = self.count.saturating_add(1);
    }

    /// `None` if the step shows nothing. While the copies are harmless, every delay counts towards the usual delay.
    fn end_step(&mut self, tolerance: Duration, is_harmless: bool) -> Option<Verdict> {
        let mean = std::mem::take(&mut self.sum).checked_div(std::mem::take(&mut self.count));
        let unfinished = std::mem::take(&mut self.unfinished);
        let limit = if self.steps == 0 { mean? } else { self.usual + tolerance.max(2 * self.deviation) };

        let delay = mean.or(Some(unfinished).filter(|it| *it > limit))?;
        let long = Some(delay).filter(|it| *it > limit);
        let both_long = std::mem::replace(&mut self.last_long, long).zip(long);

        match mean {
            Some(mean) if is_harmless && long.is_some() => self.learn(mean, SHORT_MEMORY_STEPS),
            // Neither a stall nor the copies' own queue may become usual.
            Some(mean) if both_long.is_none() => self.learn(mean.min(limit), MEMORY_STEPS),
            _ => {}
        }

        Some(match both_long {
            Some((before, now)) if now >= before - before / 10 => Verdict::Queue,
            _ if long.is_some() => Verdict::Unclear,
            _ => Verdict::Usual,
        })
    }

    /// Updates the moving averages. Their first values count more.
    fn learn(&mut self, delay: Duration, memory: u32) {
        self.steps = self.steps.saturating_add(1);
        let weight = self.steps.min(memory);
        let approach = |average: Duration, value: Duration| (average * (weight - 1) + value) / weight;

        if self.steps > 1 {
            self.deviation = approach(self.deviation, delay.abs_diff(self.usual));
        }
        self.usual = approach(self.usual, delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    /// The rate in each step of a minute, if commits take as long as `delay` returns for the step and the rate.
    fn rates(mut delay: impl FnMut(u32, u64) -> Duration) -> Vec<u64> {
        let mut yielding = Yielding::default();
        let step = |step: u32| {
            let began = Time::ZERO.after(STEP * step);
            yielding.committed(began.after(delay(step, yielding.rate())), began);
            yielding.waits(began, false);
            yielding.adapt(began.after(STEP), true);
            yielding.rate()
        };
        (0..600).map(step).collect()
    }

    #[test]
    fn copies_take_most_of_the_spare_capacity_and_keep_the_queue_short() {
        for spare in [500_000.0, 50_000_000.0] {
            let mut queues = vec![0.0_f64];
            let rates = rates(|step, rate| {
                let queue =
                    (queues[step as usize] + (rate as f64 / spare - 1.0) * STEP.as_secs_f64()).max(0.0);
                queues.push(queue);
                Duration::from_secs_f64(0.002 + queue)
            });

            let mean = rates[100..].iter().sum::<u64>() as f64 / 500.0;
            assert!(mean > 0.6 * spare, "{mean} of {spare}");
            assert!(queues[100..].iter().all(|queue| *queue < 0.06), "{queues:?}");
        }
    }

    #[test]
    fn a_lasting_delay_with_another_cause_slows_the_copies_only_for_a_while() {
        let rates = rates(|step, _| Duration::from_millis(if step < 20 { 2 } else { 300 }));

        assert!(rates[30] < rates[19] / 4);
        assert!(rates[200] > rates[19]);
        assert!(rates.iter().all(|rate| *rate >= MIN_RATE));
    }
}
