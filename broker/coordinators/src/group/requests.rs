//! The requests of groups as typed calls on the runtime. [`GroupError`] explains their errors.

use core::time::Duration;
use std::sync::Arc;

use broker_core::service::group::*;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::consumer::{AssignmentJob, Target};
use super::{ClusterView, GroupRuntime, Reply, Request};
use crate::coordinator::CoordinatorError;
use broker_core::protocol::pattern::Pattern;

/// How long a request waits for the assignor. If that takes longer, a later heartbeat brings the result.
const ASSIGNOR_WAIT: Duration = Duration::from_millis(100);
/// How long a heartbeat with a new subscription waits for its target, and how often it checks whether an earlier job
/// has ended.
const TARGET_WAIT: Duration = Duration::from_secs(2);
const TARGET_POLL: Duration = Duration::from_millis(5);

impl GroupRuntime {
    /// Adds a member to a group, and waits for the end of the rebalance.
    pub async fn join(&self, request: JoinGroup) -> Result<Joined, GroupError> {
        let reply = self.handle(Request::Join(request)).await?;
        if let Reply::Joined(joined) = reply { joined } else { Err(GroupError::NotCoordinator) }
    }

    /// Waits for the assignment of a member.
    pub async fn sync(&self, request: SyncGroup) -> Result<Synced, GroupError> {
        let reply = self.handle(Request::Sync(request)).await?;
        if let Reply::Synced(synced) = reply { synced } else { Err(GroupError::NotCoordinator) }
    }

    /// Extends the session of a member.
    pub fn heartbeat(&self, request: &Heartbeat) -> Result<(), GroupError> {
        self.with(|coordinator, now| coordinator.heartbeat(now, request))?
    }

