//! Sleep: a group with nothing to do stops its heartbeats and its election timers.
//!
//! A node may hold thousands of groups, most of them idle. If each sent heartbeats, a node would be busy with them
//! alone. So a group sleeps once its log is committed and durable on every live replica:
//!
//! 1. In place of a heartbeat, the leader asks its peers to sleep at exactly that log.
//! 2. A follower that agrees stops its election timer. From then on it relies on its host, which watches the leader's
//!    *node* with one heartbeat for all groups.
//! 3. When all peers on live nodes have agreed, the leader stops its heartbeats too. Dead nodes do not keep a group
//!    awake.
//!
//! A proposal, a read or a message wakes the group, and so does a report that a node fell silent, came back or
//! restarted. A leader that steps down while followers may be asleep asks its host to tell them ([`Effect::Withdraw`]).
//! So no follower sleeps on without a leader: its leader sleeps too, or sends heartbeats again, or is reported as
//! silent, restarted or withdrawn.
//!
//! Reports about nodes only prevent campaigns and step-downs. They never count towards a commit or a read.

use alloc::vec::Vec;
use core::time::Duration;

use crate::effect::Effect;
use crate::health::{Liveness, StorageHealth};
use crate::id::{LogIndex, NodeId, ReplicaId, Term, Time};
use crate::message::{AppendOutcome, AppendRequest, Message, SleepReply, SleepRequest, Wake};
use crate::progress::Progress;
use crate::raft::Raft;
use crate::role::{Leader, Role};

impl Raft {
    /// Reports whether another node answers heartbeats.
    ///
    /// Call this for every group with a member or learner on that node: when the answer changes, and when the node
    /// joins the group. A group sleeps only if its host has reported on all its nodes. [`Liveness::Silent`] includes
    /// what [`Raft::peer_unreachable`] does.
    pub fn node_liveness(&mut self, now: Time, node: NodeId, liveness: Liveness) {
        if self.fault().is_some() || node == self.me.node {
            return;
        }
        let before = self.nodes.liveness(node);
        if before == Some(liveness) {
            return;
        }
        if before.is_some() || self.concerns(node) {
            self.nodes.set_liveness(node, liveness);
        }
        let has_restarted = matches!((before, liveness), (Some(Liveness::Live(_)), Liveness::Live(_)));
        if has_restarted || liveness == Liveness::Silent {
            self.peer_unreachable(now, node);
        }
        if let (Some(Liveness::Live(_)), Role::Leader(leader)) = (before, &mut self.role)
            && leader.sleep.is_rested()
            && let Some(peer) = leader.peers.get_mut(&node)
        {
            // The host heard it until now. An awake leader counts answers only, so it steps down in time.
            peer.heard = now;
        }
        if self.concerns(node) {
            self.wake_leader();
        }

        // A standing learner may know no membership, and then has kept no earlier report about its leader's node.
        let may_have_been_silent = before == Some(Liveness::Silent) || !self.concerns(node);
        if liveness != Liveness::Silent && may_have_been_silent {
            self.look_for_leader(node);
        }
    }

    /// Reports that `node` no longer leads this group in `term`, as its host has said ([`Effect::Withdraw`]).
    pub fn leader_withdrew(&mut self, now: Time, node: NodeId, term: Term) {
        if self.fault().is_some() || term < self.hard_state.term {
            return;
        }
        self.nodes.leader_withdrew(term);
        if term > self.hard_state.term {
            return self.become_follower(now, term, None);
        }
        if let Role::Follower(follower) = &self.role
            && follower.leader().is_some_and(|leader| leader.node == node)
        {
            self.peer_unreachable(now, node);
        }
    }

    /// Whether a member or a standing learner is on this node.
    pub(super) fn concerns(&self, node: NodeId) -> bool {
        self.learners.contains_key(&node) || self.membership().has_node(node)
    }

    // The leader's side.

    /// Whether a peer was heard within `timeout`. While the leader slept, no peer had a reason to speak: for that time,
    /// the host's report counts instead.
    pub(super) fn is_present(&self, leader: &Leader, peer: &Progress, now: Time, timeout: Duration) -> bool {
        let silent_since = match self.nodes.liveness(peer.replica.node) {
            Some(Liveness::Live(_)) if leader.sleep.is_rested() => return true,
            Some(Liveness::Silent) => peer.heard,
            _ => leader.sleep.silent_since(peer.heard),
        };
        now.since(silent_since) <= timeout
    }

