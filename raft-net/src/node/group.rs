//! One group on this node: turns what its core decides into writes, frames and answers.
//!
//! `apply.rs` feeds the state machine, `replicate.rs` feeds the followers. A group reaches the rest of the node only
//! through [`Host`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    BootId, Configuration, Effect, Fault, GroupId, LogChange, LogId, LogIndex, Message, NodeId, Persist,
    Raft, ReadId, RoleKind, SoftState, Term, TermRuns, Time,
};
use raft_wal::{Entry, EntryKind, Payload, ReadError, Wal};

use crate::frame::FrameBody;
use crate::metrics::counters::count;
use crate::node::applier::Applier;
use crate::node::founding::GivenState;
use crate::node::host::Host;
use crate::node::output::Ticket;
use crate::node::peer::log_sync::LogSyncs;
use crate::node::peer::standing_state::Standings;
use crate::node::request::held_queries::RemoteQueries;
use crate::node::request::offered::Offered;
use crate::node::request::waiting::Waiting;
use crate::node::status::GroupStatus;
use crate::node::storage::disk::Owed;
use crate::node::storage::log_reads::{LogRead, Purpose};
use crate::node::storage::snapshot_state::Snapshots;
use crate::node::storage::space_state::Trimmed;
use crate::outcome::{Outcome, Refusal, UnknownReason};
use crate::progress::Progress;
use crate::request::Origin;

/// The most bytes of entries that one read returns to repair a log. One entry is always read.
const REPAIR_READ_BYTES: u64 = 1 << 20;

/// A group whose log has a hole.
#[derive(Debug, Default)]
pub(crate) struct HoleRepair {
    /// The next missing entry cannot be read here.
    pub(crate) is_lost: bool,
    /// The member that was asked last.
    pub(crate) asked: Option<NodeId>,
    /// When the reply of that member is due. `None` once the member has replied.
    pub(crate) reply_due: Option<Time>,
    pub(crate) retry_at: Option<Time>,
}

/// What a replica has heard from its rivals during its present attempt.
#[derive(Debug, Default)]
pub(crate) struct Contest {
    /// This pre-candidate leaves the election to another one.
    pub(crate) has_yielded: bool,
    /// A voter has refused this candidate.
    pub(crate) is_refused: bool,
    /// This follower has voted for a candidate, and waits for the result.
    pub(crate) has_voted: bool,
    /// How much longer than usual this attempt waits, because its messages wait for other frames or for slow disks.
    pub(crate) extension_millis: u16,
}

/// What a replica has learned about the versions that the others read.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// The newest version that the other replicas have consented to, or that is already in use.
    pub(crate) admitted: u32,
    /// The earliest time to send the next version request.
    pub(crate) ask_at: Time,
    /// The version that each node reported, and on which connection. `None` if the node has not opened the group.
    pub(crate) said: BTreeMap<NodeId, (BootId, Option<u32>)>,
}

/// When a leader checks for answers that idle nodes have received.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    /// The last applied entry at the previous check.
    pub(crate) checked: LogIndex,
    /// `None` until a further entry is applied.
    pub(crate) check_at: Option<Time>,
}

