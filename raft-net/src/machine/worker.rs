//! The part of a state machine that may block, and so runs on other threads than the node.
//!
//! The node owns a [`Runner`] and lends it to one piece of work at a time. So the worker needs no lock of its own, and a
//! simulator decides when it runs.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use raft_core::{LogId, ReadId};
use raft_wal::Entry;
use serde::{Deserialize, Serialize};

use crate::machine::checkpoint::{Checkpoint, Owner};
use crate::machine::dedup::{Applied, Dedup, version_of};
use crate::machine::{Body, CannotApply, WriteState, catch_panic, panic_message};
use crate::schema::Types;

/// Once a worker's answers to queries have this many bytes, it returns them before it answers further queries.
const QUERY_RUN_BYTES: usize = 1 << 20;
/// The most characters of the reason why a query has failed.
const FAILURE_CHARS: usize = 1_024;

/// Applies the commands of a group, and writes and reads its snapshots. Every method may block, and the node calls one at a
/// time. See [`LogMachine::worker`](crate::LogMachine::worker).
pub trait Worker: Send + 'static {
    /// Applies entries with [`Run::apply`].
    ///
    /// # Errors
    /// The node fences the replica, as it does after a panic.
    fn apply(&mut self, run: &mut Run<'_>) -> Result<(), CannotApply>;

    /// Answers a [remote query](crate::Remote::query) from the applied state.
    ///
    /// # Errors
    /// The node refuses the query, as it does after a panic.
    fn query(&mut self, command: &[u8]) -> Result<Bytes, NoAnswer> {
        let _ = command;
        Err(NoAnswer::NotAQuery)
    }

    /// Captures the state. The result writes it while further entries are applied.
    ///
    /// # Errors
    /// The node logs the error and keeps its log.
    fn snapshot(&mut self) -> io::Result<WriteState>;

    /// Like [`snapshot`](Self::snapshot), in the format of the previous [version](Self::version).
    ///
    /// # Errors
    /// The node logs the error and keeps its log.
    fn downgraded_snapshot(&mut self) -> io::Result<WriteState> {
        self.snapshot()
    }

    /// Replaces the state by that of a snapshot, which ends at the checkpoint `at`.
    ///
    /// # Errors
    /// The node fences the replica.
    fn restore(&mut self, at: Checkpoint, state: &mut dyn Read) -> Result<(), CannotApply>;

    /// The newest [version](crate::StateMachine::VERSION) of commands that it reads.
    fn version(&self) -> u32 {
        0
    }

    /// Its types. With them, the node takes the state before the first entry for unknown, so a replica that joins begins with a
    /// snapshot. And it compares them with those of its leader before it takes its first entry.
    fn types(&self) -> Option<Types> {
        None
    }

    /// Whether the stored state may begin a new group although it has the checkpoint of another replica.
    fn is_adopted(&self) -> bool {
        false
    }

    /// The group was closed or removed, and the node is about to drop the worker.
    fn close(&mut self) {}

    /// Whether it stores its state, with a [`Checkpoint`]. The node then takes a snapshot only if one is needed.
    fn is_on_disk(&self) -> bool {
        false
    }

    /// See [`DiskMachine::checkpoint`](crate::DiskMachine::checkpoint).
    ///
    /// # Errors
    /// The node fences the replica.
    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        Ok(None)
    }

    /// See [`DiskMachine::sync`](crate::DiskMachine::sync).
    ///
    /// # Errors
    /// The node fences the replica.
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Why a leader sends no answer to a remote command or query.
// It travels between nodes, so add new variants at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NoAnswer {
    /// The answer does not fit into a frame.
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The largest size allowed, inclusive, in bytes.
        limit: usize,
    },
    /// The machine cannot decode the query.
    UnknownCommand,
    /// The machine answers this command only through the log.
    NotAQuery,
    /// The query has panicked or returned an error, with this message.
    Failed(String),
}

/// The result of one query in [`Runner::answer_queries`].
pub(crate) type Queried = (ReadId, Result<Bytes, NoAnswer>);

/// Consecutive committed entries, for [`Worker::apply`].
pub struct Run<'a> {
    cursor: &'a mut Cursor,
    applied: &'a mut Vec<Applied>,
    is_over: &'a mut dyn FnMut() -> bool,
    /// The version of a machine on disk, whose checkpoint records which version is in use. 0 for any other machine.
    version: u32,
}

impl Run<'_> {
    /// Calls `apply` for each entry but repeated commands, and takes its response. After at least one entry, it may stop
    /// early so that a slow machine does not hold back its answers. The next run has the rest.
    ///
    /// # Errors
    /// The first error of `apply`.
    pub fn apply<E>(&mut self, mut apply: impl FnMut(LogId, &Body) -> Result<Bytes, E>) -> Result<(), E> {
        let Cursor { queue, dedup, last, .. } = &mut *self.cursor;
        while let Some(entry) = queue.front() {
            self.applied.push(dedup.apply(entry, &mut apply)?);
            if dedup.version < self.version {
                dedup.version = dedup.version.max(version_of(entry));
            }
            *last = entry.id;
            queue.pop_front();
            if (self.is_over)() {
                break;
            }
        }
        Ok(())
    }

    /// The last entry that was applied so far.
    pub(crate) fn last(&self) -> LogId {
        self.cursor.last
    }

    /// The checkpoint after the entries that were applied so far.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint::new(self.cursor.owner, self.cursor.last, &self.cursor.dedup)
    }
}

/// A worker's position in the log.
struct Cursor {
    owner: Owner,
    last: LogId,
    dedup: Dedup,
    /// Committed entries that follow `last`.
    queue: VecDeque<Entry>,
}

