//! All entries that were ever made, each with the one before it. A log is named by its last entry.
//!
//! The number of an entry stands for its content and for all entries before it, as a hash chain would: two logs agree up to
//! an index if and only if they have the same number there. So most checks are a comparison of two numbers. Entries never
//! change.

use super::raft_core::{LogId, LogIndex, Membership, Term, TermRuns};

/// The number of an entry.
pub(crate) type EntryNo = u32;

/// The place before the first entry of every log; also the name of an empty log.
pub(crate) const ROOT: EntryNo = 0;

#[derive(Clone, Copy, Debug)]
struct Entry {
    index: u32,
    term: u32,
    parent: EntryNo,
    /// An ancestor further back, so that any ancestor is found in a logarithmic number of steps (Myers 1983).
    jump: EntryNo,
    /// The place of the membership in force, in `memberships`.
    membership: u32,
}

#[derive(Debug)]
pub(crate) struct Entries {
    all: Vec<Entry>,
    /// Each membership, with the index of its entry.
    memberships: Vec<(u32, Membership)>,
}

impl Entries {
    /// No entries yet, in a group that begins with this membership.
    pub(crate) fn new(genesis: Membership) -> Self {
        let root = Entry { index: 0, term: 0, parent: ROOT, jump: ROOT, membership: 0 };
        Self { all: vec![root], memberships: vec![(0, genesis)] }
    }

    fn get(&self, no: EntryNo) -> &Entry {
        &self.all[no as usize]
    }

