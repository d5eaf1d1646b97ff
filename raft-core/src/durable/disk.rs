//! A state in the host's own database, and the work on that state that runs on other threads.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use super::machine::{Machine, RestoreError};
use super::record::Image;
use crate::id::{LogId, NodeId, ReplicaId};
use crate::message::Snapshot;

/// Makes the applied commands durable. See [`DiskMachine::flush`].
pub type Flush = Box<dyn FnOnce() -> Result<(), RestoreError> + Send + Sync>;

/// The chunks of a snapshot. See [`DiskMachine::export`].
pub type Export = Box<dyn Iterator<Item = Result<Vec<u8>, RestoreError>> + Send + Sync>;

/// A state in a database, for [`DurableReplica::open_on_disk`](super::DurableReplica::open_on_disk).
///
/// [`Machine::apply`] need not sync, because the log keeps each command until a [flush](Self::flush) covers it. But
/// whenever the database stores a change, it must store the id of the command in the same transaction.
///
/// The replica calls the methods of this trait on its own thread, so they must be quick once it has opened. Each
/// returns the slow part of its work, which the host receives as a [`Task`]. An error of that work fences the replica.
pub trait DiskMachine: Machine {
    /// The id that the database has stored last: that of a command, or that of an [import](Import::commit).
    /// [`LogId::ZERO`] for a new database. The replica asks when it opens, and applies only the later commands.
    fn applied(&self) -> LogId;

    /// The replica that the last [`claim`](Self::claim) has stored. The replica opens only its own database.
    fn owner(&self) -> Option<ReplicaId>;

    /// Stores `owner`, and sets [`applied`](Self::applied) to [`LogId::ZERO`]. Both must be durable on return, together
    /// with the present state. An [`Import`] must leave the owner as it is.
    ///
    /// The replica calls this when it opens newly formatted records. On a founder, the present state becomes the first
    /// state of the group.
    ///
    /// # Errors
    /// If the database cannot be written.
    fn claim(&mut self, owner: ReplicaId) -> Result<(), RestoreError>;

    /// Returns the work that makes all commands so far durable. The replica then drops those commands from its log.
    ///
    /// The replica applies further commands meanwhile. A flush never runs beside another flush or beside an [`Import`].
    fn flush(&mut self) -> Flush;

    /// Returns the chunks of the state as it is now, for example from a read transaction. Commands that are applied
    /// after this call must not show in the chunks.
    ///
    /// Each chunk crosses the network in one packet, so it should have about `chunk_bytes`. The replica drops the
    /// iterator when the peer no longer needs it.
    fn export(&self, chunk_bytes: usize) -> Export;

    /// Begins to receive a snapshot. The new import must ignore whatever an unfinished import has left behind.
    fn import(&mut self) -> Box<dyn Import>;

    /// Follows [`Import::commit`]. Drop whatever the machine remembers of its old state, such as a cache or a buffer of
    /// changes. Between the two calls, the replica neither applies commands nor serves reads.
    fn imported(&mut self) {}
}

/// Receives a snapshot into a place beside the state. The replica may drop an import at any time before its commit.
pub trait Import: Send + Sync {
    /// Stores a chunk. Each chunk of the [`Export`] that is not empty arrives whole, once and in order.
    ///
    /// # Errors
    /// If the chunk cannot be decoded or stored.
    fn write(&mut self, chunk: &[u8]) -> Result<(), RestoreError>;

    /// Replaces the state with the chunks, and sets [`DiskMachine::applied`] to `last`. Both must be durable on return.
    /// After a crash, the database must contain either the whole old state or the whole new state.
    ///
    /// # Errors
    /// If the state cannot be stored.
    fn commit(&mut self, last: LogId) -> Result<(), RestoreError>;
}

/// Slow work on a [`DiskMachine`]. Run it on any thread, and pass the result to
/// [`DurableReplica::finished`](super::DurableReplica::finished). Tasks may run side by side and in any order.
#[must_use = "the replica waits for the result of this task"]
pub struct Task {
    /// The seed of the replica's run, so that a reopened replica ignores the results of an earlier run.
    run: u64,
    work: Box<dyn FnOnce() -> Result<Done, RestoreError> + Send + Sync>,
}

/// The result of a [`Task`].
#[must_use = "the replica waits for this result"]
pub struct Finished {
    pub(super) run: u64,
    pub(super) result: Result<Done, RestoreError>,
}

/// What a task has done.
pub(super) enum Done {
    /// The state includes at least this snapshot, even after a crash.
    Flushed(Image),
    Exported {
        peer: NodeId,
        /// The offset of the first chunk.
        offset: u64,
        chunks: Vec<Vec<u8>>,
        /// `None` if no chunk follows.
        rest: Option<Export>,
    },
    Written(Box<dyn Import>),
    Committed(Snapshot),
}

impl Task {
    pub(super) fn new(
        run: u64,
        work: impl FnOnce() -> Result<Done, RestoreError> + Send + Sync + 'static,
    ) -> Self {
        Self { run, work: Box::new(work) }
    }

    /// Does the work, and blocks meanwhile.
    pub fn run(self) -> Finished {
        Finished { run: self.run, result: (self.work)() }
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").finish_non_exhaustive()
    }
}

impl fmt::Debug for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Finished").field("error", &self.result.as_ref().err()).finish_non_exhaustive()
    }
}