    /// Takes a heartbeat of the consumer protocol. Call [`assign`](Self::assign) before.
    pub async fn consumer_heartbeat(
        &self,
        request: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerHeartbeatResponse>, GroupError> {
        if let Some(pattern) = request.pattern.as_ref().filter(|pattern| !pattern.is_empty()) {
            Pattern::new(pattern).map_err(|why| GroupError::InvalidPattern(why.0))?;
        }

        let reply = self.handle(Request::ConsumerHeartbeat(request)).await?;
        if let Reply::Heartbeat(response) = reply { response } else { Err(GroupError::NotCoordinator) }
    }

    /// Like [`consumer_heartbeat`](Self::consumer_heartbeat), but the response to a new subscription already contains
    /// the partitions that are free for the member. `assign` calls [`assign`](Self::assign).
    ///
    /// After the request, this also handles the heartbeat that the member would send next, and merges the responses.
    pub async fn heartbeat_and_assign<F: Future<Output = Result<(), GroupError>>>(
        &self,
        request: ConsumerHeartbeat,
        assign: impl Fn() -> F,
    ) -> Result<Option<ConsumerHeartbeatResponse>, GroupError> {
        assign().await?;
        if request.topics.is_none() && request.pattern.is_none() {
            return self.consumer_heartbeat(request).await;
        }

        let mut next = ConsumerHeartbeat { topics: None, pattern: None, ..request.clone() };
        let owned = next.owned.take();
        let Some(first) = self.consumer_heartbeat(request).await? else { return Ok(None) };

        // If the member's partitions or epoch have changed, the member must learn that before it takes another step.
        let has_partitions =
            first.assignment.as_ref().is_some_and(|it| !it.is_empty()) && first.assignment != owned;
        if has_partitions || ![Presence::Joins, Presence::Stays(first.epoch)].contains(&next.presence) {
            return Ok(Some(first));
        }

        let waits =
            || self.with(|coordinator, now| coordinator.hurry_assignment(now, &next.group, &next.member));
        let deadline = Instant::now() + TARGET_WAIT;
        while waits()? && Instant::now() < deadline {
            assign().await?;
            if waits()? {
                sleep(TARGET_POLL).await;
            }
        }

        let second = self
            .consumer_heartbeat(ConsumerHeartbeat { presence: Presence::Stays(first.epoch), ..next })
            .await?;
        Ok(second.map(|second| ConsumerHeartbeatResponse {
            assignment: second.assignment.or(first.assignment),
            ..second
        }))
    }

    /// Shows the coordinator the metadata, and assigns the partitions of a group anew if that is due. The assignor runs
    /// outside the coordinator's lock.
    ///
    /// `current` reads the metadata linearizably. It is awaited only if members have partitions that `view` lacks.
    pub async fn assign<V: ClusterView>(
        &self,
        group: &GroupName,
        view: Arc<V>,
        current: impl Future<Output = Option<Arc<V>>> + Send + 'static,
    ) -> Result<(), GroupError> {
        let job = self.with(|coordinator, now| {
            coordinator.see(view.clone());
            coordinator.begin_assignment(now, group)
        })?;
        let Some(job) = job else { return Ok(()) };

        let runtime = self.clone();
        // Spawn a task, because the job must finish even if the client closes its connection.
        let assigning = tokio::spawn(async move {
            let job = Arc::new(job);
            let mut target = run(&job, view, false).await;
            if target.as_ref().is_some_and(Target::is_in_doubt)
                && let Some(current) = current.await
            {
                target = run(&job, current, true).await;
            }
            let _ = runtime.with(|coordinator, now| coordinator.end_assignment(now, &job, target));
        });

        let _ = tokio::time::timeout(ASSIGNOR_WAIT, assigning).await;
        Ok(())
    }

    /// Checks that a member that asks for committed offsets knows its epoch.
    pub fn check_member_epoch(
        &self,
        group: &GroupName,
        member: &MemberId,
        epoch: Option<Generation>,
    ) -> Result<(), GroupError> {
        self.with(|coordinator, _| coordinator.check_member_epoch(group, member, epoch))?
    }

    /// Removes members from a group. Returns a result for each, in the same order.
    pub fn leave(
        &self,
        group: &GroupName,
        members: &[Leaving],
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        Ok(self.with(|coordinator, now| coordinator.leave(now, group, members))?)
    }

    /// Returns once the offsets are committed in the log.
    pub async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError> {
        self.committed(Request::CommitOffsets(request)).await
    }

    /// Passes on offsets or a marker, and returns once that is committed in the log.
    pub async fn committed(&self, request: Request) -> Result<(), GroupError> {
        let reply = self.handle(request).await?;
        if let Reply::Committed(committed) = reply { committed } else { Err(GroupError::NotCoordinator) }
    }

    /// Deletes committed offsets, except those of topics that the group still reads.
    pub async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError> {
        let reply = self.handle(Request::DeleteOffsets(group, topics)).await?;
        if let Reply::OffsetsDeleted(deleted) = reply { deleted } else { Err(GroupError::NotCoordinator) }
    }

    /// Deletes a group without members, and its offsets.
    pub async fn delete_group(&self, group: GroupName) -> Result<(), GroupError> {
        let reply = self.handle(Request::DeleteGroup(group)).await?;
        if let Reply::GroupDeleted(deleted) = reply { deleted } else { Err(GroupError::NotCoordinator) }
    }

    /// All groups of this coordinator, sorted by name.
    pub fn list(&self) -> Result<Vec<ListedGroup>, GroupError> {
        Ok(self.with(|coordinator, _| coordinator.list())?)
    }

    /// Describes a classic group; `None` if there is no group with this name.
    pub fn describe(&self, group: &GroupName) -> Result<Option<GroupDescription>, GroupError> {
        self.with(|coordinator, _| match coordinator.group_type(group) {
            Some(GroupType::Consumer) => Err(GroupError::OtherType(GroupType::Consumer)),
            _ => Ok(coordinator.describe(group)),
        })?
    }

    /// Describes a group of the consumer protocol. Call [`assign`](Self::assign) before, for the names of its topics.
    pub fn describe_consumers(&self, group: &GroupName) -> Result<ConsumerGroupDescription, GroupError> {
        self.with(|coordinator, _| coordinator.describe_consumers(group))?
    }
}

async fn run(job: &Arc<AssignmentJob>, view: Arc<dyn ClusterView>, is_current: bool) -> Option<Target> {
    let job = job.clone();
    spawn_blocking(move || job.run(&*view, is_current)).await.ok()
}

impl From<CoordinatorError> for GroupError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::NotCoordinator => Self::NotCoordinator,
            CoordinatorError::Loading => Self::Loading,
            CoordinatorError::Overloaded => Self::Unavailable,
        }
    }
}
