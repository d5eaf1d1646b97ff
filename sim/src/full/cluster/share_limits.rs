//! How much the workers of share groups get: a rate, a limit on running jobs, and the followers of a job.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::share::Acquired;
use broker_core::share::{
    Change, KeyHash, Ledger, LockChange, PartitionLimits, SharePolicy, StoredLock, Transition,
};

use super::Cluster;
use super::share_steps::Running;
use super::shares::Shares;
use crate::full::app::shares::each;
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

/// For a mutant, gives the locks of followers a key that no record has.
pub(super) fn forget_keys(ledger: &mut Ledger, followers: &BTreeSet<(u64, Offset)>, wall_ms: i64) {
    let mut changes = Vec::new();

    for (of, group) in ledger.groups() {
        for (offsets, lock, own) in group.locks().with_deadlines() {
            let Some(own) = own else { continue };
            let lock = Some(StoredLock { key: Some(KeyHash::of(b"forgotten")), ..lock });

            for offset in each(&offsets).filter(|offset| followers.contains(&(of.group, *offset))) {
                // Higher than every serial of an earlier leader.
                let serial = wall_ms.unsigned_abs() * 1_000_000 + changes.len() as u64;
                let change = LockChange { serial, offsets: offset..offset.plus(1), lock };
                changes.push(Change { of, transition: Transition::TimedLock(change, own) });
            }
        }
    }
    changes.iter().for_each(|change| ledger.apply(change));
}

impl Cluster {
    /// For a mutant, removes the first record of a response if a later record has the same key.
    pub(super) fn withhold_followed_job(&mut self, acquired: &mut Acquired) {
        let records = self.oracle.model(self.shares.group()).records().expect("share groups keep them");
        let mut keys =
            acquired.records.iter().map(|it| records.original(it.offsets.start, false)?.key.as_ref());

        if keys.next().flatten().is_some_and(|first| keys.any(|key| key == Some(first))) {
            acquired.records.remove(0);
        }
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
