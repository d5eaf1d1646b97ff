//! The snapshots that a replica holds: the latest one, and on a leader those that peers are fetching.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::packet::{Chunk, Position};
use super::record::Image;
use crate::id::NodeId;
use crate::raft::Raft;

#[derive(Debug)]
pub(super) struct Snapshots {
    /// Never ends before the start of the log.
    latest: Arc<Image>,
    /// A peer goes on fetching the snapshot that was offered to it, even if the leader takes a newer one.
    offered: BTreeMap<NodeId, Arc<Image>>,
}

impl Snapshots {
    pub(super) fn new(latest: Image) -> Self {
        Self { latest: Arc::new(latest), offered: BTreeMap::new() }
    }

    pub(super) fn latest(&self) -> &Image {
        &self.latest
    }

    pub(super) fn replace(&mut self, latest: Image) {
        self.latest = Arc::new(latest);
    }

    pub(super) fn offer(&mut self, raft: &mut Raft, peer: NodeId) {
        if raft.offer_snapshot(peer, self.latest.snapshot.clone()).is_ok() {
            self.offered.insert(peer, Arc::clone(&self.latest));
        }
    }

    /// Whether a peer has been offered a snapshot that it has not installed yet.
    pub(super) fn is_offering(&self) -> bool {
        !self.offered.is_empty()
    }

    /// The chunk that `peer` asks for. `None` if the peer was not offered that snapshot.
    pub(super) fn chunk(&self, peer: NodeId, position: Position, max_bytes: u64) -> Option<Chunk> {
        let image = self.offered.get(&peer).filter(|image| image.snapshot.last == position.last)?;
        let rest = image.state.get(usize::try_from(position.offset).ok()?..)?;

        let length = max_bytes.min(rest.len() as u64) as usize;
        Some(Chunk { position, bytes: rest[..length].to_vec(), is_last: length == rest.len() })
    }

    /// Frees the snapshots of peers that have caught up, and all offered snapshots if this replica no longer leads.
    pub(super) fn release(&mut self, raft: &Raft) {
        self.offered
            .retain(|peer, image| raft.matched(*peer).is_some_and(|held| held < image.snapshot.last.index));
    }
}
