//! Frames of other nodes, on their way to the group that they name.

use bytes::Bytes;
use raft_core::{GroupId, Message, NodeId, ReplicaId, Time};
use raft_wal::{DiskRoom, Entry, EntryKind};

use crate::control::ControlMessage;
use crate::frame::{Frame, FrameBody};
use crate::node::Node;
use crate::node::peer::heard::Told;
use crate::node::peer::note::Note;
use crate::node::request::offered::Offered;
use crate::older_copy::OlderCopy;

impl Node {
    /// A frame has arrived from the node that it names as its sender.
    pub fn receive(&mut self, now: Time, frame: Frame) {
        let control = ControlMessage::decode(&frame);
        let cost = frame.cost();
        let Frame { group: id, from, to, content } = frame;
        let Some(peer) = self.host.peers.get_mut(&from) else { return };
        let replica = peer.replica;

        peer.congestion.arrived(now, cost);
        if let (FrameBody::WithdrawReply { .. }, Some(token)) = (&content, content.barrier_token()) {
            return peer.congestion.echoed(now, token);
        }

        // A stopping node waits until its disk is idle, and entries of live leaders would keep the disk busy.
        if to != self.me.node || self.is_stopping {
            return;
        }

        if let Some(message) = control {
            return self.on_control(now, from, message);
        }

        match content {
            FrameBody::Ping { marks, remembered, has_room } => {
                self.wal.note_peer(replica.disk, marks);
                self.seen_by(from, remembered);
                self.host.heard_room(from, has_room);
                self.heard_ping(now, from);
            }
            FrameBody::ProgressRequest => {
                if let Some(progress) = self.own_progress(id) {
                    self.host.send(id, from, FrameBody::ProgressReply(progress));
                }
            }
            FrameBody::ProgressReply(progress) => self.take_progress(now, from, id, progress),
            FrameBody::LeadsNoMore { term } => self.host.leader_withdrew(id, term, from),
            FrameBody::Leads { term, behind } => {
                self.host.heard_leader(id, term, from);
                self.host.heard_behind(id, term, from, behind);

                // An observer has no other way to learn which node to ask for entries.
                if let Some(group) = self.groups.get_mut(&id) {
                    group.update_standing(&mut self.host, now, false);
                }
            }
            FrameBody::Withdraw { terms } => self.on_withdraw(now, from, terms),
            FrameBody::WithdrawReply { terms } => self.on_withdraw_reply(now, from, &terms),
            FrameBody::EntriesRequest { terms } => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.read_for_repair(&mut self.host, now, &self.wal, Some(from), terms);
                    self.ready.extend(group.snapshots.is_requested.then_some(id));
                }
            }
            FrameBody::EntriesReply { terms, entries } => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.take_missing(&mut self.host, now, &self.wal, from, &terms, entries);
                    self.ready.insert(id);
                }
            }
            FrameBody::Submit { request, command } => {
                self.on_submit(now, from, id, Offered::new(request, command, None));
            }
            FrameBody::SubmitReply { request, taken } => self.on_submit_reply(now, from, id, request, taken),
            FrameBody::Change { request, change } => self.on_change(now, from, id, request, change),
            FrameBody::ChangeReply { request, answer } => {
                self.on_change_reply(now, from, id, request, answer)
            }
            FrameBody::Removed { committed } => self.on_removed(from, id, committed),
            FrameBody::StateRequest { last, offset } => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.send_state(&mut self.host, now, &self.wal, from, (last, offset));
                }
            }
            FrameBody::StateReply { last, offset, piece } => {
                if self.take_room_for(&piece)
                    && let Some(group) = self.groups.get_mut(&id)
                {
                    group.take_piece(&mut self.host, now, from, (last, offset), piece);
                }
            }
            FrameBody::Raft { message, entries } => self.on_message(now, replica, id, message, entries),
        }
    }

    /// Sends a control message of the runtime once, if the peer is connected.
    pub(crate) fn send_control(&mut self, to: NodeId, message: ControlMessage) {
        self.host.send_control(to, message);
    }

    fn on_control(&mut self, now: Time, from: NodeId, message: ControlMessage) {
        match message {
            ControlMessage::VersionRequest { group } => self.send_version(from, group, from),
            ControlMessage::VersionReply { group, version, .. } => {
                self.on_version_reply(from, group, version)
            }
            ControlMessage::CommitsRequest { group } => self.on_commits_request(from, group),
            ControlMessage::Reserve { lendable_bytes } => self.host.heard_reserve(from, lendable_bytes),
            ControlMessage::Note { group, note } => self.on_note(now, from, group, &note),
            // The runtime handles these. Their senders expect no reply from the node.
            ControlMessage::Report { .. }
            | ControlMessage::AddressBook { .. }
            | ControlMessage::CallRequest { .. }
            | ControlMessage::CallResponse { .. } => {}
        }
    }

    fn on_note(&mut self, now: Time, from: NodeId, id: GroupId, bytes: &Bytes) {
        let Ok(note) = postcard::from_bytes(bytes) else { return };
        match (note, self.groups.get_mut(&id)) {
            (Note::Standing(standing), Some(group)) => {
                group.take_standing(&mut self.host, now, from, standing);
                group.drain(&mut self.host, now, Vec::new());
                self.ready.insert(id);
            }
            (Note::Join { term, has_first_state }, Some(group)) => {
                group.on_join(&mut self.host, from, term, has_first_state);
            }
            (Note::Standing(_) | Note::Join { .. }, None) => {}
            (Note::Observe, _) => self.observe(id, self.me.node),
            (Note::StopObserving, _) => self.stop_observing(id, self.me.node),
            (Note::Types { term, described }, _) => {
                if self.host.leader_types.heard(id, (term, from), described) {
                    self.host.requests.retry_now(now);
                }
                self.on_types(now, id, term, described);
            }
            (Note::Inquiry { inquiry, is_founding }, _) => {
                self.on_inquiry(now, from, id, inquiry, is_founding)
            }
            (Note::Report { inquiry, report }, _) => self.on_report(from, inquiry, report),
            (Note::NoVoterMayLead { request }, _) => self.on_no_voter_may_lead(from, id, request),
            (Note::Command { request, term, command }, _) => {
                self.on_submit(now, from, id, Offered::new(request, bytes.slice_ref(command), Some(term)));
            }
            (Note::Following { request, remote, command }, _) => {
                let offered = Offered::new(request, bytes.slice_ref(command), remote);
                self.on_submit(now, from, id, Offered { follows: true, ..offered });
            }
            (Note::Answer { request, response }, _) => {
                self.host.take_answer(id, request, Ok(Bytes::copy_from_slice(response)));
            }
            (Note::Query { request, command }, _) => self.on_query(now, from, id, request, command),
            (Note::NoAnswer { request, why }, _) => self.on_no_answer(from, id, request, why),
            (Note::AnswerAgain { request }, _) => self.on_answer_again(from, id, request),
            (Note::SlowFlush { millis }, _) => self.host.heard_slow_flush(from, millis),
            (Note::ReceiptRequest(receipt), _) => self.on_receipt_request(from, id, receipt),
            (Note::Receipt(receipt), _) => self.on_receipt(now, from, id, receipt),
            (Note::TooLarge { request, limit }, _) => self.on_too_large(from, id, request, limit),
        }
    }

    pub(super) fn on_message(
        &mut self,
        now: Time,
        from: ReplicaId,
        id: GroupId,
        message: Message,
        entries: Vec<Entry>,
    ) {
        self.host.delays.heard(now, from.node, &message);

        let is_flooded = !self.has_room();
        let room = self.disk_room();
        let fits = self.has_room_to_follow(id, &entries);
        let Some(group) = self.groups.get_mut(&id) else {
            return self.refuse_pre_vote(id, from.node, &message);
        };

        let Some((from, message, entries)) =
            group.hold_until_joined(&mut self.host, (from, message, entries))
        else {
            return;
        };

        self.campaigns.heard(id, &message);
        if !group.arbitrate(from.node, &message) {
            return;
        }
        if is_flooded && !entries.is_empty() || !fits {
            return;
        }

        if let Some(yielding) = self.host.copies.yielding()
            && entries.last().is_some_and(|entry| entry.kind == EntryKind::Batch)
            && group.core.membership().is_voter(self.me)
        {
            yielding.serves_client(now);
        }

        // Messages from non-members also reach the core, because the current leader may be a member that this replica
        // has not heard of yet.
        group.answer_outsider(&mut self.host, from, &message);

        let knew_leader = group.core.soft_state().leader == Some(from.node);
        let is_reply = matches!(message, Message::AppendReply(_) | Message::SleepReply(_));
        let is_vote_request = matches!(message, Message::Vote(_));
        let told = Told::by(&message);
        // A deposed leader still sends other messages, for example to refuse a read.
        let is_contact = is_reply || told.is_some() || matches!(message, Message::Sleep(_));

        if group.core.is_asleep() {
            // Pings have shown that the state of the sleeping replica was current until now.
            group.standings.freshness = group.freshness(&self.host, now);
        }
        if matches!(message, Message::PreVote(_)) {
            // The reply depends on whether the leader is overdue.
            group.stretch_timeouts(&self.host);
        }

        let last_before = group.core.log().last_index();
        let is_offer = matches!(told, Some(Told::Snapshot { .. }));
        group.check_for_twin(&mut self.host, now, from, &message);
        group.core.receive(now, from, message);

        let leader = if is_reply { self.me.node } else { from.node };
        let is_from_leader = is_contact && !is_reply && group.core.soft_state().leader == Some(from.node);
        if is_from_leader {
            let is_returning = group.is_returning_to(&self.host, from.node);
            group.log_syncs.heard_leader(now, last_before, is_returning);
        }
        if is_contact && group.core.soft_state().leader == Some(leader) {
            group.standings.contact = Some(now);
        }

        if !knew_leader {
            if group.core.soft_state().leader == Some(from.node) {
                group.standings.freshness.leader_changed();
            }
            // Send the standing before the reply, which could make the leader choose this replica as its successor.
            group.update_standing(&mut self.host, now, false);
        }

        // Report a gap at once, or a new leader would consider this replica complete until the next comparison.
        if !knew_leader && group.core.soft_state().leader == Some(from.node) && group.has_gap() {
            group.say_unfit(&mut self.host, from.node, room == DiskRoom::Enough);
        }

        group.drain(&mut self.host, now, entries);
        group.contest.has_voted |= is_vote_request && group.core.hard_state().vote == Some(from);
        if let Some(told) = told.filter(|_| group.core.soft_state().leader == Some(from.node)) {
            group.heard_from_leader(told);
        }
        if is_from_leader && !is_offer {
            group.complete_log_sync();
        }
        self.ready.insert(id);
    }

    /// Another node remembers this disk at `remembered` marks. If the disk is not that far, its directory is an older
    /// copy.
    pub fn seen_by(&mut self, by: NodeId, remembered: u64) {
        let marks = self.wal.marks();
        if remembered > marks {
            self.older_copy.get_or_insert(OlderCopy { by, remembered, marks });
        }
    }

    /// The proof that the data directory is an older copy of itself, if there is one. The disk has then forgotten votes
    /// and entries that it had acknowledged. The node outputs nothing more, and the driver must end the process.
    pub fn older_copy(&self) -> Option<OlderCopy> {
        self.older_copy
    }
}
