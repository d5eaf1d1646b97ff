//! The checker of a simulated group. It has the [`History`], and also remembers the logs of leaders and all votes.

use std::collections::{BTreeMap, BTreeSet};

use super::claims::{Speaker, check_claims};
use super::entries::{Entries, EntryNo};
use super::history::{Commit, History, quorums_meet};
use super::raft_core::{HardState, Membership, Message, NodeId, ReplicaId};
use crate::invariant::{Checked, ensure};

/// The log of the leader of a term.
#[derive(Clone, Copy, Debug, Default)]
struct LeadersLog {
    /// As it was when the leader was elected.
    start: EntryNo,
    /// As it is now, or was when the leader was last heard of.
    now: EntryNo,
}

#[derive(Debug, Default)]
pub(crate) struct Checker {
    pub(crate) history: History,
    /// By term.
    logs: Vec<LeadersLog>,
    /// The terms whose leaders have committed an entry, also if a later leader committed it first.
    serving: BTreeSet<u32>,
    /// The vote that each replica has sent in each term.
    votes: BTreeMap<(ReplicaId, u32), ReplicaId>,
}

impl Checker {
    /// The log of the leader of a term; the root if the term has no leader.
    pub(crate) fn leaders_log(&self, term: u32) -> EntryNo {
        self.logs.get(term as usize).map_or_else(EntryNo::default, |log| log.now)
    }

    /// A replica has come to lead a term (R1, R4, R10). `hard_state` is what its disk holds.
    pub(crate) fn elected(
        &mut self,
        leader: ReplicaId,
        term: u32,
        log: EntryNo,
        hard_state: &HardState,
        entries: &Entries,
    ) -> Checked {
        let node = leader.node.as_u64();
        ensure!(
            u64::from(term) == hard_state.term.as_u64() && hard_state.vote == Some(leader),
            L4,
            node,
            "leads term {term}, and its own vote is not on its disk: {hard_state:?}"
        );
        let membership = entries.membership(log);
        ensure!(
            membership.is_voter(leader),
            R10,
            node,
            "leads term {term}, and is not a voter of {membership:?}"
        );
        let votes = |voter| voter == leader || self.votes.get(&(voter, term)) == Some(&leader);
        ensure!(
            membership.is_quorum(votes),
            R10,
            node,
            "leads term {term} without the votes of a quorum of {membership:?}"
        );
        self.history.elect(leader, term, log, entries)?;
        if self.logs.len() <= term as usize {
            self.logs.resize(term as usize + 1, LeadersLog::default());
        }
        self.logs[term as usize] = LeadersLog { start: log, now: log };
        Ok(())
    }

    /// The leader of a term makes an entry after the last one of its log (R1, R2), perhaps a change of membership (R9).
    pub(crate) fn append(
        &mut self,
        leader: ReplicaId,
        term: u32,
        log: EntryNo,
        membership: Option<Membership>,
        entries: &mut Entries,
    ) -> Checked<EntryNo> {
        let (node, known) = (leader.node.as_u64(), self.history.leader(term));
        ensure!(known == Some(leader), R1, node, "makes an entry of term {term}, whose leader is {known:?}");
        let last = self.leaders_log(term);
        ensure!(
            log == last,
            R2,
            node,
            "leads term {term} and appends to {}, although its log went on to {}",
            entries.id(log),
            entries.id(last)
        );
        if let Some(next) = &membership {
            let before = entries.membership(log);
            ensure!(
                self.serving.contains(&term),
                R9,
                node,
                "changes the membership before it has committed an entry of its term {term}"
            );
            ensure!(
                quorums_meet(before, next),
                R9,
                node,
                "changes the membership from {before:?} to {next:?}, and two quorums need not meet"
            );
        }
        let is_change = membership.is_some();
        let no = entries.add(log, term, membership);
        if is_change {
            self.history.check_changes(leader, no, entries)?;
        }
        self.logs[term as usize].now = no;
        Ok(no)
    }

