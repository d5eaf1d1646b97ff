//! The status of a node, as its task shares it with the handles.

use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

use raft_core::RoleKind;
use tokio::sync::watch;

use crate::node::NodeStatus;

/// The writing end. However the node ends, dropping this leaves a status in which it leads nothing.
#[derive(Default)]
pub(super) struct Published {
    pub(super) status: Arc<RwLock<NodeStatus>>,
    /// Counts the changes of `status`.
    pub(super) changes: watch::Sender<u64>,
    /// Signals only those changes that begin or end a [`Leadership`](crate::Leadership).
    pub(super) leaderships: watch::Sender<()>,
}

impl Published {
    pub(super) fn write(&self) -> RwLockWriteGuard<'_, NodeStatus> {
        self.status.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Says that the node leads nothing, and knows no leader.
    pub(super) fn resign(&self) {
        let mut status = self.write();
        for group in status.groups.values_mut() {
            (group.serving, group.leader) = (false, None);
            if matches!(group.role, RoleKind::Leader | RoleKind::Candidate | RoleKind::PreCandidate) {
                group.role = RoleKind::Follower;
            }
        }
        status.leaders.clear();
        status.behind.clear();
        status.live.clear();
        drop(status);
        self.changes.send_modify(|count| *count += 1);
        self.leaderships.send_replace(());
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        self.resign();
    }
}
