//! Elections: pre-vote, then vote (Raft §5.2 and §5.4.1; thesis §9.6).
//!
//! A replica that misses its leader first asks whether an election could succeed. That pre-vote changes no term and no
//! vote, so a replica that cannot win does not disturb the group. With a majority of yes answers it becomes a candidate
//! in the next term.
//!
//! A voter writes its vote to disk before it answers. A candidate writes its own vote before it asks for others: if it
//! forgot that vote in a crash, it could lose the end of its log and then still win with votes that were given to the
//! longer log.

use alloc::vec::Vec;

use crate::effect::HardState;
use crate::health::{Candidacy, StorageHealth};
use crate::id::{LogId, NodeId, ReplicaId, Time};
use crate::message::{Message, PreVote, PreVoteReply, Vote, VoteReply};
use crate::raft::Raft;
use crate::role::{Candidate, PreCandidate, Role};

impl Raft {
    /// Whether this replica may campaign. The default is `true`. Forbid it while the replica could not serve, for example
    /// because its state is still being loaded.
    ///
    /// The replica still votes, and a leader goes on leading. If its log is the longest of a bare majority, no leader is elected
    /// until you allow it again. A campaign that was left out begins then, so ask [`Raft::next_deadline`].
    pub fn allow_campaigns(&mut self, now: Time, is_allowed: bool) {
        if is_allowed == (self.candidacy == Candidacy::Allowed) {
            return;
        }
        let next = if is_allowed { Candidacy::Allowed } else { Candidacy::Forbidden };
        if core::mem::replace(&mut self.candidacy, next) == Candidacy::Overdue
            && let Role::Follower(follower) = &mut self.role
            && follower.leader().is_none()
        {
            follower.campaign_at = now;
        }
    }

    /// Asks the other voters whether an election could succeed.
    pub(super) fn start_pre_vote(&mut self, now: Time) {
        let retry_at = self.timer.candidate_deadline(now, &self.options);
        if !self.may_campaign() {
            if self.candidacy == Candidacy::Forbidden {
                self.candidacy = Candidacy::Overdue;
            }
            return match &mut self.role {
                Role::Follower(follower) => follower.campaign_at = retry_at,
                _ => self.become_follower(now, self.hard_state.term, None),
            };
        }
        if let Role::Candidate(candidate) = &mut self.role
            && !self.durability.hard_state_is_durable()
        {
            // This candidate has not asked for votes yet, because its own vote is still being written. Wait for the
            // slow disk: a new term would put another write behind the first, and on a slow enough disk no election
            // would begin.
            candidate.retry_at = retry_at;
            return;
        }
        let before = self.soft_state();
        let retries = match &self.role {
            Role::PreCandidate(earlier) => earlier.retries.saturating_add(1),
            _ => 0,
        };
        self.leave_role();
        let attempt = self.next_request();
        let retry_at = self.timer.pre_candidate_deadline(now, &self.options, retries);
        self.role = Role::PreCandidate(PreCandidate { attempt, retries, granted: Vec::new(), retry_at });
        self.announce(before);
        let request = PreVote { term: self.hard_state.term, last: self.log.last_id(), attempt };
        self.send_to_voters(Message::PreVote(request));
        self.count_pre_votes(now);
    }

    /// Whether this replica could win an election, and could do a leader's work afterwards.
    pub(super) fn may_campaign(&self) -> bool {
        let is_whole = self.doubt.is_none() && self.installing.is_none();
        // A new leader needs a later term, and an index for its first entry.
        let has_numbers = self.hard_state.term.next() > self.hard_state.term && self.has_indexes_for(1);
        let is_allowed = self.candidacy == Candidacy::Allowed;
        self.is_voter() && is_whole && has_numbers && is_allowed && self.storage == StorageHealth::Good
    }

