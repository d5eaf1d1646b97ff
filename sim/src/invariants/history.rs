//! The one true history of a group: who led each term, and which entries are committed.
//!
//! A history is a small value. Simulations change theirs; the model checker keeps one for each of its states.

use super::entries::{Entries, EntryNo, ROOT};
use super::raft_core::{Membership, ReplicaId};
use crate::invariant::{Checked, ensure};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct History {
    /// The leader of each term, by term.
    leaders: Vec<Option<ReplicaId>>,
    /// The committed entries by index, from [`ROOT`] on, each with the term of the leader that committed it. That term never
    /// falls from one entry to the next.
    committed: Vec<(EntryNo, u32)>,
}

impl Default for History {
    fn default() -> Self {
        Self { leaders: Vec::new(), committed: vec![(ROOT, 0)] }
    }
}

/// A leader is about to commit its log up to an index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit<'a> {
    pub(crate) leader: ReplicaId,
    pub(crate) term: u32,
    pub(crate) log: EntryNo,
    pub(crate) index: u32,
    /// The membership by whose quorums the leader commits.
    pub(crate) membership: &'a Membership,
}

impl History {
    /// The leader of a term, once it is elected.
    pub(crate) fn leader(&self, term: u32) -> Option<ReplicaId> {
        *self.leaders.get(term as usize)?
    }

    /// The last term that had a leader.
    pub(crate) fn last_term(&self) -> u32 {
        (self.leaders.len() as u32).saturating_sub(1)
    }

    /// How many terms had a leader.
    pub(crate) fn elections(&self) -> u64 {
        self.leaders.iter().flatten().count() as u64
    }

    /// The last committed index.
    pub(crate) fn committed(&self) -> u32 {
        self.committed.len() as u32 - 1
    }

    /// The last committed entry: the name of the log of all committed entries.
    pub(crate) fn last_committed(&self) -> EntryNo {
        self.committed[self.committed.len() - 1].0
    }

    pub(crate) fn committed_at(&self, index: u32) -> Option<EntryNo> {
        self.committed.get(index as usize).map(|(no, _)| *no)
    }

    /// How many entries were committed by leaders of terms before this one.
    fn committed_before(&self, term: u32) -> u32 {
        self.committed.partition_point(|(_, by)| *by < term) as u32 - 1
    }

    /// A replica begins to lead a term, with this log (R1, R4).
    pub(crate) fn elect(&mut self, leader: ReplicaId, term: u32, log: EntryNo, entries: &Entries) -> Checked {
        let known = self.leader(term);
        ensure!(
            known.is_none(),
            R1,
            leader.node.as_u64(),
            "leads term {term}, which {known:?} leads already"
        );
        self.check_complete(leader, term, log, entries)?;
        if self.leaders.len() <= term as usize {
            self.leaders.resize(term as usize + 1, None);
        }
        self.leaders[term as usize] = Some(leader);
        Ok(())
    }

    /// Checks that a leader's log has all entries that were committed in earlier terms (R4). It may lack entries from later
    /// terms, because a leader can learn of its election when another one already leads.
    pub(crate) fn check_complete(
        &self,
        leader: ReplicaId,
        term: u32,
        log: EntryNo,
        entries: &Entries,
    ) -> Checked {
        let (last, _) = self.committed[self.committed_before(term) as usize];
        ensure!(
            entries.holds(log, last),
            R4,
            leader.node.as_u64(),
            "leads term {term} with a log that ends at {}, without the committed {}",
            entries.id(log),
            entries.id(last)
        );
        Ok(())
    }

    /// Checks the leader that a node takes for that of a term (R1). The node need not have a replica.
    pub(crate) fn check_leader(&self, node: u64, term: u32, leader: u64) -> Checked {
        let known = self.leader(term);
        ensure!(
            known.is_some_and(|known| known.node.as_u64() == leader),
            R1,
            node,
            "takes node {leader} for the leader of term {term}, which is {known:?}"
        );
        Ok(())
    }

