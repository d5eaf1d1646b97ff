//! Checks what state machines apply: the same entries in the same order (R5), and each operation once (X3).

use raft_core::{LogId, NodeId};

use super::{Content, Group, Replica};
use crate::full::machine::Reply;
use crate::invariant::{Checked, ensure};
use crate::real::invariants::EntryNo;

impl Group {
    /// A state machine has applied an entry and come to a state (R5, X3).
    pub(crate) fn applied(
        &mut self,
        node: NodeId,
        id: LogId,
        shown: u64,
        operation: Option<u64>,
        digest: u64,
    ) -> Checked {
        let (number, index) = (node.as_u64(), id.index.as_u64());
        let before = self.applied_or_skipped(self.replicas.get(&node).expect("only members apply"));
        let Replica { log, applied, .. } = *self.replica(node);
        let no = self.entries.ancestor(log, index as u32);
        let Content { request, shown: held, .. } = self.contents[no as usize];
        ensure!(
            applied < index && before + 1 >= index && self.entries.id(no) == id && held == shown,
            R5,
            number,
            "applies {id} after {applied}, and its log has {} there",
            self.entries.id(no)
        );
        self.replica(node).applied = index;
        if let Some(request) = request {
            let floors = self.floors.entry(request.origin).or_default();
            if floors.last().is_none_or(|(from, floor)| *from < index && *floor < request.answered_below) {
                floors.push((index, request.answered_below));
            }
        }
        if let Some(operation) = operation {
            let first = *self.operations.entry(operation).or_insert(index);
            ensure!(first == index, X3, number, "applies operation {operation} at {first} and at {index}");
        }
        let first = *self.digests.entry(index).or_insert(digest);
        ensure!(first == digest, R5, number, "comes to another state than other replicas after {id}");
        Ok(())
    }

    /// A state machine continues from a snapshot (R5).
    pub(crate) fn restored(&mut self, node: NodeId, reply: Reply) -> Checked {
        let Replica { applied, .. } = *self.replica(node);
        ensure!(
            reply.index >= applied && self.is_true(reply),
            R5,
            node.as_u64(),
            "continues from {reply:?} after {applied}, where other replicas had {:?}",
            self.digest(reply.index)
        );
        self.replica(node).applied = reply.index;
        Ok(())
    }

    /// Whether this was the state of the group after that entry.
    pub(super) fn is_true(&self, Reply { index, digest }: Reply) -> bool {
        (index, digest) == (0, 0) || self.digest(index) == Some(digest)
    }

    pub(super) fn applied_or_skipped(&self, replica: &Replica) -> u64 {
        self.with_skipped(replica.log, replica.applied)
    }

    /// An applied index, and behind it the entries of this log that every replica skips: those whose operation was applied
    /// before, and those that come so late that their origin has given them up.
    pub(super) fn with_skipped(&self, log: EntryNo, applied: u64) -> u64 {
        let is_skipped = |at: u64| {
            let no = self.entries.ancestor(log, at as u32 + 1);
            if u64::from(self.entries.index(no)) <= at {
                return false;
            }
            let Content { operation, request, .. } = self.contents[no as usize];
            let first = operation.and_then(|operation| self.operations.get(&operation));
            let is_given_up = request.is_some_and(|request| {
                let floors = self.floors.get(&request.origin).map_or(&[][..], |floors| floors);
                let floor = floors.iter().rev().find(|(from, _)| *from <= at);
                floor.is_some_and(|(_, floor)| request.sequence < *floor)
            });
            first.is_some_and(|first| *first <= at) || is_given_up
        };
        let mut at = applied;
        while is_skipped(at) {
            at += 1;
        }
        at
    }
}
