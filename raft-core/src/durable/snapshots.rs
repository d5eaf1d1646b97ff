//! The snapshots that a replica holds: the latest one, and on a leader those that peers are fetching.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::record::Image;
use super::upload::Upload;
use crate::id::NodeId;
use crate::raft::Raft;

pub(super) struct Snapshots {
    /// Never ends before the start of the log.
    latest: Arc<Image>,
    /// A peer goes on fetching the snapshot that was offered to it, even if the leader takes a newer one.
    pub(super) uploads: BTreeMap<NodeId, Upload>,
}

impl Snapshots {
    pub(super) fn new(latest: Image) -> Self {
        Self { latest: Arc::new(latest), uploads: BTreeMap::new() }
    }

    pub(super) fn latest(&self) -> &Image {
        &self.latest
    }

    pub(super) fn replace(&mut self, latest: Image) {
        self.latest = Arc::new(latest);
    }

    pub(super) fn offer_latest(&mut self, raft: &mut Raft, peer: NodeId) {
        if raft.offer_snapshot(peer, self.latest.snapshot.clone()).is_ok() {
            self.uploads.insert(peer, Upload::of_image(Arc::clone(&self.latest)));
        }
    }

    /// Frees the snapshots of peers that have caught up, and all offered snapshots if this replica no longer leads.
    pub(super) fn release(&mut self, raft: &Raft) {
        self.uploads.retain(|peer, upload| raft.matched(*peer).is_some_and(|held| held < upload.last.index));
    }
}
