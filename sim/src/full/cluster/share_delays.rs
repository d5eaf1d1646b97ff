//! The delays of a history with share groups: the configs, the wall clocks, cancellations, retries, and what workers
//! add to their acknowledgements.

use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::share::Remarks;
use broker_core::share::{DelayedJobs, LocalPolicy, SharePolicy};

use crate::full::app::shares::{REASON, SKEW_MS};
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::full::workload::Feature;
use crate::rng::{Rng, Stream};

pub(super) const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);

pub(super) struct Delays {
    rng: Rng,
    retry_rng: Rng,
    /// Half of the histories have none.
    is_on: bool,
    /// The chance in a thousand that a release with a delay is for next week.
    far: u64,
    /// How far the wall clock of each host is ahead.
    skews_ms: Vec<i64>,
}

impl Delays {
    pub(super) fn new(seed: u64, hosts: usize, mutant: Option<Mutant>) -> Self {
        let mut rng = Rng::new(seed, Stream::Delays);
        let is_on = rng.chance(500) || mutant.is_some_and(|it| it.needs(Feature::Delays));
        let far = if rng.chance(400) { rng.between(500, 1_000) } else { 0 };
        let skews_ms = (0..hosts).map(|_| rng.below(SKEW_MS as u64) as i64).collect();
        Self { rng, retry_rng: Rng::new(!seed, Stream::Delays), is_on, far, skews_ms }
    }

    /// The topic's `share.delivery.delay.ms`. The timestamps of records are below a few seconds.
    pub(super) fn of_topic(&mut self) -> Option<Duration> {
        (self.is_on && self.rng.chance(600)).then(|| Duration::from_millis(self.rng.below(4_000)))
    }

    /// Adds a bound and perhaps a backoff.
    pub(super) fn of_group(&mut self, policy: SharePolicy) -> SharePolicy {
        if !self.is_on {
            return policy;
        }
        let backoff_ms = if self.rng.chance(700) { self.rng.between(1, 300) } else { 0 };
        SharePolicy {
            max_delayed_records: self.rng.between(2, if self.far > 0 { 6 } else { 40 }) as u32,
            retry_backoff: Duration::from_millis(backoff_ms),
            retry_backoff_max: Duration::from_millis(self.rng.below(1_000)),
            local: LocalPolicy { jitter_percent: if self.rng.chance(500) { 50 } else { 0 }, ..policy.local },
            ..policy
        }
    }

    /// What a worker over HTTP adds to an acknowledgement.
    pub(super) fn remarks(&mut self) -> Remarks {
        let rng = &mut self.rng;
        let delay = if rng.chance(self.far) { WEEK } else { Duration::from_millis(rng.below(800)) };
        let remarks = Remarks {
            delay: rng.chance(500).then_some(delay),
            reason: rng.chance(500).then(|| REASON.to_owned()),
            ..Remarks::default()
        };
        if self.is_on { remarks } else { Remarks::default() }
    }

    /// Whether a worker over HTTP postpones its jobs, and does not release them.
    pub(super) fn postpones(&mut self) -> bool {
        self.is_on && self.rng.chance(300)
    }

    /// The time until the operator cancels a job. `None` in a history without delays.
    pub(super) fn until_cancellation(&mut self) -> Option<Micros> {
        self.is_on.then(|| self.rng.below(300_000))
    }

    /// One of the groups, and an offset shortly before the end.
    pub(super) fn job_to_cancel(&mut self, groups: u64, end: Offset) -> (u64, Offset) {
        let offset = end.as_i64() - self.rng.below(60) as i64;
        (self.rng.below(groups), Offset::new(offset.max(0)))
    }

    /// Sometimes the operator makes the delayed jobs near an offset due, and cancels nothing.
    pub(super) fn jobs_to_retry(&mut self, near: Offset) -> Option<DelayedJobs> {
        let rng = &mut self.retry_rng;
        let offsets = near..near.plus(rng.between(1, 30) as u32);
        rng.chance(200).then(|| DelayedJobs { offsets, includes_scheduled: rng.chance(500) })
    }

    pub(super) fn skew_ms(&self, host: usize) -> i64 {
        self.skews_ms[host % self.skews_ms.len()]
    }
}
