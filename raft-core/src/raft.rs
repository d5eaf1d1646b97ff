//! One replica: its state, its inputs, and the queue of its effects.
//!
//! This file has the inputs that concern every role, and what the roles share. The rules of Raft are in the folder
//! `raft/`:
//!
//! | file | what it decides |
//! |---|---|
//! | `term.rs` | which messages take this replica into a later term |
//! | `election.rs` | when to campaign, and who gets this replica's vote |
//! | `lead.rs`, `follow.rs` | what to append, what to acknowledge, what is committed |
//! | `reads.rs` | when a linearizable read may be served |
//! | `reconfigure.rs` | who votes, and who receives entries |
//! | `snapshot.rs` | when a follower needs a snapshot, and what the log may drop |
//! | `transfer.rs` | who leads next, when the leader wants to stop |
//! | `sleep.rs` | when an idle group stops its heartbeats |
//! | `doubt.rs` | what a replica may do whose disk lost the end of its log |

mod doubt;
mod election;
mod follow;
mod inspect;
pub(crate) mod lead;
pub(crate) mod reads;
pub(crate) mod reconfigure;
mod sleep;
pub(crate) mod snapshot;
mod term;
pub(crate) mod transfer;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::doubt::Doubt;
use crate::durability::Durability;
use crate::effect::{Content, Effect, Fault, HardState, LogChange, Persist, PersistToken, SoftState};
use crate::election_timer::ElectionTimer;
use crate::health::{Candidacy, NodeReports, StorageHealth};
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Term, Time};
use crate::membership::Membership;
use crate::message::{Message, Snapshot};
use crate::options::Options;
use crate::rng::Rng;
use crate::role::{Follower, Role};
use crate::runs::TermRuns;
use crate::stack::MembershipStack;

/// What a replica finds on its disk when it starts. The default is an empty disk.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Restored {
    /// The latest term and vote.
    pub hard_state: HardState,
    /// The log up to the last entry that can be read. All of it must be durable.
    ///
    /// If a durable snapshot ends with an entry that the log does not hold, the log is obsolete: drop it, and pass
    /// [`TermRuns::empty`] of that entry.
    pub log: TermRuns,
    /// The memberships in that log, each with the index of its entry, in order.
    ///
    /// An index that is out of order or not in the log fences the group: a replica that counts the wrong voters could
    /// help to elect a second leader.
    pub memberships: Vec<(LogIndex, Membership)>,
    /// Entries up to this index, inclusive, are known to be committed, for example because a snapshot includes them.
    ///
    /// Zero is always correct: the replica learns the commit index from its leader. The index may lie beyond the log: a
    /// leader commits what a majority holds, perhaps before its own disk has it.
    ///
    /// No [`Effect::Commit`] repeats this index: apply up to [`Raft::commit`] when you start.
    pub committed: LogIndex,
    /// The last entry that this replica may have acknowledged, if the end of the log can no longer be read. `None` if
    /// the log is complete.
    pub doubt: Option<LogId>,
}

/// Explains why a request that only a leader takes was refused.
fn not_leading(leader: Option<NodeId>, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
    match leader {
        Some(node) => write!(f, "this replica does not lead; ask node {node}"),
        None => f.write_str("this replica does not lead and knows no leader; try again soon"),
    }
}

