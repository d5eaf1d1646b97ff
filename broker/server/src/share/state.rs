//! What a broker holds of share groups. None of it is durable.

use std::collections::HashMap;
use std::sync::Arc;

use broker_coordinators::share::{RecentUses, ShareCoordinator};
use broker_core::share::ShareRuntime;
use parking_lot::{Mutex, MutexGuard};
use raft_core::GroupId;
use tokio::sync::Semaphore;

use super::setbacks::Setbacks;

pub(crate) struct Shares {
    /// The members of the groups that this broker coordinates.
    pub(crate) coordinator: ShareCoordinator,
    pub(crate) setbacks: Setbacks,
    runtimes: Mutex<HashMap<GroupId, Arc<ShareRuntime>>>,
    recent_uses: Mutex<RecentUses>,
    /// One permit for each batch that may be decompressed at the same time.
    pub(super) decompressions: Arc<Semaphore>,
}

impl Shares {
    pub(crate) fn new() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            coordinator: ShareCoordinator::default(),
            setbacks: Setbacks::default(),
            runtimes: Mutex::default(),
            recent_uses: Mutex::default(),
            decompressions: Arc::new(Semaphore::new(cores)),
        }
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

    pub(super) fn recent_uses(&self) -> MutexGuard<'_, RecentUses> {
        self.recent_uses.lock()
    }
}
