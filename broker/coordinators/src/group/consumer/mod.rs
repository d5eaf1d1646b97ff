//! The groups of the consumer protocol (KIP-848).
//!
//! The coordinator computes a *target* for each member, and moves the member there with its heartbeats: first it takes
//! partitions away, then it hands out those that are free. No member waits for one that it does not depend on.
//!
//! - `members` knows who holds which partition, and `reconcile` moves one member towards its target.
//! - `heartbeat` has the rules for ConsumerGroupHeartbeat, and `offsets` those for commits.
//! - `journal` replicates the members that have changed, and holds their answers back until then.
//! - `assigning` decides when a group needs a new target. `job`, `pattern` and `assignor` compute it, outside the lock.
//! - `conversion` turns a running classic group into such a group, and `classic_members` serves its old members.

mod assigning;
mod assignor;
mod classic_members;
mod conversion;
mod describe;
mod group;
mod heartbeat;
mod job;
mod journal;
mod members;
mod offsets;
mod reconcile;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::service::group::*;
use raft_core::Time;

use self::group::{Group, Turn};
use super::output::Outbox;
use super::settings::Settings;
use super::store::{GroupStore, StoredGeneration};
use super::timers::Timers;
use super::view::{ClusterView, FixedView};
use crate::coordinator::Ticket;

pub use job::{AssignmentJob, Target};

/// The groups of a coordinator that use the consumer protocol. After an error, no method answers its ticket.
#[derive(Debug)]
pub(super) struct ConsumerGroups {
    settings: Settings,
    groups: BTreeMap<GroupName, Group>,
    timers: Timers,
    view: Arc<dyn ClusterView>,
    /// How much memory the members of all groups take, in bytes.
    pub(super) memory: usize,
    /// The number of the last [`AssignmentJob`].
    last_job: u64,
}

impl ConsumerGroups {
    /// Restores the stored groups. Each member gets a full session timeout to find this broker.
    pub(super) fn load(settings: Settings, now: Time, store: &GroupStore, out: &mut Outbox) -> Self {
        let groups = BTreeMap::new();
        let timers = Timers::default();
        let view = Arc::new(FixedView::default());
        let mut loaded = Self { settings, groups, timers, view, memory: 0, last_job: 0 };

        for (name, epoch, members) in store.consumer_groups() {
            loaded.groups.insert(name.clone(), Group::new(name.clone(), epoch));
            loaded.on_group(now, name, out, |group, _| {
                members.iter().for_each(|(id, member)| group.load(now, id, member.clone()));
                group.assigning.is_inherited = true;
            });
        }

        loaded
    }

    pub(super) fn see(&mut self, view: Arc<dyn ClusterView>, settings: Settings) {
        self.view = view;
        self.settings = settings;
    }