    /// Asks the peers to sleep, if there is nothing to do. Returns `false` if heartbeats must go on.
    pub(super) fn ask_to_sleep(&mut self) -> bool {
        let is_awake = matches!(&self.role, Role::Leader(leader) if leader.sleep.is_awake());
        // Slow peers need more than one heartbeat interval to agree. If each request ended then, the group would never sleep.
        let repeats = self.timer.stretch() > 1;
        if !(is_awake || repeats) || !self.may_sleep() {
            if let Role::Leader(leader) = &mut self.role {
                leader.wake_up(); // If it asked at the last heartbeat, not all peers have agreed.
            }
            return false;
        }
        let last = self.log.last_id();
        let peers = self.live_peers();
        let Role::Leader(leader) = &mut self.role else { return false };
        if !leader.sleep.is_asking_for(last) {
            leader.sleep.ask(last);
        }
        let request = SleepRequest { term: self.hard_state.term, last, round: leader.round };
        for node in peers {
            self.send(node, Message::Sleep(request));
        }
        self.try_to_sleep();
        true
    }

    /// The peers that must agree before the leader sleeps.
    fn live_peers(&self) -> Vec<NodeId> {
        self.peers().filter(|node| self.nodes.is_live(*node)).collect()
    }

    /// Whether this leader has nothing to do for any live peer.
    fn may_sleep(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let last = self.log.last_index();
        let is_settled =
            self.commit == last && self.durability.durable() == last && !self.membership().is_joint();
        let is_busy = !leader.reads.is_empty() || leader.transfer.is_some();
        if !self.is_serving() || !is_settled || is_busy || self.storage != StorageHealth::Good {
            return false;
        }
        let is_complete = |p: &Progress| {
            p.is_replicating() && p.matched == last && p.commit_told == last && !p.is_departing()
        };
        let is_content = |p: &Progress| match self.nodes.liveness(p.replica.node) {
            Some(Liveness::Live(_)) => is_complete(p),
            Some(Liveness::Silent) => true,
            None => false,
        };
        let (me, is_live) = (self.me, |voter: ReplicaId| self.nodes.is_live(voter.node));
        leader.peers.values().all(is_content) && self.membership().is_quorum(|v| v == me || is_live(v))
    }

    pub(super) fn on_sleep_reply(&mut self, now: Time, from: ReplicaId, m: SleepReply) {
        let Role::Leader(leader) = &mut self.role else { return };
        let round = m.round.min(leader.round);
        // Only an answer to the latest request counts. A follower that answered an earlier one may have restarted
        // since, and may not know the commit index any more.
        let is_current = round == leader.round && leader.sleep.is_asking_for(m.last);
        let Some(progress) = leader.peer_mut(from) else { return };
        progress.answered(now, round);
        if is_current && m.asleep {
            leader.sleep.agree(from.node);
        } else if is_current {
            // The follower may not know the latest commit index: send it before the next request to sleep.
            progress.commit_told = LogIndex::ZERO;
            leader.wake_up();
        }
        self.try_to_sleep();
        self.confirm_reads();
    }

    /// Stops the heartbeats, if all live peers have agreed and there still is nothing to do.
    fn try_to_sleep(&mut self) {
        let peers = self.live_peers();
        let Role::Leader(leader) = &self.role else { return };
        let is_agreed = leader.sleep.have_agreed(&peers) && self.may_sleep();
        if let Role::Leader(leader) = &mut self.role
            && is_agreed
        {
            leader.sleep.fall_asleep();
        }
    }

    /// Makes a sleeping leader send heartbeats again, from the next tick on, which is due at once.
    pub(super) fn wake_leader(&mut self) {
        if let Role::Leader(leader) = &mut self.role
            && leader.wake_up()
        {
            leader.heartbeat_at = Time::ZERO;
        }
    }

    /// The leader steps down: followers that sleep must hear of it.
    pub(super) fn withdraw(&mut self) {
        if let Role::Leader(leader) = &mut self.role
            && leader.sleep.withdraw()
        {
            // The replica may be in a later term already. Its log still ends in the term in which it led.
            let term = self.log.last_id().term;
            self.push(Effect::Withdraw { term });
        }
    }

    // The follower's side.

