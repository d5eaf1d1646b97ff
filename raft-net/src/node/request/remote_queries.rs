//! Remote queries: commands that the leader answers from its state, without a log entry.
//!
//! The caller finds the leader, compares the types and resends as it does for a remote command. The leader confirms
//! that it still leads (ReadIndex, thesis §6.4), waits until it has applied the confirmed entry, and lets its worker
//! answer. A query has no effect, so it may be answered twice, and any failure is a refusal.
//!
//! A caller that still waits repeats its query, so the leader drops a query whose copies have stopped arriving. If the
//! leader is wrong about that, the next copy counts as a new query.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, LogIndex, NodeId, ReadId, Time};

use crate::frame::{FrameBody, Taken};
use crate::machine::worker::{NoAnswer, Queried, Runner};
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::peer::note::Note;
use crate::node::request::held_queries::Held;
use crate::node::storage::state_work::{Kind, Task};
use crate::node::{Mutant, Node, limits};
use crate::request::RequestId;

/// A caller that has not repeated its query for this long no longer waits.
const CALLER_SILENCE: Duration = limits::RESEND_AFTER.saturating_mul(2);

impl Node {
    /// Another node sends a query. If this node accepts the query, the answer is the only reply.
    pub(in crate::node) fn on_query(
        &mut self,
        now: Time,
        from: NodeId,
        id: GroupId,
        request: RequestId,
        command: &[u8],
    ) {
        let limit = self.options.limits.command_bytes;
        if request.origin.node != from {
            return;
        }
        if command.len() > limit {
            return self.host.send_note(id, from, &Note::TooLarge { request, limit: limit as u64 });
        }

        let taken = self.accept_query(now, id, request, command);
        if taken != Taken::Appended {
            self.host.send(id, from, FrameBody::SubmitReply { request, taken });
        }
    }

    /// Begins to confirm a query, if this node leads the group. [`Taken::Appended`] means that this node holds the
    /// query.
    pub(super) fn accept_query(
        &mut self,
        now: Time,
        id: GroupId,
        request: RequestId,
        command: &[u8],
    ) -> Taken {
        let Some(group) = self.groups.get_mut(&id).filter(|group| group.is_leader()) else {
            return Taken::NotLeader;
        };

        if !group.applier.has_worker() {
            return Taken::UnknownCommand;
        }
        if let Some(held) = group.queries.get_mut(request) {
            held.asked_at = now;
            return Taken::Appended;
        }

        self.last_read = self.last_read.wrapping_add(1);
        let read = ReadId(self.last_read);
        if group.queries.is_full() || group.is_adopting() || group.core.read(now, read).is_err() {
            return Taken::Overloaded;
        }

        // The copy releases the connection's read buffer.
        let command = Bytes::copy_from_slice(command);
        let index = self.host.has(Mutant::QueriesWithoutReadIndex).then_some(LogIndex::ZERO);
        group.queries.add(read, Held { request, command, index, asked_at: now });

        group.drain(&mut self.host, now, Vec::new());
        self.ready.insert(id);
        Taken::Appended
    }
}

impl Group {
    /// The core could not confirm a read. If the read belongs to a query, the query's caller looks for the leader
    /// again.
    pub(in crate::node) fn return_query(&mut self, host: &mut Host, read: ReadId) {
        let Some(request) = self.queries.take(read) else { return };

        match host.requests.ticket_of_command(self.id, request) {
            Some(own) => host.requests.command_mut(own).into_iter().for_each(|query| query.holder = None),
            None => {
                let reply = FrameBody::SubmitReply { request, taken: Taken::NotLeader };
                host.send(self.id, request.origin.node, reply);
            }
        }
    }

    /// Gives the worker the queries that are ready. If committed entries wait too, the worker alternates between a run
    /// of queries and a run of entries.
    pub(in crate::node) fn begin_queries(&mut self, host: &mut Host, now: Time) {
        if self.queries.is_empty() || !self.applier.is_idle() || self.core.fault().is_some() {
            return;
        }

        let applied = self.applier.applied();
        let commit = self.core.commit();
        if applied == self.queries.ran_at && applied < commit {
            return;
        }

        self.drop_abandoned_queries(host, now);

        let visible = if host.has(Mutant::QueriesBeforeApplying) { commit } else { applied };
        let ready = self.queries.ready(visible);
        if !ready.is_empty()
            && let Some(runner) = self.applier.lend()
        {
            self.queries.ran_at = applied;
            host.states.request(self.state_purpose(Kind::Work), Task::Query(runner, ready));
        }
    }

    /// Drops the queries whose callers no longer wait.
    fn drop_abandoned_queries(&mut self, host: &mut Host, now: Time) {
        let mut is_abandoned = |held: &Held| {
            let caller = held.request.origin.node;
            if caller == host.id {
                return host.requests.ticket_of_command(self.id, held.request).is_none();
            }

            // A copy that is only delayed by a congested link does not count as missing.
            let due = held.asked_at.after(CALLER_SILENCE);
            host.peers.get_mut(&caller).is_none_or(|peer| peer.is_reply_lost(now, due))
        };

        let abandoned = self.queries.iter().filter_map(|(read, held)| is_abandoned(held).then_some(read));
        for read in abandoned.collect::<Vec<ReadId>>() {
            self.queries.take(read);
            self.core.cancel_read(read);
        }
    }

    /// Takes the worker back after it has answered queries, and sends the answers.
    pub(in crate::node) fn queries_ran(
        &mut self,
        host: &mut Host,
        runner: Box<Runner>,
        answers: Vec<Queried>,
    ) {
        self.applier.take_back(runner);

        for (read, answer) in answers {
            if let Some(request) = self.queries.take(read) {
                host.send_answer(self.id, request, answer.and_then(NoAnswer::unless_it_fits));
            }
        }
    }
}
