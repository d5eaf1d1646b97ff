//! Clients that write and read through the nodes.
//!
//! The log is the order of all requests, so two invariants judge every answer. A write is right if the node commits the
//! same entries as the group (R5, R8). A read is right if the state of the node includes everything that was committed
//! when the client asked (R11). This holds for any state machine.

use super::World;
use super::ensure;
use super::node::PendingRead;
use super::raft_core::ReadId;
use crate::core::dice::{Dice, Purpose};
use crate::core::marks::Mark;
use crate::core::record::Record;
use crate::invariant::Checked;

impl World {
    /// A client proposes `count` commands to a node, which refuses them unless it leads.
    pub(crate) fn write(&mut self, at: usize, count: u8) -> Checked {
        if self.nodes[at].is_paused {
            return Ok(());
        }
        let Some(raft) = &mut self.nodes[at].raft else { return Ok(()) };
        let count = count.max(1);
        let Ok(proposed) = raft.propose(count.into()) else { return Ok(()) };
        self.counts.requests += 1;
        for index in (proposed.first.as_u64()..).take(count.into()) {
            let no = self.append_own(at, proposed.term.as_u64() as u32, None)?;
            ensure!(
                u64::from(self.entries.index(no)) == index,
                R3,
                at,
                "puts a proposal at {index}, and its log goes on at {}",
                self.entries.index(no)
            );
        }
        let now = self.now;
        self.recorder.note(now, at, || Record::Note(format!("is asked to write, at {}", proposed.first)));
        self.drain(at, None)
    }

    /// A client reads through a node.
    pub(crate) fn read(&mut self, at: usize) -> Checked {
        let now = self.now;
        if self.nodes[at].is_paused || self.nodes[at].raft.is_none() {
            return Ok(());
        }
        self.reads += 1;
        let request = self.reads;
        let floor = self.checker.history.committed();
        if self.ask_read(at, request) {
            self.counts.requests += 1;
            self.nodes[at].reads.push(PendingRead { request, floor, ready: None });
            self.recorder.note(now, at, || Record::Note(format!("is asked to read #{request}")));
        }
        self.drain(at, None)?;
        if Dice::new(self.seed, Purpose::Note, at as u64 | 8, now).chance(30) {
            self.cancel_read(at, request);
        }
        Ok(())
    }

    /// The client of a read has gone away: the core must not answer it any more.
    fn cancel_read(&mut self, at: usize, request: u32) {
        let node = &mut self.nodes[at];
        let is_open = node.reads.iter().any(|read| read.request == request);
        if let Some(raft) = node.raft.as_mut().filter(|_| is_open) {
            raft.cancel_read(ReadId(request.into()));
            node.reads.retain(|read| read.request != request);
        }
    }

    pub(crate) fn read_failed(&mut self, at: usize, request: u32) -> Checked {
        let reads = &mut self.nodes[at].reads;
        let before = reads.len();
        reads.retain(|read| read.request != request || read.ready.is_some());
        ensure!(
            reads.len() < before,
            R11,
            at,
            "fails read #{request}, which it was not asked or has answered"
        );
        Ok(())
    }

    pub(crate) fn read_ready(&mut self, at: usize, request: u32, index: u32) -> Checked {
        let node = &mut self.nodes[at];
        let read = node.reads.iter_mut().find(|read| read.request == request && read.ready.is_none());
        let Some(read) = read else {
            ensure!(false, R11, at, "answers read #{request}, which it was not asked or has answered");
            return Ok(());
        };
        ensure!(
            index >= read.floor,
            R11,
            at,
            "says that read #{request} may be served at {index}, and {} was committed when it was asked",
            read.floor
        );
        read.ready = Some(index);
        let is_learner = !self.entries.membership(node.log.last).is_member(node.me);
        self.marks.hit_if(is_learner, Mark::ReadOnLearner);
        self.marks.hit_if(!node.is_leader() && !is_learner, Mark::ReadOnFollower);
        self.serve_reads(at);
        Ok(())
    }

    /// Answers the reads that are confirmed at an index that the node has applied.
    fn serve_reads(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.reads.retain(|read| read.ready.is_none_or(|index| index > node.committed));
    }

    /// A node has applied all entries up to `index`.
    pub(crate) fn commit_to(&mut self, at: usize, index: u32) -> Checked {
        let now = self.now;
        let node = &mut self.nodes[at];
        node.committed = index;
        self.recorder.note(now, at, || Record::Committed { index });
        if Dice::new(self.seed, Purpose::Note, at as u64, now).chance(self.knobs.commit_note) {
            let image = &mut node.disk.image;
            let noted = image.log.at(index, &self.entries);
            if noted.is_some() && noted == self.checker.history.committed_at(index) {
                image.committed = index;
            }
        }
        self.serve_reads(at);
        let node = &mut self.nodes[at];
        let fresh = u64::from(index - node.compacted_at.min(index));
        node.wants_compaction |= self.knobs.compact_every > 0 && fresh >= self.knobs.compact_every;
        Ok(())
    }
}