/// One replica of one group.
///
/// After each input, drain [`Raft::poll_effect`]. On a leader, also call [`Raft::poll_append`] for every peer that has
/// room. The crate's documentation lists what the host must guarantee.
#[derive(Clone, Debug)]
pub struct Raft {
    me: ReplicaId,
    options: Arc<Options>,
    timer: ElectionTimer,
    /// The latest membership in the log is in force, committed or not.
    memberships: MembershipStack,
    /// Standing learners: they are in no membership, and receive entries whenever this replica leads.
    learners: BTreeMap<NodeId, ReplicaId>,
    /// Changed by `set_hard_state` only, which also asks the host to write it.
    hard_state: HardState,
    log: TermRuns,
    commit: LogIndex,
    role: Role,
    durability: Durability,
    doubt: Option<Box<Doubt>>,
    /// The snapshot that the host is installing.
    installing: Option<Box<Snapshot>>,
    nodes: NodeReports,
    storage: StorageHealth,
    candidacy: Candidacy,
    /// The number of the latest pre-vote or forwarded read. The answer repeats it, so late answers can be told apart.
    /// The first number is random, so that answers to an earlier life of this replica do not fit either.
    last_request: u64,
    effects: VecDeque<Effect>,
    fault: Option<Fault>,
}

impl Raft {
    /// Opens a replica.
    ///
    /// `membership` is the one in force at the start of the log: that of the snapshot before the log or, if the log
    /// starts at zero, the one with which the group was founded. In a new group, the first replica of that list
    /// campaigns at once.
    ///
    /// A replica that joins later passes [`Membership::none`], and learns the members from the log. If you can, take no
    /// snapshot at an index where [`Raft::membership_at`] has no voters. A follower that installs one keeps the membership
    /// that it began with, so one that joined later knows no voters until it gets the entry that names them.
    ///
    /// `seed` must differ between replicas, or they campaign at the same time. It must also differ each time a replica
    /// starts, or it may take a late answer to its earlier life for a new one.
    ///
    /// Call [`Options::validate`] once, where you read the options: this function does not check them.
    pub fn new(
        me: ReplicaId,
        membership: impl Into<Membership>,
        options: impl Into<Arc<Options>>,
        restored: Restored,
        seed: u64,
        now: Time,
    ) -> Self {
        let options = options.into();
        let mut rng = Rng::new(seed);
        let Restored { hard_state, log, memberships, committed, doubt } = restored;
        let (before, last) = (log.before().index, log.last_id());
        // A crash may leave a snapshot of a later term than the hard state: the snapshot was written first. This
        // replica has not voted in that term.
        let hard_state = match hard_state {
            earlier if earlier.term < last.term => HardState { term: last.term, vote: None },
            current => current,
        };
        let is_fresh = hard_state == HardState::default() && log.is_empty() && before == LogIndex::ZERO;
        let last_request = rng.next() >> 1;
        let mut stack = MembershipStack::new(membership.into(), before);
        let mut in_log = memberships.into_iter();
        let are_sound =
            in_log.all(|(index, membership)| index <= last.index && stack.push(index, membership));
        let fault = (!are_sound).then_some(Fault::HostContract);
        let voters = stack.latest().voters();
        let is_first = is_fresh && voters.first() == Some(me.node) || voters.voters() == [me];
        let mut timer = ElectionTimer::new(rng);
        let campaign_at = if is_first { now } else { timer.follower_deadline(now, &options) };
        Self {
            me,
            timer,
            memberships: stack,
            learners: BTreeMap::new(),
            hard_state,
            durability: Durability::recovered(last.index),
            commit: before.max(committed.min(last.index)),
            log,
            role: Role::Follower(Follower::new(None, campaign_at)),
            doubt: doubt.filter(|extent| *extent > last).map(|extent| Box::new(Doubt::new(last, extent))),
            installing: None,
            nodes: NodeReports::default(),
            storage: StorageHealth::Good,
            candidacy: Candidacy::Allowed,
            last_request,
            effects: fault.map(|fault| Effect::Fenced { fault }).into_iter().collect(),
            fault,
            options,
        }
    }

