//! Prepares a share-partition for a planned change of its leader, so that no job is interrupted: the jobs of Kafka
//! clients end first, and the next leader knows every running job of a lease.

use std::sync::Arc;

use super::pause::{Necessity, Readiness};
use super::runtime::ShareRuntime;

/// While this exists, the partition delivers no records. Keep it until the transfer of the leadership has ended.
#[must_use]
pub struct Handover {
    runtime: Arc<ShareRuntime>,
    /// The number of the last change that stores a lock.
    number: u64,
}

impl ShareRuntime {
    /// See [`ShareLeader::ask_handover`](super::ShareLeader::ask_handover).
    pub fn ask_handover(&self, necessity: Necessity) -> Readiness {
        let (was_paused, readiness) = self
            .with(|leader, now| (leader.is_paused_for_handover(), leader.ask_handover(now.time, necessity)));

        if was_paused && readiness == Readiness::Staying {
            self.has_records.notify_waiters();
        }
        readiness
    }

    /// Stops all deliveries for the rest of the epoch, because the broker is about to exit.
    pub fn stop_deliveries(&self) {
        self.with(|leader, _| leader.begin_handover());
    }

    /// Stores the locks, and waits for a bounded time until they are committed. The deliveries continue.
    pub async fn store_locks(&self) {
        let _ = self.commit_of(self.with(|leader, _| leader.store_locks())).await;
    }

    /// Stops all deliveries, and begins to store the locks.
    pub fn begin_handover(self: &Arc<Self>) -> Handover {
        Handover { runtime: self.clone(), number: self.with(|leader, _| leader.begin_handover()) }
    }
}

impl Handover {
    /// Waits until the locks are committed, for a bounded time. A lock that is not committed ends with this leader.
    pub async fn stored(&self) {
        let _ = self.runtime.commit_of(self.number).await;
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.runtime.lock().end_handover();
        self.runtime.has_records.notify_waiters();
    }
}