    /// A leader commits (R4, R5, R8). `has_held` tells whether an entry is, or was, on the disk of a voter.
    pub(crate) fn commit(
        &mut self,
        commit: &Commit<'_>,
        entries: &Entries,
        has_held: impl Fn(ReplicaId, EntryNo) -> bool,
    ) -> Checked {
        self.history.commit(commit, entries, has_held)?;
        self.serving.insert(commit.term);
        for later in commit.term + 1..=self.history.last_term() {
            if let Some(leader) = self.history.leader(later) {
                self.history.check_complete(leader, later, self.logs[later as usize].start, entries)?;
            }
        }
        Ok(())
    }

    /// A replica is about to send a message to a node (L4, R1).
    pub(crate) fn check_claims(
        &self,
        speaker: &Speaker<'_>,
        to: NodeId,
        message: &Message,
        entries: &Entries,
    ) -> Checked {
        let term = message.term().as_u64() as u32;
        check_claims(speaker, to, message, self.history.leader(term), self.leaders_log(term), entries)
    }

    /// Notes the vote that a message gives, if it gives one (R6).
    pub(crate) fn note_vote(&mut self, speaker: &Speaker<'_>, message: &Message) -> Checked {
        let vote = match message {
            Message::Vote(_) => Some(speaker.me),
            Message::VoteReply(m) if m.granted => speaker.hard_state.vote,
            _ => None,
        };
        let Some(vote) = vote else { return Ok(()) };
        let term = message.term();
        let first = *self.votes.entry((speaker.me, term.as_u64() as u32)).or_insert(vote);
        ensure!(
            first.node == vote.node,
            R6,
            speaker.me.node.as_u64(),
            "votes for {vote:?} in term {term}, and voted for {first:?} before"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::entries::ROOT;
    use super::super::raft_core::{Configuration, DiskId, Term, Vote, VoteReply};
    use super::*;
    use crate::invariant::Invariant;

    fn replica(number: u64) -> ReplicaId {
        ReplicaId::new(NodeId::new(number), DiskId::new(number.into()))
    }

    fn voters(numbers: &[u64]) -> Configuration {
        Configuration::new(numbers.iter().copied().map(replica)).unwrap()
    }

    struct Scene {
        entries: Entries,
        checker: Checker,
    }

    /// Replicas 1, 2 and 3 vote.
    fn scene() -> Scene {
        Scene { entries: Entries::new(voters(&[1, 2, 3]).into()), checker: Checker::default() }
    }

    impl Scene {
        /// A replica says whom it votes for.
        fn votes(&mut self, voter: u64, term: u64, vote: u64) -> Checked {
            let hard_state = HardState { term: Term::new(term), vote: Some(replica(vote)) };
            let speaker =
                Speaker { me: replica(voter), hard_state: &hard_state, log: ROOT, snapshot: ROOT, lost: 0 };
            let term = Term::new(term);
            let message = if voter == vote {
                Message::Vote(Vote { term, last: self.entries.id(ROOT) })
            } else {
                Message::VoteReply(VoteReply { term, granted: true })
            };
            self.checker.note_vote(&speaker, &message)
        }

        /// A replica leads a term, with its own vote on its disk.
        fn leads(&mut self, leader: u64, term: u32, log: EntryNo) -> Checked {
            let hard_state = HardState { term: Term::new(term.into()), vote: Some(replica(leader)) };
            self.checker.elected(replica(leader), term, log, &hard_state, &self.entries)
        }

        fn append(&mut self, leader: u64, log: EntryNo, membership: Option<Membership>) -> Checked<EntryNo> {
            self.checker.append(replica(leader), 1, log, membership, &mut self.entries)
        }

        fn commit(&mut self, leader: u64, log: EntryNo) -> Checked {
            let index = self.entries.index(log);
            let membership = self.entries.membership(log);
            let commit = Commit { leader: replica(leader), term: 1, log, index, membership };
            self.checker.commit(&commit, &self.entries, |_, _| true)
        }
    }

    fn invariant<T: std::fmt::Debug>(checked: Checked<T>) -> Invariant {
        checked.unwrap_err().invariant
    }

    #[test]
    fn a_second_vote_in_a_term_breaks_r6_and_a_repeated_one_does_not() {
        let mut scene = scene();
        scene.votes(2, 5, 1).unwrap();
        scene.votes(2, 5, 1).unwrap();
        scene.votes(2, 6, 3).unwrap();
        assert_eq!(invariant(scene.votes(2, 5, 3)), Invariant::R6);
        assert_eq!(invariant(scene.votes(2, 6, 2)), Invariant::R6, "a vote for itself is one, too");
    }

    #[test]
    fn a_leader_without_the_votes_of_a_quorum_breaks_r10_and_so_does_a_learner() {
        let mut scene = scene();
        scene.votes(2, 1, 3).unwrap();
        assert_eq!(invariant(scene.leads(1, 1, ROOT)), Invariant::R10);
        scene.votes(3, 1, 1).unwrap();
        assert_eq!(invariant(scene.leads(4, 1, ROOT)), Invariant::R10);
        scene.leads(1, 1, ROOT).unwrap();
        let elsewhere = HardState { term: Term::new(2), vote: None };
        let led = scene.checker.elected(replica(1), 2, ROOT, &elsewhere, &scene.entries);
        assert_eq!(invariant(led), Invariant::L4);
    }

    #[test]
    fn an_entry_of_another_replica_breaks_r1_and_one_that_replaces_another_breaks_r2() {
        let mut scene = scene();
        scene.votes(2, 1, 1).unwrap();
        scene.leads(1, 1, ROOT).unwrap();
        let first = scene.append(1, ROOT, None).unwrap();
        assert_eq!(invariant(scene.append(2, first, None)), Invariant::R1);
        assert_eq!(invariant(scene.append(1, ROOT, None)), Invariant::R2);
        assert_eq!(scene.checker.leaders_log(1), first);
    }

    #[test]
    fn a_commit_that_a_later_leader_lacks_breaks_r4() {
        let mut scene = scene();
        scene.votes(2, 1, 1).unwrap();
        scene.leads(1, 1, ROOT).unwrap();
        let first = scene.append(1, ROOT, None).unwrap();
        scene.votes(3, 2, 2).unwrap();
        scene.leads(2, 2, ROOT).unwrap();
        assert_eq!(invariant(scene.commit(1, first)), Invariant::R4);
    }

    /// The leader of term 1 was frozen, and a later leader had committed its first entry. It committed that entry too,
    /// and went on with a change of membership. The checker took that for a change before its first commit.
    #[test]
    fn a_leader_can_change_the_membership_after_it_commits_what_a_later_one_committed_first() {
        let mut scene = scene();
        scene.votes(2, 1, 1).unwrap();
        scene.leads(1, 1, ROOT).unwrap();
        let first = scene.append(1, ROOT, None).unwrap();
        scene.votes(3, 2, 2).unwrap();
        scene.leads(2, 2, first).unwrap();
        let second = scene.checker.append(replica(2), 2, first, None, &mut scene.entries).unwrap();
        let membership = scene.entries.membership(second);
        let commit = Commit { leader: replica(2), term: 2, log: second, index: 2, membership };
        scene.checker.commit(&commit, &scene.entries, |_, _| true).unwrap();

        let next = Membership::from(voters(&[1, 2]));
        assert_eq!(invariant(scene.append(1, first, Some(next.clone()))), Invariant::R9);
        scene.commit(1, first).unwrap();
        scene.append(1, first, Some(next)).unwrap();
    }

    #[test]
    fn a_change_too_early_and_one_too_far_break_r9() {
        let mut scene = scene();
        scene.votes(2, 1, 1).unwrap();
        scene.leads(1, 1, ROOT).unwrap();
        let next = Membership::from(voters(&[1, 2]));
        assert_eq!(
            invariant(scene.append(1, ROOT, Some(next.clone()))),
            Invariant::R9,
            "before a commit of its term"
        );
        let first = scene.append(1, ROOT, None).unwrap();
        scene.commit(1, first).unwrap();
        let alone = Membership::from(voters(&[1]));
        assert_eq!(
            invariant(scene.append(1, first, Some(alone.clone()))),
            Invariant::R9,
            "2 and 3 are a quorum, too"
        );
        let second = scene.append(1, first, Some(next)).unwrap();
        assert_eq!(
            invariant(scene.append(1, second, Some(alone))),
            Invariant::R9,
            "the change before is not committed"
        );
    }
}