    /// How many entries there are, with the root.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn index(&self, no: EntryNo) -> u32 {
        self.get(no).index
    }

    pub(crate) fn term(&self, no: EntryNo) -> u32 {
        self.get(no).term
    }

    /// The entry before this one; the root for the root.
    pub(crate) fn parent(&self, no: EntryNo) -> EntryNo {
        self.get(no).parent
    }

    pub(crate) fn id(&self, no: EntryNo) -> LogId {
        let entry = self.get(no);
        LogId::new(Term::new(entry.term.into()), LogIndex::new(entry.index.into()))
    }

    /// The membership in force at an entry.
    pub(crate) fn membership(&self, no: EntryNo) -> &Membership {
        &self.memberships[self.get(no).membership as usize].1
    }

    /// The index of the entry that brought the membership in force; zero for the first one.
    pub(crate) fn membership_index(&self, no: EntryNo) -> u32 {
        self.memberships[self.get(no).membership as usize].0
    }

    /// Whether an entry is itself a change of the membership.
    pub(crate) fn is_membership(&self, no: EntryNo) -> bool {
        no != ROOT && self.membership_index(no) == self.index(no)
    }

    /// Makes an entry after `parent`, which perhaps changes the membership.
    pub(crate) fn add(&mut self, parent: EntryNo, term: u32, membership: Option<Membership>) -> EntryNo {
        let before = *self.get(parent);
        let (index, jump) = (before.index + 1, self.get(before.jump));
        let is_even = before.index - jump.index == jump.index - self.index(jump.jump);
        let jump = if is_even && parent != ROOT { jump.jump } else { parent };
        let membership = match membership {
            Some(membership) => {
                self.memberships.push((index, membership));
                self.memberships.len() as u32 - 1
            }
            None => before.membership,
        };
        self.all.push(Entry { index, term, parent, jump, membership });
        self.all.len() as u32 - 1
    }

    /// The entry at `index` of a log; its last one when the log ends before.
    pub(crate) fn ancestor(&self, log: EntryNo, index: u32) -> EntryNo {
        let mut no = log;
        loop {
            let entry = self.get(no);
            if entry.index <= index {
                return no;
            }
            no = if self.index(entry.jump) >= index { entry.jump } else { entry.parent };
        }
    }

    /// The first entry of its term in the log that ends with this one.
    pub(crate) fn first_of_term(&self, mut no: EntryNo) -> EntryNo {
        let term = self.term(no);
        loop {
            let Entry { parent, jump, .. } = *self.get(no);
            // Terms never fall along a log, so all entries between two of one term are of that term.
            no = match (self.term(jump) == term, self.term(parent) == term) {
                (true, _) if jump != no => jump,
                (_, true) if parent != no => parent,
                _ => return no,
            };
        }
    }

    /// Whether a log holds an entry, and so all entries before it.
    pub(crate) fn holds(&self, log: EntryNo, no: EntryNo) -> bool {
        self.index(log) >= self.index(no) && self.ancestor(log, self.index(no)) == no
    }

    /// The last entry that two logs share.
    pub(crate) fn shared(&self, one: EntryNo, other: EntryNo) -> EntryNo {
        let end = self.index(one).min(self.index(other));
        let (one, other) = (self.ancestor(one, end), self.ancestor(other, end));
        if one == other {
            return one;
        }
        // The logs are the same up to some index and differ from there on.
        let (mut same, mut differs) = (0, end);
        while same + 1 < differs {
            let middle = same + (differs - same) / 2;
            if self.ancestor(one, middle) == self.ancestor(other, middle) {
                same = middle;
            } else {
                differs = middle;
            }
        }
        self.ancestor(one, same)
    }

    /// The terms of the entries of a log after `base`, as the core knows logs.
    pub(crate) fn runs(&self, base: EntryNo, log: EntryNo) -> TermRuns {
        let (mut lengths, first) = (Vec::new(), self.index(base));
        let mut no = log;
        while self.index(no) > first {
            let before = self.index(self.first_of_term(no)).saturating_sub(1).max(first);
            lengths.push((self.term(no), self.index(no) - before));
            no = self.ancestor(no, before);
        }
        let mut runs = TermRuns::empty(self.id(base));
        for (term, length) in lengths.into_iter().rev() {
            runs.append(Term::new(term.into()), length.into());
        }
        runs
    }

    /// The memberships among the entries of a log after `base`, in order.
    pub(crate) fn memberships(&self, base: EntryNo, log: EntryNo) -> Vec<(LogIndex, Membership)> {
        let (mut found, mut no) = (Vec::new(), log);
        while self.membership_index(no) > self.index(base) {
            no = self.ancestor(no, self.membership_index(no));
            found.push((self.id(no).index, self.membership(no).clone()));
            no = self.parent(no);
        }
        found.reverse();
        found
    }

    /// Whether two logs that share the index and the term of an entry share that entry (R3).
    pub(crate) fn are_matching(&self, one: EntryNo, other: EntryNo) -> bool {
        let end = self.index(one).min(self.index(other));
        let (mut one, mut other) = (self.ancestor(one, end), self.ancestor(other, end));
        while one != other {
            if self.term(one) == self.term(other) {
                return false;
            }
            (one, other) = (self.parent(one), self.parent(other));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chain(entries: &mut Entries, from: EntryNo, term: u32, count: u32) -> EntryNo {
        (0..count).fold(from, |no, _| entries.add(no, term, None))
    }

    #[test]
    fn every_ancestor_is_found_and_forks_differ() {
        let mut entries = Entries::new(Membership::none());
        let trunk = chain(&mut entries, ROOT, 1, 100);
        let fork = chain(&mut entries, 60, 2, 50);
        for index in 0..=100 {
            assert_eq!(entries.ancestor(trunk, index), index, "the trunk was added in order");
        }
        assert!(entries.holds(fork, 60) && !entries.holds(fork, 61) && !entries.holds(60, trunk));
        for (one, other) in [(trunk, fork), (fork, trunk), (trunk, 60), (60, fork)] {
            assert_eq!(entries.shared(one, other), 60);
        }
        assert_eq!(entries.shared(trunk, ROOT), ROOT);
    }

    #[test]
    fn the_first_entry_of_a_term_is_found_from_any_later_one() {
        let mut entries = Entries::new(Membership::none());
        let first = chain(&mut entries, ROOT, 1, 70);
        let second = chain(&mut entries, first, 3, 50);
        for back in 0..50 {
            assert_eq!(entries.first_of_term(second - back), first + 1);
        }
        assert_eq!((entries.first_of_term(first), entries.first_of_term(ROOT)), (1, ROOT));
    }

    #[test]
    fn a_log_is_described_as_the_core_knows_logs() {
        let mut entries = Entries::new(Membership::none());
        let trunk = chain(&mut entries, ROOT, 1, 6);
        let change = entries.add(trunk, 3, Some(Membership::none()));
        let last = entries.add(change, 3, None);
        let runs = entries.runs(2, last);
        assert_eq!((runs.before(), runs.last_id()), (entries.id(2), entries.id(last)));
        assert_eq!(runs.runs().len(), 2);
        assert_eq!(entries.memberships(2, last), [(LogIndex::new(7), Membership::none())]);
        assert_eq!(entries.memberships(change, last), []);
    }

    #[test]
    fn logs_match_unless_they_have_two_entries_with_one_index_and_term() {
        let mut entries = Entries::new(Membership::none());
        let trunk = chain(&mut entries, ROOT, 1, 3);
        let fork = chain(&mut entries, 1, 2, 3);
        assert!(entries.are_matching(trunk, fork) && entries.are_matching(trunk, ROOT));
        let twin = chain(&mut entries, trunk, 2, 1);
        assert!(!entries.are_matching(twin, fork), "both have an entry 4@2, with other entries before it");
    }
}
