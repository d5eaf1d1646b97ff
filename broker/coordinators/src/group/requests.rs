//! The requests of groups as typed calls on the runtime. [`GroupError`] explains their errors.

use broker_core::participant::Begin;
use broker_core::service::group::{
    CommitOffsets, GroupDescription, GroupError, GroupName, Heartbeat, JoinGroup, Joined, Leaving,
    ListedGroup, StillSubscribed, SyncGroup, Synced, TopicPartitions,
};
use broker_core::service::transaction::Marker;

use super::GroupRuntime;
use super::classic::{Reply, Request};
use crate::coordinator::CoordinatorError;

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

    /// Returns once the offsets of a transaction are in the log, as pending ones.
    pub async fn commit_txn_offsets(&self, request: CommitOffsets, begin: Begin) -> Result<(), GroupError> {
        self.committed(Request::CommitTxnOffsets(request, begin)).await
    }

    /// Returns once the marker is committed in the log.
    pub async fn end_txn(&self, marker: Marker) -> Result<(), GroupError> {
        self.committed(Request::EndTxn(marker)).await
    }

    async fn committed(&self, request: Request) -> Result<(), GroupError> {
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

    /// Describes a group; `None` if there is none with this name.
    pub fn describe(&self, group: &GroupName) -> Result<Option<GroupDescription>, GroupError> {
        Ok(self.with(|coordinator, _| coordinator.describe(group))?)
    }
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
