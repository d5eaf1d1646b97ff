//! State machines that keep their state on disk, for example in a database.

use std::io::{self, Read};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use raft_core::LogId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, MutexGuard, watch};

use crate::machine::checkpoint::Checkpoint;
use crate::machine::worker::{Run, Worker};
use crate::machine::{Body, CannotApply, LogMachine, WriteState};
use crate::state_machine::apply_command;
use crate::versions::{Codec, Downgraded, Stored};

/// A replicated state that lives on disk, and may be larger than memory. The example `database` replicates a redb file.
///
/// The node calls one method at a time, on a thread that may block. A slow machine delays only its own group. A restart
/// reads the [`Checkpoint`] and applies the entries after it, so it takes no longer for a larger state.
///
/// # What the machine owes the node
///
/// 1. **Determinism.** The same commands lead to the same state and answers on every replica.
/// 2. **Atomicity.** After a crash, the stored checkpoint describes the stored state exactly. Write both in one transaction.
/// 3. **Durability at [`sync`](Self::sync).** Until then a crash may lose the latest transactions, since the log has them.
///
/// The state belongs to one data directory. Keep, move and delete the two together. A replica whose state is older than the
/// start of its log, or belongs to another directory, is [fenced](crate::GroupStatus::fenced).
///
/// # Snapshots
///
/// The node drops its log without taking a snapshot. It takes one when a replica needs entries that are gone, or when you
/// [ask for one](crate::NodeHandle::take_snapshot). The stream goes through a file in the data directory of both the sender
/// and the receiver, so both need free space for a copy of the state. The files go with the next two snapshot intervals of log.
///
/// # Versions
///
/// Commands have [versions](crate::StateMachine#versions), as those of a state in memory. The formats of the state and of its
/// snapshots are yours: begin a snapshot with a number if they may change.
pub trait DiskMachine: Send + Sized + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send;
    /// The result of a change. It may say that nothing was done, and why.
    type Answer: Serialize + DeserializeOwned + Send;

    /// See [`StateMachine::VERSION`](crate::StateMachine::VERSION).
    const VERSION: u32 = 0;

    /// The checkpoint that was stored last. `None` for a state that has applied nothing.
    ///
    /// # Errors
    /// The node fences this replica.
    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>>;

    /// Applies committed commands: begins a transaction, calls [`Batch::apply`], stores the checkpoint that it returns, and
    /// commits. The answers leave the node after that.
    ///
    /// # Errors
    /// Only for a failure of this replica, such as a full disk. A command that is not allowed gets an answer that says so. The
    /// node fences the replica, and the others go on. After a restart it continues from the stored checkpoint. A panic has
    /// the same effect.
    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()>;

    /// Makes all transactions durable. The node calls it before it drops entries. The default does nothing, which is right
    /// if each commit is durable.
    ///
    /// # Errors
    /// The node fences this replica.
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Captures the present state, for example as a read transaction. The result streams it on another thread, while the
    /// machine applies further commands. It must not see those.
    ///
    /// # Errors
    /// The node logs the error, and tries again if the snapshot is still needed.
    fn snapshot(&self) -> io::Result<WriteState>;

    /// Replaces the whole state by what a [`snapshot`](Self::snapshot) has written, and stores `checkpoint` with it.
    ///
    /// If that takes several transactions, remove the old checkpoint in the first and store the new one in the last. After a
    /// crash between them, the node calls this again.
    ///
    /// # Errors
    /// The node fences this replica.
    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()>;

    /// See [`StateMachine::upgrade_command`](crate::StateMachine::upgrade_command).
    fn upgrade_command(old: Stored<'_>) -> Option<Self::Command> {
        let _ = old;
        None
    }

    /// See [`StateMachine::downgrade_command`](crate::StateMachine::downgrade_command).
    fn downgrade_command(command: Self::Command) -> Option<Downgraded> {
        let _ = command;
        None
    }
}

