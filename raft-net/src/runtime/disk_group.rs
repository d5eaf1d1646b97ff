//! A typed handle to a group whose state is on disk.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use raft_core::{GroupId, LogId, LogIndex};
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::applied::AppliedStream;
use crate::backup::{BackupError, write_disk_backup};
use crate::disk_machine::{DiskMachine, DiskReader, Turns, commands, prepare};
use crate::node::{GroupStatus, Health};
use crate::opening::Unopened;
use crate::outcome::{Consistency, Refusal, RequestError};
use crate::runtime::handle::NodeHandle;
use crate::runtime::leadership::Leadership;
use crate::runtime::member::{Member, blocking};

/// Like a [`Group`](crate::Group), for a [`DiskMachine`]. Cheap to clone, and usable from any task.
///
/// [`NodeBuilder::start_on_disk`](crate::NodeBuilder::start_on_disk) returns the handle of the root group. Most
/// programs need two methods, which work on every member: [`submit`](Self::submit) changes the state, and
/// [`read`](Self::read) reads it.
///
/// ```
/// # use raft_net::{DiskGroup, DiskMachine, RequestError};
/// # trait Balance { fn balance(&self) -> u64; }
/// # async fn deposit<M>(account: DiskGroup<M>) -> Result<(), RequestError>
/// # where M: DiskMachine<Command = u64, Answer = u64> + Balance {
/// let after_deposit = account.submit(5).await?;
/// let balance = account.read(|database| database.balance()).await?;
/// assert!(balance >= after_deposit);
/// # Ok(()) }
/// ```
///
/// | to | see | start with |
/// |---|---|---|
/// | change the state | [Commands](#commands) | [`submit`](Self::submit) |
/// | read the state | [Reads](#reads) | [`read`](Self::read) |
/// | fill a cache, or notify clients | [Following changes](#following-changes) | [`changes`](Self::changes) |
/// | run a task on one node | [Tasks of the leader](#tasks-of-the-leader) | [`leadership`](Self::leadership) |
/// | back up the state | [Backups](#backups) | [`export`](Self::export) |
/// | monitor the member | [Status](#status) | [`health`](Self::health) |
/// | set a timeout, or reach the node | [The handle](#the-handle) | [`with_timeout`](Self::with_timeout) |
///
/// The node owns the machine, and drops it when it stops, or when the group is closed or removed. This handle does not
/// keep it open.
pub struct DiskGroup<M> {
    member: Member,
    machine: Weak<Turns<M>>,
    last: Arc<AtomicU64>,
}

impl<M> Clone for DiskGroup<M> {
    fn clone(&self) -> Self {
        Self { member: self.member.clone(), machine: self.machine.clone(), last: self.last.clone() }
    }
}

impl<M> std::fmt::Debug for DiskGroup<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DiskGroup").field(&self.member).finish()
    }
}

/// # Commands
impl<M: DiskMachine> DiskGroup<M> {
    /// See [`Group::submit`](crate::Group::submit). The answer comes after this node's transaction has committed.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn submit(
        &self,
        command: M::Command,
    ) -> impl Future<Output = Result<M::Answer, RequestError>> + Send + use<M> {
        self.member.submit(self.node().remote_on_disk::<M>(self.id()), None, &command)
    }

    /// Applies commands in the given order, and returns an outcome for each. See
    /// [`Group::submit_in_order`](crate::Group::submit_in_order). The commands may be applied in several transactions.
    pub fn submit_in_order<I: IntoIterator<Item = M::Command>>(
        &self,
        commands: I,
    ) -> impl Future<Output = Vec<Result<M::Answer, RequestError>>> + Send + use<M, I> {
        self.member.submit_in_order(self.node().remote_on_disk::<M>(self.id()), commands)
    }
}

