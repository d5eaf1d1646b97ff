//! Commands: any node of the group takes them and forwards them to the leader.
//!
//! A command keeps its request id when it is forwarded or resent, so it is applied only once. The node that accepted
//! the command answers after applying it locally. A *remote* command needs no replica on that node, because the leader
//! sends the response. A command of a [`Leadership`](crate::Leadership) is never forwarded.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, LogId, LogIndex, NodeId, ProposeError, SoftState, Term, Time};
use raft_wal::{Entry, EntryKind};

use crate::frame::{FrameBody, Taken};
use crate::machine::worker::NoAnswer;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::mutant::Mutant;
use crate::node::output::Ticket;
use crate::node::peer::note::Note;
use crate::node::request::leader_types::Caller;
use crate::node::request::offered::Offered;
use crate::node::request::requests::{Command, Holder, Kind, Pending};
use crate::node::storage::state_work::{self, Task};
use crate::node::{ENDS_WITH_GROUP, Node, limits};
use crate::outcome::{Outcome, Refusal, UnknownReason};
use crate::request::{self, Origin, RequestId};
use crate::transfer::longest_time;
use crate::versions::Stored;

/// The most bytes of commands that wait in a group until a worker has checked them, besides one of any size.
const UNCHECKED_BYTES_MAX: usize = 4 << 20;

/// How a command reaches the log.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    /// The replica on this node forwards the command to each leader, and gives the answer.
    Replica,
    /// This node needs no replica. The command is sent only to a leader whose types fit the caller's.
    Remote(Caller),
    /// This node appends the command while it leads in this term, or no node does.
    Leader(Term),
}

impl Node {
    /// Replicates a command. See [`Logs::submit`](crate::log_machine::Logs::submit).
    pub fn submit(&mut self, now: Time, ticket: Ticket, group: GroupId, command: Bytes, timeout: Duration) {
        self.submit_as(now, ticket, group, (command, Route::Replica), timeout);
    }

    /// Replicates a command on any route.
    pub(crate) fn submit_as(
        &mut self,
        now: Time,
        ticket: Ticket,
        group: GroupId,
        command: (Bytes, Route),
        timeout: Duration,
    ) {
        if self.admit_command(now, ticket, group, command, timeout) {
            self.forward_command(now, ticket, group);
        }
    }

    /// Makes a command pending, or refuses it. Returns whether it is pending.
    pub(super) fn admit_command(
        &mut self,
        now: Time,
        ticket: Ticket,
        group: GroupId,
        (command, route): (Bytes, Route),
        timeout: Duration,
    ) -> bool {
        let admitted = match route {
            // The command must still fit into a frame after it is wrapped in a note.
            Route::Remote(_) => self.admit_remote(group, command.len() + 2 * request::ENVELOPE_BYTES),
            _ => self.admit_write(group, command.len()).and_then(|()| self.check_follows(group)),
        };

        match admitted {
            Ok(()) => self.begin_command(now, ticket, group, (command, route), timeout),
            Err(refusal) => self.host.answer(ticket, Outcome::Refused(refusal)),
        }
        self.host.requests.command_mut(ticket).is_some()
    }

    fn begin_command(
        &mut self,
        now: Time,
        ticket: Ticket,
        group: GroupId,
        (command, route): (Bytes, Route),
        timeout: Duration,
    ) {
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

        let mut command = Command::new(request, command, matches!(route, Route::Remote(_)));
        match route {
            Route::Remote(caller) => command.caller = Some(caller),
            Route::Leader(term) if !self.has(Mutant::ForwardsLeaderCommands) => command.own_term = Some(term),
            Route::Leader(_) | Route::Replica => {}
        }

        let kind = Kind::Command(command);
        self.host.requests.add(ticket, Pending { group, deadline: now.after(timeout), timeout, kind });
    }

