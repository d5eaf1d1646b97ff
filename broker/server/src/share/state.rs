//! What a broker holds of share groups. None of it is durable.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::share::{RecentUses, ShareCoordinator};
use broker_core::share::{Handover, ShareRuntime};
use flotilla_ops::metrics::MetricsText;
use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use raft_core::GroupId;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::delay_memory::DelayBudget;
use super::refusals::Refusals;
use super::setbacks::Setbacks;

/// How long a change of the leader waits until the locks are stored.
const STORE_WITHIN: Duration = Duration::from_secs(1);

pub(crate) struct Shares {
    /// The members of the groups that this broker coordinates.
    pub(crate) coordinator: ShareCoordinator,
    pub(crate) setbacks: Setbacks,
    pub(super) delays: DelayBudget,
    pub(super) refusals: Refusals,
    runtimes: Mutex<HashMap<GroupId, Arc<ShareRuntime>>>,
    recent_uses: Mutex<RecentUses>,
    /// One permit for each batch that may be decompressed at the same time.
    pub(super) decompressions: Arc<Semaphore>,
}

impl Shares {
    /// The delayed records of all replicas may use `delay_bytes` of memory.
    pub(crate) fn new(delay_bytes: u64) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            coordinator: ShareCoordinator::default(),
            setbacks: Setbacks::default(),
            delays: DelayBudget::new(delay_bytes),
            refusals: Refusals::default(),
            runtimes: Mutex::default(),
            recent_uses: Mutex::default(),
            decompressions: Arc::new(Semaphore::new(cores)),
        }
    }

    /// Each text continues "broker 1 ".
    pub(crate) fn notices(&self) -> Vec<String> {
        let mut notices = self.setbacks.notices();
        notices.extend(self.delays.notice());
        notices.extend(self.refusals.notice());
        notices
    }

    pub(crate) fn add_metrics(&self, page: &mut MetricsText) {
        self.setbacks.add_metrics(page);
        self.delays.add_metrics(page);
        self.refusals.add_metrics(page);
    }

    /// The runtime of each partition that a share group has used. Some may have ended.
    pub(super) fn runtimes(&self) -> MutexGuard<'_, HashMap<GroupId, Arc<ShareRuntime>>> {
        self.runtimes.lock()
    }

    /// The runtimes whose leadership lasts. Drops the others.
    pub(super) fn running(&self) -> Vec<Arc<ShareRuntime>> {
        let mut runtimes = self.runtimes();
        runtimes.retain(|_, runtime| !runtime.has_ended());
        runtimes.values().cloned().collect()
    }

    /// Stores the locks of these partitions for their next leaders. The partitions deliver no records until the result
    /// is dropped.
    pub(crate) async fn prepare_handover(&self, is_leaving: impl Fn(GroupId) -> bool) -> Vec<Handover> {
        let leaving: Vec<_> = self
            .runtimes()
            .iter()
            .filter(|(group, _)| is_leaving(**group))
            .map(|(_, runtime)| runtime.clone())
            .collect();
        let handovers: Vec<_> = leaving.iter().map(ShareRuntime::begin_handover).collect();

        // A partition that cannot commit must not keep the others from moving.
        let _ = timeout(STORE_WITHIN, join_all(handovers.iter().map(Handover::stored))).await;
        handovers
    }

    pub(super) fn recent_uses(&self) -> MutexGuard<'_, RecentUses> {
        self.recent_uses.lock()
    }
}
