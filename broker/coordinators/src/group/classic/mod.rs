//! The soft part of a coordinator: who is in a group now, and which requests wait for their answers.
//!
//! It exists only on the leader, and dies with its leadership. It does no I/O. Time, random numbers and the outcome of
//! its commands come in as arguments.

mod group;
mod join;
mod member;
mod members;
mod offsets;
mod output;
mod presence;
mod rebalance;
mod settings;
mod static_ids;
mod sync;
#[cfg(test)]
mod tests;
mod timers;

use core::time::Duration;
use std::collections::BTreeMap;

use broker_core::participant::Begin;
use broker_core::record::LeaderEpoch;
use broker_core::service::group::{
    CommitOffsets, GroupDescription, GroupError, GroupName, Heartbeat, JoinGroup, Leaving, ListedGroup,
    NAME_BYTES_MAX, SyncGroup, TopicPartitions,
};
use manager_metadata::TopicId;
use raft_core::Time;

use self::group::{Group, Phase, Turn};
use self::member::{Member, requested_bytes};
use self::output::{Outbox, Output, Purpose, outcome};
use self::static_ids::StaticIds;
use self::timers::Timers;
use super::store::{Applied, Command, GroupStore};
use crate::coordinator::{Coordinator, NotReplicated, ProposalId, Ticket};

pub use output::{Reply, Request};
pub use settings::{RETENTION, Settings};

/// Coordinates the groups of one partition of the internal topic, as long as this broker leads it.
///
/// A request to join waits no longer than the largest rebalance timeout of the group's members, or five minutes if the
/// member is new. Clients read committed offsets from the store, not here.
#[derive(Debug)]
pub struct GroupCoordinator {
    settings: Settings,
    groups: BTreeMap<GroupName, Group>,
    timers: Timers,
    out: Outbox,
    ids: StaticIds,
    /// How much memory the members of all groups take, in bytes.
    memory: usize,
}

impl Coordinator for GroupCoordinator {
    type Store = GroupStore;
    type Settings = Settings;
    type Request = Request;
    type Reply = Reply;

    /// Members of a stable group notice nothing, if they find this broker within their session timeout.
    fn load(settings: Settings, epoch: LeaderEpoch, now: Time, store: &GroupStore) -> Self {
        let mut coordinator = Self {
            settings,
            groups: BTreeMap::new(),
            timers: Timers::default(),
            out: Outbox::default(),
            ids: StaticIds::new(epoch),
            memory: 0,
        };
        for (name, stored) in store.generations() {
            coordinator.groups.insert(name.clone(), Group::loaded(now, name.clone(), stored));
            coordinator.on_group(now, name, |group, turn| {
                if group.members.len() > turn.settings.members_max {
                    group.prepare_rebalance(turn, "the group has more members than allowed");
                }
            });
        }
        coordinator
    }

    fn handle(&mut self, now: Time, ticket: Ticket, request: Request) {
        match request {
            Request::Join(request) => self.join(now, ticket, request),
            Request::Sync(request) => self.sync(now, ticket, request),
            Request::CommitOffsets(request) => self.commit_offsets(now, ticket, request, None),
            Request::CommitTxnOffsets(request, begin) => {
                self.commit_offsets(now, ticket, request, Some(begin))
            }
            Request::EndTxn(marker) => {
                self.out.replicate(Command::EndTxn(marker), Purpose::EndTxn { ticket });
            }
            Request::DeleteOffsets(group, topics) => self.delete_offsets(ticket, group, topics),
            Request::DeleteGroup(group) => self.delete_group(ticket, group),
        }
    }

    fn tick(&mut self, now: Time) {
        while let Some(name) = self.timers.pop(now) {
            self.on_group(now, &name, |group, turn| group.remove_silent(turn));
        }
    }

    fn replicated(&mut self, now: Time, proposal: ProposalId, result: Result<Applied, NotReplicated>) {
        let Some(purpose) = self.out.ended(proposal) else { return };
        let outcome = outcome(result.clone());
        match purpose {
            Purpose::Assignment { group } => {
                self.on_group(now, &group, |group, turn| group.assignment_stored(turn, proposal, result));
            }
            Purpose::StaticMember { group, place } => {
                let stored = outcome.map(drop);
                self.on_group(now, &group, |group, turn| group.static_member_stored(turn, *place, stored));
            }
            Purpose::Commit { ticket, group } => {
                if outcome.is_ok() {
                    let known = self.groups.entry(group).or_insert_with_key(|name| Group::new(name.clone()));
                    known.is_stored = true;
                }
                self.out.answer(ticket, Reply::Committed(outcome.map(drop)));
            }
            Purpose::EndTxn { ticket } => self.out.answer(ticket, Reply::Committed(outcome.map(drop))),
            Purpose::DeleteOffsets { ticket, still_subscribed } => {
                let reply = outcome.map(|_| still_subscribed);
                self.out.answer(ticket, Reply::OffsetsDeleted(reply));
            }
            Purpose::DeleteGroup { ticket, group } => {
                let is_gone = matches!(outcome, Ok(_) | Err(GroupError::NotFound));
                self.on_group(now, &group, |group, _| {
                    if group.phase == Phase::Deleting {
                        group.phase = Phase::Empty;
                        group.invited.clear();
                        group.is_stored &= !is_gone;
                    }
                });
                self.out.answer(ticket, Reply::GroupDeleted(outcome.map(drop)));
            }
            Purpose::Expire => {
                let Ok(Applied::Expired { deleted }) = outcome else { return };
                for name in deleted {
                    self.on_group(now, &name, |group, _| group.is_stored = group.phase != Phase::Empty);
                }
            }
            Purpose::Record => {}
        }
    }