    pub(super) fn on_sleep(&mut self, now: Time, from: ReplicaId, m: SleepRequest) {
        if self.is_from_earlier_round(from, m.round) || !self.follow_sender(now, from, m.round) {
            return;
        }
        let last = self.log.last_id();
        let is_equal = last == m.last && self.commit == last.index && self.durability.durable() == last.index;
        let is_free =
            self.doubt.is_none() && self.installing.is_none() && self.storage == StorageHealth::Good;
        // A learner never campaigns, so it needs no report about the leader.
        let is_watched = self.nodes.is_watching_leader(from.node, m.term) || !self.is_voter();
        let Role::Follower(follower) = &mut self.role else { return };
        let has_reads = follower.reads.as_ref().is_some_and(|reads| !reads.is_empty());
        let asleep = is_equal && is_free && is_watched && !has_reads;
        follower.is_asleep = asleep;
        let reply = SleepReply { term: m.term, last: m.last, round: follower.round, asleep };
        self.send(from.node, Message::SleepReply(reply));
    }

    /// Makes a learner without a leader wake the replica on a node that has come back. That replica may have led and slept all along,
    /// unaware that its node seemed silent. A voter would wake it with a pre-vote, but a learner never campaigns.
    fn look_for_leader(&mut self, node: NodeId) {
        let has_no_leader = matches!(&self.role, Role::Follower(follower) if follower.leader().is_none());
        let term = self.hard_state.term;

        if has_no_leader && !self.is_voter() && term > Term::ZERO {
            self.send(node, Message::Wake(Wake { term }));
        }
    }

    /// Whether this leader has spoken since it sent this request. Then it is awake again, and would not notice if we
    /// slept.
    fn is_from_earlier_round(&self, from: ReplicaId, round: u64) -> bool {
        let Role::Follower(follower) = &self.role else { return false };
        follower.leader() == Some(from) && round < follower.round
    }

    /// Wakes this replica if a message means work. A message from a node that is not in the group does not.
    pub(super) fn wake_for(&mut self, now: Time, from: ReplicaId, message: &Message) {
        let is_awake = match &self.role {
            Role::Leader(leader) => leader.sleep.is_awake(),
            Role::Follower(follower) => !follower.is_asleep,
            _ => true,
        };
        if is_awake {
            return;
        }
        let is_stranger = match message {
            Message::PreVote(m) => !self.has_say(from, m.last),
            Message::Vote(m) => !self.has_say(from, m.last),
            _ => !self.concerns(from.node),
        };
        if is_stranger {
            return;
        }
        match &self.role {
            Role::Leader(_) => {
                let is_late_reply = match message {
                    Message::SleepReply(_) => true,
                    Message::AppendReply(m) => matches!(m.outcome, AppendOutcome::Matched { .. }),
                    _ => false,
                };
                if !is_late_reply {
                    self.wake_leader();
                }
            }
            Role::Follower(follower) if !matches!(message, Message::Sleep(_) | Message::Append(_)) => {
                let leader = follower.leader();
                self.wake_follower(now);
                if let Some(leader) = leader.filter(|leader| *leader != from) {
                    let term = self.hard_state.term;
                    self.send(leader.node, Message::Wake(Wake { term }));
                }
            }
            _ => {}
        }
    }

    /// Whether an append was sent before this follower fell asleep. It brings nothing new, and the leader sleeps as
    /// well, so the follower must not start to wait for heartbeats.
    pub(super) fn sleeps_through(&self, from: ReplicaId, m: &AppendRequest) -> bool {
        let Role::Follower(follower) = &self.role else { return false };
        let is_known = m.entries.last_index() <= self.log.last_index() && m.commit <= self.commit;
        follower.is_asleep && follower.leader() == Some(from) && is_known && m.round <= follower.round
    }

    /// Wakes this replica. If the host forwards requests to the leader, call this on both. The follower then notices a leader
    /// that does not answer, and the leader sends heartbeats although it may refuse the request.
    pub fn wake(&mut self, now: Time) {
        match &self.role {
            Role::Follower(follower) if follower.is_asleep => self.wake_follower(now),
            _ => self.wake_leader(),
        }
    }

    /// Expects heartbeats again. The leader counts as heard now, because its node was alive until now.
    pub(super) fn wake_follower(&mut self, now: Time) {
        let campaign_at = self.timer.follower_deadline(now, &self.options);
        if let Role::Follower(follower) = &mut self.role {
            follower.is_asleep = false;
            follower.heard = follower.leader().map(|leader| (leader, now));
            follower.campaign_at = campaign_at;
        }
    }
}