    /// Handles a message of another replica.
    ///
    /// The host must have authenticated `from`, both the node and its disk. It must keep the payloads that came with
    /// the message until the effects are drained. No message can cause a panic.
    pub fn receive(&mut self, now: Time, from: ReplicaId, message: Message) {
        if self.fault.is_some() || from.node == self.me.node {
            return;
        }
        self.wake_for(now, from, &message);
        if !self.settle_term(now, from, &message) {
            return;
        }
        match message {
            Message::PreVote(m) => self.on_pre_vote(now, from, m),
            Message::PreVoteReply(m) => self.on_pre_vote_reply(now, from, m),
            Message::Vote(m) => self.on_vote(now, from, m),
            Message::VoteReply(m) => self.on_vote_reply(now, from, m),
            Message::Append(m) => self.on_append(now, from, m),
            Message::AppendReply(m) => self.on_append_reply(now, from, m),
            Message::ReadIndex(m) => self.on_read_index(from, m),
            Message::ReadIndexReply(m) => self.on_read_index_reply(from, m),
            Message::Snapshot(m) => self.on_snapshot(now, from, m),
            Message::TimeoutNow(m) => self.on_timeout_now(now, from, m),
            Message::Sleep(m) => self.on_sleep(now, from, m),
            Message::SleepReply(m) => self.on_sleep_reply(now, from, m),
            Message::Wake(_) => {} // `wake_for` has done it.
            Message::Doubt(m) => self.on_doubt(now, from, m),
            Message::DoubtReply(m) => self.on_doubt_reply(from, m),
        }
    }

    /// Tells the time. Call this when [`Raft::next_deadline`] has come; an earlier or later call is harmless.
    pub fn tick(&mut self, now: Time) {
        if self.fault.is_some() || self.next_deadline().is_none_or(|at| now < at) {
            return;
        }
        if self.read_deadline().is_some_and(|at| now >= at) {
            self.retry_reads(now);
        }
        if self.role_deadline().is_none_or(|at| now < at) {
            return;
        }
        match &self.role {
            Role::Leader(_) => self.on_heartbeat_time(now),
            _ if self.doubt.is_some() => self.ask_about_doubt(now),
            _ => self.start_pre_vote(now),
        }
    }

    /// When to call [`Raft::tick`] next. `None` while this replica waits for nothing, for example while it sleeps.
    pub fn next_deadline(&self) -> Option<Time> {
        if self.fault.is_some() {
            return None;
        }
        let role = self.role_deadline();
        role.into_iter().chain(self.read_deadline()).min()
    }

    fn role_deadline(&self) -> Option<Time> {
        match &self.role {
            Role::Leader(leader) if leader.sleep.is_asleep() => None,
            Role::Leader(leader) => Some(leader.heartbeat_at),
            _ if !self.is_voter() => None,
            Role::Follower(follower) if follower.is_asleep => None,
            Role::Follower(follower) if follower.leader().is_some() => {
                Some(self.timer.stretched(follower.campaign_at).after(self.timer.extension()))
            }
            Role::Follower(follower) => Some(self.timer.stretched(follower.campaign_at)),
            Role::PreCandidate(pre) => Some(self.timer.stretched(pre.retry_at)),
            Role::Candidate(candidate) => Some(self.timer.stretched(candidate.retry_at)),
        }
    }

    /// Multiplies the election timeout by `factor`, because the host has measured that other replicas respond slowly. The
    /// default is 1, and 0 counts as 1. Safety does not depend on it.
    ///
    /// It also applies to the timeout that is running, so ask [`Raft::next_deadline`] again. It does not delay the campaign
    /// after [`Raft::peer_unreachable`]. A leader sends fewer heartbeats, but at least two in each configured election
    /// timeout, so its followers may have other factors.
    pub fn stretch_timeouts(&mut self, factor: u8) {
        self.timer.set_stretch(factor);
    }

    /// Lets a leader and its followers wait `extension` longer for each other, because their messages are queued behind a large
    /// transfer. The default is zero, and the maximum is about 11 minutes. Safety does not depend on the extension.
    ///
    /// The extension also applies to the timeout that is running, so ask [`Raft::next_deadline`] again. The extension delays
    /// neither an election that has begun nor the campaign after [`Raft::peer_unreachable`].
    pub fn extend_timeouts(&mut self, extension: Duration) {
        self.timer.set_extension(extension);
    }

