//! What a replica receives: the core's messages, the chunks of a snapshot, and the announcements of large packets.

use alloc::vec::Vec;
use core::time::Duration;

use super::DurableReplica;
use crate::durable::identity::{Label, is_foreign};
use crate::durable::machine::StateMachine;
use crate::durable::output::Output;
use crate::durable::packet::{Body, Chunk};
use crate::durable::record::Image;
use crate::durable::requests::Proposal;
use crate::effect::Fault;
use crate::entry::{Entry, with_memberships};
use crate::id::{LogIndex, NodeId, ReplicaId, Term};
use crate::message::Message;

impl<M: StateMachine, R> DurableReplica<M, R> {
    pub(super) fn on_message(
        &mut self,
        from: ReplicaId,
        label: Label,
        message: Message,
        entries: Vec<Entry<M::Command>>,
    ) {
        if self.is_invited_elsewhere(label, &message) {
            return self.forget_group();
        }
        if is_foreign(&self.raft, self.group(), from, label, &message) {
            return self.outputs.push_back(Output::ForeignPacket { sender: from, group: label.group() });
        }
        if self.is_for_founders_only(&message) {
            return;
        }
        let Some(message) = with_memberships(message, &entries) else { return };

        let is_from_leader = matches!(message, Message::Append(_) | Message::Snapshot(_))
            && message.term() >= self.raft.hard_state().term;
        if is_from_leader {
            self.adopt_identity(label);
            self.follow(from);
        }

        if matches!(message, Message::Append(_)) && entries.is_empty() {
            // A heartbeat has passed the announced packets, even if the end of the announcement was lost.
            self.on_announcement(from.node, message.term(), Duration::ZERO);
        }

        self.raft.receive(self.now, from, message);
        self.absorb(entries);
    }

    /// Whether an append begins the log, and this replica is no founder and so lacks the first state. A leader sends such an append
    /// to a founder's node until the leader learns of that node's new disk.
    fn is_for_founders_only(&self, message: &Message) -> bool {
        let Message::Append(append) = message else { return false };
        matches!(append.memberships.first(), Some((LogIndex::ZERO, founders)) if !founders.is_voter(self.raft.me()))
    }

    /// Remembers the leader. A download from another leader ends.
    fn follow(&mut self, leader: ReplicaId) {
        if self.leader.replace(leader) != Some(leader)
            && let Some(download) = self.download.take()
        {
            self.raft.snapshot_failed(download.position().last);
        }
    }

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

    pub(super) fn on_chunk(&mut self, from: ReplicaId, chunk: Chunk) {
        if let Some(download) = self.download.as_mut().filter(|_| self.leader == Some(from)) {
            download.accept(self.now, chunk, &self.settings.options);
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
        self.applied_bytes = 0;
        self.outputs.extend(self.proposals.take_through(last.index).into_iter().map(Proposal::unknown));

        // The snapshot is not durable yet. The core acknowledges the snapshot only after the write that restarts the log,
        // and that write is the checkpoint which contains the snapshot.
        self.snapshots.replace(image);
        self.raft.snapshot_installed(last);
    }
}