    fn resign(mut self) -> impl Iterator<Item = Output> {
        for group in self.groups.values_mut() {
            for (_, member) in group.members.iter_mut() {
                member.refuse(&GroupError::NotCoordinator, &mut self.out);
            }
        }
        self.out.refuse_all(&GroupError::NotCoordinator);
        std::iter::from_fn(move || self.out.pop())
    }

    fn next_output(&mut self) -> Option<Output> {
        self.out.pop()
    }

    fn next_deadline(&self) -> Option<Time> {
        self.timers.next()
    }
}

impl GroupCoordinator {
    /// Handles a request to join a group. The reply is [`Reply::Joined`].
    fn join(&mut self, now: Time, ticket: Ticket, request: JoinGroup) {
        if let Err(error) = self.try_join(now, ticket, request) {
            self.out.answer(ticket, Reply::Joined(Err(error)));
        }
    }

    fn try_join(&mut self, now: Time, ticket: Ticket, request: JoinGroup) -> Result<(), GroupError> {
        let name = request.group.clone();
        if name.as_str().is_empty() || !request.has_short_names() {
            return Err(GroupError::InvalidName);
        }
        let (min, max) = (self.settings.session_timeout_min, self.settings.session_timeout_max);
        if !(min..=max).contains(&request.session_timeout) {
            return Err(GroupError::InvalidSessionTimeout { found: request.session_timeout, min, max });
        }
        let group = self.groups.get(&name);
        let known = request.member.as_ref().and_then(|id| group?.members.get(id));
        let added = requested_bytes(&request).saturating_sub(known.map_or(0, Member::bytes));
        if added > 0 && self.memory + added > self.settings.memory_max {
            return Err(GroupError::Unavailable);
        }
        if group.is_none() && request.member.is_none() {
            if self.groups.len() >= self.settings.groups_max {
                return Err(GroupError::Unavailable);
            }
            self.groups.insert(name.clone(), Group::new(name.clone()));
        }
        self.on_group(now, &name, |group, turn| group.join(turn, ticket, request))
            .unwrap_or(Err(GroupError::UnknownMember))
    }

    /// Handles a request for an assignment. The reply is [`Reply::Synced`].
    fn sync(&mut self, now: Time, ticket: Ticket, request: SyncGroup) {
        let name = request.group.clone();
        let taken = self.on_group(now, &name, |group, turn| group.sync(turn, ticket, request));
        if let Err(error) = taken.unwrap_or(Err(GroupError::UnknownMember)) {
            self.out.answer(ticket, Reply::Synced(Err(error)));
        }
    }

    /// Handles a heartbeat.
    ///
    /// # Errors
    /// [`GroupError::RebalanceInProgress`] if the member should join again. After other errors it has lost its place.
    pub fn heartbeat(&mut self, now: Time, request: &Heartbeat) -> Result<(), GroupError> {
        let Self { settings, groups, out, ids, .. } = self;
        let group = groups.get_mut(&request.group).ok_or(GroupError::UnknownMember)?;
        group.heartbeat(&Turn { now, settings, out, ids }, request)
    }

    /// Removes members from a group. Returns a result for each, in the same order.
    pub fn leave(
        &mut self,
        now: Time,
        group: &GroupName,
        members: &[Leaving],
    ) -> Vec<Result<(), GroupError>> {
        let removed = self.on_group(now, group, |group, turn| {
            members.iter().map(|leaving| group.leave(turn, leaving)).collect()
        });
        removed.unwrap_or_else(|| vec![Err(GroupError::UnknownMember); members.len()])
    }

    /// Commits offsets. The reply is [`Reply::Committed`], once they are committed in the log.
    ///
    /// The generation of a transaction's member is checked here, at the moment of proposing. So the next owner of the partitions
    /// finds the pending offsets.
    fn commit_offsets(&mut self, now: Time, ticket: Ticket, request: CommitOffsets, begin: Option<Begin>) {
        if let Err(error) = self.check_commit(now, &request, begin.is_some()) {
            return self.out.answer(ticket, Reply::Committed(Err(error)));
        }
        let CommitOffsets { group, retention, topics, .. } = request;
        if topics.iter().all(|topic| topic.partitions.is_empty()) {
            return self.out.answer(ticket, Reply::Committed(Ok(())));
        }
        // No client may fill the store for years.
        let retention = retention.filter(|chosen| *chosen < RETENTION);
        let purpose = Purpose::Commit { ticket, group: group.clone() };
        let command = match begin {
            Some(begin) => Command::CommitTxnOffsets { group, begin, topics },
            None => Command::CommitOffsets { group, retention, topics },
        };
        self.out.replicate(command, purpose);
    }

