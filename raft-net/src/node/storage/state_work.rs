//! Work on state files and the runs of workers, for threads that may block.
//!
//! A state file holds the answers that a retry may still ask for ([`Dedup`]), then what the state machine wrote. Without
//! the answers, a replica that starts from the file could apply a retried command a second time.
//!
//! A *marker* is a state file without content. It lets the log of a machine on disk start after an entry, since that machine
//! holds the state itself.

use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{BufMut, Bytes, BytesMut};
use raft_core::{GroupId, LogId, NodeId, ReadId, Time};
use raft_wal::{StateError, StateFile, StateWriter, StoredState, UnsyncedState};

use crate::frame::StatePiece;
use crate::machine::dedup::Dedup;
use crate::machine::worker::{Queried, Ran, Runner};
use crate::machine::{CannotApply, LogMachine, WriteState, catch_panic};
use crate::node::request::offered::Offered;
use crate::node::storage::load::{Loadable, Loaded, load};
use crate::schema::Types;

/// The most bytes of a state in one frame.
const PIECE_BYTES: usize = 1 << 20;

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
    /// Gives a state to the machine on this node, if that has no worker.
    Load,
    /// Writes a state that another node sends.
    Receive,
    /// Reads a state for another node.
    Send(NodeId),
    /// Runs the worker of the machine on this node.
    Work,
    /// Asks a typed machine whether it reads commands.
    Check,
}

/// What a worker captures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Marker,
    Content,
    /// In the format of the previous version.
    Downgraded,
}

/// The machine of a group that has ended, as far as it is back from other threads.
#[derive(Default)]
pub(crate) struct Remains {
    pub(crate) machine: Option<Box<dyn LogMachine>>,
    pub(crate) runner: Option<Box<Runner>>,
}

impl Remains {
    pub(crate) fn is_empty(&self) -> bool {
        self.machine.is_none() && self.runner.is_none()
    }

    pub(crate) fn add(&mut self, result: Finished) {
        match result {
            Finished::Ran(runner, _) | Finished::Queried(runner, _) | Finished::Captured(runner, ..) => {
                self.runner = Some(runner)
            }
            Finished::Loaded(Loaded { machine: Loadable { machine, runner, .. }, .. }) => {
                *self = Self { machine: Some(machine), runner };
            }
            _ => {}
        }
    }
}

/// A state file that is about to be written.
pub(crate) struct NewState {
    pub(crate) writer: StateWriter,
    pub(crate) last: LogId,
    /// The machine may write at most so many bytes.
    pub(crate) most: u64,
    /// Whether it is one of the [last states](super::last_states), which are synced together.
    pub(crate) is_last: bool,
    /// The earliest time to write it.
    pub(crate) write_at: Time,
}

/// What the node must remember about the state file of a clean stop, until that file is synced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub(super) purpose: Purpose,
    pub(super) bytes: u64,
}

pub(crate) enum Task {
    /// Applies the entries that the runner has.
    Apply(Box<Runner>),
    /// Answers remote queries.
    Query(Box<Runner>, Vec<(ReadId, Bytes)>),
    /// Syncs the worker, and lets it capture its state.
    Capture {
        runner: Box<Runner>,
        file: NewState,
        form: Form,
    },
    /// Without content, it writes a marker.
    Take {
        file: NewState,
        content: Option<(Dedup, WriteState)>,
    },
    Load {
        machine: Loadable,
        states: Vec<StoredState>,
        log_start: LogId,
        /// Whether an empty machine on disk may replay a log that has markers. Only a mutant does.
        may_replay: bool,
        /// Whether the machine was given the state before the first entry.
        has_first_state: bool,
    },
    SyncStates {
        states: Vec<(Written, UnsyncedState)>,
        /// Only a mutant does.
        skips_sync: bool,
    },
    /// Finds out which commands a typed machine reads.
    Check(Types, Vec<Offered>),
    /// Closes and drops a machine.
    Release(Remains),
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

/// Work on a state or its file, for a thread that may block.
#[must_use = "the group waits until the result is reported"]
pub struct StateWork {
    pub(super) purpose: Purpose,
    pub(super) task: Task,
}

/// The result of a [`StateWork`], for [`Node::state_done`](crate::sans_io::Node::state_done).
#[must_use = "the group waits until the result is reported"]
pub struct StateWorkDone {
    pub(crate) purpose: Purpose,
    pub(crate) result: Finished,
}

pub(crate) enum Finished {
    Ran(Box<Runner>, Ran),
    Queried(Box<Runner>, Vec<Queried>),
    Captured(Box<Runner>, NewState, Capture),
    /// A complete file, with the length of its content in bytes.
    Written(StateFile, u64),
    /// The same, for a file that is not synced yet.
    Unsynced(UnsyncedState, u64),
    Synced(Vec<(Written, StateFile)>),
    /// The state machine could not write its state, and says why.
    NotTaken(String),
    Loaded(Loaded),
    Checked(Vec<Offered>),
    Released,
    /// A part of a state was written; more is missing.
    Received(StateWriter),
    Piece {
        last: LogId,
        offset: u64,
        piece: StatePiece,
    },
}

/// The result of [`Task::Capture`].
pub(crate) enum Capture {
    Content(Option<(Dedup, WriteState)>),
    NotTaken(CannotApply),
    NotSynced(CannotApply),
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

