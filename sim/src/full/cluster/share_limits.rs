//! How much the workers of share groups get: a rate, a limit on running jobs, and the followers of a job.

use std::time::Duration;

use broker_core::share::{PartitionLimits, SharePolicy};

use super::share_steps::Running;
use super::shares::Shares;
use crate::full::mutant::Mutant;
use crate::full::workload::Feature;
use crate::rng::{Rng, Stream};

/// Lower seeds have none of these features, because CI relies on the rare paths that those seeds reach.
const FIRST_SEED: u64 = 1_000;

pub(super) struct Limits {
    /// Whether the workers that behave like clients of SQS ask for followers.
    pub(super) has_followers: bool,
    /// Those of every group, until the faults end.
    pub(super) chosen: PartitionLimits,
}

impl Limits {
    pub(super) fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let mut rng = Rng::new(seed, Stream::Limits);
        let interval = Duration::from_micros(rng.between(2_000, 40_000));
        let max_running = rng.between(1, 20) as u32;

        let mut draw = |chance, feature| {
            mutant.map_or(seed >= FIRST_SEED && rng.chance(chance), |mutant| mutant.needs(feature))
        };
        Self {
            has_followers: draw(700, Feature::Followers),
            chosen: PartitionLimits {
                interval: draw(200, Feature::Rate).then_some(interval),
                max_running: draw(250, Feature::MaxRunning).then_some(max_running),
            },
        }
    }
}

/// The limits as a leader applies them.
pub(super) fn apply_mutant(policy: &mut SharePolicy, mutant: Option<Mutant>) {
    let PartitionLimits { interval, max_running } = &mut policy.local.limits;
    match mutant {
        Some(Mutant::OneRunningJobTooMany) => *max_running = max_running.map(|most| most + 1),
        Some(Mutant::RateDoubled) => *interval = interval.map(|interval| interval / 2),
        _ => {}
    }
}

impl Shares {
    /// The operator removes the limits, so that the groups can finish. The command returns only when every leader
    /// knows of the change, so all hosts learn of it at once.
    pub(super) fn remove_limits(&mut self) {
        if std::mem::take(&mut self.limits.chosen) == PartitionLimits::default() {
            return;
        }

        for policy in self.book.borrow_mut().policies.iter_mut().chain(&mut self.cut_off.1) {
            policy.local.limits = PartitionLimits::default();
        }
        for Running { runtime, .. } in self.leaders.values() {
            for group in 0..self.starts.len() as u64 {
                let Some(mut policy) = runtime.with(|leader, _| leader.policy(group)) else { continue };
                policy.local.limits = PartitionLimits::default();
                runtime.configure(group, policy);
            }
        }
    }
}
