//! The soft part of a coordinator. It passes each request to the protocol that its group uses, and changes that protocol.
//!
//! It exists only on the leader, and dies with its leadership. It does no I/O. Time, random numbers, the metadata and the
//! outcome of its commands come in as arguments.

use core::time::Duration;
use std::sync::Arc;

use broker_core::participant::{Begin, MarkerCount};
use broker_core::record::LeaderEpoch;
use broker_core::service::group::*;
use broker_core::service::share::REDRIVE_INFIX;
use manager_metadata::TopicId;
use manager_metadata::usage::Usage;
use raft_core::Time;

use super::classic::ClassicGroups;
use super::consumer::{AssignmentJob, ConsumerGroups, Target};
use super::output::{Outbox, Output, Purpose, Reply, Request, outcome};
use super::settings::Settings;
use super::store::{Applied, Command, GroupStore};
use super::view::ClusterView;
use crate::coordinator::{Coordinator, LastRefusal, LogTime, NotReplicated, ProposalId, Ticket};

/// Coordinates the groups of one partition of the internal topic, as long as this broker leads it.
///
/// A request to join waits no longer than the largest rebalance timeout of the group's members, or five minutes if the
/// member is new. Clients read committed offsets from the store, not here.
#[derive(Debug)]
pub struct GroupCoordinator {
    /// The settings at startup, before the cluster configs are applied to them to give `settings`.
    own_settings: Settings,
    settings: Settings,
    out: Outbox,
    store_full: LastRefusal,
    /// A group is either in `classic` or in `consumers`, never in both.
    pub(super) classic: ClassicGroups,
    consumers: ConsumerGroups,
}

impl Coordinator for GroupCoordinator {
    type Store = GroupStore;
    type Settings = Settings;
    type Request = Request;
    type Reply = Reply;

    fn load(settings: Settings, epoch: LeaderEpoch, now: Time, store: &GroupStore) -> Self {
        let mut out = Outbox::default();
        out.part_bytes = settings.part_bytes;
        let classic = ClassicGroups::load(settings.clone(), epoch, now, store, &mut out);
        let consumers = ConsumerGroups::load(settings.clone(), now, store, &mut out);

        Self {
            own_settings: settings.clone(),
            settings,
            out,
            store_full: LastRefusal::default(),
            classic,
            consumers,
        }
    }

    fn handle(&mut self, now: Time, ticket: Ticket, request: Request) {
        match request {
            Request::Join(request) => self.join(now, ticket, request),
            Request::Sync(request) => self.sync(now, ticket, request),
            Request::ConsumerHeartbeat(request) => {
                if let Err(error) = self.consumer_heartbeat(now, ticket, request) {
                    self.out.answer(ticket, Reply::Heartbeat(Err(error)));
                }
            }
            Request::CommitOffsets(request) => self.commit_offsets(now, ticket, request, None),
            Request::CommitTxnOffsets(request, begin) => {
                self.commit_offsets(now, ticket, request, Some(begin))
            }
            Request::EndTxn(marker) => {
                self.out.replicate(Command::EndTxn(marker), Purpose::EndTxn { ticket });
            }
            Request::MarkTransactional(group) => {
                self.out.replicate(Command::MarkTransactional(group), Purpose::EndTxn { ticket });
            }
            Request::DeleteOffsets(group, topics) => self.delete_offsets(ticket, group, topics),
            Request::DeleteGroup(group) => self.delete_group(ticket, group),
            Request::FollowTopics(layouts) => {
                self.out.replicate(Command::FollowTopics(layouts), Purpose::FollowTopics { ticket });
            }
        }
    }

    fn tick(&mut self, now: Time) {
        self.classic.tick(now, &mut self.out);
        self.consumers.tick(now, &mut self.out);
    }