    fn check_commit(
        &mut self,
        now: Time,
        request: &CommitOffsets,
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        if request.group.as_str().len() > NAME_BYTES_MAX {
            return Err(GroupError::InvalidName);
        }
        let offsets = request.topics.iter().flat_map(|topic| &topic.partitions);
        if offsets.map(|(_, offset)| offset.metadata.len()).sum::<usize>() > self.settings.commit_bytes_max {
            return Err(GroupError::TooLarge);
        }
        let Self { settings, groups, out, ids, .. } = self;
        match groups.get_mut(&request.group) {
            Some(group) if is_transactional => group.check_txn_commit(request),
            Some(group) => group.check_commit(&Turn { now, settings, out, ids }, request),
            None if request.generation.is_none() => Ok(()),
            None => Err(GroupError::IllegalGeneration),
        }
    }

    /// Deletes committed offsets, except those of topics that the group still reads. The reply is
    /// [`Reply::OffsetsDeleted`].
    fn delete_offsets(&mut self, ticket: Ticket, group: GroupName, mut topics: Vec<TopicPartitions>) {
        let kept = self.groups.get(&group).map_or(Ok(Vec::new()), |group| group.keep_subscribed(&mut topics));
        match kept {
            Ok(still_subscribed) if topics.is_empty() && !still_subscribed.is_empty() => {
                self.out.answer(ticket, Reply::OffsetsDeleted(Ok(still_subscribed)));
            }
            Ok(still_subscribed) => {
                let purpose = Purpose::DeleteOffsets { ticket, still_subscribed };
                self.out.replicate(Command::DeleteOffsets { group, topics }, purpose);
            }
            Err(error) => self.out.answer(ticket, Reply::OffsetsDeleted(Err(error))),
        }
    }

    /// Deletes a group without members, and its offsets. The reply is [`Reply::GroupDeleted`].
    fn delete_group(&mut self, ticket: Ticket, group: GroupName) {
        // The first commit of an unknown group may be in flight. The log knows which comes first.
        let known = self.groups.entry(group.clone()).or_insert_with_key(|name| Group::new(name.clone()));
        let refused = match known.phase {
            Phase::Empty => {
                known.phase = Phase::Deleting;
                let purpose = Purpose::DeleteGroup { ticket, group: group.clone() };
                self.out.replicate(Command::DeleteGroup { group }, purpose);
                return;
            }
            Phase::Deleting => GroupError::NotFound,
            _ => GroupError::NotEmpty,
        };
        self.out.answer(ticket, Reply::GroupDeleted(Err(refused)));
    }

    /// Deletes old offsets of these groups, which [`GroupStore::expirable`] has
    /// found. Leaves out those to which a member is just coming back, because it must find its offsets.
    pub fn expire(&mut self, mut groups: Vec<GroupName>, retention: Duration) {
        let may_expire = |group: &Group| {
            matches!(group.phase, Phase::Empty | Phase::Stable { .. }) && group.invited.is_empty()
        };
        groups.retain(|name| self.groups.get(name).is_none_or(may_expire));
        if !groups.is_empty() {
            self.out.replicate(Command::Expire { groups, retention }, Purpose::Expire);
        }
    }

    /// Deletes the offsets of deleted topics.
    pub fn forget_topics(&mut self, topics: Vec<TopicId>) {
        self.out.replicate(Command::ForgetTopics { topics }, Purpose::Record);
    }

    /// Tells the store the time of this leader: see [`Command::FollowClock`]. All replicas must know that command.
    pub fn follow_clock(&mut self) {
        self.out.replicate(Command::FollowClock, Purpose::Record);
    }

    /// All groups, sorted by name.
    pub fn list(&self) -> Vec<ListedGroup> {
        self.groups.values().map(Group::listed).collect()
    }

    /// The number of groups.
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Describes a group; `None` if there is none with this name.
    pub fn describe(&self, group: &GroupName) -> Option<GroupDescription> {
        self.groups.get(group).map(Group::describe)
    }

    /// Changes a group, and does what is due in it then. `None` if there is none with this name.
    fn on_group<T>(
        &mut self,
        now: Time,
        name: &GroupName,
        change: impl FnOnce(&mut Group, &mut Turn<'_>) -> T,
    ) -> Option<T> {
        let Self { settings, groups, timers, out, ids, memory } = self;
        let group = groups.get_mut(name)?;
        let mut turn = Turn { now, settings, out, ids };
        let result = change(group, &mut turn);
        group.settle(&mut turn);
        timers.update(group);
        *memory -= group.counted;
        group.counted = group.memory();
        *memory += group.counted;
        if group.is_unused() {
            timers.remove(group);
            groups.remove(name);
        }
        Some(result)
    }

    /// Checks all groups.
    ///
    /// # Panics
    /// If one breaks a rule.
    #[cfg(test)]
    pub(crate) fn check_invariants(&self) {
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