    /// Reports that a write is durable, and every write before it. Call this after an fsync that covers them has
    /// returned.
    ///
    /// Repeated and late reports are harmless. A token that this replica never issued fences the group.
    pub fn persisted(&mut self, now: Time, token: PersistToken) {
        if self.fault.is_some() {
            return;
        }
        let before = self.durability.durable();
        if !self.durability.report(token) {
            return self.broken(Fault::HostContract);
        }
        if self.doubt.is_some() {
            self.settle_doubt();
        }
        while let Some((to, message)) = self.durability.release() {
            self.effects.push_back(Effect::Send { to, message });
        }
        match &self.role {
            Role::Candidate(_) => self.count_votes(now),
            Role::Follower(_) if self.durability.durable() > before => self.reply_matched(),
            Role::Leader(_) if self.durability.durable() > self.commit => self.advance_commit(now),
            _ => {}
        }
    }

    /// Reports that the connection to a node was lost, or that the node is down.
    ///
    /// If that node leads, this replica campaigns soon, instead of after a full election timeout. If this replica
    /// leads, it assumes that appends in flight to that node are lost, and sends them again.
    pub fn peer_unreachable(&mut self, now: Time, node: NodeId) {
        if self.fault.is_some() {
            return;
        }
        let before = self.soft_state();
        match &mut self.role {
            Role::Follower(follower) if follower.leader().is_some_and(|leader| leader.node == node) => {
                follower.heard = None;
                follower.is_asleep = false;
                follower.campaign_at = self.timer.suspicion_deadline(now, &self.options);
                let reads = follower.reads.take();
                self.fail_forwarded_reads(reads);
                self.announce(before);
            }
            Role::Leader(leader) => {
                if let Some(progress) = leader.peers.get_mut(&node) {
                    progress.probe_again();
                    self.wake_leader();
                }
            }
            _ => {}
        }
    }

    /// Stops this replica because the host found a fault, for example a log that it cannot read.
    ///
    /// Earlier decisions stand; the replica makes no further ones.
    pub fn fence(&mut self, fault: Fault) {
        if self.fault.is_none() {
            self.broken(fault);
        }
    }

