//! The true history of the group, learned from the cores, against which the suite checks states and answers.
//!
//! An entry is recorded when its leader appends the entry. No group of the suite has fewer than two voters, so the ledger
//! knows each entry before the entry is committed or compacted.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::failure::{Rule, Violation};
use super::history::History;
use crate::durable::Outcome;
use crate::effect::RoleKind;
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Term};
use crate::membership::{Configuration, Membership};
use crate::raft::Raft;

#[derive(Debug)]
pub(super) struct Ledger {
    founders: Membership,
    /// The leader of each term, and the entry before the leader's first entry.
    terms: BTreeMap<Term, (ReplicaId, LogId)>,
    commands: BTreeMap<LogId, u64>,
    memberships: BTreeMap<LogId, Membership>,
    /// The committed entries. The position is the index, so the list begins with [`LogId::ZERO`].
    committed: Vec<LogId>,
    /// The commands among the committed entries.
    history: Vec<u64>,
    answered: BTreeSet<u64>,
    refused: BTreeSet<u64>,
    /// For each read that is not answered yet, the number of commands that the read must see.
    reads: BTreeMap<u64, usize>,
}

impl Ledger {
    pub(super) fn new(founders: Configuration) -> Self {
        Self {
            founders: founders.into(),
            terms: BTreeMap::new(),
            commands: BTreeMap::new(),
            memberships: BTreeMap::new(),
            committed: alloc::vec![LogId::ZERO],
            history: Vec::new(),
            answered: BTreeSet::new(),
            refused: BTreeSet::new(),
            reads: BTreeMap::new(),
        }
    }

    pub(super) fn founders(&self) -> &Configuration {
        self.founders.voters()
    }

    pub(super) fn history(&self) -> &[u64] {
        &self.history
    }

    /// The committed voters, if no change of the membership is in progress or can still be committed.
    pub(super) fn settled_voters(&self) -> Option<&Configuration> {
        let last = self.last_committed();
        let membership = self.membership_at(last.index);
        let is_changing = self.memberships.last_key_value().is_some_and(|(id, _)| *id > last);
        (!is_changing && !membership.is_joint() && membership.learners().is_empty())
            .then(|| membership.voters())
    }

    pub(super) fn proposed(&mut self, id: LogId, command: u64) {
        self.commands.insert(id, command);
    }

    pub(super) fn read_began(&mut self, read: u64) {
        self.reads.insert(read, self.history.len());
    }

    /// Records what a core has appended and committed.
    pub(super) fn learn(&mut self, raft: &Raft) -> Result<(), Violation> {
        let node = raft.me().node;
        if let Some(fault) = raft.fault() {
            return Err(Rule::RaftSafety.broken(format_args!("node {node} is fenced: {fault}")));
        }
        raft.check_invariants()
            .map_err(|why| Rule::RaftSafety.broken(format_args!("on node {node}, {why}")))?;

        if raft.soft_state().role == RoleKind::Leader {
            self.learn_from_leader(raft)?;
        }
        self.commit(node, id_at(raft, raft.commit()))
    }

    fn learn_from_leader(&mut self, raft: &Raft) -> Result<(), Violation> {
        let me = raft.me();
        let LogId { term, index: last } = raft.log().last_id();

        // A new leader has appended exactly one entry.
        let (leader, before) = *self.terms.entry(term).or_insert_with(|| (me, id_at(raft, last.prev())));
        Rule::RaftSafety.require(leader == me, format_args!("both {leader} and {me} lead term {term}"))?;

        for (index, membership) in raft.memberships_between(before.index, last) {
            self.memberships.entry(LogId::new(term, *index)).or_insert_with(|| membership.clone());
        }
        Ok(())
    }

    fn commit(&mut self, node: NodeId, last: LogId) -> Result<(), Violation> {
        let mut fresh = Vec::new();
        let mut id = last;
        while id.index > self.last_committed().index {
            fresh.push(id);
            id = self.predecessor(id).ok_or_else(|| {
                Rule::RaftSafety
                    .broken(format_args!("node {node} committed entry {id}, which no leader appended"))
            })?;
        }

        let known = self.committed[id.index.as_u64() as usize];
        Rule::RaftSafety.require(
            known == id,
            format_args!("node {node} committed entry {id} in place of entry {known}"),
        )?;

        for id in fresh.into_iter().rev() {
            self.committed.push(id);
            if let Some(command) = self.commands.get(&id) {
                self.history.push(*command);
                Rule::AnswerProposals.require(
                    !self.refused.contains(command),
                    format_args!("command {command} was refused, and then committed as entry {id}"),
                )?;
            }
        }
        Ok(())
    }

