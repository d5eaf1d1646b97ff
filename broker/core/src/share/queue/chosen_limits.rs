//! The rate and the limit on running jobs that a user has chosen. A group that waits for them is not stalled.

use raft_core::Time;

use super::Queue;
use crate::service::share::{AcquireLimit, Acquired, ShareProgress};
use crate::share::policy::PartitionLimits;

impl Queue {
    /// Whether the policy lets the group deliver a record now.
    pub(in crate::share) fn delivers(&self) -> bool {
        self.policy.local.delivers() && self.room_to_run() > 0 && self.rate_resumes_at().is_none()
    }

    /// How many more jobs may run. The end of a lock need not be committed, because the next lock follows that end in
    /// the log, and is committed before its delivery.
    pub(super) fn room_to_run(&self) -> u64 {
        let most = self.policy.local.limits.max_running;
        most.map_or(u64::MAX, |most| u64::from(most).saturating_sub(self.locks.records()))
    }

    /// Calls `acquire` with a limit that keeps the group within its own limits.
    pub(in crate::share) fn within_limits(
        &mut self,
        now: Time,
        limit: AcquireLimit,
        acquire: impl FnOnce(&mut Self, AcquireLimit) -> Acquired,
    ) -> Acquired {
        let limits = self.policy.local.limits;
        let permits = limits.interval.map_or(u64::MAX, |interval| self.pace.permits(now, interval));
        let records = limit.records.min(permits).min(self.room_to_run());
        let is_strict = limit.is_strict || limits != PartitionLimits::default();

        let acquired = acquire(self, AcquireLimit { records, is_strict, ..limit });
        if let Some(interval) = limits.interval {
            self.pace.spend(now, interval, acquired.count());
        }
        acquired
    }

    /// When the rate allows the next delivery, if requests must wait for that.
    pub(super) fn rate_resumes_at(&self) -> Option<Time> {
        self.pace.resumes_at(self.policy.local.limits.interval?)
    }

    /// Returns whether the wait for the rate has ended.
    pub(super) fn tick_rate(&mut self, now: Time) -> bool {
        self.policy.local.limits.interval.is_some_and(|interval| self.pace.tick(now, interval))
    }

    /// Adds which limit keeps the waiting records of these counts from their workers.
    pub(in crate::share) fn report_limits(&self, now: Time, progress: &mut ShareProgress) {
        if progress.waiting() == 0 || !self.policy.local.delivers() {
            return;
        }

        let PartitionLimits { interval, max_running } = self.policy.local.limits;
        progress.is_at_rate_limit = interval.is_some_and(|interval| self.pace.is_on_schedule(now, interval));
        progress.is_at_running_limit = max_running.is_some_and(|most| self.used_locks() >= most.into());
    }
}
