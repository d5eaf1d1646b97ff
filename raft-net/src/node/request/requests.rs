//! The requests that have no answer yet.
//!
//! Each has a ticket and a deadline. A request is taken out to be answered, so it is answered once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{GroupId, LogIndex, MembershipChange, NodeId, ReadId, Term, Time};

use crate::node::output::Ticket;
use crate::node::request::leader_types::Caller;
use crate::outcome::{Outcome, Refusal, UnknownReason};
use crate::request::RequestId;
use crate::schema::Relabel;

/// Why a request that an index names must be there.
const INDEXED: &str = "the indexes name pending requests only";

#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) group: GroupId,
    pub(crate) deadline: Time,
    pub(crate) timeout: Duration,
    pub(crate) kind: Kind,
}

#[derive(Debug)]
pub(crate) enum Kind {
    Command(Command),
    /// A record batch. This node led the group and appended it, or found it, at this index.
    Proposal(LogIndex),
    /// A record batch that the state machine refuses with `response`, if this node still leads.
    Refused {
        read: ReadId,
        response: Bytes,
    },
    Query(Query),
    Change(Change),
    /// A transfer of leadership that this node began.
    Transfer,
}

/// A change of the members.
///
/// It has no id in the log, so a leader that received it twice could carry it out twice. Each leader gets it once, and
/// the next one only if that did nothing.
#[derive(Debug)]
pub(crate) struct Change {
    /// Tells the answer from those to other changes.
    pub(crate) request: u64,
    pub(crate) change: MembershipChange,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// No leader has the change.
    Waiting,
    /// This node led this term and was given the change. It has not answered.
    Sent(NodeId, Term),
    /// The change is in the log of a leader. The log decides.
    Begun,
}

#[derive(Debug)]
pub(crate) struct Command {
    pub(crate) request: RequestId,
    pub(crate) command: Bytes,
    /// The leader that has the command and has not refused it. `None` while the command waits for a leader.
    pub(crate) holder: Option<Holder>,
    /// Whether it goes to the leader without the help of a replica here.
    pub(crate) is_remote: bool,
    /// The only term in which the command may be appended, and then only by this node.
    pub(crate) own_term: Option<Term>,
    /// Whether a leader may append it only behind the command with the previous number: see [`super::ordered`].
    pub(crate) follows: bool,
    /// The command that follows this one.
    pub(crate) next: Option<Ticket>,
    /// When this node last asked the holder to repeat its answer.
    pub(crate) asked_at: Time,
    /// The types of a remote caller, if it has any.
    pub(crate) caller: Option<Caller>,
    /// What the answer of the leader needs, if that runs another version.
    pub(crate) relabel: Option<Relabel>,
    /// Whether an earlier leader had the command and never told its outcome.
    is_open: bool,
    /// How often in a row this leader refused the command because it was overloaded.
    refusals: u32,
    /// Do not forward the command to the same leader before this time.
    not_before: Time,
}

/// A leader that was given a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) leader: NodeId,
    /// The term that it led. In a later term the command may be gone from its log, even if the same node leads.
    pub(crate) term: Term,
    /// When the command was forwarded, or when the leader last said that it has it.
    pub(crate) confirmed: Time,
    /// Whether the leader has said so.
    pub(crate) is_appended: bool,
}

impl Command {
    pub(crate) fn new(request: RequestId, command: Bytes, is_remote: bool) -> Self {
        Self {
            request,
            command,
            is_remote,
            own_term: None,
            follows: false,
            next: None,
            asked_at: Time::ZERO,
            caller: None,
            relabel: None,
            holder: None,
            is_open: false,
            refusals: 0,
            not_before: Time::ZERO,
        }
    }

    /// The leader is overloaded and did nothing. Forward the command again after a pause: `interval` at first, and
    /// twice as long after each further refusal, up to 32 times `interval`.
    pub(crate) fn back_off(&mut self, now: Time, interval: Duration) {
        self.holder = None;
        self.not_before = now.after(interval * (1 << self.refusals.min(5)));
        self.refusals += 1;
    }

