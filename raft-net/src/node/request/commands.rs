//! Commands: any node of the group takes them and forwards them to the leader.
//!
//! A command keeps its request id on all its ways, so it may be sent twice and is applied once. The node that took it
//! answers when it applies the command itself.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, LogId, LogIndex, NodeId, ProposeError, SoftState, Time};
use raft_wal::{Entry, EntryKind};

use crate::frame::{FrameBody, Taken};
use crate::node::output::Ticket;
use crate::node::request::requests::{Command, Holder, Kind, Pending};
use crate::node::{ENDS_WITH_GROUP, Node, limits};
use crate::outcome::{Outcome, Refusal, UnknownReason};
use crate::request::{self, Origin, RequestId};

impl Node {
    /// Replicates a command. See [`NodeHandle::submit`](crate::NodeHandle::submit).
    pub fn submit(&mut self, now: Time, ticket: Ticket, group: GroupId, command: Bytes, timeout: Duration) {
        if let Err(refusal) = self.admit_write(group, command.len()).and_then(|()| self.check_follows(group))
        {
            return self.host.answer(ticket, Outcome::Refused(refusal));
        }
        let limit = self.options.limits.pending_requests;
        if self.host.requests.submitted_since_oldest(group) >= limit as u64 {
            // The replicas of the group remember the responses to all commands since the oldest pending one.
            return self.host.answer(ticket, Outcome::Refused(Refusal::Overloaded { limit }));
        }
        // All groups share one sequence, so a group that is removed and opened again never sees a number twice.
        self.last_sequence += 1;
        let sequence = self.last_sequence;
        let origin = Origin { node: self.me.node, boot: self.options.boot };
        let answered_below = self.host.requests.answered_below(group, sequence);
        let request = RequestId { origin, sequence, answered_below };
        let kind = Kind::Command(Command::new(request, command));
        self.host.requests.add(ticket, Pending { group, deadline: now.after(timeout), timeout, kind });
        self.forward_command(now, ticket, group);
    }

    /// Gives a command to the leader, if one is known and can be reached.
    pub(in crate::node) fn forward_command(&mut self, now: Time, ticket: Ticket, id: GroupId) {
        self.host.requests.retry_later(now);
        let SoftState { leader, term, .. } = self.groups.get(&id).expect(ENDS_WITH_GROUP).core.soft_state();
        let Some(leader) = leader else { return };
        let pending = self.host.requests.command_mut(ticket).expect("the command is pending");
        let (request, command) = (pending.request, pending.command.clone());
        if leader == self.me.node {
            match self.append_command(now, id, request, &command) {
                Taken::Appended => {}
                Taken::UnknownCommand => return self.refuse_unknown(ticket),
                Taken::NotLeader | Taken::Overloaded => return,
            }
        } else if self.host.peers.contains_key(&leader) {
            self.forward(now, id, leader, FrameBody::Submit { request, command });
        } else {
            return;
        }
        // The command has ended already if the group was fenced while it was appended.
        if let Some(pending) = self.host.requests.command_mut(ticket) {
            pending.holder = Some(Holder { leader, term, confirmed: now });
        }
    }

    /// Sends a request to the leader. This replica wakes, too, in case that one lives and does not answer.
    pub(in crate::node) fn forward(&mut self, now: Time, id: GroupId, leader: NodeId, request: FrameBody) {
        self.host.send(id, leader, request);
        self.wake(now, id);
    }

    pub(in crate::node) fn wake(&mut self, now: Time, id: GroupId) {
        if let Some(group) = self.groups.get_mut(&id) {
            group.core.wake(now);
            self.ready.insert(id);
        }
    }

    /// Gives every request that no leader has to the present one, and plans the next attempt.
    pub(in crate::node) fn forward_unheld(&mut self, now: Time) {
        let resend_after = limits::RESEND_AFTER.as_micros() as u64;
        let stale = Time::from_micros(now.as_micros().saturating_sub(resend_after));
        for (ticket, group) in self.host.requests.unheld(now, stale, self.me.node) {
            if self.host.requests.query_mut(ticket).is_some() {
                self.confirm_read(now, ticket, group);
            } else if self.host.requests.command_mut(ticket).is_some() {
                self.forward_command(now, ticket, group);
            } else if self.host.requests.change_mut(ticket).is_some() {
                self.forward_change(now, ticket, group);
            }
        }
        if self.host.requests.has_forwardable() {
            self.host.requests.retry_later(now);
        }
    }