pub(crate) struct Group {
    pub(crate) id: GroupId,
    /// Counts the groups that this node has opened. It tells a group from an earlier one of the same id that was
    /// removed.
    pub(crate) instance: u64,
    pub(crate) core: Raft,
    pub(crate) applier: Applier,
    pub(crate) waiting: Waiting,
    /// When the waiting proposals end, because the group has had no leader for too long.
    give_up_at: Option<Time>,
    /// Whether the log is marked as in doubt. The mark is removed when the core calls the log whole again.
    is_in_doubt: bool,
    /// Whether the cause of that mark is an earlier removal of this replica, and not damage.
    pub(super) was_removed: bool,
    /// `Some` while the log has a hole.
    pub(crate) hole_repair: Option<HoleRepair>,
    /// Whether the hole keeps this replica from leading and applying.
    pub(crate) is_stalled_by_hole: bool,
    /// Whether the state machine needs an entry that could not be read.
    pub(crate) is_replay_blocked: bool,
    /// The nodes that were members until a recovery, and have kept their disks. They can still fill a hole.
    pub(crate) former: Vec<NodeId>,
    /// See [`LogMachine::keeps_log_after_recovery`](crate::LogMachine::keeps_log_after_recovery).
    pub(crate) keeps_log_after_recovery: bool,
    pub(crate) snapshots: Snapshots,
    /// `None` unless the application has asked to trim the log.
    pub(crate) trimmed: Option<Trimmed>,
    /// What the other members have said of themselves, and when.
    pub(crate) progress: BTreeMap<NodeId, (Time, Progress)>,
    /// When each member last said that it could not lead, or another node that its copy of the root group is fenced.
    pub(crate) unfit: BTreeMap<NodeId, Time>,
    /// On a leader, what was committed when it last compared its members.
    pub(crate) compared: LogIndex,
    /// On a leader, when it may hand over because it lacks old entries.
    pub(crate) transfer_for_old_entries_at: Time,
    /// On a leader, the members that are behind.
    pub(crate) behind: Vec<NodeId>,
    /// Whether the group has no leader, and must not campaign before its turn has come.
    pub(crate) waits_for_turn: bool,
    pub(crate) contest: Contest,
    pub(crate) versions: Versions,
    pub(crate) standings: Standings,
    pub(crate) log_syncs: LogSyncs,
    /// On a leader, the commands that wait for a worker's check.
    pub(crate) unchecked: Vec<Offered>,
    /// On a leader, the commands in the log whose origins need their responses sent.
    pub(crate) remote: BTreeSet<(Origin, u64)>,
    pub(crate) queries: RemoteQueries,
    pub(crate) receipts: Receipts,
    /// Why the machine or the log has failed, if that has fenced the group.
    pub(crate) failure: Option<String>,
    /// The first voters and the note, which the log was created with.
    pub(crate) created: (Configuration, Bytes),
    pub(crate) given: GivenState,
    /// The term, part of the log and second in which this replica last asked for prompt commits.
    /// `None` if the group always has them.
    pub(crate) asked_for_commits: Option<(Term, u64, u64)>,
    /// The factor on the timeouts of the core.
    pub(crate) stretch: u8,
    /// Whether a congested link extends the timeouts of the core.
    pub(crate) is_extended: bool,
    /// Whether another member has said that this replica was removed, and no leader has spoken to it since. It does not
    /// campaign then.
    pub(crate) is_told_of_removal: bool,
    /// Whether this replica is the last leader that it knows of.
    pub(super) was_last_leader: bool,
    /// When the node's timer for this group fires.
    pub(crate) timer: Option<Time>,
}

impl Group {
    /// `newest_state` is the last entry of the newest state on disk.
    pub(crate) fn new(
        (id, instance): (GroupId, u64),
        core: Raft,
        applier: Applier,
        is_in_doubt: bool,
        newest_state: Option<LogIndex>,
        created: (Configuration, Bytes),
    ) -> Self {
        let snapshots = Snapshots::new(newest_state.unwrap_or_default());
        Self {
            id,
            instance,
            standings: Standings::new(core.log().last_index()),
            core,
            applier,
            waiting: Waiting::default(),
            give_up_at: None,
            is_in_doubt,
            was_removed: false,
            hole_repair: None,
            is_stalled_by_hole: false,
            is_replay_blocked: false,
            former: Vec::new(),
            keeps_log_after_recovery: false,
            snapshots,
            trimmed: None,
            progress: BTreeMap::new(),
            unfit: BTreeMap::new(),
            compared: LogIndex::ZERO,
            transfer_for_old_entries_at: Time::ZERO,
            behind: Vec::new(),
            waits_for_turn: false,
            contest: Contest::default(),
            versions: Versions::default(),
            log_syncs: LogSyncs::default(),
            unchecked: Vec::new(),
            queries: RemoteQueries::default(),
            receipts: Receipts::default(),
            remote: BTreeSet::new(),
            failure: None,
            created,
            given: GivenState::default(),
            asked_for_commits: None,
            stretch: 1,
            is_extended: false,
            is_told_of_removal: false,
            was_last_leader: false,
            timer: None,
        }
    }

