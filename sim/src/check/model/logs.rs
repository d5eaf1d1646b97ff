//! The logs of a search. An entry has one number, however many ways lead to it, so equal logs have equal names.

use super::raft_core::{LogIndex, Membership, Raft, ReplicaId, Term, TermRuns};

use super::hash::FastMap;
use super::invariants::{Entries, EntryNo, ROOT, quorums_meet};
use crate::invariant::{Checked, ensure};

pub(super) struct Logs {
    pub(super) entries: Entries,
    /// The entries that follow one in any log, by the number of that one and their term.
    next: FastMap<u64, Vec<EntryNo>>,
    /// Pairs of logs that were compared and match.
    matching: FastMap<u64, ()>,
}

impl Logs {
    pub(super) fn new(genesis: Membership) -> Self {
        Self { entries: Entries::new(genesis), next: FastMap::default(), matching: FastMap::default() }
    }

    /// The entry of this content after `parent`. `who` has it in its log.
    ///
    /// # Errors
    /// When it changes the membership, and two quorums of both memberships need not meet (R9).
    fn add(
        &mut self,
        who: ReplicaId,
        parent: EntryNo,
        term: Term,
        change: Option<&Membership>,
    ) -> Checked<EntryNo> {
        let entries = &mut self.entries;
        let next = self.next.entry(u64::from(parent) << 32 | term.as_u64()).or_default();
        let change_of = |no: EntryNo| entries.is_membership(no).then(|| entries.membership(no));
        if let Some(known) = next.iter().find(|no| change_of(**no) == change) {
            return Ok(*known);
        }
        if let Some(change) = change {
            let before = entries.membership(parent);
            ensure!(
                quorums_meet(before, change),
                R9,
                who.node.as_u64(),
                "changes the membership from {before:?} to {change:?}, and two quorums need not meet"
            );
        }
        let no = entries.add(parent, term.as_u64() as u32, change.cloned());
        next.push(no);
        Ok(no)
    }

    /// The log that goes on after `log` with entries of these terms, some of which are memberships.
    pub(super) fn extend(
        &mut self,
        who: ReplicaId,
        log: EntryNo,
        runs: &TermRuns,
        memberships: &[(LogIndex, Membership)],
    ) -> Checked<EntryNo> {
        let indexes = runs.before().index.as_u64() + 1..=runs.last_index().as_u64();
        indexes.map(LogIndex::new).try_fold(log, |log, index| {
            let change = memberships.iter().find(|(at, _)| *at == index).map(|(_, membership)| membership);
            self.add(who, log, runs.term_at(index).unwrap_or(Term::ZERO), change)
        })
    }

    /// The log that a core speaks of.
    pub(super) fn of(&mut self, raft: &Raft) -> Checked<EntryNo> {
        let memberships = raft.memberships_between(LogIndex::ZERO, raft.log().last_index());
        self.extend(raft.me(), ROOT, raft.log(), memberships)
    }

    /// Checks two logs of one state against each other (R3). Each pair is compared once.
    pub(super) fn check_match(&mut self, who: ReplicaId, one: EntryNo, other: EntryNo) -> Checked {
        let pair = u64::from(one.min(other)) << 32 | u64::from(one.max(other));
        if one == other || self.matching.contains_key(&pair) {
            return Ok(());
        }
        ensure!(
            self.entries.are_matching(one, other),
            R3,
            who.node.as_u64(),
            "has the log {}, and another replica has {}",
            self.show(one),
            self.show(other)
        );
        self.matching.insert(pair, ());
        Ok(())
    }

    /// The terms of a log, as in `[1 1m 2]`. An `m` marks a membership.
    pub(super) fn show(&self, log: EntryNo) -> String {
        show(&self.entries.runs(ROOT, log), &self.entries.memberships(ROOT, log))
    }
}

/// The terms of some entries, as in [`Logs::show`].
pub(super) fn show(runs: &TermRuns, memberships: &[(LogIndex, Membership)]) -> String {
    let indexes = (runs.before().index.as_u64() + 1..=runs.last_index().as_u64()).map(LogIndex::new);
    let entries = indexes.map(|index| {
        let mark = if memberships.iter().any(|(at, _)| *at == index) { "m" } else { "" };
        format!("{}{mark}", runs.term_at(index).unwrap_or(Term::ZERO))
    });
    format!("[{}]", entries.collect::<Vec<_>>().join(" "))
}

#[cfg(test)]
mod tests {
    use super::super::raft_core::{Configuration, LogId};
    use super::super::replica::id;
    use super::*;
    use crate::invariant::Invariant;

    #[test]
    fn an_entry_has_one_number_and_a_log_is_shown_by_its_terms() {
        let voters =
            |numbers: &[u8]| Membership::from(Configuration::new(numbers.iter().copied().map(id)).unwrap());
        let mut logs = Logs::new(voters(&[1, 2, 3]));
        let mut runs = TermRuns::empty(LogId::ZERO);
        runs.append(Term::new(1), 2);
        runs.append(Term::new(2), 1);
        let mut extend = |change: Membership| logs.extend(id(1), ROOT, &runs, &[(LogIndex::new(2), change)]);
        let log = extend(voters(&[1, 2])).unwrap();
        assert_eq!(extend(voters(&[1, 2])), Ok(log));
        assert_ne!(extend(voters(&[1, 3])), Ok(log));
        assert_eq!(extend(voters(&[1])).unwrap_err().invariant, Invariant::R9);
        assert_eq!(logs.show(log), "[1 1m 2]");
    }
}