    /// Lets the next retry forward the command. Returns whether it was waiting after a refusal.
    pub(super) fn end_pause(&mut self) -> bool {
        let was_paused = self.holder.is_none() && self.not_before != Time::ZERO;
        self.not_before = Time::ZERO;
        was_paused
    }

    /// Whether the present leader has said that it is overloaded.
    pub(crate) fn was_put_off(&self) -> bool {
        self.refusals > 0
    }

    /// Forgets the holder, so that the command is forwarded again. The old holder may have appended it.
    pub(crate) fn take_back(&mut self) {
        self.is_open |= self.holder.take().is_some();
    }

    /// Whether the leader answers the command from its state, without a log entry.
    pub(crate) fn is_query(&self) -> bool {
        self.caller.is_some_and(Caller::is_querying)
    }

    /// Whether the command may be in some replica's log. If so, it may still be applied.
    pub(crate) fn may_happen(&self) -> bool {
        !self.is_query() && (self.is_open || self.holder.is_some())
    }
}

#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) read: ReadId,
    pub(crate) query: Bytes,
    /// Whether the core is confirming the read. It repeats lost messages itself, so ask it only once.
    pub(crate) is_confirming: bool,
    /// Whether it waits only for the machine here.
    pub(crate) is_confirmed: bool,
}

#[derive(Debug)]
pub(crate) struct Requests {
    pending: BTreeMap<Ticket, Pending>,
    deadlines: BTreeSet<(Time, Ticket)>,
    by_group: BTreeMap<GroupId, BTreeSet<Ticket>>,
    /// The commands, queries and changes, which may have to be forwarded.
    forwardable: BTreeSet<Ticket>,
    commands: BTreeMap<GroupId, Commands>,
    by_read: BTreeMap<ReadId, Ticket>,
    /// When to forward what no leader has.
    retry_at: Option<Time>,
    retry_interval: Duration,
}

/// The commands to one group.
#[derive(Debug, Default)]
struct Commands {
    /// By request number: the ticket, and the value of `count` before this command.
    by_sequence: BTreeMap<u64, (Ticket, u64)>,
    /// Commands submitted to the group since it last had no pending one.
    count: u64,
}