    pub(crate) fn status(&self) -> GroupStatus {
        let SoftState { role, term, leader } = self.core.soft_state();
        GroupStatus {
            role: if self.is_told_of_removal { RoleKind::Follower } else { role },
            term,
            leader,
            serving: self.core.is_serving() && self.is_current(),
            commit: self.core.commit(),
            applied: self.applier.applied(),
            last: self.core.log().last_index(),
            start: self.core.log().before().index,
            snapshot: self.snapshots.newest,
            in_doubt: self.core.is_in_doubt() || self.is_stalled_by_hole,
            fenced: self.core.fault(),
            removed: self.is_removed(),
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.core.soft_state().role == RoleKind::Leader
    }

    /// When the core needs its next tick, with the extension of an election.
    pub(crate) fn core_deadline(&self) -> Option<Time> {
        let extension = Duration::from_millis(self.contest.extension_millis.into());
        self.core.next_deadline().map(|at| at.after(extension))
    }

    /// When this group needs its next tick. A stretched timeout is checked again at `recheck_at`, because the stretch
    /// may decrease.
    pub(crate) fn next_deadline(&self, recheck_at: Time) -> Option<Time> {
        let retry_at = self.hole_repair.as_ref().and_then(|hole_repair| hole_repair.retry_at);
        let is_idle = self.waits_for_turn || self.is_told_of_removal;
        let is_waiting = is_idle && self.core.soft_state().leader.is_none();
        let of_core = self.core_deadline().filter(|_| !is_waiting);
        let of_core =
            of_core.map(|at| if self.stretch > 1 || self.is_extended { at.min(recheck_at) } else { at });

        // A busy worker has the answers. The group is served anyway when the worker returns.
        let check_at = self.receipts.check_at.filter(|_| self.applier.is_idle());

        let deadlines = [of_core, self.give_up_at, retry_at, check_at, self.snapshots.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    // Decisions of the core.

    /// Carries out what the core has decided. `payloads` are the entries of the message or proposal that it was just
    /// given.
    pub(crate) fn drain(&mut self, host: &mut Host, now: Time, mut payloads: Vec<Entry>) {
        if self.is_in_doubt && !self.core.is_in_doubt() {
            self.is_in_doubt = false;
            host.unpublished.insert(self.id);
            if !self.was_removed {
                tracing::info!(group = %self.id, "a leader has repaired the log");
            }
            host.batch.repaired(self.id);
        }

        let mut successor = None;
        while let Some(effect) = self.core.poll_effect() {
            match effect {
                Effect::Persist(persist) => self.persist(host, persist, &mut payloads),
                Effect::Send { to, mut message } => {
                    self.withhold_acknowledgement(host, &mut message);
                    if matches!(message, Message::TimeoutNow(_)) {
                        successor = Some(to);
                    }
                    host.send(self.id, to, FrameBody::Raft { message, entries: Vec::new() });
                }
                Effect::Commit { .. } => {
                    host.unpublished.insert(self.id);
                    self.end_changes(host);
                }
                Effect::ReadReady { read, index } => self.read_ready(host, read, index),
                Effect::ReadFailed { read, .. } => self.read_failed(host, now, read),
                Effect::RoleChanged(state) => self.role_changed(host, now, state),
                Effect::Truncated { after } => self.truncated(host, after),
                Effect::MembershipActive { .. } => {
                    host.unpublished.insert(self.id);
                    self.watch_members(host, now);
                }
                Effect::MembershipCommitted { .. } => {} // It comes after a `Commit`.
                Effect::TransferAborted { to } => {
                    self.transfer_ended(host, Outcome::Refused(Refusal::NotHandedOver { to }));
                }
                Effect::Withdraw { term } => self.withdraw(host, now, term, successor),
                Effect::NeedSnapshot { peer, .. } => drop(self.snapshots.wanted.insert(peer)),
                Effect::InstallSnapshot { snapshot, .. } if self.was_forgotten_before(snapshot.last) => {
                    self.core.fence(Fault::CommittedEntryReplaced);
                }
                Effect::InstallSnapshot { from, snapshot } => {
                    self.snapshots.offered(from, self.core.hard_state().term, snapshot)
                }
                Effect::Fenced { fault } => {
                    count(&host.counters.fenced_replicas);
                    tracing::error!(group = %self.id, "this replica stops: {fault}");
                    host.unpublished.insert(self.id);
                    self.applier.fenced();
                    self.end_all(host);
                }
            }
        }
    }

    fn persist(&mut self, host: &mut Host, persist: Persist, payloads: &mut Vec<Entry>) {
        if let Some(hard_state) = persist.hard_state {
            host.batch.hard_state(self.id, hard_state);
        }

        match persist.log {
            LogChange::Unchanged => {}
            LogChange::Append { cut, entries: range, content } => {
                if let Some(after) = cut {
                    host.batch.truncate(self.id, after);
                }

                match content {
                    raft_core::Content::Noop => {
                        let id = range.last_id();
                        let kind = EntryKind::Noop;
                        self.append(host, Entry { id, kind, payload: Payload::default() });
                    }
                    raft_core::Content::Membership(membership) => {
                        self.append(host, Entry::of_membership(range.last_id(), &membership));
                    }
                    raft_core::Content::Payloads => {
                        // The core identifies entries only by index and term, so check that the payloads belong to
                        // those entries.
                        payloads.retain(|entry| entry.id.index > range.before().index);
                        let taken = payloads.iter().take_while(|entry| range.contains(entry.id)).count();
                        if taken as u64 != range.len() {
                            tracing::error!(group = %self.id, "the core appends entries without payloads");
                            return self.core.fence(Fault::HostContract);
                        }

                        for entry in payloads.drain(..taken) {
                            self.append(host, entry);
                        }
                    }
                }
            }
            LogChange::Restart { after } => match self.snapshots.take_received(after) {
                Some(state) => {
                    self.log_syncs.snapshot_installed(after.index);
                    self.log_restarted(host, state);
                }
                None => {
                    tracing::error!(group = %self.id, %after, "the core starts the log after an unknown snapshot");
                    return self.core.fence(Fault::HostContract);
                }
            },
        }

        host.owed.push(Owed::Token(self.id, self.instance, persist.token));
        host.unpublished.insert(self.id);
    }

    fn append(&mut self, host: &mut Host, entry: Entry) {
        self.applier.appended(&entry);
        host.append(self.id, entry);
    }

    fn role_changed(&mut self, host: &mut Host, now: Time, state: SoftState) {
        let SoftState { role, term, leader } = state;
        host.unpublished.insert(self.id);
        self.applier.role_changed(state);

        self.behind = Vec::new();
        self.contest = Contest::default();
        self.remote.clear();
        self.standings.newcomers.clear();
        self.standings.freshness.leader_changed();
        self.expire_standings(host, now);

        tracing::info!(group = %self.id, %role, %term, leader = leader.map(tracing::field::display), "role changed");
        for change in host.requests.leader_changed(now, self.id, leader.map(|leader| (leader, term))) {
            host.end(change, Outcome::Unknown(UnknownReason::LeaderChanged));
        }

        self.is_told_of_removal &= leader.is_none();
        if let Some(leader) = leader {
            self.standings.outvoted = 0;
            host.heard_leader(self.id, term, leader);
        }

        if role == RoleKind::Candidate {
            count(&host.counters.elections);
        }
        if role == RoleKind::Leader {
            count(&host.counters.elections_won);
            self.begin_comparing(host, now);
            host.heard_behind(self.id, term, host.id, self.behind.clone());
            host.leads(self.id);
            self.was_last_leader = true;
            self.complete_log_sync_as_leader(host);
        } else {
            host.led.remove(&self.id);

            // A later term usually has a new leader at once. If not, this replica begins to campaign. With a hole it
            // cannot, so no later change of its role would reveal that no one has won.
            let is_campaigning = matches!(role, RoleKind::PreCandidate | RoleKind::Candidate);
            let may_be_leaderless = is_campaigning || self.is_stalled_by_hole && leader.is_none();
            let has_no_successor =
                |(led, node): &(Term, NodeId)| *node == host.id && (*led == term || may_be_leaderless);
            if host.leaders.get(&self.id).is_some_and(has_no_successor) {
                // No successor will announce itself, so tell the peers that the group has no leader.
                host.leader_withdrew(self.id, term, host.id);
                host.announce(self.id);
            }

            if let Some(leader) = leader {
                host.neighbours.add(self.id, leader);
                if std::mem::take(&mut self.was_last_leader) {
                    // Some nodes may not hear the successor.
                    host.announce(self.id);
                }
            }

            self.transfer_ended(host, Outcome::Done(Bytes::new()));
        }
    }

    /// Entries after `after` are gone from this log. Another replica may hold them and commit them later, so the
    /// outcome of the requests that wait for them is unknown.
    fn truncated(&mut self, host: &mut Host, after: LogIndex) {
        self.applier.truncated(after);
        self.log_syncs.truncated(after);
        for ticket in self.waiting.truncated(after) {
            host.end(ticket, Outcome::Unknown(UnknownReason::LeaderChanged));
        }
    }

    /// A leader, perhaps this one, has appended the first entry of a membership change.
    pub(crate) fn change_begun(&mut self, host: &mut Host, first: LogId, ticket: Ticket) {
        self.waiting.add_change(first, ticket);
        self.end_changes(host); // The entry may be committed here already.
    }

    /// Answers the membership changes whose outcome is now committed. A joint membership is only the first half of a
    /// change, so the request waits for the final membership.
    fn end_changes(&mut self, host: &mut Host) {
        if !self.waiting.has_changes() {
            return;
        }

        let core = &self.core;
        let commit = self.core.commit();
        let is_replaced =
            |first: LogId| first.index <= commit && core.log().term_at(first.index) != Some(first.term);
        let is_done = |first: LogId| {
            core.memberships_between(first.index.prev(), commit).iter().any(|(_, at)| !at.is_joint())
        };

        for ticket in self.waiting.ended_changes(is_replaced) {
            host.end(ticket, Outcome::Unknown(UnknownReason::LeaderChanged));
        }
        for ticket in self.waiting.ended_changes(is_done) {
            host.end(ticket, Outcome::Done(Bytes::new()));
        }
    }

    fn transfer_ended(&mut self, host: &mut Host, outcome: Outcome) {
        if let Some(ticket) = self.waiting.take_transfer() {
            host.end(ticket, outcome);
        }
    }

    fn read_ready(&mut self, host: &mut Host, read: ReadId, index: LogIndex) {
        self.queries.confirm(read, index);

        let Some(ticket) = host.requests.ticket_of_read(read) else { return }; // Its time ran out.
        host.requests.query_mut(ticket).into_iter().for_each(|query| query.is_confirmed = true);

        if let Some(response) = host.requests.refusal(ticket).cloned() {
            host.end(ticket, Outcome::Done(response));
        } else if index <= self.applier.applied() {
            self.answer_query(host, ticket);
        } else {
            self.waiting.add_read(index, ticket);
        }
    }

    pub(crate) fn read_failed(&mut self, host: &mut Host, now: Time, read: ReadId) {
        self.return_query(host, read);

        match host.requests.ticket_of_read(read) {
            Some(ticket) if host.requests.refusal(ticket).is_some() => {
                let leader = self.core.soft_state().leader;
                host.end(ticket, Outcome::Refused(Refusal::NotLeader { leader }));
            }
            _ => host.requests.read_failed(now, read),
        }
    }

    /// Answers a query from the state as it is now, unless its time has run out. While the state is loaded, the query
    /// waits.
    pub(crate) fn answer_query(&mut self, host: &mut Host, ticket: Ticket) {
        if let Some(query) = host.requests.query_mut(ticket) {
            match self.applier.query(&query.query) {
                Some(answer) => host.end(ticket, Outcome::Done(answer)),
                None if self.applier.panic().is_some() => {
                    host.end(ticket, Outcome::Refused(Refusal::Fenced(self.id)))
                }
                None => {
                    query.is_confirmed = true;
                    self.waiting.add_read(LogIndex::ZERO, ticket);
                }
            }
        }
    }

    /// Ends the requests that need this replica, because it is fenced, closed or removed.
    pub(crate) fn end_all(&mut self, host: &mut Host) {
        let is_fenced = self.core.fault().is_some();

        for ticket in host.requests.tickets_of(self.id) {
            // A remote request follows a group that moves away. A command that may have fenced the replica ends here.
            if let Some(command) = host.requests.command_mut(ticket)
                && (command.is_query() || command.is_remote && !is_fenced)
            {
                command.take_back();
                continue;
            }

            let Some(pending) = host.requests.take(ticket) else { continue };
            let outcome = pending.abandoned(Refusal::Fenced(self.id), UnknownReason::Fenced(self.id));
            host.answer(ticket, outcome);
        }
        self.waiting = Waiting::default();
        self.queries = RemoteQueries::default();
    }

    /// A leader that steps down keeps its proposals waiting, because the next leader nearly always commits them.
    /// Without a leader for as long as `limit`, they end as unknown.
    pub(crate) fn give_up_without_leader(&mut self, host: &mut Host, now: Time, limit: Duration) {
        let is_waiting = self.waiting.has_proposals() && self.core.soft_state().leader.is_none();
        self.give_up_at = is_waiting.then(|| self.give_up_at.unwrap_or_else(|| now.after(limit)));

        if self.give_up_at.take_if(|at| *at <= now).is_some() {
            for ticket in self.waiting.take_proposals() {
                host.end(ticket, Outcome::Unknown(UnknownReason::LeaderChanged));
            }
        }
    }

    // Reading the log.

    /// Fences the group, because this replica can neither apply nor replicate without its log. Another replica can take
    /// over.
    pub(crate) fn unreadable(&mut self, host: &mut Host, now: Time, error: &ReadError) {
        tracing::error!(group = %self.id, %error, "cannot read the log");
        self.failure.get_or_insert_with(|| format!("cannot read the log: {error}"));
        self.core.fence(Fault::UnreadableLog);
        self.drain(host, now, Vec::new());
    }

    /// Requests a read of entries that are not in memory: for `follower`, or for the state machine here if that is
    /// `None`.
    pub(crate) fn request_read(
        &self,
        host: &mut Host,
        wal: &Wal,
        follower: Option<NodeId>,
        range: TermRuns,
        max_bytes: u64,
    ) {
        let reader = wal.reader(self.id).expect("an open group has a log");
        let is_led_elsewhere = self.core.soft_state().leader.is_some_and(|leader| leader != host.id);

        host.reads.request(
            LogRead::new(self.purpose(follower), reader, range, max_bytes).led_elsewhere(is_led_elsewhere),
        );
    }

    /// Requests a read of entries that the node `to` has lost, or that this node has lost if `to` is `None`. The read
    /// stops at the end of the log.
    pub(crate) fn read_for_repair(
        &mut self,
        host: &mut Host,
        now: Time,
        wal: &Wal,
        to: Option<NodeId>,
        mut range: TermRuns,
    ) {
        range.truncate(self.core.log().last_index());
        let start = self.core.log().before();
        if let Some(to) = to.filter(|_| range.before().index < start.index) {
            // Without a state, the other node asks again.
            let Some(terms) = self.state_for_dropped(now).map(TermRuns::empty) else { return };
            return host.send(self.id, to, FrameBody::EntriesReply { terms, entries: Vec::new() });
        }

        let reader = wal.reader(self.id).expect("an open group has a log");
        let purpose = Purpose { is_repair: true, ..self.purpose(to) };
        host.reads.request(LogRead::new(purpose, reader, range, REPAIR_READ_BYTES));
    }

    pub(crate) fn purpose(&self, follower: Option<NodeId>) -> Purpose {
        Purpose { follower, is_repair: false, group: self.id, instance: self.instance }
    }
}

pub(crate) fn payload_bytes(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.payload.len() as u64).sum()
}
