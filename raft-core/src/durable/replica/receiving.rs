//! What a replica receives: the core's messages, the chunks of a snapshot, and the announcements of large packets.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::compaction::Pause;
use super::{Backing, DurableReplica};
use crate::durable::download::Download;
use crate::durable::identity::{Label, is_foreign};
use crate::durable::machine::{Kind, Machine};
use crate::durable::output::Output;
use crate::durable::packet::{Body, Chunk};
use crate::durable::record::Image;
use crate::durable::requests::Proposal;
use crate::effect::Fault;
use crate::entry::{Entry, with_memberships};
use crate::id::{LogIndex, NodeId, ReplicaId, Term};
use crate::message::{Message, Snapshot};

const OTHER_FIRST_STATE: &str = "this founder began with another state or version than its leader; if the other \
     founders work, replace this node's disk, and otherwise found the group again with equal states";

impl<M: Machine, R> DurableReplica<M, R> {
    pub(super) fn on_message(
        &mut self,
        from: ReplicaId,
        label: Label,
        kind: Kind,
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
        if let Some(why) = self.mismatch(kind, &message) {
            self.fence(Fault::OtherStateMachine, why.into());
            return self.absorb(None);
        }
        let Some(message) = with_memberships(message, &entries) else { return };

        if matches!(message, Message::PreVote(_)) {
            self.dismiss_if_removed(from);
        }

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

    /// Why this replica would reach another state than its leader. A founder can tell from the append that begins the
    /// log, and any other replica from the offer of its first snapshot.
    fn mismatch(&self, leaders: Kind, message: &Message) -> Option<String> {
        let own = self.backing.kind();

        match message {
            Message::Snapshot(_) if leaders != own => {
                Some(format!("the leader has {leaders}, but this node has {own}"))
            }
            Message::Append(append) => {
                let [(LogIndex::ZERO, founders), (fingerprint, again), ..] = &append.memberships[..] else {
                    return None;
                };
                let differs = founders == again && self.first_state?.0 != fingerprint.as_u64();
                differs.then(|| OTHER_FIRST_STATE.into())
            }
            _ => None,
        }
    }

    /// Remembers the leader. A download from another leader ends.
    fn follow(&mut self, leader: ReplicaId) {
        if self.leader.replace(leader) != Some(leader)
            && let Some(download) = self.download.take()
        {
            self.raft.snapshot_failed(download.snapshot.last);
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

    pub(super) fn begin_download(&mut self, leader: NodeId, snapshot: Snapshot) {
        let options = &self.settings.options;
        let max_bytes = self.backing.disk().map_or(u64::MAX, |_| options.max_inflight_bytes);
        let earlier = self.download.take();

        self.download =
            Some(Download::begin(earlier, self.now, leader, &self.raft, snapshot, max_bytes, options));
    }

    pub(super) fn on_chunk(&mut self, from: ReplicaId, chunk: Chunk) {
        if let Some(download) = self.download.as_mut().filter(|_| self.leader == Some(from)) {
            download.accept(self.now, chunk, &self.settings.options);
        }
        self.continue_download();
    }

    pub(super) fn continue_download(&mut self) {
        if let Some(download) = self.download.take_if(|download| download.is_obsolete(&self.raft)) {
            self.raft.snapshot_failed(download.snapshot.last);
        }
        self.continue_import();

        let Some(download) = &mut self.download else { return };
        if download.suspend_if_idle(self.now) {
            self.raft.snapshot_failed(download.snapshot.last);
        }

        let is_congested = self.congestion.is_some_and(|congestion| congestion.until >= self.now);
        if let Some((leader, position)) =
            download.poll_request(self.now, is_congested, &self.settings.options)
        {
            self.send(leader, Body::Fetch(position));
        }
    }

    /// Installs a complete snapshot of a state in memory.
    pub(super) fn finish_download(&mut self) {
        let Backing::Memory { restore, .. } = self.backing else { return };
        let Some(mut download) = self.download.take_if(|download| download.is_ready()) else { return };

        let state = download.take_chunks(self.now, &self.settings.options).concat();
        self.pause = Pause::Since(self.now);
        match restore(&mut self.machine, &state) {
            Ok(()) => self.installed(Image { snapshot: download.snapshot, state }),
            Err(why) => self.fence(Fault::ApplyFailed, why),
        }
        self.absorb(None);
    }

    /// The machine has the state of `image` now. The core has accepted no entry since the offer.
    pub(super) fn installed(&mut self, image: Image) {
        let last = image.snapshot.last;
        self.applied = last.index;
        self.applied_bytes = 0;
        self.outputs.extend(self.proposals.take_through(last.index).into_iter().map(Proposal::unknown));

        // The snapshot is not durable yet. The core acknowledges the snapshot only after the write that restarts the log,
        // and that write is the checkpoint which contains the snapshot.
        self.snapshots.replace(image);
        self.raft.snapshot_installed(last);
        self.check_membership();
    }
}