    /// Whether it gives a machine its state.
    pub fn is_load(&self) -> bool {
        matches!(self.task, Task::Load { .. })
    }

    /// Whether it may begin.
    pub(super) fn is_due(&self, now: Time) -> bool {
        !matches!(&self.task, Task::Take { file, .. } if now < file.write_at)
    }

    /// Whether it applies entries.
    #[cfg(feature = "testing")]
    pub(crate) fn is_apply(&self) -> bool {
        matches!(self.task, Task::Apply(_))
    }

    /// Does the work. Blocks on the disk.
    ///
    /// # Errors
    /// A state could not be written. The process must end.
    pub fn run(self) -> io::Result<StateWorkDone> {
        self.run_until(|| false)
    }

    /// Like [`StateWork::run`]. A worker asks `is_over` after each entry, and leaves the others to the next work if it says so.
    ///
    /// # Errors
    /// See [`StateWork::run`].
    pub fn run_until(self, mut is_over: impl FnMut() -> bool) -> io::Result<StateWorkDone> {
        let result = match self.task {
            Task::Apply(mut runner) => {
                let ran = runner.apply(&mut is_over);
                Finished::Ran(runner, ran)
            }
            Task::Query(mut runner, queries) => {
                let answers = runner.answer_queries(queries, &mut is_over);
                Finished::Queried(runner, answers)
            }
            Task::Capture { mut runner, file, form } => {
                let capture = match runner.sync() {
                    Err(why) => Capture::NotSynced(why),
                    Ok(()) if form == Form::Marker => Capture::Content(None),
                    Ok(()) => runner
                        .snapshot(form == Form::Downgraded)
                        .map(Some)
                        .map_or_else(Capture::NotTaken, Capture::Content),
                };
                Finished::Captured(runner, file, capture)
            }
            Task::Take { file, content: None } => Finished::Written(file.writer.finish()?, 0),
            Task::Take { file, content: Some((dedup, write)) } => take(file, &dedup, write)?,
            Task::SyncStates { states, skips_sync } => {
                let (written, states): (Vec<_>, Vec<_>) = states.into_iter().unzip();
                let synced = match skips_sync {
                    #[cfg(feature = "testing")]
                    true => states.into_iter().map(UnsyncedState::skip_sync).collect(),
                    _ => UnsyncedState::sync_all(states)?,
                };
                Finished::Synced(written.into_iter().zip(synced).collect())
            }
            Task::Load { machine, states, log_start, may_replay, has_first_state } => {
                Finished::Loaded(load(machine, &states, log_start, may_replay, has_first_state))
            }
            Task::Check(types, mut commands) => {
                for offered in &mut commands {
                    offered.is_known = Some(catch_panic(|| Ok((types.reads)(&offered.command))) == Ok(true));
                }
                Finished::Checked(commands)
            }
            Task::Release(mut remains) => {
                let release = move || {
                    remains.runner.iter_mut().for_each(|runner| runner.close());
                    drop(remains);
                    Ok(())
                };
                if let Err(why) = catch_panic(release) {
                    tracing::error!(group = %self.purpose.group, %why, "cannot drop the state machine");
                }
                Finished::Released
            }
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
                    tracing::warn!(group = %self.purpose.group, %error, "cannot send a snapshot");
                    StatePiece::Missing
                });
                Finished::Piece { last: state.last(), offset, piece }
            }
        };

        Ok(StateWorkDone { purpose: self.purpose, result })
    }
}

/// Writes the machine's state to a file. If the machine fails, it merely gets no new state. Only a disk error is
/// returned as an error, which ends the process.
fn take(file: NewState, dedup: &Dedup, write: WriteState) -> io::Result<Finished> {
    let NewState { mut writer, most, is_last, .. } = file;
    let dedup = dedup.encode(Vec::new());
    writer.write_all(&(dedup.len() as u64).to_le_bytes())?;
    writer.write_all(&dedup)?;

    let mut content = Content { writer: &mut writer, bytes: dedup.len() as u64, most, failure: None };
    let written = catch_unwind(AssertUnwindSafe(|| write(&mut content)));
    let bytes = content.bytes;
    let failure = content.failure;

    match (failure, written) {
        (Some(failure), _) => Err(failure),
        (None, Ok(Ok(()))) if is_last => Ok(Finished::Unsynced(writer.finish_unsynced()?, bytes)),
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
