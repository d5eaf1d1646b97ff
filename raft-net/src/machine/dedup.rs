//! The responses to applied commands. A command that arrives again gets the same response and is not applied twice.
//!
//! This table is replicated state: it follows from the log alone, so it is the same on all replicas (thesis §6.3). That
//! is why it forgets by log order and never by time.
//!
//! A leader does not append a command that it finds here: the node that waits for the answer gets it when it applies
//! the first copy. Each snapshot holds this table, and a node that installs one answers its waiting commands from there.
//!
//! When a node restarts, nothing waits for the answers of its earlier run, and a leader [appends](crate::node::request::unapplied)
//! no command of that run behind one of the new run. So the table follows the nodes, and not their restarts.
//!
//! Each command says which answers its origin has. For an origin that sends no further command, a [`Receipt`] does so.
//! Replicas of earlier versions ignore receipts, so a receipt must never change which commands are applied.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{LogId, LogIndex, NodeId};
use raft_wal::{Entry, EntryKind};
use serde::{Deserialize, Serialize};

use crate::machine::Body;
use crate::request::{Origin, Receipt, RequestId, open_command};
use crate::versions::Stored;

/// The most origins remembered. An origin is one run of one node. Beyond this number the origin that was idle for
/// longest is forgotten. By then no retry of its commands can be in flight.
pub(crate) const MAX_ORIGINS: usize = 1_024;
/// Of so many earlier runs of a node, the table keeps the numbers of the commands. A leader of an older version may append a late
/// copy of one.
const EARLIER_RUNS: usize = 2;
/// A receipt costs a log entry, so it must free at least this many bytes.
const RECEIPT_WORTH_BYTES: usize = 4 << 10;
/// About what a command takes in the encoded table beside its response.
const SEQUENCE_BYTES: usize = 4;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Dedup {
    origins: BTreeMap<Origin, Answers>,
    /// The highest version of the applied commands. A machine on disk stores it, because its snapshots carry no version. It
    /// follows the other fields only if it is not 0, and earlier versions ignore it there.
    #[serde(skip)]
    pub(crate) version: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Answers {
    last_applied: LogIndex,
    /// The origin has its answers to all commands below this number.
    below: u64,
    by_sequence: BTreeMap<u64, Bytes>,
}

impl Answers {
    /// The numbers of the applied commands that follow `below` without a gap.
    fn consecutive(&self) -> impl Iterator<Item = u64> {
        let expected = self.below..u64::MAX;
        self.by_sequence
            .keys()
            .zip(expected)
            .map_while(|(found, expected)| (*found == expected).then_some(expected))
    }

    /// About how many bytes a receipt for all commands would free.
    fn releasable_bytes(&self) -> usize {
        self.by_sequence.values().map(Bytes::len).sum::<usize>() + self.consecutive().count() * SEQUENCE_BYTES
    }

    /// Drops the responses up to the number `through`. `below` stops at the first gap, because a command in that gap
    /// may have timed out and still be appended. A replica that has ignored the receipt would apply that command.
    fn release(&mut self, through: u64) {
        self.by_sequence.range_mut(..=through).for_each(|(_, response)| *response = Bytes::new());

        if let Some(last) = self.consecutive().take_while(|sequence| *sequence <= through).last() {
            self.below = last + 1;
            self.by_sequence = self.by_sequence.split_off(&self.below);
        }
    }
}

/// An entry that was applied.
#[derive(Debug)]
pub(crate) struct Applied {
    pub(crate) index: LogIndex,
    /// The length of its payload.
    pub(crate) bytes: u64,
    pub(crate) response: Bytes,
    /// The request, if the entry is a command.
    pub(crate) request: Option<RequestId>,
}

/// The content of an entry, and the request if it is a command. `None` for a command that is too short
/// to hold its request id, such as a [`Receipt`]. No state machine sees such a command.
pub(crate) fn body_of(entry: &Entry) -> Option<(Body, Option<RequestId>)> {
    match entry.kind {
        EntryKind::Noop | EntryKind::Membership => Some((Body::Noop, None)),
        EntryKind::Batch => Some((Body::Batch(entry.payload.clone().into_bytes()), None)),
        EntryKind::Command => {
            let (request, command) = open_command(&entry.payload)?;
            Some((Body::Command(command), Some(request)))
        }
    }
}

/// The [version](crate::StateMachine::VERSION) of the command in an entry. 0 for any other entry.
pub(crate) fn version_of(entry: &Entry) -> u32 {
    let command = (entry.kind == EntryKind::Command).then(|| open_command(&entry.payload)).flatten();
    command.map_or(0, |(_, command)| Stored::open(&command).version())
}

impl Dedup {
    /// Appends the table to `bytes`.
    pub(crate) fn encode(&self, bytes: Vec<u8>) -> Vec<u8> {
        let encoded = match self.version {
            0 => postcard::to_extend(self, bytes),
            version => postcard::to_extend(&(self, version), bytes),
        };
        encoded.expect("these types encode")
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, postcard::Error> {
        let (dedup, rest): (Self, _) = postcard::take_from_bytes(bytes)?;
        let version = if rest.is_empty() { 0 } else { postcard::from_bytes(rest)? };

        Ok(Self { version, ..dedup })
    }

    /// Applies an entry with `apply`. A command that was applied before is not applied again, but gets the same response.
    pub(crate) fn apply<E>(
        &mut self,
        entry: &Entry,
        apply: impl FnOnce(LogId, &Body) -> Result<Bytes, E>,
    ) -> Result<Applied, E> {
        let index = entry.id.index;
        let (response, request) = match body_of(entry) {
            None => {
                if let Some(Receipt { origin, through }) = Receipt::from_payload(&entry.payload)
                    && let Some(answers) = self.origins.get_mut(&origin)
                {
                    answers.release(through);
                }
                (Bytes::new(), None)
            }
            Some((body, None)) => (apply(entry.id, &body)?, None),
            Some((body, Some(request))) => match self.answer(request) {
                Some(response) => (response, Some(request)),
                None => {
                    let response = apply(entry.id, &body)?;
                    self.remember(index, request, response.clone());
                    (response, Some(request))
                }
            },
        };
        Ok(Applied { index, bytes: entry.payload.len() as u64, response, request })
    }

    /// The response to a command that was applied. `None` if the command is new. Empty if the origin has its answer
    /// already, so that nothing waits for it.
    pub(crate) fn answer(&self, request: RequestId) -> Option<Bytes> {
        let answers = self.origins.get(&request.origin)?;
        if request.sequence < answers.below {
            return Some(Bytes::new());
        }
        answers.by_sequence.get(&request.sequence).cloned()
    }

    /// The receipts that are worth a log entry, each with the index of its origin's last command.
    pub(crate) fn wanted_receipts(&self) -> impl Iterator<Item = (Receipt, LogIndex)> {
        let large =
            self.origins.iter().filter(|(_, answers)| answers.releasable_bytes() >= RECEIPT_WORTH_BYTES);
        large.filter_map(|(origin, answers)| {
            let (through, _) = answers.by_sequence.last_key_value()?;
            Some((Receipt { origin: *origin, through: *through }, answers.last_applied))
        })
    }

    /// Remembers the response to a command applied at `index`.
    fn remember(&mut self, index: LogIndex, request: RequestId, response: Bytes) {
        if !self.origins.contains_key(&request.origin) {
            self.end_runs(request.origin.node);
            if self.origins.len() == MAX_ORIGINS {
                let oldest =
                    self.origins.iter().min_by_key(|(_, a)| a.last_applied).map(|(origin, _)| *origin);
                oldest.and_then(|origin| self.origins.remove(&origin));
            }
        }
        let answers = self.origins.entry(request.origin).or_insert_with(|| Answers {
            last_applied: index,
            below: 0,
            by_sequence: BTreeMap::new(),
        });
        answers.last_applied = index;
        answers.by_sequence.insert(request.sequence, response);
        if request.answered_below > answers.below {
            answers.below = request.answered_below;
            answers.by_sequence = answers.by_sequence.split_off(&request.answered_below);
        }
    }

    /// A node has begun another run. Drops the responses to its earlier ones, and forgets the oldest of those.
    fn end_runs(&mut self, node: NodeId) {
        let mut runs = Vec::new();
        for (origin, answers) in
            self.origins.range_mut(Origin { node, boot: 0 }..=Origin { node, boot: u64::MAX })
        {
            answers.by_sequence.values_mut().for_each(|response| *response = Bytes::new());
            runs.push((answers.last_applied, *origin));
        }
        runs.sort_unstable();
        for (_, origin) in runs.iter().rev().skip(EARLIER_RUNS) {
            self.origins.remove(origin);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use proptest::prelude::*;
    use raft_core::Term;

    use super::*;
    use crate::request::seal_command;

    fn request(node: u64, sequence: u64, answered_below: u64) -> RequestId {
        RequestId { origin: Origin { node: NodeId::new(node), boot: 1 }, sequence, answered_below }
    }

    #[test]
    fn a_retry_gets_the_first_answer_until_the_origin_has_it() {
        let mut dedup = Dedup::default();
        assert_eq!(dedup.answer(request(1, 1, 1)), None);
        dedup.remember(LogIndex::new(1), request(1, 1, 1), Bytes::from_static(b"one"));
        assert_eq!(dedup.answer(request(1, 1, 1)), Some(Bytes::from_static(b"one")));
        dedup.remember(LogIndex::new(2), request(1, 2, 2), Bytes::from_static(b"two"));
        assert_eq!(dedup.answer(request(1, 1, 1)), Some(Bytes::new()), "nothing waits for it any more");
        assert_eq!(dedup.answer(request(1, 2, 2)), Some(Bytes::from_static(b"two")));
    }

    /// Applies a command entry. Returns whether the state machine got it.
    fn apply(dedup: &mut Dedup, payload: impl Into<Bytes>) -> bool {
        let id = LogId::new(Term::new(1), LogIndex::new(1));
        let entry = Entry { id, kind: EntryKind::Command, payload: payload.into().into() };

        let mut is_applied = false;
        let Ok(_) = dedup.apply(&entry, |_, _| {
            is_applied = true;
            Ok::<_, Infallible>(Bytes::from_static(b"done"))
        });
        is_applied
    }

    fn receipt(through: u64) -> Receipt {
        Receipt { origin: request(1, 0, 0).origin, through }
    }

    #[test]
    fn many_small_answers_are_worth_a_receipt_once() {
        let mut dedup = Dedup::default();
        for sequence in 1..=512 {
            assert_eq!(dedup.wanted_receipts().count(), 0);
            apply(&mut dedup, seal_command(request(1, sequence, 1), b""));
        }
        assert_eq!(Vec::from_iter(dedup.wanted_receipts()), [(receipt(512), LogIndex::new(1))]);

        assert!(!apply(&mut dedup, receipt(512).to_payload()));
        assert_eq!(dedup.wanted_receipts().count(), 0);
        assert_eq!(dedup.encode(Vec::new()), [1, 1, 1, 1, 0x81, 4, 0], "only the number 513 is left");
    }

    proptest! {
        /// `earlier` stands for a replica of a version that ignores receipts.
        #[test]
        fn receipts_change_neither_which_commands_are_applied_nor_later_answers(
            entries in prop::collection::vec((0..4_u8, 1..12_u64, 1..6_u64), 0..40),
        ) {
            let mut current = Dedup::default();
            let mut earlier = Dedup::default();
            let mut released = 0;

            for (kind, sequence, below) in entries {
                if kind == 0 {
                    apply(&mut current, receipt(sequence).to_payload());
                    released = released.max(sequence);
                } else {
                    let command = seal_command(request(1, sequence, below.min(sequence)), b"");
                    prop_assert_eq!(apply(&mut current, command.clone()), apply(&mut earlier, command));
                }

                for awaited in (released + 1..12).map(|sequence| request(1, sequence, 0)) {
                    prop_assert_eq!(current.answer(awaited), earlier.answer(awaited));
                }
            }
        }
    }

    #[test]
    fn the_table_does_not_grow_with_restarts() {
        let mut dedup = Dedup::default();
        dedup.remember(LogIndex::new(1), request(2, 1, 1), Bytes::from_static(b"another node"));
        let of_run = |run: u64| RequestId {
            origin: Origin { node: NodeId::new(1), boot: run.wrapping_mul(0x9e37_79b9_7f4a_7c15) },
            ..request(1, 1, 1)
        };
        for run in 1..=10 {
            dedup.remember(LogIndex::new(1 + run), of_run(run), Bytes::from_static(b"done"));
        }
        let answers = [7, 8, 9, 10].map(|run| dedup.answer(of_run(run)));
        assert_eq!(
            answers,
            [None, Some(Bytes::new()), Some(Bytes::new()), Some(Bytes::from_static(b"done"))]
        );
        assert_eq!(dedup.answer(request(2, 1, 1)), Some(Bytes::from_static(b"another node")));
        assert_eq!(dedup.origins.len(), 4);
    }

    #[test]
    fn the_origin_that_was_idle_for_longest_is_forgotten_first() {
        let mut dedup = Dedup::default();
        for node in 0..=MAX_ORIGINS as u64 {
            dedup.remember(LogIndex::new(node + 1), request(node, 1, 1), Bytes::from_static(b"done"));
        }
        assert_eq!(dedup.answer(request(0, 1, 1)), None);
        assert!(dedup.answer(request(1, 1, 1)).is_some());
        assert_eq!(dedup.origins.len(), MAX_ORIGINS);
    }
}