    /// Gives a command to the leader, if one is known and can be reached.
    pub(in crate::node) fn forward_command(&mut self, now: Time, ticket: Ticket, id: GroupId) {
        self.host.requests.retry_later(now);

        let pending = self.host.requests.command_mut(ticket).expect("the command is pending");
        let request = pending.request;
        let command = pending.command.clone();
        let is_remote = pending.is_remote;
        let is_query = pending.is_query();
        let caller = pending.caller;
        let own_term = pending.own_term;
        let follows = pending.follows;

        if let Some(term) = own_term
            && !self.leads_in(id, term)
        {
            return self.refuse_if_superseded(ticket, id, term);
        }

        let leader = if is_remote {
            self.host.leaders.get(&id).copied()
        } else {
            let SoftState { leader, term, .. } =
                self.groups.get(&id).expect(ENDS_WITH_GROUP).core.soft_state();
            leader.map(|leader| (term, leader))
        };
        let Some((term, leader)) = leader.filter(|(_, leader)| self.peer(*leader).is_some()) else { return };

        let relabel = match caller.map(|caller| self.compare_with_leader(now, id, (term, leader), caller)) {
            None => None,
            Some(None) => return,
            Some(Some(Ok(relabel))) => relabel,
            Some(Some(Err(refusal))) => return self.refuse_command(ticket, refusal),
        };
        self.host.requests.command_mut(ticket).into_iter().for_each(|pending| pending.relabel = relabel);

        if is_query && leader == self.me.node {
            if self.accept_query(now, id, request, &command) != Taken::Appended {
                return;
            }
        } else if is_query {
            self.host.send_note(id, leader, &Note::Query { request, command: &command });
        } else if leader == self.me.node {
            // The term also binds a command that waits for a worker's check.
            let offered = Offered::new(request, command, own_term.or(is_remote.then_some(term)));
            match self.append_command(now, id, Offered { follows, ..offered }) {
                Taken::Appended => {}
                Taken::UnknownCommand => return self.refuse_command(ticket, Refusal::UnknownCommand),
                Taken::NotLeader | Taken::Overloaded => return,
            }
        } else if follows {
            let remote = is_remote.then_some(term);
            self.host.send_note(id, leader, &Note::Following { request, remote, command: &command });
        } else if is_remote {
            self.host.send_note(id, leader, &Note::Command { request, term, command: &command });
        } else {
            self.forward(now, id, leader, FrameBody::Submit { request, command });
        }

        // The command has ended already if the group was fenced while it was appended.
        if let Some(pending) = self.host.requests.command_mut(ticket) {
            pending.holder = Some(Holder { leader, term, confirmed: now, is_appended: false });
        }
    }

    fn leads_in(&self, id: GroupId, term: Term) -> bool {
        self.groups.get(&id).is_some_and(|group| group.is_leader() && group.core.hard_state().term == term)
    }

    /// Refuses a command of a term that this node no longer leads, once it is certain that no log will commit the
    /// command.
    fn refuse_if_superseded(&mut self, ticket: Ticket, id: GroupId, term: Term) {
        let group = self.groups.get(&id).expect(ENDS_WITH_GROUP);
        let pending = self.host.requests.command_mut(ticket).expect("the command is pending");

        // All committed entries of a term precede those of later terms, and an applied command has its answer.
        let applied_term = group.core.log().term_at(group.applier.applied());
        if !pending.may_happen() || group.applier.is_ready() && applied_term > Some(term) {
            self.host.end(ticket, Outcome::Refused(Refusal::LeadershipLost));
        }
    }

    /// Sends a request to the leader. Also wakes this replica, in case the leader is alive but does not reply.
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

    /// Forwards every request that no leader holds to the current leader, and schedules the next attempt.
    pub(in crate::node) fn forward_unheld(&mut self, now: Time) {
        let mut unanswered = Vec::new();
        let is_lost = |group: GroupId, command: &mut Command, holder: Holder| {
            let due = holder.confirmed.after(limits::RESEND_AFTER);
            let Some(peer) = self.host.peers.get_mut(&holder.leader) else {
                return holder.leader != self.me.node && now > due;
            };

            // The leader replicates the command over links that this node cannot see.
            let is_replicating = holder.is_appended && holder.confirmed >= peer.connected_at;
            let replication =
                if is_replicating { longest_time(command.command.len()) } else { Duration::ZERO };

            // If the command is applied sooner and its answer is lost, a short question gets the answer again.
            let ask_at = holder.confirmed.max(command.asked_at).after(limits::RESEND_AFTER);
            if command.is_remote && replication > limits::RESEND_AFTER && peer.is_reply_lost(now, ask_at) {
                command.asked_at = now;
                unanswered.push((group, holder.leader, command.request));
            }

            peer.is_reply_lost(now, due.after(replication))
        };

        for (ticket, group) in self.host.requests.unheld(now, is_lost) {
            if self.host.requests.query_mut(ticket).is_some() {
                self.confirm_read(now, ticket, group);
            } else if self.host.requests.command_mut(ticket).is_some() {
                self.forward_command(now, ticket, group);
            } else if self.host.requests.change_mut(ticket).is_some() {
                self.forward_change(now, ticket, group);
            }
        }

        for (group, leader, request) in unanswered {
            self.host.send_note(group, leader, &Note::AnswerAgain { request });
        }

        if self.host.requests.has_forwardable() {
            self.host.requests.retry_later(now);
        }
    }

