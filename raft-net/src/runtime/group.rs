//! A typed handle to a group.

use std::time::Duration;

use raft_core::{Configuration, GroupId};
use raft_wal::ReadError;
use tokio::sync::watch;

use crate::logged::{LoggedEntry, read_last};
use crate::machine::LogMachine;
use crate::node::{GroupStatus, OpenGroupError};
use crate::outcome::{Consistency, Refusal, RequestError};
use crate::runtime::handle::NodeHandle;
use crate::runtime::leadership::Leadership;
use crate::runtime::member::Member;
use crate::schema::{Schema, Type};
use crate::state_machine::{Local, StateMachine, Typed, commands, states};

/// The member of a group on this node, with its state. Cheap to clone, and usable from any task.
///
/// Each request ends in one of three ways:
///
/// | result | |
/// |---|---|
/// | `Ok` | it is done: a majority has the command on disk, and this node has applied it |
/// | [`RequestError::Refused`] | nothing has happened, and nothing will |
/// | [`RequestError::Unknown`] | it may have happened, or may still happen |
///
/// After [`NodeHandle::remove_group`], it refuses commands and reads for good. If you open the group again, use the new handle.
pub struct Group<M> {
    member: Member,
    local: Local<M>,
}

impl<M> Clone for Group<M> {
    fn clone(&self) -> Self {
        Self { member: self.member.clone(), local: self.local.clone() }
    }
}

impl<M> std::fmt::Debug for Group<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Group").field(&self.member).finish()
    }
}

impl NodeHandle {
    /// Opens a group with a typed state: from its log on disk, or as a new group. `genesis` names the first voters of a
    /// new group, as in [`GroupSpec::genesis`](crate::GroupSpec::genesis).
    ///
    /// Call it on each of these nodes, with the same `genesis` and the same `state`: it tells no other node. To agree on
    /// `genesis`, let one node make it from [`Self::peers`], and submit it to the root group.
    ///
    /// After a restart, call it again, with `None` or the `genesis` that this disk was given first. A node that joins the
    /// group later, or with a new disk, passes `Some(Configuration::none())`, and then needs [`Self::add_voter`].
    ///
    /// # Errors
    /// See [`OpenGroupError`]. Nothing has changed then.
    pub async fn open_group<M: StateMachine>(
        &self,
        group: GroupId,
        genesis: Option<Configuration>,
        state: M,
    ) -> Result<Group<M>, OpenGroupError> {
        let (machine, schema, finish) = Group::prepare(state);
        Member::open(self, group, genesis, machine, schema).await.map(finish)
    }
}

impl<M: StateMachine> Group<M> {
    /// What the node needs to open the group, and what makes the handle afterwards.
    pub(super) fn prepare(state: M) -> (Box<dyn LogMachine>, Schema, impl FnOnce(Member) -> Self + Send) {
        let (machine, local) = Typed::new(state);
        let schema = Schema { command: Type::of(commands::<M>()), state: Some(Type::of(states::<M>())) };
        (Box::new(machine), schema, move |member| Self { member, local })
    }

    /// The same group with another timeout for each request. At first it is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let mut group = self.clone();
        group.member.timeout = timeout;
        group
    }

    /// Applies a command on all members, once, and returns its answer.
    ///
    /// Any member takes it and forwards it to the leader. While there is none, or while the cluster forms, the command
    /// waits. The next [`read`](Self::read) on any member sees its effect.
    ///
    /// Nothing is sent before the future is polled. If you drop the future after that, the command may still be applied.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn submit(
        &self,
        command: M::Command,
    ) -> impl Future<Output = Result<M::Answer, RequestError>> + Send + use<M> {
        self.member.submit(commands::<M>(), M::downgrade_command, &command)
    }

    /// Reads the state, with the effect of every command that was done before this call, on any member (ReadIndex,
    /// thesis §6.4). Keep `read` short: the next command of this group waits for it. It must not read this group again, as
    /// [`read_local`](Self::read_local) explains.
    ///
    /// # Errors
    /// [`RequestError::Refused`] if no leader has confirmed in time that this member is up to date.
    pub async fn read<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, RequestError> {
        self.member.barrier(Consistency::Linearizable).await?;
        Ok(self.local.read_async(read).await.ok_or(Refusal::Fenced(self.id()))?)
    }

    /// Reads the state as this member knows it. It may be old, but the read needs no other member. It blocks the calling thread
    /// while a command is applied.
    ///
    /// After a restart it can be older than before: the member begins with the first state, and catches up. If the
    /// member is [fenced](crate::GroupStatus::fenced) after that, the state stays as it is.
    ///
    /// `read` holds a lock. It must not read this group again: a command that arrives between the two would wait for the first
    /// read, and the second read for the command.
    ///
    /// # Errors
    /// [`Refusal::Fenced`] if a command has panicked, or if the member was fenced before it had loaded its state.
    /// [`Refusal::NoSuchGroup`] if the group was removed from this node.
    pub fn read_local<T>(&self, read: impl FnOnce(&M) -> T) -> Result<T, RequestError> {
        self.member.check_open()?;
        let has_failed_to_load = self.status().is_some_and(|status| {
            let is_loaded =
                !self.local.is_first() && status.applied >= status.snapshot.max(self.member.recovered);
            status.fenced.is_some() && !is_loaded
        });
        let state = self.local.read().filter(|_| !has_failed_to_load).ok_or(Refusal::Fenced(self.id()))?;
        Ok(read(&state))
    }

    /// See [`NodeHandle::leadership`].
    pub async fn leadership(&self) -> Option<Leadership> {
        self.member.check_open().ok()?;
        self.member.node.leadership(self.member.id).await
    }

    /// The last `count` entries in the log of this member, oldest first, committed or not. There are fewer if the log is
    /// shorter.
    ///
    /// # Errors
    /// See [`ReadError`]. If the log has changed meanwhile, try again.
    pub async fn log(&self, count: u64) -> Result<Vec<LoggedEntry<M::Command>>, ReadError>
    where
        M::Command: 'static,
    {
        let group = self.id();
        let opened = self.node().look(move |node, _| {
            let core = node.core(group)?;
            let (start, commit) = (core.log().before().index, core.commit());
            Some((node.wal_mut().reader(group)?, start, commit))
        });
        let (log, start, commit) = opened.await.flatten().ok_or(ReadError::UnknownGroup { group })?;
        let read = move || read_last::<M>(&log, start, commit, count);
        match tokio::task::spawn_blocking(read).await {
            Ok(read) => read,
            Err(panic) => std::panic::resume_unwind(panic.into_panic()),
        }
    }

    /// Signals each later change of the state on this member, by a command or a snapshot. Take it before you read, and wait
    /// for it instead of polling. It closes when the node stops or the group is removed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.local.changes()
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
