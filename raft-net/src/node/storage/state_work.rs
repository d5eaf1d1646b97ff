//! Work on state files, for threads that may block.
//!
//! A state file holds the answers that a retry may still ask for ([`Dedup`]), then what the state machine wrote. Without
//! the answers, a replica that starts from the file could apply a retried command a second time.

use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{BufMut, Bytes, BytesMut};
use raft_core::{GroupId, LogId, NodeId};
use raft_wal::{StateError, StateFile, StateReader, StateWriter, StoredState};

use crate::frame::StatePiece;
use crate::machine::{LogMachine, WriteState};
use crate::node::request::dedup::Dedup;

/// The most bytes of a state in one frame.
const PIECE_BYTES: usize = 1 << 20;
/// The most works in flight, over all groups.
const IN_FLIGHT: usize = 4;

/// What the work is for. A group has at most one for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Purpose {
    pub(crate) group: GroupId,
    /// [`Group::instance`](crate::node::group::Group::instance)
    pub(crate) instance: u64,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Writes the state of the machine on this node.
    Take,
    /// Gives a state to the machine on this node.
    Load,
    /// Writes a state that another node sends.
    Receive,
    /// Reads a state for another node.
    Send(NodeId),
}

pub(crate) enum Task {
    /// Fails if the machine writes more than `most` bytes.
    Take {
        writer: StateWriter,
        dedup: Dedup,
        write: WriteState,
        most: u64,
    },
    Load {
        machine: Box<dyn LogMachine>,
        states: Vec<StoredState>,
        log_start: LogId,
    },
    Receive {
        writer: StateWriter,
        content: Bytes,
        is_last: bool,
    },
    Send {
        state: StoredState,
        offset: u64,
    },
}

/// Work on a state file, for a thread that may block.
#[must_use = "the group waits until the result is reported"]
pub struct StateWork {
    purpose: Purpose,
    task: Task,
}

/// The result of a [`StateWork`], for [`Node::state_done`](crate::sans_io::Node::state_done).
#[must_use = "the group waits until the result is reported"]
pub struct StateWorkDone {
    pub(crate) purpose: Purpose,
    pub(crate) result: Finished,
}

pub(crate) enum Finished {
    /// A complete file, with the length of its content in bytes.
    Written(StateFile, u64),
    /// The state machine could not write its state, and says why.
    NotTaken(String),
    Loaded(Loaded),
    /// A part of a state was written; more is missing.
    Received(StateWriter),
    Piece {
        last: LogId,
        offset: u64,
        piece: StatePiece,
    },
}

/// A state machine, and the state that it has now.
pub(crate) struct Loaded {
    pub(crate) machine: Box<dyn LogMachine>,
    pub(crate) state: Result<(LogId, Dedup), String>,
    /// The length of that state's content in bytes.
    pub(crate) bytes: u64,
    /// The newer states, which are damaged.
    pub(crate) damaged: Vec<LogId>,
}

impl std::fmt::Debug for StateWork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateWork").field("purpose", &self.purpose).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for StateWorkDone {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateWorkDone").field("purpose", &self.purpose).finish_non_exhaustive()
    }
}

impl StateWork {
    /// The group whose state it is.
    pub fn group(&self) -> GroupId {
        self.purpose.group
    }

    /// Does the work. Blocks on the disk.
    ///
    /// # Errors
    /// A state could not be written. The process must end.
    pub fn run(self) -> io::Result<StateWorkDone> {
        let result = match self.task {
            Task::Take { writer, dedup, write, most } => take(writer, &dedup, write, most)?,
            Task::Load { machine, states, log_start } => Finished::Loaded(load(machine, &states, log_start)),
            Task::Receive { mut writer, content, is_last } => {
                writer.write_all(&content)?;
                if is_last {
                    Finished::Written(writer.finish()?, content.len() as u64)
                } else {
                    Finished::Received(writer)
                }
            }
            Task::Send { state, offset } => {
                let piece = read_piece(&state, offset).unwrap_or_else(|error| {
                    tracing::warn!(group = %self.purpose.group, %error, "cannot send a state");
                    StatePiece::Missing
                });
                Finished::Piece { last: state.last(), offset, piece }
            }
        };
        Ok(StateWorkDone { purpose: self.purpose, result })
    }
}

/// Writes the state of the machine. A machine that fails to do so has no new state; only the disk may end the process.
fn take(mut writer: StateWriter, dedup: &Dedup, write: WriteState, most: u64) -> io::Result<Finished> {
    let dedup = postcard::to_allocvec(dedup).map_err(io::Error::other)?;
    writer.write_all(&(dedup.len() as u64).to_le_bytes())?;
    writer.write_all(&dedup)?;
    let mut content = Content { writer: &mut writer, bytes: dedup.len() as u64, most, failure: None };
    let written = catch_unwind(AssertUnwindSafe(|| write(&mut content)));
    let (bytes, failure) = (content.bytes, content.failure);
    match (failure, written) {
        (Some(failure), _) => Err(failure),
        (None, Ok(Ok(()))) => Ok(Finished::Written(writer.finish()?, bytes)),
        (None, Ok(Err(error))) => Ok(Finished::NotTaken(error.to_string())),
        (None, Err(_)) => Ok(Finished::NotTaken("the state machine panicked".to_owned())),
    }
}

