//! A node of the core tier: its core, its log in memory, its disk, and everything that its host remembers.

use super::disk::Disk;
use super::invariants::{Entries, EntryNo, Speaker};
use super::log::Log;
use super::raft_core::{DiskId, HardState, LogId, NodeId, Raft, ReplicaId, RoleKind, SoftState, Term, Time};
use crate::core::action::Survival;
use crate::core::knobs::Micros;
use crate::core::queue::Due;

/// The state of another node, as far as the host knows it from pings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct View {
    pub(crate) boot: u32,
    pub(crate) heard_at: Micros,
    /// The last report to the core: none, silent, or alive.
    pub(crate) told: Option<bool>,
}

/// A read that waits for its confirmation, or until the node has applied enough.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingRead {
    pub(crate) request: u32,
    /// The commit index of the group when the client asked.
    pub(crate) floor: u32,
    pub(crate) ready: Option<u32>,
}

/// How the process will die.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doom {
    pub(crate) after: u8,
    pub(crate) survival: Survival,
    pub(crate) down: u32,
}

pub(crate) struct Node {
    pub(crate) number: usize,
    pub(crate) me: ReplicaId,
    pub(crate) boot: u32,
    /// `None` while the process is down.
    pub(crate) raft: Option<Raft>,
    pub(crate) log: Log,
    pub(crate) disk: Disk,
    /// The last entry on each disk that the node had before.
    pub(crate) former_disks: Vec<EntryNo>,
    /// The last term and vote that the core asked to write.
    pub(crate) asked: HardState,
    /// The last role that the core reported.
    pub(crate) state: SoftState,
    pub(crate) committed: u32,
    pub(crate) compacted_at: u32,
    /// The log is compacted once all effects are handled.
    pub(crate) wants_compaction: bool,
    /// The last entry in the message that the core handles now.
    pub(crate) incoming: EntryNo,
    pub(crate) installing: Option<(LogId, EntryNo)>,
    pub(crate) reads: Vec<PendingRead>,
    pub(crate) doom: Option<Doom>,
    pub(crate) is_paused: bool,
    /// The events that arrived during a pause.
    pub(crate) held: Vec<Due>,
    /// The clock shows `offset` at the start, and advances by `rate` microseconds a second.
    pub(crate) offset: u64,
    pub(crate) rate: u64,
    pub(crate) timer_at: Micros,
    pub(crate) timer: u32,
    pub(crate) views: [View; 8],
    /// When the last message of the group arrived from each other node.
    pub(crate) heard: [Micros; 8],
    /// When each other node last answered an append in the current term.
    pub(crate) answered: [Micros; 8],
    /// Whether it woke up, and has not sent anything since.
    pub(crate) has_woken: bool,
    /// When it became the leader or woke up.
    pub(crate) leads_since: Micros,
    /// Which process of the leader's node it relies on while it sleeps.
    pub(crate) sleeps_by: u32,
    /// The term in which it stopped leading, for each node that has not confirmed that; 0 if there is nothing to confirm.
    pub(crate) withdrawals: [u32; 8],
    /// The last snapshot that each other node was offered.
    pub(crate) offered: [EntryNo; 8],
    pub(crate) was_asleep: bool,
    pub(crate) was_in_doubt: bool,
    pub(crate) is_health_bad: bool,
    /// Since when the disk is failing and the node could step down.
    pub(crate) bad_since: Micros,
    /// Whether it has told another node to campaign.
    pub(crate) has_handed_over: bool,
}

pub(crate) fn replica(number: usize, disk: usize) -> ReplicaId {
    let node = number as u64 + 1;
    ReplicaId::new(NodeId::new(node), DiskId::new((u128::from(node) << 8 | disk as u128) << 96))
}

/// The index of a node, from 0.
pub(crate) fn number_of(node: NodeId) -> usize {
    (node.as_u64() as usize).wrapping_sub(1)
}

/// The index of a disk on its node, from 0.
pub(crate) fn disk_of(replica: ReplicaId) -> usize {
    (replica.disk.as_u128() >> 96) as usize & 0xff
}