    /// Takes the next effect, in order. `None` until the next input.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        if self.effects.is_empty() && self.is_asleep() {
            self.effects.shrink_to_fit();
            self.durability.shrink();
        }
        self.effects.pop_front()
    }

    /// This replica's node and disk.
    pub fn me(&self) -> ReplicaId {
        self.me
    }

    /// The current term, and the vote in it. Perhaps not durable yet.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The role, the term and the known leader.
    pub fn soft_state(&self) -> SoftState {
        let leader = match &self.role {
            Role::Leader(_) => Some(self.me.node),
            Role::Follower(follower) => follower.leader().map(|leader| leader.node),
            _ => None,
        };
        SoftState { role: self.role.kind(), term: self.hard_state.term, leader }
    }

    /// The last entry that this replica knows to be committed, inclusive.
    pub fn commit(&self) -> LogIndex {
        self.commit
    }

    /// The terms of all entries in the log, durable or not.
    pub fn log(&self) -> &TermRuns {
        &self.log
    }

    /// The last entry that is durable on this replica, inclusive.
    pub fn durable(&self) -> LogIndex {
        self.durability.durable()
    }

    /// The membership in force: the latest in the log, committed or not.
    pub fn membership(&self) -> &Membership {
        self.memberships.latest()
    }

    /// The index of the entry that holds [`Raft::membership`], or the start of the log if no entry there holds one.
    pub fn membership_index(&self) -> LogIndex {
        self.memberships.latest_index()
    }

    /// The membership that was in force at `index`. `None` if `index` lies before the start of the log.
    pub fn membership_at(&self, index: LogIndex) -> Option<&Membership> {
        self.memberships.at(index)
    }

    /// The memberships in the entries `(after, last]`, each with its index, in order.
    pub fn memberships_between(&self, after: LogIndex, last: LogIndex) -> &[(LogIndex, Membership)] {
        self.memberships.between(after, last)
    }

    /// Whether the end of the log was lost ([`Restored::doubt`]) and no leader has replaced it yet.
    pub fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    /// Whether this replica has agreed with the group to send no heartbeats, or to expect none.
    pub fn is_asleep(&self) -> bool {
        match &self.role {
            Role::Leader(leader) => leader.sleep.is_asleep(),
            Role::Follower(follower) => follower.is_asleep,
            _ => false,
        }
    }

    /// The node to which this leader is transferring leadership.
    pub fn transferring_to(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(leader) => leader.transfer.map(|transfer| transfer.to.node),
            _ => None,
        }
    }

    /// Whether this replica leads and has committed an entry of its own term. Before that, a leader does not know which
    /// earlier entries are committed (Raft §8), so it must not serve requests.
    pub fn is_serving(&self) -> bool {
        self.fault.is_none() && matches!(&self.role, Role::Leader(leader) if self.commit >= leader.opened)
    }

    /// The nodes to which this leader sends entries, sorted. Empty on every other role.
    pub fn peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        let peers = match &self.role {
            Role::Leader(leader) => Some(leader.peers.keys().copied()),
            _ => None,
        };
        peers.into_iter().flatten()
    }

    /// On a leader, the last entry that this peer has acknowledged, inclusive.
    pub fn matched(&self, node: NodeId) -> Option<LogIndex> {
        match &self.role {
            Role::Leader(leader) => leader.peers.get(&node).map(|progress| progress.matched),
            _ => None,
        }
    }

    /// Whether this leader does not know yet where its log agrees with the log of this peer. The entries of such a probe are often
    /// sent twice, so on a slow link, let [`Raft::poll_append`] read no large entries for a probe.
    pub fn is_probing(&self, node: NodeId) -> bool {
        match &self.role {
            Role::Leader(leader) => leader.peers.get(&node).is_some_and(|progress| progress.is_probing()),
            _ => false,
        }
    }

    /// On a leader, when this peer last answered in this term, or when it became a peer. Or, if that is later, until when
    /// [`Raft::node_liveness`] reported it as live. `None` on other replicas, and for a node that is no peer.
    pub fn heard(&self, node: NodeId) -> Option<Time> {
        match &self.role {
            Role::Leader(leader) => leader.peers.get(&node).map(|progress| progress.heard),
            _ => None,
        }
    }

    /// Why the group is fenced on this replica. `None` while it works.
    pub fn fault(&self) -> Option<Fault> {
        self.fault
    }

    // Shared by all roles.

    fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    /// The election timeout, with the present stretch.
    fn election_timeout(&self) -> Duration {
        self.options.election_timeout.saturating_mul(self.timer.stretch())
    }

    /// How long a leader and a follower wait for a message from each other.
    fn contact_timeout(&self) -> Duration {
        self.election_timeout().saturating_add(self.timer.extension())
    }

    /// The heartbeat interval, with the present stretch.
    fn heartbeat_interval(&self) -> Duration {
        let Options { heartbeat_interval, election_timeout, .. } = *self.options;
        heartbeat_interval
            .saturating_mul(self.timer.stretch())
            .min(heartbeat_interval.max(election_timeout / 2))
    }

    fn is_voter(&self) -> bool {
        self.memberships.latest().is_voter(self.me)
    }

    /// A number for a request whose answer must not be taken for that to an earlier one.
    fn next_request(&mut self) -> u64 {
        self.last_request = self.last_request.wrapping_add(1);
        self.last_request
    }

    /// Asks the host to change the log.
    ///
    /// If the last effect appends the entries right before these, and the host has not seen it yet, both become one
    /// write.
    fn push_log_change(&mut self, log: LogChange) {
        self.durability.forget_doubt_replies();
        let (term, last) = (self.hard_state.term, self.log.last_index());
        if let Some(Effect::Persist(Persist { token, hard_state: None, log: earlier })) =
            self.effects.back_mut()
            && let LogChange::Append { entries: grown, content: Content::Payloads, .. } = earlier
            && let LogChange::Append { cut: None, entries, content: Content::Payloads } = &log
            && token.term == term
            && grown.last_id() == entries.before()
        {
            grown.extend(entries);
            *token = self.durability.grow_last(term, last);
            return;
        }
        let token = self.durability.issue(term, last, false);
        self.push(Effect::Persist(Persist { token, hard_state: None, log }));
    }

    /// Sends a message, once the current term and vote are on disk. Nearly always they are.
    fn send(&mut self, to: NodeId, message: Message) {
        // These two claim nothing that a crash could undo.
        let is_free = matches!(message, Message::ReadIndex(_) | Message::ReadIndexReply(_));
        if is_free || self.durability.hard_state_is_durable() {
            self.effects.push_back(Effect::Send { to, message });
        } else {
            self.durability.hold(to, message);
        }
    }

    fn set_hard_state(&mut self, hard_state: HardState) {
        debug_assert!(hard_state.term >= self.hard_state.term, "terms never fall");
        if hard_state == self.hard_state {
            return;
        }
        if hard_state.term > self.hard_state.term {
            self.durability.forget_held();
        }
        self.hard_state = hard_state;
        let token = self.durability.issue(hard_state.term, self.log.last_index(), true);
        self.push(Effect::Persist(Persist {
            token,
            hard_state: Some(hard_state),
            log: LogChange::Unchanged,
        }));
    }

    /// Becomes a follower in `term`, which is the current term or a later one. `leader` is `None` while no leader of
    /// that term is known.
    fn become_follower(&mut self, now: Time, term: Term, leader: Option<ReplicaId>) {
        let before = self.soft_state();
        if term > self.hard_state.term {
            self.set_hard_state(HardState { term, vote: None });
        }
        self.leave_role();
        if leader.is_some() {
            self.timer.leader_found();
        }
        let campaign_at = self.timer.follower_deadline(now, &self.options);
        let heard = leader.map(|leader| (leader, now));
        self.role = Role::Follower(Follower::new(heard, campaign_at));
        self.announce(before);
    }

    /// Tells the host if role, term or leader have changed since `before`.
    fn announce(&mut self, before: SoftState) {
        let state = self.soft_state();
        if state != before {
            self.push(Effect::RoleChanged(state));
        }
    }

    fn set_commit(&mut self, index: LogIndex) {
        if index > self.commit {
            let before = core::mem::replace(&mut self.commit, index);
            self.push(Effect::Commit { index });
            for at in 0..self.memberships.between(before, index).len() {
                let (index, _) = self.memberships.between(before, index)[at];
                self.push(Effect::MembershipCommitted { index });
            }
        }
    }

    /// Ends what depends on the current role: its vote requests, its reads, and the sleep of followers that rely on it.
    fn leave_role(&mut self) {
        if matches!(self.role, Role::Candidate(_)) {
            self.durability.forget_votes();
        }
        self.fail_all_reads();
        self.withdraw();
    }

    /// Fences the group: earlier decisions stand, and this replica makes no further ones.
    fn broken(&mut self, fault: Fault) {
        let before = self.soft_state();
        self.leave_role();
        self.role = Role::Follower(Follower::new(None, Time::ZERO));
        self.fault = Some(fault);
        self.announce(before);
        self.push(Effect::Fenced { fault });
    }
}

#[cfg(all(test, target_pointer_width = "64"))]
mod tests {
    use super::Raft;

    /// An idle follower takes 512 bytes: this, and what its host reports about two other nodes.
    #[test]
    fn a_replica_itself_takes_less_than_450_bytes() {
        assert!(size_of::<Raft>() < 450, "{} bytes", size_of::<Raft>());
    }
}