    /// Appends a command to the log, if this node leads the group.
    fn append_command(&mut self, now: Time, id: GroupId, request: RequestId, command: &[u8]) -> Taken {
        let has_room = self.has_room();
        let Some(group) = self.groups.get_mut(&id) else { return Taken::NotLeader };
        if group.is_leader() && group.applier.has_command(request) {
            // The answer takes long, so the command was sent again.
            return Taken::Appended;
        }
        let Origin { node, .. } = request.origin;
        let is_newest_run = node == self.me.node
            || group.applier.is_last_run(request.origin)
            || group.core.matched(node) > Some(LogIndex::ZERO);
        if !has_room || group.is_leader() && !(group.applier.is_ready() && is_newest_run) {
            return Taken::Overloaded;
        }
        if group.is_leader() && !group.applier.knows(command) {
            return Taken::UnknownCommand;
        }
        if group.is_leader()
            && let Err(taken) = group.admit_version(&mut self.host, now, command)
        {
            return taken;
        }
        match group.core.propose(1) {
            Ok(proposed) => {
                let entry_id = LogId::new(proposed.term, proposed.last);
                let payload = request::seal_command(request, command);
                let entry = Entry { id: entry_id, kind: EntryKind::Command, payload: payload.into() };
                group.drain(&mut self.host, now, vec![entry]);
                self.ready.insert(id);
                Taken::Appended
            }
            Err(ProposeError::Full) => Taken::Overloaded,
            Err(_) => Taken::NotLeader,
        }
    }

    /// Sends a submit frame once, if the peer is connected. No request waits for a reply.
    pub(crate) fn send_untracked(&mut self, id: GroupId, to: NodeId, command: Bytes) {
        let origin = crate::request::Origin { node: self.me.node, boot: self.options.boot };
        let request = RequestId { origin, sequence: 0, answered_below: 0 };
        self.host.send(id, to, FrameBody::Submit { request, command });
    }

    /// Another node forwards a command.
    pub(in crate::node) fn on_submit(
        &mut self,
        now: Time,
        from: NodeId,
        id: GroupId,
        request: RequestId,
        command: &[u8],
    ) {
        let taken = if request.origin.node != from || command.len() > self.options.limits.command_bytes {
            Taken::NotLeader
        } else {
            self.append_command(now, id, request, command)
        };
        self.wake(now, id);
        self.host.send(id, from, FrameBody::SubmitReply { request, taken });
    }

    /// A node to which this one forwarded a command says what it did.
    pub(in crate::node) fn on_submit_reply(
        &mut self,
        now: Time,
        from: NodeId,
        group: GroupId,
        request: RequestId,
        taken: Taken,
    ) {
        let Some(ticket) = self.host.requests.ticket_of_command(group, request) else { return };
        let pending = self.host.requests.command_mut(ticket).expect("the command is pending");
        let Some(holder) = pending.holder.as_mut().filter(|holder| holder.leader == from) else { return };
        match taken {
            Taken::Appended => holder.confirmed = now,
            Taken::NotLeader => pending.holder = None,
            Taken::Overloaded => pending.back_off(now, limits::RETRY_INTERVAL),
            Taken::UnknownCommand => {
                pending.holder = None;
                return self.refuse_unknown(ticket);
            }
        }
        self.host.requests.retry_later(now);
    }

    /// The leader does not know the command. It is refused, unless an earlier leader may have appended it.
    fn refuse_unknown(&mut self, ticket: Ticket) {
        if let Some(pending) = self.host.requests.take(ticket) {
            let outcome = pending.abandoned(Refusal::UnknownCommand, UnknownReason::LeaderChanged);
            self.host.answer(ticket, outcome);
        }
    }
}