impl Requests {
    pub(crate) fn new(retry_interval: Duration) -> Self {
        Self {
            pending: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            by_group: BTreeMap::new(),
            forwardable: BTreeSet::new(),
            commands: BTreeMap::new(),
            by_read: BTreeMap::new(),
            retry_at: None,
            retry_interval,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn len_of(&self, group: GroupId) -> usize {
        self.by_group.get(&group).map_or(0, BTreeSet::len)
    }

    pub(crate) fn add(&mut self, ticket: Ticket, pending: Pending) {
        self.deadlines.insert((pending.deadline, ticket));
        self.by_group.entry(pending.group).or_default().insert(ticket);

        match &pending.kind {
            Kind::Command(command) => {
                let commands = self.commands.entry(pending.group).or_default();
                commands.by_sequence.insert(command.request.sequence, (ticket, commands.count));
                commands.count += 1;
                self.forwardable.insert(ticket);
            }
            Kind::Query(query) => {
                self.by_read.insert(query.read, ticket);
                self.forwardable.insert(ticket);
            }
            Kind::Refused { read, .. } => drop(self.by_read.insert(*read, ticket)),
            Kind::Change(_) => drop(self.forwardable.insert(ticket)),
            Kind::Proposal(_) | Kind::Transfer => {}
        }

        self.pending.insert(ticket, pending);
    }

    /// Takes out a request, to answer it. `None` if it was answered before.
    pub(crate) fn take(&mut self, ticket: Ticket) -> Option<Pending> {
        let pending = self.pending.remove(&ticket)?;
        self.deadlines.remove(&(pending.deadline, ticket));
        self.forwardable.remove(&ticket);

        if let Some(of_group) = self.by_group.get_mut(&pending.group) {
            of_group.remove(&ticket);
            if of_group.is_empty() {
                self.by_group.remove(&pending.group);
            }
        }

        match &pending.kind {
            Kind::Command(command) => {
                if let Some(commands) = self.commands.get_mut(&pending.group) {
                    commands.by_sequence.remove(&command.request.sequence);
                    if commands.by_sequence.is_empty() {
                        self.commands.remove(&pending.group);
                    }
                }
            }
            Kind::Query(Query { read, .. }) | Kind::Refused { read, .. } => drop(self.by_read.remove(read)),
            Kind::Proposal(_) | Kind::Change(_) | Kind::Transfer => {}
        }

        Some(pending)
    }

    /// Takes out the request whose deadline has passed first.
    pub(crate) fn take_overdue(&mut self, now: Time) -> Option<(Ticket, Pending)> {
        let (_, ticket) = self.deadlines.first().copied().filter(|(at, _)| *at <= now)?;
        Some(self.take_indexed(ticket))
    }

    /// The commands to a group that have no answer yet.
    pub(crate) fn commands_to(&self, group: GroupId) -> Vec<(Ticket, RequestId)> {
        let tickets = self.by_group.get(&group).into_iter().flatten();
        let request = |ticket: &Ticket| match &self.pending.get(ticket)?.kind {
            Kind::Command(command) => Some((*ticket, command.request)),
            _ => None,
        };
        tickets.filter_map(request).collect()
    }

    /// The tickets of all requests to a group.
    pub(crate) fn tickets_of(&self, group: GroupId) -> Vec<Ticket> {
        self.by_group.get(&group).into_iter().flatten().copied().collect()
    }

    /// Takes out all requests.
    pub(crate) fn take_all(&mut self) -> Vec<(Ticket, Pending)> {
        let tickets: Vec<Ticket> = self.pending.keys().copied().collect();
        tickets.into_iter().map(|ticket| self.take_indexed(ticket)).collect()
    }

    fn take_indexed(&mut self, ticket: Ticket) -> (Ticket, Pending) {
        (ticket, self.take(ticket).expect(INDEXED))
    }

    /// The ticket of a command. `None` if it was answered, or if an earlier run of this node submitted it.
    pub(crate) fn ticket_of_command(&self, group: GroupId, request: RequestId) -> Option<Ticket> {
        let (ticket, _) = *self.commands.get(&group)?.by_sequence.get(&request.sequence)?;
        match &self.pending.get(&ticket)?.kind {
            Kind::Command(command) if command.request.origin == request.origin => Some(ticket),
            _ => None,
        }
    }

    pub(crate) fn ticket_of_read(&self, read: ReadId) -> Option<Ticket> {
        self.by_read.get(&read).copied()
    }

    /// The response of a record batch that is refused if this node still leads.
    pub(crate) fn refusal(&self, ticket: Ticket) -> Option<&Bytes> {
        match &self.pending.get(&ticket)?.kind {
            Kind::Refused { response, .. } => Some(response),
            _ => None,
        }
    }

    /// The core could not confirm a read. It is asked again after the retry interval.
    pub(crate) fn read_failed(&mut self, now: Time, read: ReadId) {
        if let Some(query) = self.ticket_of_read(read).and_then(|ticket| self.query_mut(ticket)) {
            query.is_confirming = false;
            self.retry_later(now);
        }
    }

    /// The lowest number of a pending command to this group, or `next` if there is none.
    pub(crate) fn answered_below(&self, group: GroupId, next: u64) -> u64 {
        self.oldest_command(group).map_or(next, |(sequence, _)| sequence)
    }

    /// How many commands were submitted to the group since its oldest pending one, including that one.
    pub(crate) fn submitted_since_oldest(&self, group: GroupId) -> u64 {
        let count = self.commands.get(&group).map_or(0, |commands| commands.count);
        self.oldest_command(group).map_or(0, |(_, before)| count - before)
    }

    fn oldest_command(&self, group: GroupId) -> Option<(u64, u64)> {
        let (sequence, (_, before)) = self.commands.get(&group)?.by_sequence.first_key_value()?;
        Some((*sequence, *before))
    }

    pub(crate) fn command_mut(&mut self, ticket: Ticket) -> Option<&mut Command> {
        match &mut self.pending.get_mut(&ticket)?.kind {
            Kind::Command(command) => Some(command),
            _ => None,
        }
    }

    pub(crate) fn query_mut(&mut self, ticket: Ticket) -> Option<&mut Query> {
        match &mut self.pending.get_mut(&ticket)?.kind {
            Kind::Query(query) => Some(query),
            _ => None,
        }
    }

    pub(crate) fn change_mut(&mut self, ticket: Ticket) -> Option<&mut Change> {
        match &mut self.pending.get_mut(&ticket)?.kind {
            Kind::Change(change) => Some(change),
            _ => None,
        }
    }

    /// The ticket of a change that was sent to the node `asked` and has no reply yet.
    pub(crate) fn ticket_of_change(&self, group: GroupId, request: u64, asked: NodeId) -> Option<Ticket> {
        let is_asked = |ticket: &&Ticket| match self.pending.get(ticket).map(|pending| &pending.kind) {
            Some(Kind::Change(Change { request: known, stage: Stage::Sent(leader, _), .. })) => {
                (*known, *leader) == (request, asked)
            }
            _ => false,
        };
        self.by_group.get(&group)?.iter().find(is_asked).copied()
    }

    // Forwarding.

    /// Forwards what no leader has, at the end of this tick or in the next pump.
    pub(crate) fn retry_now(&mut self, now: Time) {
        self.retry_at = Some(now);
    }

    /// Forwards what no leader has after the retry interval, or earlier if that is planned.
    pub(crate) fn retry_later(&mut self, now: Time) {
        let at = now.after(self.retry_interval);
        self.retry_at = Some(self.retry_at.map_or(at, |planned| planned.min(at)));
    }

    /// Whether it is time to forward requests. Returns `true` only once for each scheduled retry.
    pub(crate) fn is_retry_due(&mut self, now: Time) -> bool {
        self.retry_at.take_if(|at| *at <= now).is_some()
    }

    /// Whether any command, query or change is pending.
    pub(crate) fn has_forwardable(&self) -> bool {
        !self.forwardable.is_empty()
    }

    /// The requests to forward now, because no leader has them. `is_lost` gets a command with its group and holder, and
    /// says whether a frame may be lost. Sending a command twice is safe, because it keeps its request id.
    pub(crate) fn unheld(
        &mut self,
        now: Time,
        mut is_lost: impl FnMut(GroupId, &mut Command, Holder) -> bool,
    ) -> Vec<(Ticket, GroupId)> {
        let mut unheld = Vec::new();
        for ticket in &self.forwardable {
            let pending = self.pending.get_mut(ticket).expect(INDEXED);
            let is_unheld = match &mut pending.kind {
                Kind::Command(command) => {
                    if command.holder.is_some_and(|holder| is_lost(pending.group, command, holder)) {
                        command.take_back();
                    }
                    command.holder.is_none() && command.not_before <= now
                }
                Kind::Query(query) => !query.is_confirming,
                Kind::Change(change) => change.stage == Stage::Waiting,
                Kind::Proposal(_) | Kind::Refused { .. } | Kind::Transfer => false,
            };
            if is_unheld {
                unheld.push((*ticket, pending.group));
            }
        }

        unheld
    }

    /// Handles a change of a group's leader or term. Commands that an earlier leader holds are forwarded again,
    /// immediately if the new leader is known.
    ///
    /// Returns the changes of members that an earlier leader got and did not answer. It may have begun them.
    #[must_use]
    pub(crate) fn leader_changed(
        &mut self,
        now: Time,
        group: GroupId,
        leader: Option<(NodeId, Term)>,
    ) -> Vec<Ticket> {
        let mut unanswered = Vec::new();
        for ticket in self.by_group.get(&group).into_iter().flatten() {
            match self.pending.get_mut(ticket).map(|pending| &mut pending.kind) {
                Some(Kind::Command(command))
                    if command.holder.map(|holder| (holder.leader, holder.term)) != leader =>
                {
                    command.take_back();
                    command.refusals = 0;
                    command.not_before = Time::ZERO;
                }
                Some(Kind::Change(Change { stage: Stage::Sent(to, term), .. }))
                    if Some((*to, *term)) != leader =>
                {
                    unanswered.push(*ticket);
                }
                _ => {}
            }
        }

        if leader.is_some() {
            self.retry_now(now);
        }
        unanswered
    }

    /// When a deadline passes or forwarding is due.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let deadline = self.deadlines.first().map(|(at, _)| *at);
        [deadline, self.retry_at].into_iter().flatten().min()
    }
}

impl Pending {
    /// When the node took the request.
    pub(crate) fn began(&self) -> Time {
        Time::from_micros(self.deadline.as_micros().saturating_sub(self.timeout.as_micros() as u64))
    }