    /// Whether this replica leads, or has heard from a leader within an election timeout.
    pub(super) fn has_leader(&self, now: Time) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(f) => f.heard.is_some_and(|(_, at)| now.since(at) < self.contact_timeout()),
            _ => false,
        }
    }

    /// Whether to answer the campaign of `from`, whose log ends with `last`.
    ///
    /// A replica without a membership does not answer: its disk may have lost an earlier vote.
    ///
    /// We may not know the latest membership. So a replica that is not a voter here may be one by now, but only if its
    /// log goes further than ours and holds the entry that made it one. The log of a replica that was removed, and does
    /// not know, ends before ours. Without an answer it cannot disturb the group.
    pub(super) fn has_say(&self, from: ReplicaId, last: LogId) -> bool {
        let membership = self.membership();
        !membership.voters().voters().is_empty() && (membership.is_voter(from) || last > self.log.last_id())
    }

    pub(super) fn on_pre_vote(&mut self, now: Time, from: ReplicaId, m: PreVote) {
        if !self.has_say(from, m.last) {
            return;
        }
        let is_free = m.term >= self.hard_state.term && !self.has_leader(now);
        let granted = is_free && self.is_up_to_date(m.last);
        let reply = PreVoteReply { term: self.hard_state.term, attempt: m.attempt, granted };
        self.send(from.node, Message::PreVoteReply(reply));
    }

    pub(super) fn on_pre_vote_reply(&mut self, now: Time, from: ReplicaId, m: PreVoteReply) {
        if !self.membership().is_voter(from) {
            return;
        }
        if let Role::PreCandidate(pre) = &mut self.role
            && m.granted
            && m.attempt == pre.attempt
            && !pre.granted.contains(&from)
        {
            pre.granted.push(from);
            self.count_pre_votes(now);
        }
    }

    fn count_pre_votes(&mut self, now: Time) {
        if let Role::PreCandidate(pre) = &self.role {
            let me = self.me;
            if self.membership().is_quorum(|voter| voter == me || pre.granted.contains(&voter)) {
                self.become_candidate(now);
            }
        }
    }

    /// Begins an election in the next term, with this replica's own vote.
    pub(super) fn become_candidate(&mut self, now: Time) {
        let term = self.hard_state.term.next();
        if term == self.hard_state.term {
            return; // There is no later term. Only a peer that lies about its term can bring us here.
        }
        let before = self.soft_state();
        self.leave_role();
        self.set_hard_state(HardState { term, vote: Some(self.me) });
        self.timer.election_began();
        let retry_at = self.timer.candidate_deadline(now, &self.options);
        self.role = Role::Candidate(Candidate { granted: Vec::new(), retry_at });
        self.announce(before);
        self.send_to_voters(Message::Vote(Vote { term, last: self.log.last_id() }));
        self.count_votes(now);
    }

    pub(super) fn on_vote(&mut self, now: Time, from: ReplicaId, m: Vote) {
        if !self.has_say(from, m.last) {
            return;
        }
        let is_free = self.hard_state.vote.is_none_or(|vote| vote == from);
        let granted = is_free && self.is_up_to_date(m.last);
        if granted {
            self.set_hard_state(HardState { term: m.term, vote: Some(from) });
            if matches!(self.role, Role::PreCandidate(_)) {
                // We just voted for this candidate, so do not campaign against it.
                self.become_follower(now, m.term, None);
            }
            let campaign_at = self.timer.follower_deadline(now, &self.options);
            if let Role::Follower(follower) = &mut self.role {
                follower.campaign_at = campaign_at;
            }
        }
        let reply = VoteReply { term: self.hard_state.term, granted };
        self.send(from.node, Message::VoteReply(reply));
    }

    pub(super) fn on_vote_reply(&mut self, now: Time, from: ReplicaId, m: VoteReply) {
        if !self.membership().is_voter(from) {
            return;
        }
        if let Role::Candidate(candidate) = &mut self.role
            && m.granted
            && !candidate.granted.contains(&from)
        {
            candidate.granted.push(from);
            self.count_votes(now);
        }
    }

    /// Becomes leader if a quorum has voted for this replica. Its own vote counts once it is on disk.
    pub(super) fn count_votes(&mut self, now: Time) {
        if let Role::Candidate(candidate) = &self.role {
            let own = self.durability.hard_state_is_durable();
            let me = self.me;
            let has = |voter| if voter == me { own } else { candidate.granted.contains(&voter) };
            if self.membership().is_quorum(has) {
                self.become_leader(now);
            }
        }
    }

    /// Whether a log that ends with `last` holds every entry that this replica may have helped to commit (Raft §5.4.1).
    fn is_up_to_date(&self, last: LogId) -> bool {
        last >= self.vote_bound()
    }

    pub(super) fn send_to_voters(&mut self, message: Message) {
        let me = self.me.node;
        let membership = self.membership();
        let voters = membership.replicas().filter(|replica| membership.is_voter(*replica));
        let others: Vec<NodeId> = voters.map(|voter| voter.node).filter(|node| *node != me).collect();
        for to in others {
            self.send(to, message.clone());
        }
    }
}