    fn replicated(&mut self, now: Time, proposal: ProposalId, result: Result<Applied, NotReplicated>) {
        if result == Ok(Applied::Full) {
            self.store_full.note(now);
        }

        let Self { out, classic, consumers, .. } = self;
        let Some(purpose) = out.ended(proposal) else { return };
        let outcome = outcome(result.clone());
        match purpose {
            Purpose::Assignment { group } => classic.assignment_stored(now, &group, proposal, result, out),
            Purpose::StaticMember { group, place } => {
                classic.static_member_stored(now, &group, *place, outcome.map(drop), out);
            }
            Purpose::Members { group } => consumers.members_stored(now, &group, outcome.map(drop), out),
            Purpose::Commit { ticket, group } => {
                if outcome.is_ok() && !consumers.contains(&group) {
                    classic.offsets_stored(group);
                }
                out.answer(ticket, Reply::Committed(outcome.map(drop)));
            }
            Purpose::EndTxn { ticket } | Purpose::FollowTopics { ticket } => {
                out.answer(ticket, Reply::Committed(outcome.map(drop)))
            }
            Purpose::DeleteOffsets { ticket, still_subscribed } => {
                out.answer(ticket, Reply::OffsetsDeleted(outcome.map(|_| still_subscribed)));
            }
            Purpose::DeleteGroup { ticket, group } => {
                let is_gone = matches!(outcome, Ok(_) | Err(GroupError::NotFound));
                classic.deletion_ended(now, &group, is_gone, out);
                out.answer(ticket, Reply::GroupDeleted(outcome.map(drop)));
            }
            Purpose::Expire => {
                let Ok(Applied::Expired { deleted }) = outcome else { return };
                for name in deleted {
                    classic.expired(now, &name, out);
                    let _ = consumers.remove_empty(&name);
                }
            }
            Purpose::Record => {}
        }
    }

    fn resign(mut self) -> impl Iterator<Item = Output> {
        self.classic.resign(&mut self.out);
        self.consumers.resign(&mut self.out);
        self.out.refuse_all(&GroupError::NotCoordinator);
        std::iter::from_fn(move || self.out.pop())
    }

    fn next_output(&mut self) -> Option<Output> {
        self.out.pop()
    }

    fn next_deadline(&self) -> Option<Time> {
        self.classic.next_deadline().into_iter().chain(self.consumers.next_deadline()).min()
    }
}

impl GroupCoordinator {
    /// Handles a request to join a group. The reply is [`Reply::Joined`].
    pub(super) fn join(&mut self, now: Time, ticket: Ticket, request: JoinGroup) {
        if let Err(error) = self.try_join(now, ticket, request) {
            self.out.answer(ticket, Reply::Joined(Err(error)));
        }
    }

    fn try_join(&mut self, now: Time, ticket: Ticket, request: JoinGroup) -> Result<(), GroupError> {
        if request.group.as_str().is_empty() || !request.has_short_names() {
            return Err(GroupError::InvalidName);
        }

        let min = self.settings.session_timeout_min;
        let max = self.settings.session_timeout_max;
        if !(min..=max).contains(&request.session_timeout) {
            return Err(GroupError::InvalidSessionTimeout { found: request.session_timeout, min, max });
        }

        match self.make_classic(&request.group) {
            Ok(()) => self.classic.join(now, ticket, request, &mut self.out),
            Err(GroupError::NotEmpty) => self.consumers.classic_join(now, ticket, request, &mut self.out),
            Err(error) => Err(error),
        }
    }

    /// Converts an empty group of the consumer protocol into a classic group.
    fn make_classic(&mut self, group: &GroupName) -> Result<(), GroupError> {
        if let Some(epoch) = self.consumers.remove_empty(group)? {
            self.classic.take_over(group.clone(), epoch);
        }
        Ok(())
    }

    /// Handles a request for an assignment. The reply is [`Reply::Synced`].
    pub(super) fn sync(&mut self, now: Time, ticket: Ticket, request: SyncGroup) {
        let taken = if self.consumers.contains(&request.group) {
            self.consumers.classic_sync(now, ticket, &request, &mut self.out)
        } else {
            self.classic.sync(now, ticket, request, &mut self.out)
        };
        if let Err(error) = taken {
            self.out.answer(ticket, Reply::Synced(Err(error)));
        }
    }

    /// Handles the heartbeat of a classic member.
    ///
    /// # Errors
    /// [`GroupError::RebalanceInProgress`] if the member should join again. After other errors it has lost its place.
    pub fn heartbeat(&mut self, now: Time, request: &Heartbeat) -> Result<(), GroupError> {
        if self.consumers.contains(&request.group) {
            return self.consumers.classic_heartbeat(now, request, &mut self.out);
        }
        self.classic.heartbeat(now, request, &mut self.out)
    }

    /// Removes members from a group. Returns a result for each, in the same order.
    pub fn leave(
        &mut self,
        now: Time,
        group: &GroupName,
        members: &[Leaving],
    ) -> Vec<Result<(), GroupError>> {
        let removed = self.classic.leave(now, group, members, &mut self.out);
        let removed = removed.or_else(|| self.consumers.leave(now, group, members, &mut self.out));
        removed.unwrap_or_else(|| vec![Err(GroupError::UnknownMember); members.len()])
    }

