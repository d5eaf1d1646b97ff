//! What a broker does for groups.

use async_trait::async_trait;
use manager_metadata::TopicId;
use raft_core::NodeId;

use super::consumer::{ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatResponse};
use super::error::GroupError;
use super::membership::{Heartbeat, JoinGroup, Joined, Leaving, SyncGroup, Synced};
use super::names::{Generation, GroupName, MemberId};
use super::offsets::{
    CommitOffsets, GroupOffsets, OFFSET_METADATA_BYTES_MAX, StillSubscribed, TopicPartitions,
};
use super::overview::{GroupDescription, ListedGroup};

/// Coordinates groups. Each broker coordinates some of them, and refuses requests for the others with
/// [`GroupError::NotCoordinator`]. See [`GroupError`] for all other errors.
#[async_trait]
pub trait Groups: Send + Sync + 'static {
    /// Finds the broker that coordinates a group. Any broker can answer.
    async fn coordinator(&self, group: GroupName) -> Result<NodeId, GroupError>;

    /// Joins a group. Returns when the next generation begins, which can take minutes.
    async fn join_group(&self, request: JoinGroup) -> Result<Joined, GroupError>;

    /// Returns a member's part of the work, once the leader has assigned it.
    async fn sync_group(&self, request: SyncGroup) -> Result<Synced, GroupError>;

    /// Tells the coordinator that a member is alive.
    async fn heartbeat(&self, request: Heartbeat) -> Result<(), GroupError>;

    /// Removes members from a group. Returns a result for each, in the same order.
    async fn leave_group(
        &self,
        group: GroupName,
        members: Vec<Leaving>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError>;

    /// Takes a heartbeat of the consumer protocol. Returns `None` if the member leaves or steps away.
    async fn consumer_heartbeat(
        &self,
        request: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerHeartbeatResponse>, GroupError>;

    /// Checks that a member that asks for committed offsets knows its epoch. Classic groups accept anybody.
    async fn check_member_epoch(
        &self,
        group: GroupName,
        member: MemberId,
        epoch: Option<Generation>,
    ) -> Result<(), GroupError>;

    /// The longest text that a client can keep with an offset: `offset.metadata.max.bytes`, which despite its name counts UTF-16
    /// code units.
    fn offset_metadata_max(&self) -> usize {
        OFFSET_METADATA_BYTES_MAX
    }

    /// Commits offsets. Returns when a majority has them on disk.
    async fn commit_offsets(&self, request: CommitOffsets) -> Result<(), GroupError>;

    /// Reads the committed offsets of these partitions, or of all partitions if `topics` is `None`. Includes every commit
    /// that was answered before. Partitions without a committed offset are missing.
    async fn committed_offsets(
        &self,
        group: GroupName,
        topics: Option<Vec<TopicPartitions>>,
    ) -> Result<GroupOffsets, GroupError>;

    /// Deletes committed offsets, except those of topics that the group still reads.
    async fn delete_offsets(
        &self,
        group: GroupName,
        topics: Vec<TopicPartitions>,
    ) -> Result<StillSubscribed, GroupError>;

    /// Lists the groups that this broker coordinates, without the share groups.
    async fn list_groups(&self) -> Result<Vec<ListedGroup>, GroupError>;

    /// The groups of this broker that have no committed offset in any of these topics. In doubt, a group is left out.
    async fn groups_without_offsets(&self, topics: &[TopicId]) -> Vec<GroupName>;

    /// Describes a classic group; `None` if there is no group with this name. Others are [`GroupError::OtherType`].
    async fn describe_group(&self, group: GroupName) -> Result<Option<GroupDescription>, GroupError>;

    /// Describes a group of the consumer protocol.
    async fn describe_consumer_group(&self, group: GroupName)
    -> Result<ConsumerGroupDescription, GroupError>;

    /// Deletes a group that has no members, and its offsets.
    async fn delete_group(&self, group: GroupName) -> Result<(), GroupError>;
}