/// A worker with its position in the log. It turns the worker's panics into errors.
pub(crate) struct Runner {
    worker: Box<dyn Worker>,
    cursor: Cursor,
}

/// The result of [`Runner::apply`].
pub(crate) struct Ran {
    pub(crate) applied: Vec<Applied>,
    /// The first entry that was not applied, and why.
    pub(crate) failure: Option<(LogId, CannotApply)>,
}

impl Runner {
    pub(crate) fn new(worker: Box<dyn Worker>, owner: Owner) -> Self {
        let cursor = Cursor { owner, last: LogId::ZERO, dedup: Dedup::default(), queue: VecDeque::new() };
        Self { worker, cursor }
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        self.worker.is_on_disk()
    }

    pub(crate) fn dedup(&self) -> &Dedup {
        &self.cursor.dedup
    }

    /// Whether the last run has left entries.
    pub(crate) fn has_entries(&self) -> bool {
        !self.cursor.queue.is_empty()
    }

    /// Adds the next committed entries.
    pub(crate) fn push(&mut self, entries: Vec<Entry>) {
        self.cursor.queue.extend(entries);
    }

    /// Applies the entries, until none is left or `is_over` says so.
    pub(crate) fn apply(&mut self, is_over: &mut dyn FnMut() -> bool) -> Ran {
        let mut applied = Vec::new();
        let Some(first) = self.cursor.queue.front().map(|entry| entry.id) else {
            return Ran { applied, failure: None };
        };
        let version = if self.is_on_disk() { self.worker.version() } else { 0 };
        let mut run = Run { cursor: &mut self.cursor, applied: &mut applied, is_over, version };
        let result = catch_panic(|| self.worker.apply(&mut run));
        if self.cursor.queue.is_empty() {
            self.cursor.queue = VecDeque::new(); // An idle group keeps no buffer.
        }
        match result {
            Ok(()) => Ran { applied, failure: None },
            // The transaction has failed as a whole.
            Err(why) if self.is_on_disk() => Ran { applied: Vec::new(), failure: Some((first, why)) },
            Err(why) => {
                let entry = self.cursor.queue.front().map_or(first, |entry| entry.id);
                Ran { applied, failure: Some((entry, why)) }
            }
        }
    }

    /// Answers at least one query, and further ones until the answers are large or `is_over` says so.
    pub(crate) fn answer_queries(
        &mut self,
        queries: Vec<(ReadId, Bytes)>,
        is_over: &mut dyn FnMut() -> bool,
    ) -> Vec<Queried> {
        let mut answers = Vec::new();
        let mut bytes = 0;

        for (read, command) in queries {
            let answer = self.query(&command);
            bytes += answer.as_ref().map_or(FAILURE_CHARS, Bytes::len);
            answers.push((read, answer));
            if bytes >= QUERY_RUN_BYTES || is_over() {
                break;
            }
        }
        answers
    }

    /// A panic counts against the query instead of the replica: it has changed nothing, and the next leader would panic
    /// too.
    pub(crate) fn query(&mut self, command: &[u8]) -> Result<Bytes, NoAnswer> {
        let why = match catch_unwind(AssertUnwindSafe(|| self.worker.query(command))) {
            Ok(Err(NoAnswer::Failed(why))) => why,
            Ok(answer) => return answer,
            Err(panic) => format!("the state machine panicked: {}", panic_message(&*panic)),
        };

        Err(NoAnswer::Failed(why.chars().take(FAILURE_CHARS).collect()))
    }

    /// Makes all applied entries durable, if the machine is on disk.
    pub(crate) fn sync(&mut self) -> Result<(), CannotApply> {
        catch_panic(|| {
            self.worker.sync().map_err(|error| CannotApply(format!("cannot sync the state machine: {error}")))
        })
    }

    /// The content of a snapshot of the applied entries, perhaps in the format of the previous version.
    pub(crate) fn snapshot(&mut self, is_downgraded: bool) -> Result<(Dedup, WriteState), CannotApply> {
        let write = catch_panic(|| {
            let write =
                if is_downgraded { self.worker.downgraded_snapshot() } else { self.worker.snapshot() };
            write.map_err(|error| CannotApply(error.to_string()))
        })?;
        Ok((self.cursor.dedup.clone(), write))
    }

    /// Continues after the checkpoint of a machine on disk. Returns its last entry, which is zero without a checkpoint.
    /// `is_new` says that the log has no state yet.
    pub(crate) fn resume(&mut self, is_new: bool) -> Result<LogId, CannotApply> {
        let unreadable = |error| CannotApply(format!("cannot read its checkpoint: {error}"));
        let checkpoint = catch_panic(|| self.worker.checkpoint().map_err(unreadable))?;
        let (last, dedup) = match checkpoint.map(|checkpoint| checkpoint.open(self.cursor.owner)) {
            Some(Ok(found)) => found,
            Some(Err(why)) if !(is_new && self.worker.is_adopted()) => return Err(CannotApply(why)),
            _ => (LogId::ZERO, Dedup::default()),
        };
        self.continue_after(last, dedup);
        Ok(last)
    }

    pub(crate) fn close(&mut self) {
        self.worker.close();
    }

    /// Continues after a snapshot.
    pub(crate) fn restore(
        &mut self,
        last: LogId,
        dedup: Dedup,
        state: &mut dyn Read,
    ) -> Result<(), CannotApply> {
        let at = Checkpoint::new(self.cursor.owner, last, &dedup);
        catch_panic(|| self.worker.restore(at, state))?;
        self.continue_after(last, dedup);
        self.sync()
    }

    fn continue_after(&mut self, last: LogId, dedup: Dedup) {
        self.cursor = Cursor { owner: self.cursor.owner, last, dedup, queue: VecDeque::new() };
    }
}
