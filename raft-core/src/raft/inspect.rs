//! What tests, simulators and model checkers ask of a replica.

use core::hash::{Hash, Hasher};

use crate::id::Time;
use crate::raft::Raft;
use crate::role::Role;

impl Raft {
    /// Checks what must be true after every input. For tests and simulations.
    ///
    /// # Errors
    /// Names the first of these that is false:
    /// 1. The commit index lies within the log, or at its start.
    /// 2. No index beyond the last entry is durable.
    /// 3. No entry has a later term than the replica.
    /// 4. The latest membership stands within the log, or at its start.
    /// 5. A leader is a voter, voted for itself, has a complete log, and its last entry is of its own term.
    /// 6. For each peer, `matched < next`, and `matched` does not pass the leader's last entry.
    /// 7. A sleeping leader has nothing to commit and nothing to write.
    pub fn check_invariants(&self) -> Result<(), &'static str> {
        let last = self.log.last_id();
        if self.commit > last.index || self.commit < self.log.before().index {
            return Err("the commit index lies outside the log");
        }
        if self.durability.durable() > last.index {
            return Err("an index beyond the last entry is durable");
        }
        if last.term > self.hard_state.term {
            return Err("an entry has a later term than its replica");
        }
        if self.membership_index() > last.index || self.membership_index() < self.log.before().index {
            return Err("the latest membership stands outside the log");
        }
        if let Role::Leader(leader) = &self.role {
            if self.hard_state.vote != Some(self.me) || last.term != self.hard_state.term {
                return Err("a leader did not vote for itself, or its last entry is of an older term");
            }
            if !self.is_voter() {
                return Err("a leader is not a voter");
            }
            if self.doubt.is_some() {
                return Err("a leader has lost the end of its log");
            }
            for progress in leader.peers.values() {
                if progress.matched >= progress.next() || progress.matched > last.index {
                    return Err("a peer has acknowledged more than was sent");
                }
            }
            let is_idle = self.commit == last.index && self.durability.durable() == last.index;
            if leader.sleep.is_asleep() && !is_idle {
                return Err("a leader sleeps although it has work to do");
            }
        }
        Ok(())
    }

    /// Feeds to a hasher everything that decides what this replica will do, so that a model checker can tell whether it
    /// has seen a state before.
    ///
    /// Two replicas that differ only in points in time, in the random generator, or in the numbers of finished writes
    /// get the same fingerprint. Of time it includes only whether a leader or a peer was heard recently, as of `now`.
    /// That suits a model checker that lets every timeout happen at any moment. Fingerprints differ between versions of
    /// this crate.
    pub fn fingerprint<H: Hasher>(&self, now: Time, hasher: &mut H) {
        let timeout = self.election_timeout();
        self.me.hash(hasher);
        self.memberships.hash(hasher);
        self.learners.hash(hasher);
        self.hard_state.hash(hasher);
        self.log.hash(hasher);
        self.commit.hash(hasher);
        self.durability.fingerprint(hasher);
        self.doubt.hash(hasher);
        self.installing.hash(hasher);
        self.nodes.hash(hasher);
        (self.storage, self.candidacy).hash(hasher);
        self.last_request.hash(hasher);
        self.fault.map(|fault| fault as u8).hash(hasher);
        self.role.kind().hash(hasher);
        match &self.role {
            Role::Follower(follower) => {
                (follower.leader(), follower.is_asleep, follower.verified, follower.round).hash(hasher);
                follower.reads.hash(hasher);
                follower.heard.is_some_and(|(_, at)| now.since(at) < timeout).hash(hasher);
            }
            Role::PreCandidate(pre) => (pre.attempt, &pre.granted).hash(hasher),
            Role::Candidate(candidate) => candidate.granted.hash(hasher),
            Role::Leader(leader) => {
                (leader.opened, leader.round, &leader.reads, &leader.sleep).hash(hasher);
                leader.transfer.map(|transfer| transfer.to).hash(hasher);
                for p in leader.peers.values() {
                    (p.replica, p.matched, &p.state, p.confirmed_round, p.heartbeat_due).hash(hasher);
                    (p.commit_told, p.standing, p.is_answering, now.since(p.heard) <= timeout).hash(hasher);
                    (p.prompt_until, p.priority).hash(hasher);
                }
            }
        }
    }
}