    /// Appends a command to the log, if this node leads the group. A command that waits for a worker's check is
    /// reported as appended. If it is refused later, its origin gets a second reply.
    fn append_command(&mut self, now: Time, id: GroupId, offered: Offered) -> Taken {
        let has_room = self.has_room();
        let Some(group) = self.groups.get_mut(&id).filter(|group| group.is_leader()) else {
            return Taken::NotLeader;
        };

        let request = offered.request;
        let node = offered.request.origin.node;
        if offered.remote.is_some_and(|term| term != group.core.hard_state().term) {
            return Taken::NotLeader;
        }

        if group.applier.has_command(request) {
            // The origin has resent the command because the response is late.
            if offered.remote.is_some() {
                group.await_response(&mut self.host, request);
            }
            return Taken::Appended;
        }

        // A remote command carries the current term, which proves that its boot was running in this term.
        let is_newest_boot = node == self.me.node
            || offered.remote.is_some()
            || group.applier.is_last_boot(request.origin)
            || group.core.matched(node) > Some(LogIndex::ZERO);
        if !has_room || !group.applier.is_ready() || !is_newest_boot || group.is_adopting() {
            return Taken::Overloaded;
        }

        let is_older = || Stored::open(&offered.command).version() < group.applier.version();
        let is_known = match offered.is_known {
            None if group.applier.types().is_some() && is_older() => {
                let life = self.host.peers.get(&node).map(|peer| peer.life);
                self.ready.insert(id);
                return group.check_later(Offered { life, ..offered });
            }
            None => group.applier.knows(&offered.command),
            Some(is_known) => is_known,
        };
        if !is_known {
            return Taken::UnknownCommand;
        }

        let previous = RequestId { sequence: request.sequence.wrapping_sub(1), ..request };
        if offered.follows && !group.applier.has_command(previous) && !self.host.has(Mutant::IgnoresOrder) {
            return Taken::Overloaded;
        }

        if let Err(taken) = group.admit_version(&mut self.host, now, &offered.command) {
            return taken;
        }

        match group.core.propose(1) {
            Ok(proposed) => {
                let entry_id = LogId::new(proposed.term, proposed.last);
                let payload = request::seal_command(request, &offered.command);
                let entry = Entry { id: entry_id, kind: EntryKind::Command, payload: payload.into() };
                group.drain(&mut self.host, now, vec![entry]);

                if offered.remote.is_some() {
                    group.await_response(&mut self.host, request);
                }
                self.ready.insert(id);
                Taken::Appended
            }
            Err(ProposeError::Full) => Taken::Overloaded,
            Err(_) => Taken::NotLeader,
        }
    }

    /// Another node forwards a command.
    pub(in crate::node) fn on_submit(&mut self, now: Time, from: NodeId, id: GroupId, offered: Offered) {
        let request = offered.request;
        let limit = self.options.limits.command_bytes;

        let taken = if request.origin.node != from {
            Taken::NotLeader
        } else if offered.command.len() > limit {
            self.host.send_note(id, from, &Note::TooLarge { request, limit: limit as u64 });
            Taken::NotLeader
        } else {
            self.append_command(now, id, offered)
        };

        self.wake(now, id);
        self.host.send(id, from, FrameBody::SubmitReply { request, taken });
    }