impl Node {
    pub(crate) fn new(number: usize, offset: u64, rate: u64) -> Self {
        Self {
            number,
            me: replica(number, 0),
            boot: 0,
            raft: None,
            log: Log::default(),
            disk: Disk::default(),
            former_disks: Vec::new(),
            asked: HardState::default(),
            state: SoftState { role: RoleKind::Follower, term: Term::ZERO, leader: None },
            committed: 0,
            compacted_at: 0,
            wants_compaction: false,
            incoming: 0,
            installing: None,
            reads: Vec::new(),
            doom: None,
            is_paused: false,
            held: Vec::new(),
            offset,
            rate,
            timer_at: Micros::MAX,
            timer: 0,
            views: [View::default(); 8],
            heard: [0; 8],
            answered: [0; 8],
            has_woken: false,
            leads_since: 0,
            sleeps_by: 0,
            withdrawals: [0; 8],
            offered: [0; 8],
            was_asleep: false,
            was_in_doubt: false,
            is_health_bad: false,
            bad_since: 0,
            has_handed_over: false,
        }
    }

    pub(crate) fn local(&self, now: Micros) -> Time {
        Time::from_micros(self.offset + now * self.rate / 1_000_000)
    }

    /// The first simulated time at which the local clock shows `time`.
    pub(crate) fn global(&self, time: Time) -> Micros {
        (time.as_micros().saturating_sub(self.offset).min(1 << 42) * 1_000_000).div_ceil(self.rate)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.raft.is_some() && self.state.role == RoleKind::Leader
    }

    pub(crate) fn term(&self) -> u32 {
        self.state.term.as_u64() as u32
    }

    /// The disk of this node, for the check of a message.
    pub(crate) fn speaker(&self, entries: &Entries) -> Speaker<'_> {
        let image = &self.disk.image;
        Speaker {
            me: self.me,
            hard_state: &image.hard_state,
            log: image.log.last,
            snapshot: image.snapshot,
            lost: image.lost.map_or(0, |lost| entries.index(lost)),
        }
    }
}

/// Whether an entry is, or was, on the disk of a voter.
pub(crate) fn has_held(nodes: &[Node], voter: ReplicaId, no: EntryNo, entries: &Entries) -> bool {
    let Some(node) = nodes.get(number_of(voter.node)) else { return false };
    if node.me == voter {
        return node.disk.image.has_held(no, entries);
    }
    node.former_disks.get(disk_of(voter)).is_some_and(|last| entries.holds(*last, no))
}

#[cfg(test)]
mod tests {
    use super::super::invariants::{ROOT, check_claims};
    use super::super::raft_core::{DoubtReply, LogIndex, Membership, Message};
    use super::*;
    use crate::invariant::Invariant;

    /// Node 1 lost entry 2 of term 1 and asked node 2, which held an entry of term 2 there. Node 2 made its nack at once, but
    /// its disk was full, so the nack waited for the new term. Meanwhile node 2 committed more and compacted its log.
    /// The invariant then took the nack for a guess about entries that node 2 could no longer read (seed 1055372054).
    #[test]
    fn a_nack_stays_true_when_the_log_is_compacted_before_it_leaves() {
        let mut entries = Entries::new(Membership::none());
        let first = entries.add(ROOT, 1, None);
        let id = |index| LogId::new(Term::new(1), LogIndex::new(index));
        let nack = DoubtReply { term: Term::new(3), after: id(1), extent: id(2), holds: false };
        for (term_of_second, invariant) in [(2, None), (1, Some(Invariant::L4))] {
            let second = entries.add(first, term_of_second, None);
            let last = entries.add(second, 3, None);
            let mut node = Node::new(1, 0, 1_000_000);
            node.disk.image.hard_state.term = Term::new(3);
            node.disk.image.log = Log { base: ROOT, last };
            for compacted_to in [0, 3] {
                node.disk.image.log.compact(compacted_to, &entries);
                let (speaker, nack) = (node.speaker(&entries), Message::DoubtReply(nack));
                let said = check_claims(&speaker, NodeId::new(1), &nack, None, ROOT, &entries);
                let broken = said.err().map(|violation| violation.invariant);
                assert_eq!(
                    broken, invariant,
                    "entry 2 is of term {term_of_second}, compacted to {compacted_to}"
                );
            }
        }
    }
}
