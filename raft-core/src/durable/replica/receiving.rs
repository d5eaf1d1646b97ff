//! What a follower receives beside the core's messages: the chunks of a snapshot, and the announcements of large packets.

use core::time::Duration;

use super::DurableReplica;
use crate::durable::machine::StateMachine;
use crate::durable::packet::{Body, Chunk};
use crate::durable::record::Image;
use crate::durable::requests::Proposal;
use crate::effect::Fault;
use crate::id::{NodeId, Term};

impl<M: StateMachine, R> DurableReplica<M, R> {
    /// The next packets of a leader may take `time`. Zero means that the announced packets have passed.
    pub(super) fn on_announcement(&mut self, from: NodeId, term: Term, time: Duration) {
        let state = self.raft.soft_state();
        if state.leader != Some(from) || state.term != term {
            return;
        }

        if !time.is_zero() {
            self.prolong_congestion(time);
        } else if let Some(congestion) = &mut self.congestion {
            congestion.shorten(self.now);
        }
    }

    pub(super) fn on_chunk(&mut self, from: NodeId, chunk: Chunk) {
        if let Some(download) = &mut self.download {
            download.accept(self.now, from, chunk, &self.settings.options);
        }
        self.continue_download();
    }

    pub(super) fn continue_download(&mut self) {
        let Some(download) = &mut self.download else { return };
        let last = download.position().last;

        if download.is_obsolete(&self.raft) {
            self.download = None;
            return self.raft.snapshot_failed(last);
        }
        if download.suspend_if_idle(self.now) {
            self.raft.snapshot_failed(last);
        }

        let is_congested = self.congestion.is_some_and(|congestion| congestion.until >= self.now);
        if let Some((leader, position)) =
            download.poll_request(self.now, is_congested, &self.settings.options)
        {
            self.send(leader, Body::Fetch(position));
        }
    }

    pub(super) fn finish_download(&mut self) {
        if let Some(download) = self.download.take_if(|download| download.is_ready()) {
            self.install(download.into_image());
            self.absorb(None);
        }
    }

    fn install(&mut self, image: Image) {
        let last = image.snapshot.last;

        if let Err(why) = self.machine.restore(&image.state) {
            self.restore_error = Some(why);
            return self.raft.fence(Fault::ApplyFailed);
        }
        self.applied = last.index;
        self.outputs.extend(self.proposals.take_through(last.index).into_iter().map(Proposal::unknown));

        // The snapshot is not durable yet. The core acknowledges the snapshot only after the write that restarts the log,
        // and that write is the checkpoint which contains the snapshot.
        self.snapshots.replace(image);
        self.raft.snapshot_installed(last);
    }
}
