//! The groups of the classic protocol: who is in a group now, and which requests wait for their answers.

mod group;
mod join;
mod member;
mod members;
mod offsets;
mod presence;
mod rebalance;
mod static_ids;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use broker_core::record::LeaderEpoch;
use broker_core::service::group::{
    CommitOffsets, Generation, GroupDescription, GroupError, GroupName, Heartbeat, JoinGroup, Joined,
    Leaving, ListedGroup, ProtocolType, SyncGroup, TopicPartitions,
};
use manager_metadata::TopicName;
use raft_core::Time;

use self::group::{Group, Phase, Turn};
use self::member::{Member, requested_bytes};
use self::static_ids::StaticIds;
use super::output::{Outbox, Purpose};
use super::settings::Settings;
use super::store::{Applied, Command, GroupStore, StoredGeneration};
use super::timers::Timers;
use crate::coordinator::{NotReplicated, ProposalId, Ticket};

pub(super) use join::new_id;

/// The classic groups of a coordinator. A group that only has offsets is one, too.
#[derive(Debug)]
pub(super) struct ClassicGroups {
    pub(super) settings: Settings,
    groups: BTreeMap<GroupName, Group>,
    timers: Timers,
    ids: StaticIds,
    /// How much memory the members of all groups take, in bytes.
    pub(super) memory: usize,
}

impl ClassicGroups {
    /// Restores the stored groups. A stable group continues without a rebalance if its members find this broker within
    /// their session timeout.
    pub(super) fn load(
        settings: Settings,
        epoch: LeaderEpoch,
        now: Time,
        store: &GroupStore,
        out: &mut Outbox,
    ) -> Self {
        let groups = BTreeMap::new();
        let timers = Timers::default();
        let mut loaded = Self { settings, groups, timers, ids: StaticIds::new(epoch), memory: 0 };

        for (name, stored) in store.generations() {
            loaded.groups.insert(name.clone(), Group::loaded(now, name.clone(), stored));
            loaded.on_group(now, name, out, |group, turn| {
                if group.members.len() > turn.settings.members_max {
                    group.prepare_rebalance(turn, "the group has more members than allowed");
                }
            });
        }

        loaded
    }

