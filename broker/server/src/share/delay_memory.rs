//! Keeps the delayed records of all replicas on this broker within their share of `memory`.
//!
//! A follower's records count as much as a leader's, because the follower may become the leader. Only a leader can stop
//! reading, so a broker with less memory than the leaders of its partitions can exceed its limit.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker_core::share::DelayMemory;
use flotilla_ops::metrics::MetricsText;
use parking_lot::Mutex;
use raft_core::GroupId;

/// The estimated memory of a range of delayed records on a leader.
pub(super) const RANGE_BYTES: u64 = 100;
/// The same in an ordered group, which also tracks the key.
pub(super) const ORDERED_RANGE_BYTES: u64 = 300;
/// From this share of the limit on, the status has a notice.
const NOTICE_PERCENT: u64 = 80;
/// See [`DelayMemory::Low`].
const LOW_PERCENT: u64 = 99;

/// The estimated memory of the delayed records on this broker.
pub(super) struct DelayBudget {
    limit_bytes: u64,
    /// The sum of `by_replica`, for readers that must not wait. Changed only under that lock.
    used_bytes: AtomicU64,
    /// Only the replicas with delayed records.
    by_replica: Mutex<HashMap<GroupId, u64>>,
    /// The changes that all leaders on this broker have not committed yet.
    uncommitted: AtomicU64,
}

/// One leader's part in the budget. Its uncommitted changes count until it is dropped.
pub(super) struct LeaderBudget {
    budget: Arc<DelayBudget>,
    uncommitted: AtomicU64,
}

impl LeaderBudget {
    pub(super) fn new(budget: Arc<DelayBudget>) -> Self {
        Self { budget, uncommitted: AtomicU64::new(0) }
    }

    /// Replaces the leader's count, and returns the state as if each uncommitted change were the largest delay.
    pub(super) fn report(&self, uncommitted: u64) -> DelayMemory {
        let before = self.uncommitted.swap(uncommitted, Ordering::Relaxed);
        if uncommitted != before {
            self.budget.uncommitted.fetch_add(uncommitted.wrapping_sub(before), Ordering::Relaxed);
        }

        let reserved_bytes = self.budget.uncommitted.load(Ordering::Relaxed) * ORDERED_RANGE_BYTES;
        self.budget.state_at(self.budget.used_bytes() + reserved_bytes)
    }
}

impl Drop for LeaderBudget {
    fn drop(&mut self) {
        self.report(0);
    }
}

impl DelayBudget {
    pub(super) fn new(limit_bytes: u64) -> Self {
        Self {
            limit_bytes,
            used_bytes: AtomicU64::new(0),
            by_replica: Mutex::default(),
            uncommitted: AtomicU64::new(0),
        }
    }

    fn state_at(&self, bytes: u64) -> DelayMemory {
        if self.reaches(bytes, 100) {
            DelayMemory::Full
        } else if self.reaches(bytes, LOW_PERCENT) {
            DelayMemory::Low
        } else {
            DelayMemory::Free
        }
    }

    /// The text continues "broker 1 ".
    pub(super) fn notice(&self) -> Option<String> {
        let used_bytes = self.used_bytes();
        let effect = match self.state_at(used_bytes) {
            DelayMemory::Free if !self.reaches(used_bytes, NOTICE_PERCENT) => return None,
            DelayMemory::Free => "will refuse jobs at that limit if they could not run on time",
            DelayMemory::Low | DelayMemory::Full => "refuses jobs that could not run on time",
        };

        Some(format!(
            "uses {} MiB of at most {} MiB for delayed jobs, and {effect}: give the broker more memory, or cancel \
             scheduled jobs",
            used_bytes >> 20,
            self.limit_bytes >> 20
        ))
    }

    pub(super) fn add_metrics(&self, page: &mut MetricsText) {
        page.gauge(
            "flotilla_share_delayed_bytes",
            "Estimated memory that the delayed records of share groups need if this broker leads all its replicas.",
            self.used_bytes(),
        );
        page.gauge(
            "flotilla_share_delayed_limit_bytes",
            "The limit on flotilla_share_delayed_bytes: a quarter of the broker's memory.",
            self.limit_bytes,
        );
    }

    fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    fn reaches(&self, bytes: u64, percent: u64) -> bool {
        u128::from(bytes) * 100 >= u128::from(self.limit_bytes) * u128::from(percent)
    }

    pub(super) fn set(&self, replica: GroupId, bytes: u64) {
        let mut by_replica = self.by_replica.lock();
        let before = if bytes == 0 { by_replica.remove(&replica) } else { by_replica.insert(replica, bytes) };

        self.used_bytes.store(self.used_bytes() - before.unwrap_or(0) + bytes, Ordering::Relaxed);
    }

    pub(super) fn replicas_from(&self, least_bytes: u64) -> Vec<GroupId> {
        let by_replica = self.by_replica.lock();
        by_replica.iter().filter(|(_, bytes)| **bytes >= least_bytes).map(|(replica, _)| *replica).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_follows_the_sum_of_the_replicas() {
        let budget = Arc::new(DelayBudget::new(100 << 20));
        let leader = LeaderBudget::new(budget.clone());
        let after = |replica, mib: u64| {
            budget.set(GroupId::from_u64(replica), mib << 20);
            (leader.report(0), budget.notice().is_some())
        };

        assert_eq!(after(1, 79), (DelayMemory::Free, false));
        assert_eq!(after(2, 1), (DelayMemory::Free, true));
        assert_eq!(after(2, 20), (DelayMemory::Low, true));
        assert_eq!(after(1, 80), (DelayMemory::Full, true));
        assert_eq!(after(1, 0), (DelayMemory::Free, false));
        assert_eq!(budget.replicas_from(0), [GroupId::from_u64(2)]);
    }

    #[test]
    fn the_uncommitted_changes_of_all_leaders_count_until_they_are_committed_or_dropped() {
        let budget = Arc::new(DelayBudget::new(1_000 * ORDERED_RANGE_BYTES));
        let first = LeaderBudget::new(budget.clone());
        let second = LeaderBudget::new(budget.clone());

        assert_eq!(first.report(600), DelayMemory::Free);
        assert_eq!(second.report(400), DelayMemory::Full);
        assert_eq!(first.report(590), DelayMemory::Low);
        assert_eq!(budget.notice(), None);

        drop(second);
        assert_eq!(first.report(900), DelayMemory::Free);
    }
}