    /// A leader commits (R5, R8). `has_held` tells whether an entry is, or was, on the disk of a voter.
    pub(crate) fn commit(
        &mut self,
        commit: &Commit<'_>,
        entries: &Entries,
        has_held: impl Fn(ReplicaId, EntryNo) -> bool,
    ) -> Checked {
        let Commit { leader, term, log, index, membership } = *commit;
        let node = leader.node.as_u64();
        ensure!(
            index <= entries.index(log),
            R8,
            node,
            "commits {index}, and its log ends at {}",
            entries.id(log)
        );
        let last = entries.ancestor(log, index);
        ensure!(
            entries.term(last) == term,
            R8,
            node,
            "leads term {term}, and commits {} alone",
            entries.id(last)
        );
        ensure!(
            membership.is_quorum(|voter| has_held(voter, last)),
            R8,
            node,
            "commits {}, which no quorum of {membership:?} has on disk",
            entries.id(last)
        );
        self.check_committed(leader, log, index.min(self.committed()), entries)?;
        self.committed
            .extend((self.committed() + 1..=index).map(|index| (entries.ancestor(log, index), term)));
        Ok(())
    }

    /// Checks the commit index of a replica: the leaders must have committed the same entries (R5, R8).
    pub(crate) fn check_committed(
        &self,
        who: ReplicaId,
        log: EntryNo,
        index: u32,
        entries: &Entries,
    ) -> Checked {
        let (node, known) = (who.node.as_u64(), self.committed());
        let Some(no) = self.committed_at(index) else {
            ensure!(false, R8, node, "commits {index}, and no leader has committed beyond {known}");
            return Ok(());
        };
        ensure!(
            entries.holds(log, no),
            R5,
            node,
            "commits {} at index {index}, where {} is committed",
            entries.id(entries.ancestor(log, index)),
            entries.id(no)
        );
        Ok(())
    }

    /// Checks a change of a log, in memory or on a disk: it must keep all committed entries (L2).
    pub(crate) fn check_cut(
        &self,
        who: ReplicaId,
        before: EntryNo,
        after: EntryNo,
        entries: &Entries,
    ) -> Checked {
        let shared = entries.shared(before, after);
        // The first entry that is gone speaks for all that follow it.
        let first = entries.ancestor(before, entries.index(shared) + 1);
        ensure!(
            first == shared || self.committed_at(entries.index(first)) != Some(first),
            L2,
            who.node.as_u64(),
            "drops {}, which is committed",
            entries.id(first)
        );
        Ok(())
    }

    /// Checks that a log has one uncommitted membership at most (R9).
    pub(crate) fn check_changes(&self, who: ReplicaId, log: EntryNo, entries: &Entries) -> Checked {
        let last = entries.membership_index(log);
        let before = entries.membership_index(entries.ancestor(log, last.saturating_sub(1)));
        ensure!(
            before <= self.committed(),
            R9,
            who.node.as_u64(),
            "changes the membership at {last}, while that at {before} is not committed"
        );
        Ok(())
    }
}

/// Whether each quorum of one membership has a voter in common with each quorum of the other. Tries every set of voters.
pub(crate) fn quorums_meet(one: &Membership, other: &Membership) -> bool {
    let halves = [Some(one.voters()), one.outgoing(), Some(other.voters()), other.outgoing()];
    let mut voters: Vec<ReplicaId> =
        halves.into_iter().flatten().flat_map(|half| half.voters()).copied().collect();
    voters.sort_unstable();
    voters.dedup();
    let is_in = |set: u32, voter| voters.binary_search(&voter).is_ok_and(|at| set >> at & 1 == 1);
    (0..1_u32 << voters.len())
        .all(|set| !(one.is_quorum(|voter| is_in(set, voter)) && other.is_quorum(|voter| is_in(!set, voter))))
}