/// The commands for one transaction of a [`DiskMachine`]: those that were committed while the last one ran.
///
/// It may have none, if the entries are Raft's own. The checkpoint advances all the same.
pub struct Batch<'a, 'run, M> {
    run: &'a mut Run<'run>,
    is_applied: &'a mut bool,
    machine: std::marker::PhantomData<fn(M)>,
}

impl<M: DiskMachine> Batch<'_, '_, M> {
    /// Calls `apply` for each command, in log order, with its place in the log. Returns the checkpoint after the last one.
    ///
    /// # Errors
    /// The first error of `apply`, or [`InvalidData`](io::ErrorKind::InvalidData) for a command that this program cannot
    /// read. Abort the transaction, and return the error.
    pub fn apply(
        self,
        mut apply: impl FnMut(LogId, M::Command) -> io::Result<M::Answer>,
    ) -> io::Result<Checkpoint> {
        let invalid = |why: CannotApply| io::Error::new(io::ErrorKind::InvalidData, why);
        self.run
            .apply(|id, body| apply_command(commands::<M>(), body, invalid, |command| apply(id, command)))?;
        *self.is_applied = true;
        Ok(self.run.checkpoint())
    }
}

pub(crate) fn commands<M: DiskMachine>() -> Codec<M::Command> {
    Codec { version: M::VERSION, upgrade: M::upgrade_command }
}

/// The machine on this node, for its readers. It does not keep the machine open once the node has dropped it.
pub(crate) struct DiskReader<M> {
    pub(crate) machine: Weak<Mutex<M>>,
    pub(crate) changes: watch::Receiver<()>,
}

/// Applies the entries of a log to a [`DiskMachine`].
pub(crate) struct OnDisk<M> {
    /// The lock is fair, so that readers and transactions take turns.
    machine: Arc<Mutex<M>>,
    changed: watch::Sender<()>,
}

impl<M: DiskMachine> OnDisk<M> {
    pub(crate) fn new(machine: M) -> (Self, DiskReader<M>) {
        let machine = Arc::new(Mutex::new(machine));
        let (changed, changes) = watch::channel(());
        let reader = DiskReader { machine: Arc::downgrade(&machine), changes };
        (Self { machine, changed }, reader)
    }

    /// Blocks only if there is a reader. A simulator has none, and may run inside an async test.
    fn lock(&self) -> MutexGuard<'_, M> {
        self.machine.try_lock().unwrap_or_else(|_| self.machine.blocking_lock())
    }
}

impl<M: DiskMachine> LogMachine for OnDisk<M> {
    fn worker(&mut self) -> Option<Box<dyn Worker>> {
        Some(Box::new(Self { machine: self.machine.clone(), changed: self.changed.clone() }))
    }

    fn knows(&self, command: &[u8]) -> bool {
        commands::<M>().decode(command).is_ok()
    }

    fn apply(&mut self, _: LogId, _: &Body) -> Result<Bytes, CannotApply> {
        unreachable!("the worker applies all entries")
    }
}

impl<M: DiskMachine> Worker for OnDisk<M> {
    fn apply(&mut self, run: &mut Run<'_>) -> Result<(), CannotApply> {
        let mut is_applied = false;
        let batch = Batch { run, is_applied: &mut is_applied, machine: std::marker::PhantomData };
        self.lock().apply(batch).map_err(|error| CannotApply(error.to_string()))?;
        if !is_applied {
            return Err(CannotApply("DiskMachine::apply returned Ok, but has not applied its batch".into()));
        }
        self.changed.send_replace(());
        Ok(())
    }

    fn snapshot(&mut self) -> io::Result<WriteState> {
        self.lock().snapshot()
    }

    fn restore(&mut self, at: Checkpoint, state: &mut dyn Read) -> Result<(), CannotApply> {
        self.lock().restore(at, state).map_err(|error| CannotApply(error.to_string()))?;
        self.changed.send_replace(());
        Ok(())
    }

    fn version(&self) -> u32 {
        M::VERSION
    }

    fn is_on_disk(&self) -> bool {
        true
    }

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        self.lock().checkpoint()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.lock().sync()
    }
}