    pub(super) fn tick(&mut self, now: Time, out: &mut Outbox) {
        while let Some(name) = self.timers.pop(now) {
            self.on_group(now, &name, out, Group::remove_overdue);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Refuses all requests that wait for the log.
    pub(super) fn resign(&mut self, out: &mut Outbox) {
        self.groups.values_mut().for_each(|group| group.refuse_waiting(&GroupError::NotCoordinator, out));
    }

    /// Creates a group for its first member, with the members and the generation of the classic group of this name.
    pub(super) fn found(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: ConsumerHeartbeat,
        classic: &StoredGeneration,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        if self.groups.len() >= self.settings.groups_max {
            return Err(GroupError::Unavailable);
        }

        let name = request.group.clone();
        let members = conversion::members(classic, &*self.view)?;
        // A member's epoch is never 0, which stands for joining.
        let epoch = classic.generation.max(Generation::ZERO.next());
        let mut group = Group::new(name.clone(), epoch);

        let turn = &mut Turn { now, settings: &self.settings, view: &*self.view, out, room: 0 };
        members.into_iter().for_each(|(id, member)| group.put(turn, &id, member));
        turn.room = self.settings.memory_max.saturating_sub(self.memory + group.members.memory());
        group.heartbeat(turn, ticket, request)?;

        tracing::info!(group = ?name, members = group.members.len(), "the group uses the consumer protocol");
        self.memory += group.members.memory();
        self.groups.insert(name.clone(), group);
        self.on_group(now, &name, out, |_, _| ());
        Ok(())
    }

    pub(super) fn heartbeat(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: ConsumerHeartbeat,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        let name = request.group.clone();
        self.on_group(now, &name, out, |group, turn| group.heartbeat(turn, ticket, request))
            .unwrap_or(Err(GroupError::NotFound))
    }

    pub(super) fn classic_join(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: JoinGroup,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        self.on_group(now, &request.group, out, |group, turn| group.classic_join(turn, ticket, &request))
            .unwrap_or(Err(GroupError::UnknownMember))
    }

    pub(super) fn classic_sync(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: &SyncGroup,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        self.on_group(now, &request.group, out, |group, turn| group.classic_sync(turn, ticket, request))
            .unwrap_or(Err(GroupError::UnknownMember))
    }

    pub(super) fn classic_heartbeat(
        &mut self,
        now: Time,
        request: &Heartbeat,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        self.on_group(now, &request.group, out, |group, turn| group.classic_heartbeat(turn, request))
            .unwrap_or(Err(GroupError::UnknownMember))
    }

    /// Handles LeaveGroup. `None` if there is no such group.
    pub(super) fn leave(
        &mut self,
        now: Time,
        group: &GroupName,
        members: &[Leaving],
        out: &mut Outbox,
    ) -> Option<Vec<Result<(), GroupError>>> {
        self.on_group(now, group, out, |group, turn| {
            members.iter().map(|leaving| group.classic_leave(turn, leaving)).collect()
        })
    }

    pub(super) fn begin_assignment(&mut self, now: Time, group: &GroupName) -> Option<AssignmentJob> {
        let job =
            self.groups.get_mut(group)?.begin_assignment(now, self.view.version(), self.last_job + 1)?;
        self.last_job += 1;
        Some(job)
    }

    pub(super) fn hurry_assignment(&mut self, now: Time, group: &GroupName, member: &MemberId) -> bool {
        self.groups.get_mut(group).is_some_and(|group| group.hurry_assignment(now, member))
    }

    pub(super) fn drop_offsets_of_predecessors(&self, request: &mut CommitOffsets) {
        if let Some(group) = self.groups.get(&request.group) {
            group.drop_offsets_of_predecessors(request, &*self.view);
        }
    }

    pub(super) fn end_assignment(
        &mut self,
        now: Time,
        job: &AssignmentJob,
        target: Option<Target>,
        out: &mut Outbox,
    ) {
        self.on_group(now, &job.group, out, |group, turn| group.end_assignment(turn, job, target));
    }

    /// Handles the outcome of a group's command.
    pub(super) fn members_stored(
        &mut self,
        now: Time,
        group: &GroupName,
        outcome: Result<(), GroupError>,
        out: &mut Outbox,
    ) {
        let is_unstored = outcome == Err(GroupError::NotFound);
        let outcome = if is_unstored { Ok(()) } else { outcome };
        self.on_group(now, group, out, |group, turn| group.stored(turn, outcome));

        if is_unstored {
            let _ = self.remove_empty(group);
        }
    }

    /// Forgets a group without members, and returns its epoch. `None` if there is no such group.
    ///
    /// # Errors
    /// [`GroupError::NotEmpty`], and [`GroupError::Unavailable`] as long as the log may still have members.
    pub(super) fn remove_empty(&mut self, name: &GroupName) -> Result<Option<Generation>, GroupError> {
        let Some(group) = self.groups.get_mut(name) else { return Ok(None) };
        if !group.members.is_empty() {
            return Err(GroupError::NotEmpty);
        }
        if !group.journal.is_stored() {
            return Err(GroupError::Unavailable);
        }

        self.timers.set(name, &mut group.wake_at, None);
        Ok(self.groups.remove(name).map(|group| group.epoch))
    }

    /// Whether the group's offsets may expire. They must not while changes to its members are uncommitted.
    pub(super) fn may_expire(&self, group: &GroupName) -> bool {
        self.groups.get(group).is_none_or(|group| group.journal.is_stored())
    }

    pub(super) fn contains(&self, group: &GroupName) -> bool {
        self.groups.contains_key(group)
    }

    pub(super) fn get(&self, group: &GroupName) -> Option<&Group> {
        self.groups.get(group)
    }

    /// The number of members in the largest group.
    pub(super) fn largest(&self) -> usize {
        self.groups.values().map(|group| group.members.len()).max().unwrap_or(0)
    }

    pub(super) fn list(&self) -> impl ExactSizeIterator<Item = ListedGroup> {
        self.groups.values().map(Group::listed)
    }

    pub(super) fn describe(&self, group: &GroupName) -> Option<ConsumerGroupDescription> {
        self.groups.get(group).map(|group| group.describe(&*self.view))
    }

    /// Changes a group, and replicates the change. `None` if there is none with this name.
    fn on_group<T>(
        &mut self,
        now: Time,
        name: &GroupName,
        out: &mut Outbox,
        change: impl FnOnce(&mut Group, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let Self { settings, groups, timers, view, memory, .. } = self;
        let group = groups.get_mut(name)?;
        let room = settings.memory_max.saturating_sub(*memory);
        let turn = &mut Turn { now, settings, view: &**view, out, room };

        *memory -= group.members.memory();
        let result = change(group, turn);
        *memory += group.members.memory();

        group.replicate(turn);
        if group.due != group.wake_at {
            timers.set(name, &mut group.wake_at, group.due);
        }

        Some(result)
    }

    /// Checks all groups.
    ///
    /// # Panics
    /// If one breaks a rule.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        assert_eq!(self.memory, self.groups.values().map(|group| group.members.memory()).sum::<usize>());
        for group in self.groups.values() {
            group.members.check_invariants();
            let is_early_enough = |due| group.wake_at.is_some_and(|wake| wake <= due);
            assert!(group.next_deadline().is_none_or(is_early_enough), "the timer of {group:?}");
        }
    }
}
