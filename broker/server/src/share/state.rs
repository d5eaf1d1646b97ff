//! What a broker holds of share groups. None of it is durable.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use broker_coordinators::share::{RecentUses, ShareCoordinator};
use broker_core::share::{Handover, Necessity, Readiness, ShareRuntime};
use flotilla_ops::metrics::MetricsText;
use futures_util::future::join_all;
use manager_metadata::finding::Finding;
use parking_lot::{Mutex, MutexGuard};
use raft_core::GroupId;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::delay_memory::DelayBudget;
use super::misplaced_keys::MisplacedKeys;
use super::refusals::Refusals;
use super::setbacks::Setbacks;
use super::stopping::PeerStops;

/// How long a change of the leader waits until the locks are stored.
pub(super) const STORE_WITHIN: Duration = Duration::from_secs(1);

pub(crate) struct Shares {
    /// The members of the groups that this broker coordinates.
    pub(crate) coordinator: ShareCoordinator,
    pub(crate) setbacks: Setbacks,
    pub(super) delays: Arc<DelayBudget>,
    pub(super) refusals: Refusals,
    pub(crate) misplaced_keys: MisplacedKeys,
    runtimes: Mutex<HashMap<GroupId, Arc<ShareRuntime>>>,
    /// Whether this broker has stopped its deliveries for good.
    pub(super) is_stopping: AtomicBool,
    pub(super) peer_stops: Arc<PeerStops>,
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
            delays: Arc::new(DelayBudget::new(delay_bytes)),
            refusals: Refusals::default(),
            misplaced_keys: MisplacedKeys::default(),
            runtimes: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            peer_stops: Arc::default(),
            recent_uses: Mutex::default(),
            decompressions: Arc::new(Semaphore::new(cores)),
        }
    }

    /// Each text continues "broker 1 ".
    pub(crate) fn notices(&self) -> Vec<Finding> {
        let mut notices = self.setbacks.notices();
        notices.extend(self.delays.notice().map(Finding::general));
        notices.extend(self.refusals.notice());
        notices.extend(self.misplaced_keys.notices());
        notices.extend(self.handover_notices().map(Finding::general));
        notices
    }

    /// One value for each partition whose handover waits for running jobs.
    pub(crate) fn held_up_handovers(&self) -> Vec<Necessity> {
        let held_up =
            |runtime: &Arc<ShareRuntime>| runtime.with(|leader, now| leader.held_up_handover(now.time));
        self.running().iter().filter_map(held_up).collect()
    }

    fn handover_notices(&self) -> impl Iterator<Item = String> {
        let held_up = self.held_up_handovers();

        let notice = move |necessity| {
            let partitions = match held_up.iter().filter(|it| **it == necessity).count() {
                0 => return None,
                1 => "1 partition".to_owned(),
                count => format!("{count} partitions"),
            };
            Some(match necessity {
                Necessity::Required => format!(
                    "waits for the running jobs of Kafka clients before it hands over {partitions}, and delivers no \
                     further jobs from there. That takes at most one lock duration"
                ),
                Necessity::Optional => format!(
                    "keeps leading {partitions} that another broker should lead, because Kafka clients run long jobs \
                     there. It hands over when no job is running"
                ),
            })
        };
        [Necessity::Required, Necessity::Optional].into_iter().filter_map(notice)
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

    /// The runtime of a partition that a share group has used under this leader.
    pub(crate) fn runtime(&self, group: GroupId) -> Option<Arc<ShareRuntime>> {
        self.runtimes().get(&group).filter(|runtime| !runtime.has_ended()).cloned()
    }

    /// Whether a partition can change its leader now. If not, ask again within a few seconds: see
    /// [`ShareRuntime::ask_handover`].
    pub(crate) fn is_ready_for_handover(&self, group: GroupId, necessity: Necessity) -> bool {
        self.runtime(group).is_none_or(|runtime| runtime.ask_handover(necessity) == Readiness::Ready)
    }

    /// Pauses the deliveries of all partitions for a shutdown. Returns whether all are ready for a handover.
    pub(crate) fn wind_down(&self) -> bool {
        let is_waiting =
            |runtime: &&Arc<ShareRuntime>| runtime.ask_handover(Necessity::Required) != Readiness::Ready;
        self.running().iter().filter(is_waiting).count() == 0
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