#[cfg(test)]
mod tests {
    use super::super::raft_core::{Configuration, DiskId, NodeId};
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
        history: History,
    }

    /// Replicas 1, 2 and 3 vote, and 1 leads term 1.
    fn scene() -> Scene {
        let mut scene =
            Scene { entries: Entries::new(voters(&[1, 2, 3]).into()), history: History::default() };
        scene.elect(1, 1, ROOT).unwrap();
        scene
    }

    impl Scene {
        fn elect(&mut self, leader: u64, term: u32, log: EntryNo) -> Checked {
            self.history.elect(replica(leader), term, log, &self.entries)
        }

        /// A leader commits all of its log, which these replicas have on their disks.
        fn commit(&mut self, leader: u64, term: u32, log: EntryNo, holders: &[u64]) -> Checked {
            let (leader, index) = (replica(leader), self.entries.index(log));
            let commit = Commit { leader, term, log, index, membership: self.entries.membership(log) };
            self.history.commit(&commit, &self.entries, |voter, _| holders.contains(&voter.node.as_u64()))
        }
    }

    fn invariant<T: std::fmt::Debug>(checked: Checked<T>) -> Invariant {
        checked.unwrap_err().invariant
    }

    #[test]
    fn a_second_leader_of_a_term_breaks_r1_and_so_does_a_replica_that_follows_another() {
        let mut scene = scene();
        assert_eq!(invariant(scene.elect(2, 1, ROOT)), Invariant::R1);
        scene.history.check_leader(2, 1, 1).unwrap();
        assert_eq!(invariant(scene.history.check_leader(2, 1, 3)), Invariant::R1);
        assert_eq!(invariant(scene.history.check_leader(2, 2, 1)), Invariant::R1, "the term has no leader");
    }

    #[test]
    fn a_leader_without_a_committed_entry_breaks_r4_unless_a_later_leader_committed_it() {
        let mut scene = scene();
        let first = scene.entries.add(ROOT, 1, None);
        scene.commit(1, 1, first, &[1, 2]).unwrap();
        assert_eq!(invariant(scene.elect(3, 2, ROOT)), Invariant::R4);
        scene.elect(2, 4, first).unwrap();
        let fourth = scene.entries.add(first, 4, None);
        scene.commit(2, 4, fourth, &[1, 2]).unwrap();
        scene.elect(3, 3, first).unwrap();
        assert_eq!(invariant(scene.elect(3, 5, first)), Invariant::R4);
    }

    #[test]
    fn a_commit_without_a_quorum_of_disks_breaks_r8_and_so_does_one_of_an_older_term() {
        let mut scene = scene();
        let first = scene.entries.add(ROOT, 1, None);
        assert_eq!(invariant(scene.commit(1, 1, first, &[1])), Invariant::R8);
        scene.elect(1, 2, first).unwrap();
        assert_eq!(invariant(scene.commit(1, 2, first, &[1, 2])), Invariant::R8);
        let second = scene.entries.add(first, 2, None);
        scene.commit(1, 2, second, &[1, 2]).unwrap();
        assert_eq!(scene.history.committed(), 2);
    }

    #[test]
    fn a_replica_that_commits_another_entry_breaks_r5_and_one_that_is_first_breaks_r8() {
        let mut scene = scene();
        let first = scene.entries.add(ROOT, 1, None);
        let check =
            |scene: &Scene, log, index| scene.history.check_committed(replica(3), log, index, &scene.entries);
        assert_eq!(invariant(check(&scene, first, 1)), Invariant::R8);
        scene.commit(1, 1, first, &[1, 2]).unwrap();
        check(&scene, first, 1).unwrap();
        let other = scene.entries.add(ROOT, 2, None);
        assert_eq!(invariant(check(&scene, other, 1)), Invariant::R5);
        assert_eq!(invariant(check(&scene, ROOT, 1)), Invariant::R5, "its log ends before");
    }

    #[test]
    fn a_log_that_loses_a_committed_entry_breaks_l2_and_one_that_loses_another_does_not() {
        let mut scene = scene();
        let first = scene.entries.add(ROOT, 1, None);
        let second = scene.entries.add(first, 1, None);
        let other = scene.entries.add(first, 2, None);
        scene.commit(1, 1, first, &[1, 2]).unwrap();
        let check = |before, after| scene.history.check_cut(replica(2), before, after, &scene.entries);
        check(second, first).unwrap();
        check(second, other).unwrap();
        check(first, second).unwrap();
        assert_eq!(invariant(check(second, ROOT)), Invariant::L2);
    }

    #[test]
    fn a_second_membership_that_is_not_committed_breaks_r9() {
        let mut scene = scene();
        let one = scene.entries.add(ROOT, 1, Some(voters(&[1, 2]).into()));
        let two = scene.entries.add(one, 1, Some(voters(&[1]).into()));
        let check = |scene: &Scene| scene.history.check_changes(replica(1), two, &scene.entries);
        assert_eq!(invariant(check(&scene)), Invariant::R9);
        scene.commit(1, 1, one, &[1, 2]).unwrap();
        check(&scene).unwrap();
    }

    #[test]
    fn quorums_meet_when_one_voter_changes_or_the_membership_is_joint() {
        let of = |numbers: &[u64]| Membership::from(voters(numbers));
        assert!(quorums_meet(&of(&[1, 2, 3]), &of(&[1, 2, 3, 4])));
        assert!(!quorums_meet(&of(&[1, 2, 3]), &of(&[1, 4, 5])));
        let joint = of(&[1, 2, 3]).towards(voters(&[1, 4, 5])).unwrap();
        assert!(quorums_meet(&of(&[1, 2, 3]), &joint) && quorums_meet(&joint, &joint.settled()));
    }
}
