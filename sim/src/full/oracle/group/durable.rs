//! Checks what becomes durable on a replica's disk: entries, cuts, votes and snapshots.

use raft_core::{LogId, LogIndex, Membership, NodeId, TermRuns};

use super::{Disk, Group, Replica};
use crate::full::oracle::image::News;
use crate::full::oracle::state::State;
use crate::invariant::{Checked, Invariant, Violation, ensure};
use crate::real::invariants::{ROOT, check_hard_state};

impl Group {
    /// Something has become durable on the disk of a node (R3, R6, R7, L2).
    pub(crate) fn durable(&mut self, node: NodeId, news: &News) -> Checked {
        match news {
            News::Entry(id, held) => {
                let no = self.seen(node, *id, held)?;
                let Replica { disk, .. } =
                    self.replicas.get_mut(&node).expect("only members have a disk here");
                let before = std::mem::replace(&mut disk.log, no);
                ensure!(
                    self.entries.parent(no) == before,
                    R3,
                    node.as_u64(),
                    "writes {id} after {}",
                    self.entries.id(before)
                );
                Ok(())
            }
            News::Cut(after) => {
                let Replica { me, disk, .. } = *self.replica(node);
                let left = self.entries.ancestor(disk.log, after.as_u64() as u32);
                self.replica(node).disk.log = left;
                self.checker.history.check_cut(me, disk.log, left, &self.entries)
            }
            News::HardState(before, after) => check_hard_state(self.replica(node).me, before, after),
            News::Removed => {
                self.lost(node);
                Ok(())
            }
            News::State(last, state) => self.snapshot_counts(node, *last, state.as_ref()),
            News::Marker(last) => self.committed_entry(node, *last).map(drop),
            News::Start(start) => {
                let no = self.committed_entry(node, *start)?;
                let Disk { log, .. } = self.replica(node).disk;
                // The state stands for entries that were never seen on this disk.
                let log = if self.entries.holds(log, no) { log } else { self.replaced(node, log, no)? };
                let disk = &mut self.replica(node).disk;
                (disk.log, disk.start) = (log, no);
                Ok(())
            }
            News::Restart(start) => {
                let no = self.committed_entry(node, *start)?;
                let Replica { me, disk: Disk { log, .. }, .. } = *self.replica(node);
                self.begun_with_snapshot +=
                    u64::from(log == ROOT && !self.entries.membership(ROOT).is_voter(me));
                let log = self.replaced(node, log, no)?;
                let disk = &mut self.replica(node).disk;
                (disk.log, disk.start) = (log, log);
                Ok(())
            }
            News::Nonsense(what) => Err(Violation::by(node, Invariant::S1, format!("writes {what}"))),
        }
    }

    /// A snapshot counts on the disk of a node from now on (L11). All replicas write the same bytes for the same state.
    fn snapshot_counts(&mut self, node: NodeId, last: LogId, state: Option<&State>) -> Checked {
        let (number, no) = (node.as_u64(), self.committed_entry(node, last)?);
        let Some(State { hash, reply, has_members }) = state.copied() else {
            return Err(Violation::by(
                node,
                Invariant::L11,
                format!("counts a snapshot up to {last} that is not on its disk"),
            ));
        };
        let covered = self.with_skipped(no, reply.index);
        ensure!(
            self.is_true(reply) && reply.index <= last.index.as_u64() && covered >= last.index.as_u64(),
            L11,
            number,
            "has a snapshot up to {last} with the state after {covered}: {reply:?}"
        );
        let first = *self.snapshots.entry((last.index.as_u64(), has_members)).or_insert(hash);
        ensure!(first == hash, L11, number, "has another snapshot up to {last} than other replicas");
        Ok(())
    }

    /// The disk of a node has lost its log.
    pub(crate) fn lost(&mut self, node: NodeId) {
        let disk = &mut self.replica(node).disk;
        *disk = Disk { log: ROOT, start: ROOT, lost: disk.log };
    }

    /// The memberships among the entries of the log on the disk of a node.
    pub(crate) fn memberships(&self, node: NodeId) -> Vec<(LogIndex, Membership)> {
        let disk = self.replicas.get(&node).map(|replica| replica.disk).unwrap_or_default();
        self.entries.memberships(disk.start, disk.log)
    }

    /// The log on the disk of a node, as the core knows logs.
    pub(crate) fn runs(&self, node: NodeId) -> TermRuns {
        self.replicas
            .get(&node)
            .map_or_else(TermRuns::default, |replica| self.entries.runs(replica.disk.start, replica.disk.log))
    }
}
