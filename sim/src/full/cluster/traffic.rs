//! Counts the payloads that cross slow links, and repeats requests for the mutants that have fixed timers.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{GroupId, NodeId};
use raft_net::sans_io::{Frame, FrameBody};

use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant, Violation};

/// After this time, a mutant repeats a request.
const FIXED_TIMER: Micros = 300_000;
/// A smaller frame with a command is a control message.
const CONTROL_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Entries,
    Commands,
    Snapshots,
}

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// Each payload that has arrived: its sender, its receiver, and its index, request number or offset.
    seen: BTreeSet<(NodeId, NodeId, GroupId, Kind, u64)>,
    /// The useful bytes and all bytes. Each kind is counted by itself, so that a long log does not hide repeated snapshots.
    bytes: BTreeMap<Kind, (usize, usize)>,
    /// The request of each replica that a mutant repeats, and when.
    unanswered: BTreeMap<(NodeId, GroupId), (Micros, Frame)>,
}

impl Traffic {
    pub(super) fn sent(&mut self, now: Micros, frame: &Frame, mutant: Option<Mutant>) {
        let is_repeated = match frame.content {
            FrameBody::StateRequest { .. } => mutant == Some(Mutant::PieceRequestedAgain),
            FrameBody::Submit { .. } => {
                mutant == Some(Mutant::CommandForwardedAgain) && frame.cost() > CONTROL_BYTES
            }
            _ => false,
        };

        if is_repeated {
            self.unanswered.insert((frame.from, frame.group), (now + FIXED_TIMER, frame.clone()));
        }
    }

    /// The requests that a mutant repeats now.
    pub(super) fn repeats(&self, now: Micros) -> Vec<Frame> {
        self.unanswered.values().filter(|(at, _)| *at <= now).map(|(_, frame)| frame.clone()).collect()
    }

    pub(super) fn delivered(&mut self, frame: &Frame) {
        if matches!(frame.content, FrameBody::StateReply { .. } | FrameBody::SubmitReply { .. }) {
            self.unanswered.remove(&(frame.to, frame.group));
        }

        match &frame.content {
            FrameBody::Raft { entries, .. } => {
                for entry in entries {
                    self.count(frame, Kind::Entries, entry.id.index.as_u64(), entry.payload.len());
                }
            }
            FrameBody::Submit { request, command } if frame.cost() > CONTROL_BYTES => {
                self.count(frame, Kind::Commands, request.sequence, command.len());
            }
            FrameBody::StateReply { offset, .. } => self.count(frame, Kind::Snapshots, *offset, frame.cost()),
            _ => {}
        }
    }

    fn count(&mut self, frame: &Frame, kind: Kind, number: u64, bytes: usize) {
        let (useful, all) = self.bytes.entry(kind).or_default();
        *all += bytes;
        if self.seen.insert((frame.from, frame.to, frame.group, kind, number)) {
            *useful += bytes;
        }
    }

    pub(super) fn check(&self) -> Checked {
        assert!(self.bytes.contains_key(&Kind::Snapshots), "the plan makes a snapshot cross a slow link");

        match self.bytes.iter().find(|(_, (useful, all))| 2 * all > 3 * useful) {
            Some((kind, (useful, all))) => Err(Violation::new(
                Invariant::X36,
                format!("{kind:?} took {all} bytes, of which {useful} were useful"),
            )),
            None => Ok(()),
        }
    }
}