    pub(super) fn tick(&mut self, now: Time, out: &mut Outbox) {
        while let Some(name) = self.timers.pop(now) {
            self.on_group(now, &name, out, |group, turn| group.remove_silent(turn));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    /// Refuses all requests that wait for other members.
    pub(super) fn resign(&mut self, out: &mut Outbox) {
        for group in self.groups.values_mut() {
            group.members.iter_mut().for_each(|(_, member)| member.refuse(&GroupError::NotCoordinator, out));
        }
    }

    /// Handles a request to join a group. After an error, the ticket is not answered.
    pub(super) fn join(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: JoinGroup,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        let name = request.group.clone();
        let group = self.groups.get(&name);

        let known = request.member.as_ref().and_then(|id| group?.members.get(id));
        let added = requested_bytes(&request).saturating_sub(known.map_or(0, Member::bytes));
        if added > 0 && self.memory + added > self.settings.memory_max {
            out.memory_full.note(now);
            return Err(GroupError::Unavailable);
        }

        if group.is_none() && request.member.is_none() {
            if self.groups.len() >= self.settings.groups_max {
                return Err(GroupError::Unavailable);
            }
            self.groups.insert(name.clone(), Group::new(name.clone()));
        }

        self.on_group(now, &name, out, |group, turn| group.join(turn, ticket, request))
            .unwrap_or(Err(GroupError::UnknownMember))
    }

    /// Handles a request for an assignment. After an error, the ticket is not answered.
    pub(super) fn sync(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: SyncGroup,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        // Assignments may exceed the memory limit by half, so that admitted members can finish their rebalance.
        let assigned: usize = request.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        if assigned > 0 && self.memory + assigned > self.settings.memory_max / 2 * 3 {
            out.memory_full.note(now);
            return Err(GroupError::Unavailable);
        }

        let name = request.group.clone();
        self.on_group(now, &name, out, |group, turn| group.sync(turn, ticket, request))
            .unwrap_or(Err(GroupError::UnknownMember))
    }

    pub(super) fn heartbeat(
        &mut self,
        now: Time,
        request: &Heartbeat,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        let Self { settings, groups, ids, .. } = self;
        let group = groups.get_mut(&request.group).ok_or(GroupError::UnknownMember)?;
        group.heartbeat(&Turn { now, settings, out, ids }, request)
    }

    /// Removes members from a group. `None` if there is no such group.
    pub(super) fn leave(
        &mut self,
        now: Time,
        group: &GroupName,
        members: &[Leaving],
        out: &mut Outbox,
    ) -> Option<Vec<Result<(), GroupError>>> {
        self.on_group(now, group, out, |group, turn| {
            members.iter().map(|leaving| group.leave(turn, leaving)).collect()
        })
    }

    pub(super) fn check_commit(
        &mut self,
        now: Time,
        request: &CommitOffsets,
        is_transactional: bool,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        let Self { settings, groups, ids, .. } = self;
        match groups.get_mut(&request.group) {
            Some(group) if is_transactional => group.check_txn_commit(request),
            Some(group) => group.check_commit(&Turn { now, settings, out, ids }, request),
            None if request.generation.is_none() => Ok(()),
            None => Err(GroupError::IllegalGeneration),
        }
    }

    /// Takes the topics that the group still reads out of a request to delete offsets, and returns their names.
    pub(super) fn keep_subscribed(
        &self,
        group: &GroupName,
        topics: &mut Vec<TopicPartitions>,
    ) -> Result<Vec<TopicName>, GroupError> {
        self.groups.get(group).map_or(Ok(Vec::new()), |group| group.keep_subscribed(topics))
    }

    /// Deletes a group without members. After an error, the ticket is not answered.
    pub(super) fn delete(
        &mut self,
        ticket: Ticket,
        group: GroupName,
        out: &mut Outbox,
    ) -> Result<(), GroupError> {
        // The first commit of an unknown group may be in flight, so the order in the log decides the outcome.
        let known = self.groups.entry(group.clone()).or_insert_with_key(|name| Group::new(name.clone()));
        match known.phase {
            Phase::Empty => {
                known.phase = Phase::Deleting;
                let purpose = Purpose::DeleteGroup { ticket, group: group.clone() };
                out.replicate(Command::DeleteGroup { group }, purpose);
                Ok(())
            }
            Phase::Deleting => Err(GroupError::NotFound),
            _ => Err(GroupError::NotEmpty),
        }
    }

    /// Whether the group's offsets may expire. They must not while a member is joining, because it will need them.
    pub(super) fn may_expire(&self, group: &GroupName) -> bool {
        self.groups.get(group).is_none_or(|group| {
            matches!(group.phase, Phase::Empty | Phase::Stable { .. }) && group.invited.is_empty()
        })
    }

    pub(super) fn assignment_stored(
        &mut self,
        now: Time,
        group: &GroupName,
        proposal: ProposalId,
        result: Result<Applied, NotReplicated>,
        out: &mut Outbox,
    ) {
        self.on_group(now, group, out, |group, turn| group.assignment_stored(turn, proposal, result));
    }

    pub(super) fn static_member_stored(
        &mut self,
        now: Time,
        group: &GroupName,
        place: Joined,
        stored: Result<(), GroupError>,
        out: &mut Outbox,
    ) {
        self.on_group(now, group, out, |group, turn| group.static_member_stored(turn, place, stored));
    }

    /// The log has offsets of this group.
    pub(super) fn offsets_stored(&mut self, group: GroupName) {
        self.groups.entry(group).or_insert_with_key(|name| Group::new(name.clone())).is_stored = true;
    }

    /// The deletion of a group is no longer in flight.
    pub(super) fn deletion_ended(&mut self, now: Time, group: &GroupName, is_gone: bool, out: &mut Outbox) {
        self.on_group(now, group, out, |group, _| {
            if group.phase == Phase::Deleting {
                group.phase = Phase::Empty;
                group.invited.clear();
                group.is_stored &= !is_gone;
            }
        });
    }

    /// The store has dropped a group that had neither members nor offsets.
    pub(super) fn expired(&mut self, now: Time, group: &GroupName, out: &mut Outbox) {
        self.on_group(now, group, out, |group, _| group.is_stored = group.phase != Phase::Empty);
    }

    /// The generation with which a group could go on under the consumer protocol. `None` if there is no such group.
    ///
    /// # Errors
    /// A retriable error during a rebalance, when the owners of the partitions are unknown.
    pub(super) fn settled(&self, group: &GroupName) -> Result<Option<StoredGeneration>, GroupError> {
        let Some(group) = self.groups.get(group) else { return Ok(None) };
        let has_consumers =
            group.protocol_type.as_ref().is_some_and(|it| it.as_str() == ProtocolType::CONSUMER);

        match group.phase {
            Phase::Empty => Ok(Some(group.stored())),
            Phase::Deleting => Err(GroupError::Unavailable),
            _ if !has_consumers => Err(GroupError::NotConvertible("the members are not consumers")),
            Phase::Stable { .. } => Ok(Some(group.stored())),
            Phase::Preparing(_) | Phase::Completing { .. } => Err(GroupError::Loading),
        }
    }

    /// Forgets a group that now uses the consumer protocol.
    pub(super) fn hand_over(&mut self, group: &GroupName, out: &mut Outbox) {
        let Some(mut group) = self.groups.remove(group) else { return };
        group.members.iter_mut().for_each(|(_, member)| member.refuse(&GroupError::RebalanceInProgress, out));
        self.timers.set(&group.name, &mut group.wake_at, None);
        self.memory -= group.counted;
    }

    /// Takes over a stored group of the consumer protocol that has no members.
    pub(super) fn take_over(&mut self, name: GroupName, generation: Generation) {
        let protocol_type = Some(ProtocolType::new(ProtocolType::CONSUMER));
        let group = Group { generation, protocol_type, is_stored: true, ..Group::new(name.clone()) };
        self.groups.insert(name, group);
    }

    pub(super) fn contains(&self, group: &GroupName) -> bool {
        self.groups.contains_key(group)
    }

    /// The number of members in the largest group.
    pub(super) fn largest(&self) -> usize {
        self.groups.values().map(|group| group.members.len()).max().unwrap_or(0)
    }

    pub(super) fn list(&self) -> impl ExactSizeIterator<Item = ListedGroup> {
        self.groups.values().map(Group::listed)
    }

    pub(super) fn describe(&self, group: &GroupName) -> Option<GroupDescription> {
        self.groups.get(group).map(Group::describe)
    }

    /// Applies `change` to a group, runs the transitions that are due, and updates the group's timer and the memory
    /// count. Returns `None` if the group does not exist.
    fn on_group<T>(
        &mut self,
        now: Time,
        name: &GroupName,
        out: &mut Outbox,
        change: impl FnOnce(&mut Group, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let Self { settings, groups, timers, ids, memory } = self;
        let group = groups.get_mut(name)?;

        let mut turn = Turn { now, settings, out, ids };
        let result = change(group, &mut turn);
        group.settle(&mut turn);

        let due = group.next_deadline().filter(|_| !group.is_unused());
        timers.set(name, &mut group.wake_at, due);

        *memory -= group.counted;
        group.counted = group.memory();
        *memory += group.counted;

        if group.is_unused() {
            groups.remove(name);
        }

        Some(result)
    }

    /// Checks all groups.
    ///
    /// # Panics
    /// If one breaks a rule.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        assert_eq!(
            self.memory,
            self.groups.values().map(Group::memory).sum::<usize>(),
            "the memory of all groups"
        );
        for group in self.groups.values() {
            group.check_invariants();
            let is_early_enough = |due| group.wake_at.is_some_and(|wake| wake <= due);
            assert!(group.next_deadline().is_none_or(is_early_enough), "the timer of {group:?}");
        }
    }
}