    /// Checks that a core knows exactly the memberships in its log, and the membership at the start of the log.
    pub(super) fn check_memberships(&self, raft: &Raft, rule: Rule) -> Result<(), Violation> {
        let node = raft.me().node;
        let log = raft.log();
        let start = log.before().index;

        let known = raft.memberships_between(start, log.last_index());
        let mut expected = 0;
        for (id, membership) in
            self.memberships.iter().filter(|(id, _)| id.index > start && log.contains(**id))
        {
            expected += 1;
            rule.require(
                known.iter().any(|(index, other)| *index == id.index && other == membership),
                format_args!("the core of node {node} does not know the membership in its entry {id}"),
            )?;
        }
        rule.require(
            known.len() == expected,
            format_args!("the core of node {node} knows a membership that is not in its log"),
        )?;

        // A replica that joined later does not know the founders.
        let expected = self.membership_at(start);
        let known = raft.membership_at(start);
        let may_be_unknown = *expected == self.founders && !self.founders.is_voter(raft.me());
        rule.require(
            known == Some(expected) || may_be_unknown && known == Some(&Membership::none()),
            format_args!("the membership at index {start} is {expected:?}, but node {node} has {known:?}"),
        )
    }

    /// Checks that a state contains a prefix of the committed commands.
    pub(super) fn check_state(&self, node: NodeId, state: &History, rule: Rule) -> Result<(), Violation> {
        let commands = state.commands();
        let Some(at) = (0..commands.len()).find(|at| self.history.get(*at) != Some(&commands[*at])) else {
            return Ok(());
        };

        let position = at + 1;
        let applied = commands[at];
        Err(match self.history.get(at) {
            Some(committed) => rule.broken(format_args!(
                "node {node} has command {applied} at position {position}, where command {committed} is committed"
            )),
            None => rule.broken(format_args!(
                "node {node} has command {applied} at position {position}, where no command is committed"
            )),
        })
    }

    /// Checks the state of a host whose core has just accepted a snapshot.
    pub(super) fn check_snapshot(&self, raft: &Raft, state: &History) -> Result<(), Violation> {
        let node = raft.me().node;
        self.check_state(node, state, Rule::SnapshotState)?;

        let last = raft.commit();
        let included = &self.committed[..=last.as_u64() as usize];
        let expected = included.iter().filter(|id| self.commands.contains_key(id)).count();
        let found = state.commands().len();
        Rule::SnapshotState.require(
            found == expected,
            format_args!(
                "node {node} installed {found} commands, but the snapshot at index {last} includes {expected}"
            ),
        )
    }

    pub(super) fn check_answer(&mut self, command: u64, outcome: Outcome<u64>) -> Result<(), Violation> {
        let rule = Rule::AnswerProposals;
        rule.require(self.answered.insert(command), format_args!("command {command} was answered twice"))?;

        let position = self.history.iter().position(|other| *other == command).map(|at| at as u64 + 1);
        match (outcome, position) {
            (Outcome::Done(_), None) => {
                Err(rule.broken(format_args!("command {command} was answered as done, but is not committed")))
            }
            (Outcome::Done(response), Some(position)) => rule.require(
                response == position,
                format_args!("command {command} got the response {response} in place of {position}"),
            ),
            (Outcome::Refused(_), _) => {
                self.refused.insert(command);
                rule.require(
                    position.is_none(),
                    format_args!("command {command} is committed, but was refused"),
                )
            }
            (Outcome::Unknown, _) => Ok(()),
        }
    }

    pub(super) fn check_read(&mut self, node: NodeId, read: u64, state: &History) -> Result<(), Violation> {
        let rule = Rule::LinearizableReads;
        let Some(least) = self.reads.remove(&read) else {
            return Err(rule.broken(format_args!("node {node} served read {read}, which was not waiting")));
        };
        self.check_state(node, state, rule)?;

        let seen = state.commands().len();
        rule.require(
            seen >= least,
            format_args!(
                "a read on node {node} saw {seen} of the {least} commands that were committed before it began"
            ),
        )
    }

    fn last_committed(&self) -> LogId {
        self.committed.last().copied().unwrap_or_default()
    }

    fn predecessor(&self, id: LogId) -> Option<LogId> {
        let (_, before) = *self.terms.get(&id.term)?;
        match id.index.since(before.index) {
            0 => None,
            1 => Some(before),
            _ => Some(LogId::new(id.term, id.index.prev())),
        }
    }

    /// The committed membership that is in force at `index`.
    fn membership_at(&self, index: LogIndex) -> &Membership {
        let is_committed = |id: &LogId| self.committed.get(id.index.as_u64() as usize) == Some(id);
        let latest = self.memberships.iter().rev().find(|(id, _)| id.index <= index && is_committed(id));
        latest.map_or(&self.founders, |(_, membership)| membership)
    }
}

/// The entry at an index that lies within the core's log, or at its start.
fn id_at(raft: &Raft, index: LogIndex) -> LogId {
    LogId::new(raft.log().term_at(index).unwrap_or_default(), index)
}
