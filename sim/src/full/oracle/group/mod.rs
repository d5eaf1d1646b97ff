//! A group of the full tier. It turns observations of the replicas into reports to the invariants.
//!
//! The full tier sees entries as bytes. Here each entry gets its number: two entries with one index and term must have the
//! same bytes and follow the same entries (R3).

mod applied;
mod durable;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use raft_core::{
    Configuration, HardState, LogId, LogIndex, Membership, MembershipChange, Message, NodeId, ReplicaId,
    RoleKind, SoftState, Term,
};
use raft_net::sans_io::{Origin, RequestId};

use super::image::Held;
use crate::invariant::{Checked, Invariant, Violation, ensure};
use crate::real::invariants::{Checker, Commit, Entries, EntryNo, ROOT, Speaker};

/// The content of an entry.
#[derive(Clone, Copy, Debug, Default)]
struct Content {
    /// The hash of what a state machine is shown.
    shown: u64,
    /// The hash of all its bytes, once they were seen on a disk or in a frame.
    raw: Option<u64>,
    operation: Option<u64>,
    /// The request that a command came with.
    request: Option<RequestId>,
}

/// A replica: its state since its process started, and its disk.
#[derive(Clone, Debug)]
struct Replica {
    me: ReplicaId,
    log: EntryNo,
    applied: u64,
    committed: u64,
    state: SoftState,
    /// The term that it leads, or led until this step.
    leads: Option<Term>,
    disk: Disk,
}

#[derive(Clone, Copy, Debug, Default)]
struct Disk {
    log: EntryNo,
    /// The entry after which the log starts.
    start: EntryNo,
    /// The log that was there before the disk lost it. Its entries may count for a commit that is only noticed now.
    lost: EntryNo,
}

/// The disks of all replicas, and those that are gone.
struct Disks<'a>(&'a BTreeMap<NodeId, Replica>, &'a BTreeMap<ReplicaId, EntryNo>);

impl Disks<'_> {
    /// Whether a disk holds an entry, or held it until the log or the whole disk was lost.
    fn have_held(&self, voter: ReplicaId, no: EntryNo, entries: &Entries) -> bool {
        let disk = self.0.get(&voter.node).filter(|replica| replica.me == voter).map(|replica| replica.disk);
        let disk = disk.unwrap_or_default();
        let gone = self.1.get(&voter).copied().unwrap_or_default();
        [disk.log, disk.lost, gone].into_iter().any(|log| entries.holds(log, no))
    }
}

impl Replica {
    fn new(me: ReplicaId) -> Self {
        let state = SoftState { role: RoleKind::Follower, term: Term::ZERO, leader: None };
        Self { me, log: ROOT, applied: 0, committed: 0, state, leads: None, disk: Disk::default() }
    }
}

/// How far a replica has come: equal on all replicas once they agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) log: LogId,
    pub(crate) committed: u64,
}

#[derive(Debug)]
pub(crate) struct Group {
    entries: Entries,
    checker: Checker,
    replicas: BTreeMap<NodeId, Replica>,
    /// The logs of disks that are gone for good.
    gone: BTreeMap<ReplicaId, EntryNo>,
    /// How many new members have begun with a snapshot.
    pub(crate) begun_with_snapshot: u64,
    /// By the number of the entry.
    contents: Vec<Content>,
    /// The entries at each index, by index.
    at_index: Vec<Vec<EntryNo>>,
    /// The state after each index that was applied.
    digests: BTreeMap<u64, u64>,
    /// The hash of the snapshot that ends with the entry at each index, with its members and without them.
    snapshots: BTreeMap<(u64, bool), u64>,
    /// Where each operation was first applied.
    operations: BTreeMap<u64, u64>,
    /// Below which number an origin waits for no answer any more, as its applied commands say, each from its index on.
    floors: BTreeMap<Origin, Vec<(u64, u64)>>,
}

impl Group {
    /// A group without history, and with these voters for good.
    pub(crate) fn new(voters: &[ReplicaId]) -> Self {
        let genesis =
            Configuration::new(voters.iter().copied()).expect("a plan has a lawful number of voters");
        Self {
            entries: Entries::new(genesis.into()),
            checker: Checker::default(),
            replicas: voters.iter().map(|voter| (voter.node, Replica::new(*voter))).collect(),
            gone: BTreeMap::new(),
            begun_with_snapshot: 0,
            contents: vec![Content::default()],
            at_index: vec![vec![ROOT]],
            digests: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            operations: BTreeMap::new(),
            floors: BTreeMap::new(),
        }
    }

    /// How many entries are committed.
    pub(crate) fn committed(&self) -> u64 {
        self.checker.history.committed().into()
    }

    /// How many terms had a leader.
    pub(crate) fn elections(&self) -> u64 {
        self.checker.history.elections()
    }

    /// The index at which an operation was applied.
    pub(crate) fn index_of(&self, operation: u64) -> Option<u64> {
        self.operations.get(&operation).copied()
    }

    /// The state after the entry at `index`; `None` when no replica has applied an entry there.
    pub(crate) fn digest(&self, index: u64) -> Option<u64> {
        self.digests.get(&index).copied()
    }