/// Passes on what a machine writes, and keeps the first error of the disk.
struct Content<'a> {
    writer: &'a mut StateWriter,
    bytes: u64,
    most: u64,
    failure: Option<io::Error>,
}

impl Write for Content<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.saturating_add(bytes.len() as u64) > self.most {
            return Err(io::Error::other("the disk is nearly full"));
        }
        match self.writer.write(bytes) {
            Ok(written) => {
                self.bytes += written as u64;
                Ok(written)
            }
            Err(error) => {
                let kind = error.kind();
                self.failure.get_or_insert(error);
                Err(kind.into())
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Gives the machine the newest state that is intact. It can do without one if the log has all entries.
fn load(mut machine: Box<dyn LogMachine>, states: &[StoredState], log_start: LogId) -> Loaded {
    let (mut why, mut damaged) = ("there is no state".to_owned(), Vec::new());
    for state in states.iter().rev() {
        // The machine may keep what it has read so far, so it must not see a damaged state.
        match check(state) {
            Ok(bytes) => {
                let state = restore(&mut *machine, state).map(|dedup| (state.last(), dedup));
                return Loaded { machine, state, bytes, damaged };
            }
            Err(error) => {
                tracing::error!(%error, "a state is damaged; trying an older one");
                why = error.to_string();
                damaged.push(state.last());
            }
        }
    }
    let state = if log_start == LogId::ZERO { Ok((log_start, Dedup::default())) } else { Err(why) };
    Loaded { machine, state, bytes: 0, damaged }
}

/// Checks the CRCs of a state. Returns the length of its content in bytes.
fn check(state: &StoredState) -> Result<u64, StateError> {
    let (mut reader, mut bytes) = (state.open()?, 0);
    while let Some(chunk) = reader.next_chunk()? {
        bytes += chunk.len() as u64;
    }
    Ok(bytes)
}

fn restore(machine: &mut dyn LogMachine, state: &StoredState) -> Result<Dedup, String> {
    let mut reader = state.open().map_err(|error| error.to_string())?;
    let dedup = read_dedup(&mut reader).map_err(|error| error.to_string())?;
    match catch_unwind(AssertUnwindSafe(|| machine.restore(&mut reader))) {
        Ok(restored) => restored.map(|()| dedup).map_err(|error| error.to_string()),
        Err(_) => Err("the state machine panicked".to_owned()),
    }
}

/// What a state machine has written into a state.
pub(crate) fn read_state(state: &StoredState) -> io::Result<Vec<u8>> {
    let mut reader = state.open().map_err(io::Error::other)?;
    read_dedup(&mut reader)?;
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn read_dedup(reader: &mut StateReader) -> io::Result<Dedup> {
    let mut len = [0; 8];
    reader.read_exact(&mut len)?;
    let mut bytes = Vec::new();
    reader.take(u64::from_le_bytes(len)).read_to_end(&mut bytes)?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

fn read_piece(state: &StoredState, offset: u64) -> Result<StatePiece, StateError> {
    let mut reader = state.open()?;
    reader.seek(offset)?;
    let mut content = BytesMut::new();
    while content.len() < PIECE_BYTES {
        match reader.next_chunk()? {
            Some(chunk) => content.put(chunk),
            None => return Ok(StatePiece::Last(content.freeze())),
        }
    }
    Ok(StatePiece::Next(content.freeze()))
}

/// The works that are queued or in flight.
#[derive(Debug, Default)]
pub(crate) struct StateWorks {
    queue: VecDeque<StateWork>,
    /// The purposes of all works, queued or in flight.
    known: BTreeSet<Purpose>,
}

impl StateWorks {
    /// Whether there is work for this purpose, queued or in flight.
    pub(crate) fn contains(&self, purpose: Purpose) -> bool {
        self.known.contains(&purpose)
    }

    /// Queues work, unless there is some for the same purpose.
    pub(crate) fn request(&mut self, purpose: Purpose, task: Task) {
        if self.known.insert(purpose) {
            self.queue.push_back(StateWork { purpose, task });
        }
    }

    /// The next work to begin. `None` if none is queued or enough are in flight.
    pub(crate) fn next(&mut self) -> Option<StateWork> {
        let in_flight = self.known.len() - self.queue.len();
        if in_flight < IN_FLIGHT { self.queue.pop_front() } else { None }
    }

    pub(crate) fn end(&mut self, purpose: Purpose) {
        self.known.remove(&purpose);
    }
}
