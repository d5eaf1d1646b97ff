//! A typed handle to a group whose state is on disk.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{Configuration, GroupId};
use tokio::sync::watch;

use crate::disk_machine::{DiskMachine, DiskReader, OnDisk, commands};
use crate::machine::LogMachine;
use crate::node::{GroupStatus, OpenGroupError};
use crate::outcome::{Consistency, Refusal, RequestError};
use crate::runtime::handle::NodeHandle;
use crate::runtime::leadership::Leadership;
use crate::runtime::member::Member;
use crate::schema::{Schema, Type};

/// Like a [`Group`](crate::Group), for a [`DiskMachine`]. Cheap to clone, and usable from any task.
///
/// The node owns the machine, and drops it when it stops or the group is removed. This handle does not keep it open.
pub struct DiskGroup<M> {
    member: Member,
    reader: Arc<DiskReader<M>>,
}

impl<M> Clone for DiskGroup<M> {
    fn clone(&self) -> Self {
        Self { member: self.member.clone(), reader: self.reader.clone() }
    }
}

impl<M> std::fmt::Debug for DiskGroup<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DiskGroup").field(&self.member).finish()
    }
}

impl NodeHandle {
    /// Like [`NodeHandle::open_group`], for a state on disk. After [`remove_group`](Self::remove_group), delete that state
    /// yourself.
    ///
    /// # Errors
    /// See [`OpenGroupError`]. Nothing has changed then.
    pub async fn open_group_on_disk<M: DiskMachine>(
        &self,
        group: GroupId,
        genesis: Option<Configuration>,
        machine: M,
    ) -> Result<DiskGroup<M>, OpenGroupError> {
        let (machine, schema, finish) = DiskGroup::prepare(machine);
        Member::open(self, group, genesis, machine, schema).await.map(finish)
    }
}

impl<M: DiskMachine> DiskGroup<M> {
    /// What the node needs to open the group, and what makes the handle afterwards.
    pub(super) fn prepare(machine: M) -> (Box<dyn LogMachine>, Schema, impl FnOnce(Member) -> Self + Send) {
        let (machine, reader) = OnDisk::new(machine);
        let schema = Schema { command: Type::of(commands::<M>()), state: None };
        (Box::new(machine), schema, move |member| Self { member, reader: Arc::new(reader) })
    }

    /// The same group with another timeout for each request. At first it is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut group = self.clone();
        group.member.timeout = timeout;
        group
    }

    /// See [`Group::submit`](crate::Group::submit). The answer comes after this node's transaction has committed.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn submit(
        &self,
        command: M::Command,
    ) -> impl Future<Output = Result<M::Answer, RequestError>> + Send + use<M> {
        self.member.submit(commands::<M>(), M::downgrade_command, &command)
    }

    /// Reads the state, with the effect of every command that was done before this call, on any member.
    ///
    /// `read` runs on a thread that may block, between two transactions, and the group waits for it. For long or concurrent
    /// reads, open a read transaction in `read` and return it, or use [`read_barrier`](Self::read_barrier).
    ///
    /// # Errors
    /// [`RequestError::Refused`] if no leader has confirmed in time that this member is up to date.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.read_with(Consistency::Linearizable, read).await
    }

    /// Like [`read`](Self::read), but asks no other member. The state may be old.
    ///
    /// # Errors
    /// [`RequestError::Refused`] if the replica is fenced or the node has stopped.
    pub async fn read_local<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.read_with(Consistency::Local, read).await
    }

    /// Waits until this member has applied every command that was done before this call. A read through your own connection
    /// to the database is then linearizable.
    ///
    /// # Errors
    /// As in [`read`](Self::read).
    pub async fn read_barrier(&self) -> Result<(), RequestError> {
        self.member.barrier(Consistency::Linearizable).await
    }

    async fn read_with<T: Send + 'static>(
        &self,
        consistency: Consistency,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.member.barrier(consistency).await?;
        let machine = self.reader.machine.upgrade().ok_or(Refusal::Stopping)?.lock_owned().await;
        match tokio::task::spawn_blocking(move || read(&machine)).await {
            Ok(result) => Ok(result),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(Refusal::Stopping.into()),
        }
    }

    /// Signals each later transaction or snapshot on this member. It closes when the node stops or the group is removed.
    pub fn changes(&self) -> watch::Receiver<()> {
        let mut changes = self.reader.changes.clone();
        changes.mark_unchanged();
        changes
    }

    /// See [`NodeHandle::leadership`].
    pub async fn leadership(&self) -> Option<Leadership> {
        self.member.check_open().ok()?;
        self.member.node.leadership(self.member.id).await
    }

    /// The group's id.
    pub fn id(&self) -> GroupId {
        self.member.id
    }

    /// The node, for its members, its leader and its other groups.
    pub fn node(&self) -> &NodeHandle {
        &self.member.node
    }

    /// The state of this member. `None` while the cluster forms, and for a moment after the group was opened.
    pub fn status(&self) -> Option<GroupStatus> {
        self.member.node.status(self.member.id)
    }
}