    /// How far a replica has come; `None` while it has not applied all that it takes for committed.
    pub(crate) fn progress(&self, node: NodeId) -> Option<Progress> {
        let replica = self.replicas.get(&node)?;
        let has_applied = self.applied_or_skipped(replica) >= replica.committed;
        has_applied.then(|| Progress { log: self.entries.id(replica.log), committed: replica.committed })
    }

    fn replica(&mut self, node: NodeId) -> &mut Replica {
        self.replicas.get_mut(&node).expect("only members of the group report to it")
    }

    fn find(&self, id: LogId) -> Option<EntryNo> {
        let at_index = self.at_index.get(id.index.as_u64() as usize)?;
        at_index.iter().copied().find(|no| self.entries.id(*no) == id)
    }

    /// The process of a replica has started, with an empty log in memory.
    pub(crate) fn opened(&mut self, me: ReplicaId) {
        let replica = self.replicas.entry(me.node).or_insert_with(|| Replica::new(me));
        *replica = Replica { disk: replica.disk, ..Replica::new(me) };
    }

    /// The disk of a replica is gone for good.
    pub(crate) fn disk_is_gone(&mut self, me: ReplicaId) {
        if let Some(replica) = self.replicas.remove(&me.node) {
            self.gone.insert(me, replica.disk.log);
        }
    }

    /// The leader of the latest term.
    pub(crate) fn leader(&self) -> Option<ReplicaId> {
        self.checker.history.leader(self.checker.history.last_term())
    }