/// # Reads
///
/// [`read`](Self::read) is linearizable. [`read_local`](Self::read_local) needs no other member, but may return an old
/// state.
impl<M: DiskMachine> DiskGroup<M> {
    /// Reads the state, with the effect of every command that was done before this call, on any member.
    ///
    /// `read` runs on a thread that may block, between two transactions, and the group waits for it. For long or
    /// concurrent reads, open a read transaction in `read` and return it, or use [`read_barrier`](Self::read_barrier).
    ///
    /// # Errors
    /// [`RequestError::Refused`] if no leader has confirmed in time that this member is up to date, or if a transaction
    /// takes that long. Once `read` has begun, the timeout no longer counts.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.read_with(Consistency::Linearizable, |machine| read(machine)).await
    }

    /// Like [`read`](Self::read), but asks no other member. The state may be old.
    ///
    /// # Errors
    /// [`RequestError::Refused`] if the replica is fenced, the node has stopped, or the timeout passes before `read`
    /// begins.
    pub async fn read_local<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.read_with(Consistency::Local, |machine| read(machine)).await
    }

    /// See [`Group::read_with_index`](crate::Group::read_with_index).
    ///
    /// # Errors
    /// As in [`read`](Self::read).
    pub async fn read_with_index<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<(T, LogIndex), RequestError> {
        let last = self.last.clone();
        self.read(move |machine| (read(machine), LogIndex::new(last.load(Ordering::Relaxed)))).await
    }

    /// Waits until this member has applied every command that was done before this call. A read through your own
    /// connection to the database is then linearizable.
    ///
    /// # Errors
    /// As in [`read`](Self::read).
    pub async fn read_barrier(&self) -> Result<(), RequestError> {
        self.member.barrier(Consistency::Linearizable).await
    }

    async fn read_with<T: Send + 'static>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&mut M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let (began, id) = (Instant::now(), self.id());
        self.member.barrier(consistency).await?;
        let turns = self.machine.upgrade().ok_or(Refusal::Stopping)?;
        let read = move |mut machine: OwnedMutexGuard<Option<M>>| machine.as_mut().map(read);
        if let Ok(machine) = Arc::clone(&turns).try_lock_owned() {
            return Ok(blocking(move || read(machine)).await?.ok_or(Refusal::NoSuchGroup(id))?);
        }
        // A task of the node waits for the turn. The caller may keep this future and not poll it, and the group
        // would wait for it.
        let (caller, left) = (Handle::current(), self.member.timeout.saturating_sub(began.elapsed()));
        let waiting = AbortOnDropHandle::new(self.node().inbox.runtime.spawn(async move {
            let machine = tokio::time::timeout(left, turns.lock_owned()).await.ok()?;
            Some(caller.spawn_blocking(move || read(machine)))
        }));
        match waiting.await.map_err(|_| Refusal::Stopping)?.ok_or(Refusal::Behind(id))?.await {
            Ok(result) => Ok(result.ok_or(Refusal::NoSuchGroup(id))?),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(Refusal::Stopping.into()),
        }
    }

    /// See [`Group::wait_applied`](crate::Group::wait_applied).
    ///
    /// # Errors
    /// As there.
    pub async fn wait_applied(&self, index: LogIndex) -> Result<(), RequestError> {
        self.member.wait_applied(index).await
    }
}

/// # Following changes
///
/// [`changes`](Self::changes) only signals that the state has changed. [`applied`](Self::applied) delivers each
/// command. Both stay silent on a member that is cut off from its leader, which [`health`](Self::health) reports.
impl<M: DiskMachine> DiskGroup<M> {
    /// Like [`Group::changes`](crate::Group::changes), for each transaction or snapshot.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.member.feed.changes()
    }

    /// Like [`Group::applied`](crate::Group::applied). A command comes after its transaction has committed. After a
    /// restart, the member goes on from its checkpoint.
    pub fn applied(&self) -> AppliedStream<M::Command, M::Answer> {
        AppliedStream::new(self.member.feed.subscribe(), commands::<M>())
    }
}

/// # Tasks of the leader
///
/// [`Leadership`] has an example.
impl<M: DiskMachine> DiskGroup<M> {
    /// See [`NodeHandle::leadership`].
    pub async fn leadership(&self) -> Option<Leadership> {
        self.member.check_open().ok()?;
        self.member.node.leadership(self.member.id).await
    }

    /// See [`Group::submit_as_leader`](crate::Group::submit_as_leader).
    ///
    /// # Errors
    /// As there. A slow transaction can make the outcome unknown while this member still leads.
    pub fn submit_as_leader(
        &self,
        leadership: &Leadership,
        command: M::Command,
    ) -> impl Future<Output = Result<M::Answer, RequestError>> + Send + use<M> {
        self.member.submit(self.node().remote_on_disk::<M>(self.id()), Some(leadership), &command)
    }
}

/// # Backups
impl<M: DiskMachine> DiskGroup<M> {
    /// Writes a backup with every command that was done before this call: what [`DiskMachine::snapshot`] streams, with
    /// checksums. Returns the last entry in it. The group goes on meanwhile. [`restore_backup`](crate::restore_backup)
    /// reads it. Syncing a file is left to you.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn export(&self, to: impl Write + Send + 'static) -> Result<LogId, BackupError> {
        let capture = |machine: &mut M| io::Result::Ok((machine.checkpoint()?, machine.snapshot()?));
        let (checkpoint, write) = self.read_with(Consistency::Linearizable, capture).await??;
        blocking(move || write_disk_backup(write, to)).await??;
        Ok(checkpoint.and_then(|checkpoint| checkpoint.last()).unwrap_or_default())
    }

    /// See [`Group::has_adopted`](crate::Group::has_adopted).
    pub fn has_adopted(&self) -> bool {
        self.member.has_adopted
    }
}

/// # Status
impl<M: DiskMachine> DiskGroup<M> {
    /// See [`NodeHandle::health`].
    pub async fn health(&self) -> Option<Health> {
        self.member.health().await
    }

    /// The state of this member. `None` while the cluster forms, and for a moment after the group was opened.
    pub fn status(&self) -> Option<GroupStatus> {
        self.member.node.status(self.member.id)
    }
}

/// # The handle
impl<M: DiskMachine> DiskGroup<M> {
    /// What the node needs to open the group, and what makes the handle afterwards.
    pub(super) fn prepare(machine: M, adopts: bool) -> (Unopened, impl FnOnce(Member) -> Self + Send) {
        let (unopened, DiskReader { machine, last, .. }) = prepare(machine, adopts);
        (unopened, move |member| Self { member, machine, last })
    }

    /// The same group with another timeout for each request. At first it is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut group = self.clone();
        group.member.timeout = timeout;
        group
    }

    /// The group's id.
    pub fn id(&self) -> GroupId {
        self.member.id
    }

    /// The node, for its members, its leader and its other groups.
    pub fn node(&self) -> &NodeHandle {
        &self.member.node
    }
}