    /// The origin of a remote command has not received the response.
    pub(in crate::node) fn on_answer_again(&mut self, from: NodeId, id: GroupId, request: RequestId) {
        if let Some(group) = self.groups.get_mut(&id).filter(|group| group.is_leader())
            && request.origin.node == from
            && group.applier.has_command(request)
        {
            group.await_response(&mut self.host, request);
        }
    }

    /// A worker has checked these commands.
    pub(in crate::node) fn on_checked(&mut self, now: Time, id: GroupId, commands: Vec<Offered>) {
        for offered in commands {
            let request = offered.request;
            let node = offered.request.origin.node;

            // The node may have restarted since.
            if offered.life != self.host.peers.get(&node).map(|peer| peer.life) {
                continue;
            }

            match self.append_command(now, id, offered) {
                Taken::Appended => {}
                taken if node == self.me.node => self.on_submit_reply(now, node, id, request, taken),
                taken => self.host.send(id, node, FrameBody::SubmitReply { request, taken }),
            }
        }
    }

    /// Handles the reply that a forwarded command exceeds the leader's limit of `limit` bytes.
    pub(in crate::node) fn on_too_large(
        &mut self,
        from: NodeId,
        group: GroupId,
        request: RequestId,
        limit: u64,
    ) {
        let Some(ticket) = self.host.requests.ticket_of_command(group, request) else { return };
        let pending = self.host.requests.command_mut(ticket).expect("the command is pending");
        pending.holder.take_if(|holder| holder.leader == from);

        let refusal = Refusal::TooLarge { size: pending.command.len(), limit: limit as usize };
        self.refuse_command(ticket, refusal);
    }

    /// Handles the reply to a command that this node has forwarded.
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
            Taken::Appended => *holder = Holder { confirmed: now, is_appended: true, ..*holder },
            Taken::NotLeader => pending.holder = None,
            Taken::Overloaded => pending.back_off(now, limits::RETRY_INTERVAL),
            Taken::UnknownCommand => {
                pending.holder = None;
                return self.refuse_command(ticket, Refusal::UnknownCommand);
            }
        }

        self.host.requests.retry_later(now);
    }

    /// The leader will never take the command. It is refused, unless an earlier leader may have appended it.
    fn refuse_command(&mut self, ticket: Ticket, refusal: Refusal) {
        if let Some(pending) = self.host.requests.take(ticket) {
            self.abandon_followers(&pending);
            self.host.answer(ticket, pending.abandoned(refusal, UnknownReason::LeaderChanged));
        }
    }
}

impl Group {
    /// Leaves a command of an older version to a worker. Reading it runs the program's upgrade function, which may be slow.
    fn check_later(&mut self, offered: Offered) -> Taken {
        let bytes = self.unchecked.iter().map(|it| it.command.len() + size_of::<Offered>());
        if bytes.sum::<usize>() > UNCHECKED_BYTES_MAX {
            return Taken::Overloaded;
        }

        self.unchecked.push(offered);
        Taken::Appended
    }

    /// Gives a worker the commands that wait for their check, unless one is busy with earlier ones.
    pub(in crate::node) fn begin_check(&mut self, host: &mut Host) {
        let purpose = self.state_purpose(state_work::Kind::Check);
        if !self.unchecked.is_empty()
            && !host.states.contains(purpose)
            && let Some(types) = self.applier.types()
        {
            host.states.request(purpose, Task::Check(types, std::mem::take(&mut self.unchecked)));
        }
    }

    /// Sends the response to a remote command if it is already applied, or else remembers to send it later.
    fn await_response(&mut self, host: &mut Host, request: RequestId) {
        self.remote.insert((request.origin, request.sequence));
        if let Some(response) = self.applier.answer(request) {
            self.respond(host, request, &response);
        }
    }

    /// Sends the response to a command, if its origin needs that.
    pub(in crate::node) fn respond(&mut self, host: &mut Host, request: RequestId, response: &Bytes) {
        if !self.remote.remove(&(request.origin, request.sequence)) {
            return;
        }

        if let Some(own) = host.requests.ticket_of_command(self.id, request) {
            host.end(own, Outcome::Done(response.clone()));
        } else {
            host.send_answer(self.id, request, NoAnswer::unless_it_fits(response.clone()));
        }
    }
}