    /// The first member of the consumer protocol creates its group, or converts a classic one.
    fn consumer_heartbeat(
        &mut self,
        now: Time,
        ticket: Ticket,
        request: ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        let name = request.group.clone();
        if self.consumers.contains(&name) {
            return self.consumers.heartbeat(now, ticket, request, &mut self.out);
        }
        if request.presence != Presence::Joins {
            return Err(self.no_consumer_group(&name));
        }

        let classic = self.classic.settled(&name)?.unwrap_or_default();
        self.consumers.found(now, ticket, request, &classic, &mut self.out)?;
        self.classic.hand_over(&name, &mut self.out);
        Ok(())
    }

    fn no_consumer_group(&self, group: &GroupName) -> GroupError {
        self.group_type(group).map_or(GroupError::NotFound, GroupError::OtherType)
    }

    /// Updates the coordinator's metadata and cluster configs. Call this before handling a member's request.
    pub fn see(&mut self, view: Arc<dyn ClusterView>) {
        self.settings = view.settings(&self.own_settings);
        self.out.part_bytes = self.settings.part_bytes;
        self.classic.settings = self.settings.clone();
        self.consumers.see(view, self.settings.clone());
    }

    /// The settings in effect.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether a member waits for the assignor to see its subscription. If so, the next job may begin without a pause.
    pub fn hurry_assignment(&mut self, now: Time, group: &GroupName, member: &MemberId) -> bool {
        self.consumers.hurry_assignment(now, group, member)
    }

    /// The work for the assignor, if the group needs a new target and none is being computed. Each job must come back
    /// through [`end_assignment`](Self::end_assignment).
    pub fn begin_assignment(&mut self, now: Time, group: &GroupName) -> Option<AssignmentJob> {
        self.consumers.begin_assignment(now, group)
    }

    /// Takes the result of a job; `None` if it could not be run.
    pub fn end_assignment(&mut self, now: Time, job: &AssignmentJob, target: Option<Target>) {
        self.consumers.end_assignment(now, job, target, &mut self.out);
    }

    /// Commits offsets. The reply is [`Reply::Committed`], once they are committed in the log.
    ///
    /// For a transaction, the member's generation is checked here, when the command is proposed. This ensures that the
    /// next owner of the partitions finds the pending offsets.
    pub(super) fn commit_offsets(
        &mut self,
        now: Time,
        ticket: Ticket,
        mut request: CommitOffsets,
        begin: Option<Begin>,
    ) {
        self.consumers.drop_offsets_of_predecessors(&mut request);
        if let Err(error) = self.check_commit(now, &request, begin.is_some()) {
            return self.out.answer(ticket, Reply::Committed(Err(error)));
        }

        let CommitOffsets { group, retention, topics, .. } = request;
        if topics.iter().all(|topic| topic.partitions.is_empty()) {
            return self.out.answer(ticket, Reply::Committed(Ok(())));
        }

        // Ignore a retention longer than the configured one, so that no client fills the store for years by accident.
        let retention = retention
            .filter(|chosen| *chosen < self.settings.retention || group.as_str().contains(REDRIVE_INFIX));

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

        match self.consumers.get(&request.group) {
            Some(group) => group.check_commit(request, is_transactional),
            None => self.classic.check_commit(now, request, is_transactional, &mut self.out),
        }
    }

    /// Checks that a member that asks for committed offsets knows its epoch. Classic groups accept anybody.
    ///
    /// # Errors
    /// [`GroupError::UnknownMember`], [`GroupError::StaleMemberEpoch`].
    pub fn check_member_epoch(
        &self,
        group: &GroupName,
        member: &MemberId,
        epoch: Option<Generation>,
    ) -> Result<(), GroupError> {
        self.consumers.get(group).map_or(Ok(()), |group| group.check_fetch(member, epoch))
    }