    /// The outcome of a request that has got this response.
    pub(crate) fn done(&self, response: Bytes) -> Outcome {
        match &self.kind {
            Kind::Command(Command { relabel: Some(relabel), .. }) => Outcome::Done(relabel.apply(response)),
            _ => Outcome::Done(response),
        }
    }

    /// The outcome of a request whose time has run out. `refusal` is why, if nothing has happened.
    pub(crate) fn timed_out(self, refusal: Refusal) -> Outcome {
        let timeout = self.timeout;
        self.abandoned(refusal, UnknownReason::TimedOut(timeout))
    }

    /// The outcome of a request that this node stops waiting for: refused if it cannot have happened, else unknown.
    pub(crate) fn abandoned(self, refusal: Refusal, reason: UnknownReason) -> Outcome {
        match self.kind {
            Kind::Command(command) if command.may_happen() => Outcome::Unknown(reason),
            Kind::Change(change) if change.stage != Stage::Waiting => Outcome::Unknown(reason),
            Kind::Proposal(_) | Kind::Transfer => Outcome::Unknown(reason),
            Kind::Command(_) | Kind::Refused { .. } | Kind::Query(_) | Kind::Change(_) => {
                Outcome::Refused(refusal)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Origin;

    /// An overloaded leader received every waiting command again each 50 ms, in full.
    #[test]
    fn a_command_refused_for_overload_is_forwarded_again_after_growing_pauses() {
        let (me, group, ticket) = (NodeId::new(1), GroupId::new(1, 1), Ticket(1));
        let request = RequestId { origin: Origin { node: me, boot: 1 }, sequence: 1, answered_below: 1 };
        let kind = Kind::Command(Command::new(request, Bytes::new(), false));
        let (timeout, interval) = (Duration::from_secs(10), Duration::from_millis(50));
        let mut requests = Requests::new(interval);
        requests.add(ticket, Pending { group, deadline: Time::ZERO.after(timeout), timeout, kind });
        let mut sent_at = Vec::new();
        for millis in (0..5_000).step_by(50) {
            let now = Time::ZERO.after(Duration::from_millis(millis));
            for _ in requests.unheld(now, |_, _, _| false) {
                sent_at.push(millis);
                requests.command_mut(ticket).unwrap().back_off(now, interval);
            }
        }
        assert_eq!(sent_at, [0, 50, 150, 350, 750, 1_550, 3_150, 4_750]);
    }
}