    /// Whether a replica is no member any more, by the committed entries.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        let present = self.entries.membership(self.checker.history.last_committed());
        self.replicas.get(&node).is_some_and(|replica| !present.is_member(replica.me))
    }

    /// Whether some committed membership is as after this change.
    pub(crate) fn has_changed(&self, change: &MembershipChange) -> bool {
        let memberships = self.entries.memberships(ROOT, self.checker.history.last_committed());
        memberships.iter().any(|(_, membership)| match change {
            MembershipChange::AddLearner(learner) => membership.is_member(learner.replica),
            MembershipChange::RemoveLearner(replica) => !membership.is_member(*replica),
            MembershipChange::RemoveVoter(replica) => !membership.is_voter(*replica),
            _ => false,
        })
    }

    /// A replica has appended an entry to its log (R2, R3). An entry that is new must be its leader's (R1).
    pub(crate) fn appended(
        &mut self,
        node: NodeId,
        id: LogId,
        (shown, operation): (u64, Option<u64>),
        membership: Option<&Membership>,
    ) -> Checked {
        let Replica { me, log, state, .. } = *self.replica(node);
        let (number, last) = (node.as_u64(), self.entries.id(log));
        ensure!(
            id.index == last.index.next() && id.term >= last.term,
            R3,
            number,
            "appends {id} to a log that ends at {last}"
        );
        ensure!(
            state.role != RoleKind::Leader || state.term == id.term,
            R2,
            number,
            "leads term {}, and appends {id}",
            state.term
        );
        let no = match self.find(id) {
            Some(no) => no,
            None => {
                let (term, membership) = (id.term.as_u64() as u32, membership.cloned());
                let no = self.checker.append(me, term, log, membership, &mut self.entries)?;
                self.contents.push(Content { shown, operation, ..Content::default() });
                self.at_index.resize(self.at_index.len().max(id.index.as_u64() as usize + 1), Vec::new());
                self.at_index[id.index.as_u64() as usize].push(no);
                no
            }
        };
        ensure!(
            self.entries.parent(no) == log,
            R3,
            number,
            "has other entries before {id} than other replicas"
        );
        ensure!(
            self.contents[no as usize].shown == shown,
            R3,
            number,
            "has another entry {id} than other replicas"
        );
        self.replica(node).log = no;
        Ok(())
    }

    /// The bytes of an entry are on the disk of a node, or in a frame that it sends (R3).
    pub(crate) fn seen(&mut self, node: NodeId, id: LogId, held: &Held) -> Checked<EntryNo> {
        let Some(no) = self.find(id) else {
            return Err(Violation::by(node, Invariant::R3, format!("has {id}, which was never appended")));
        };
        let content = &mut self.contents[no as usize];
        ensure!(
            content.shown == held.content && content.raw.is_none_or(|raw| raw == held.raw),
            R3,
            node.as_u64(),
            "has other bytes of {id} than other replicas"
        );
        content.raw = Some(held.raw);
        content.request = held.request;
        Ok(no)
    }

    /// The entry with which a snapshot ends. It must be committed (L11).
    fn committed_entry(&self, node: NodeId, last: LogId) -> Checked<EntryNo> {
        let no = self.checker.history.committed_at(last.index.as_u64() as u32);
        match no.filter(|no| self.entries.id(*no) == last) {
            Some(no) => Ok(no),
            None => Err(Violation::by(
                node,
                Invariant::L11,
                format!("has a snapshot up to {last}, which is not committed"),
            )),
        }
    }

    /// A snapshot has replaced a log, in memory or on a disk (L2). Returns the new log.
    fn replaced(&self, node: NodeId, log: EntryNo, snapshot: EntryNo) -> Checked<EntryNo> {
        let me = self.replicas.get(&node).expect("only members of the group report to it").me;
        self.checker.history.check_cut(me, log, snapshot, &self.entries)?;
        Ok(snapshot)
    }

    /// A replica has cut its log after an index (R2, L2).
    pub(crate) fn truncated(&mut self, node: NodeId, after: LogIndex) -> Checked {
        let Replica { me, log, state, .. } = *self.replica(node);
        let left = self.entries.ancestor(log, after.as_u64() as u32);
        self.replica(node).log = left;
        ensure!(
            left == log || state.role != RoleKind::Leader,
            R2,
            node.as_u64(),
            "leads term {}, and cuts its log after {after}",
            state.term
        );
        self.checker.history.check_cut(me, log, left, &self.entries)
    }

    /// A snapshot is in the place of the log of a replica (R2, L2, L11).
    pub(crate) fn restarted(&mut self, node: NodeId, start: LogId) -> Checked {
        let no = self.committed_entry(node, start)?;
        let Replica { log, state, .. } = *self.replica(node);
        ensure!(
            state.role != RoleKind::Leader,
            R2,
            node.as_u64(),
            "leads term {}, and replaces its log by a snapshot up to {start}",
            state.term
        );
        self.replica(node).log = self.replaced(node, log, no)?;
        Ok(())
    }

    /// The role, the term or the leader of a replica has changed (R1, R4, R10). `disk` is its term and vote on the disk.
    pub(crate) fn role_changed(&mut self, node: NodeId, state: SoftState, disk: &HardState) -> Checked {
        let replica = self.replica(node);
        replica.state = state;
        match (state.role, state.leader) {
            (RoleKind::Leader, _) => {
                replica.leads = Some(state.term);
                let (me, log, term) = (replica.me, replica.log, state.term.as_u64() as u32);
                if self.checker.history.leader(term) == Some(me) {
                    return Ok(());
                }
                self.checker.elected(me, term, log, disk, &self.entries)
            }
            (_, Some(leader)) => self.follows(node, state.term, leader),
            _ => Ok(()),
        }
    }

    /// A node takes another one for the leader of a term (R1). The node need not have a replica.
    pub(crate) fn follows(&self, node: NodeId, term: Term, leader: NodeId) -> Checked {
        self.checker.history.check_leader(node.as_u64(), term.as_u64() as u32, leader.as_u64())
    }

    /// A replica is about to send a message (L4, R1, R6). `disk` is its term and vote on the disk.
    pub(crate) fn says(&mut self, node: NodeId, to: NodeId, message: &Message, disk: &HardState) -> Checked {
        let Replica { me, disk: Disk { log, .. }, .. } = *self.replica(node);
        let speaker = Speaker { me, hard_state: disk, log, snapshot: ROOT, lost: 0 };
        self.checker.check_claims(&speaker, to, message, &self.entries)?;
        self.checker.note_vote(&speaker, message)
    }

    /// A replica takes its log for committed up to an index (R4, R5, R8).
    pub(crate) fn commits(&mut self, node: NodeId, index: LogIndex) -> Checked {
        let known = self.checker.history.committed();
        let replica = self.replicas.get_mut(&node).expect("only members commit");
        let Replica { me, log, state, leads, .. } = *replica;
        if index.as_u64() <= replica.committed {
            return Ok(());
        }
        replica.committed = index.as_u64();
        let index = index.as_u64() as u32;
        // A leader may commit and step down in one step.
        match leads.filter(|_| state.role == RoleKind::Leader || index > known) {
            Some(term) => {
                let (entries, disks) = (&self.entries, Disks(&self.replicas, &self.gone));
                let membership = entries.membership(log);
                let commit = Commit { leader: me, term: term.as_u64() as u32, log, index, membership };
                self.checker.commit(&commit, entries, |voter, no| disks.have_held(voter, no, entries))
            }
            None => self.checker.history.check_committed(me, log, index, &self.entries),
        }
    }

    /// A replica is about to append a new membership, and has committed up to `index` by the end of the step. The old
    /// membership decides about all that its quorums hold.
    pub(crate) fn commits_before_change(&mut self, node: NodeId, index: LogIndex) -> Checked {
        let Replica { log, committed, state, .. } = *self.replica(node);
        if state.role != RoleKind::Leader {
            return Ok(());
        }
        let (entries, disks) = (&self.entries, Disks(&self.replicas, &self.gone));
        let membership = entries.membership(log);
        let last = u64::from(entries.index(log)).min(index.as_u64());
        let is_held = |index: &u64| {
            let no = entries.ancestor(log, *index as u32);
            membership.is_quorum(|voter| disks.have_held(voter, no, entries))
        };
        let held = (committed + 1..=last).rev().find(is_held);
        held.map_or(Ok(()), |index| self.commits(node, LogIndex::new(index)))
    }

    /// A step of a node is over.
    pub(crate) fn stepped(&mut self, node: NodeId) {
        let replica = self.replica(node);
        replica.leads = replica.leads.filter(|_| replica.state.role == RoleKind::Leader);
    }
}