    /// Deletes committed offsets, except those of topics that the group still reads. The reply is
    /// [`Reply::OffsetsDeleted`].
    pub(super) fn delete_offsets(
        &mut self,
        ticket: Ticket,
        group: GroupName,
        mut topics: Vec<TopicPartitions>,
    ) {
        let kept = match self.consumers.get(&group) {
            Some(group) => Ok(group.keep_subscribed(&mut topics)),
            None => self.classic.keep_subscribed(&group, &mut topics),
        };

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
    pub(super) fn delete_group(&mut self, ticket: Ticket, group: GroupName) {
        let begun =
            self.make_classic(&group).and_then(|()| self.classic.delete(ticket, group, &mut self.out));
        if let Err(error) = begun {
            self.out.answer(ticket, Reply::GroupDeleted(Err(error)));
        }
    }

    /// Deletes old offsets of the groups that [`GroupStore::expirable`] has found. Skips groups that a member is
    /// joining, because the member will need the offsets.
    pub fn expire(&mut self, mut groups: Vec<GroupName>, retention: Duration) {
        groups.retain(|name| self.classic.may_expire(name) && self.consumers.may_expire(name));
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

    /// Sets the size of the store: see [`Command::Resize`]. All replicas must know that command.
    pub fn resize(&mut self, bytes_max: u64) {
        self.out.replicate(Command::Resize(bytes_max), Purpose::Record);
    }

    /// Forgets old transaction markers: see [`Command::ForgetMarkers`]. All replicas must know that command.
    pub fn forget_markers(&mut self, count: MarkerCount) {
        self.out.replicate(Command::ForgetMarkers(count), Purpose::Record);
    }

    /// Stores when share groups were used: see [`Command::NoteShareUses`]. All replicas must know that command.
    pub fn note_share_uses(&mut self, uses: Vec<(GroupName, Option<LogTime>)>) {
        if !uses.is_empty() {
            self.out.replicate(Command::NoteShareUses(uses), Purpose::Record);
        }
    }

    /// The usage of each limit of this coordinator. `stored` contains [`GroupStore::all_bytes`] and
    /// [`GroupStore::offset_bytes_max`].
    pub fn usage(&self, now: Time, stored: (u64, u64)) -> Vec<Usage> {
        const RAISE: &str = "raise group.coordinator.max.bytes";

        let Self { settings, classic, consumers, .. } = self;
        let usage = |name, what, remedy, used: usize, max: usize| Usage {
            name,
            what,
            remedy,
            used: used as u64,
            max: max as u64,
        };

        let store = Usage {
            name: "group_store_bytes",
            what: "bytes of offsets and members in one group coordinator",
            remedy: "delete groups, lower offsets.retention.minutes, or raise group.coordinator.max.bytes",
            used: stored.0,
            max: stored.1,
        };

        let memory = classic.memory.max(consumers.memory);
        let groups = classic.list().len().max(consumers.list().len());
        let memory = usage(
            "group_member_bytes",
            "bytes for the members in one group coordinator",
            RAISE,
            memory,
            settings.memory_max,
        );

        vec![
            self.store_full.shown(now, store),
            self.out.memory_full.shown(now, memory),
            usage(
                "groups_per_coordinator",
                "groups in one group coordinator",
                RAISE,
                groups,
                settings.groups_max,
            ),
            usage(
                "classic_group_members",
                "members in one classic group",
                "raise group.max.size",
                classic.largest(),
                settings.members_max,
            ),
            usage(
                "consumer_group_members",
                "members in one consumer group",
                "raise group.consumer.max.size",
                consumers.largest(),
                settings.consumers_max,
            ),
        ]
    }

    /// All groups, sorted by name.
    pub fn list(&self) -> Vec<ListedGroup> {
        let mut groups: Vec<_> = self.classic.list().chain(self.consumers.list()).collect();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        groups
    }

    /// The number of groups.
    pub fn group_count(&self) -> usize {
        self.classic.list().len() + self.consumers.list().len()
    }

    /// The type of a group; `None` if there is none with this name.
    pub fn group_type(&self, group: &GroupName) -> Option<GroupType> {
        let classic = self.classic.contains(group).then_some(GroupType::Classic);
        classic.or_else(|| self.consumers.contains(group).then_some(GroupType::Consumer))
    }

    /// Describes a classic group; `None` if there is none with this name.
    pub fn describe(&self, group: &GroupName) -> Option<GroupDescription> {
        self.classic.describe(group)
    }

    /// Describes a group of the consumer protocol.
    ///
    /// # Errors
    /// [`GroupError::NotFound`], [`GroupError::OtherType`].
    pub fn describe_consumers(&self, group: &GroupName) -> Result<ConsumerGroupDescription, GroupError> {
        self.consumers.describe(group).ok_or_else(|| self.no_consumer_group(group))
    }

    /// Checks all groups.
    ///
    /// # Panics
    /// If one breaks a rule.
    #[cfg(test)]
    pub(crate) fn check_invariants(&self) {
        self.classic.check_invariants();
        self.consumers.check_invariants();
        assert!(
            self.consumers.list().all(|listed| !self.classic.contains(&listed.group)),
            "one type for a name"
        );
    }
}
