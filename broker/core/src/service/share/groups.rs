//! The members of share groups, and the offsets at which the groups begin.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use manager_metadata::groups::{GroupRefused, OffsetReset, ShareGroup};
use manager_metadata::{PartitionId, TopicId};

use super::progress::ShareProgress;
use crate::service::PartitionError;
use crate::service::group::{ClientInfo, GroupError, GroupName, GroupState, ListedGroup, MemberId};

/// The partitions from which a member fetches, sorted. No list is empty.
pub type ShareAssignment = BTreeMap<TopicId, Vec<PartitionId>>;

/// A member joins a share group, stays in it, or leaves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeat {
    /// The group.
    pub group: GroupName,
    /// The member, which has chosen this id.
    pub member: MemberId,
    /// The epoch that the member has, [`Self::JOIN`] or [`Self::LEAVE`].
    pub epoch: i32,
    /// Where it runs. `None` if that has not changed.
    pub rack: Option<String>,
    /// The topics that it wants to read. `None` if they have not changed.
    pub topics: Option<BTreeSet<String>>,
    /// The client behind it.
    pub client: ClientInfo,
    /// Whether the group starts new topics at their first record, unless it has set `share.auto.offset.reset`.
    pub prefers_earliest: bool,
}

impl ShareHeartbeat {
    /// The epoch with which a member joins.
    pub const JOIN: i32 = 0;
    /// The epoch with which it leaves.
    pub const LEAVE: i32 = -1;
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMembership {
    /// The epoch for the next heartbeat.
    pub epoch: i32,
    /// The time until then.
    pub interval: Duration,
    /// `None` if the member knows its partitions already.
    pub assignment: Option<Arc<ShareAssignment>>,
}

/// A share group and its members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupDescription {
    /// Rises with each change of the members or their topics. A new coordinator counts anew.
    pub epoch: i32,
    /// Sorted by id.
    pub members: Vec<ShareMemberDescription>,
}

impl ShareGroupDescription {
    /// Nothing has to be revoked, so a group with members is always stable.
    pub fn state(&self) -> GroupState {
        if self.members.is_empty() { GroupState::Empty } else { GroupState::Stable }
    }
}

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMemberDescription {
    /// Its id.
    pub member: MemberId,
    /// The epoch that it was told last.
    pub epoch: i32,
    /// Where it runs, if it says so.
    pub rack: Option<String>,
    /// The client behind it.
    pub client: ClientInfo,
    /// The topics that it wants to read. They need not exist.
    pub topics: Arc<BTreeSet<String>>,
    /// The partitions that it was told last.
    pub assignment: Arc<ShareAssignment>,
}

/// The coordinators of share groups. [`GroupError`] explains their errors.
#[async_trait]
pub trait ShareGroups: Send + Sync {
    /// The share group with this name, as far as this broker knows. Any broker can tell.
    fn share_group(&self, name: &str) -> Option<Arc<ShareGroup>>;

    /// The names of the share groups with this prefix, sorted. Any broker can tell.
    fn share_group_names(&self, prefix: &str) -> Vec<String>;

    /// The names of the groups whose dead-letter topic this is, sorted. Any broker can tell.
    fn dead_letter_sources(&self, topic: &str) -> Vec<String>;

    /// Lists the wanted share groups that this broker coordinates, sorted by name.
    ///
    /// # Errors
    /// While a coordinator is loading.
    fn listed_share_groups(
        &self,
        is_wanted: &dyn Fn(&ShareGroup) -> bool,
    ) -> Result<Vec<ListedGroup>, GroupError>;

    /// Creates a group unless it exists, and gives it a start in a topic unless it has one: the earliest offsets, or else what
    /// its configs say. Any broker can do that. `None` if the managers do not confirm it in time.
    async fn subscribe_share_group(
        &self,
        group: GroupName,
        topic: TopicId,
        from_earliest: bool,
    ) -> Option<Result<(), GroupRefused>>;

    /// Answers a heartbeat. The first one creates the group.
    async fn share_heartbeat(&self, request: ShareHeartbeat) -> Result<ShareMembership, GroupError>;

    /// Describes the members of a share group.
    async fn describe_share_group(&self, group: GroupName) -> Result<ShareGroupDescription, GroupError>;

    /// How far a group has come in these partitions, in their order. Where it has no start, or if the group or the partition
    /// does not exist, that is the default of [`ShareProgress`].
    async fn share_offsets(
        &self,
        group: GroupName,
        partitions: Vec<(TopicId, PartitionId)>,
    ) -> Result<Vec<Result<ShareProgress, PartitionError>>, GroupError>;

    /// Makes a group without members begin anew at these offsets. Creates the group unless it exists.
    async fn reset_share_offsets(&self, group: GroupName, resets: Vec<OffsetReset>)
    -> Result<(), GroupError>;

    /// Makes a group without members forget how far it has come in these topics.
    async fn delete_share_offsets(&self, group: GroupName, topics: Vec<TopicId>) -> Result<(), GroupError>;
}

/// The consumer group `GROUP.redrive.TOPIC` keeps how far the dead letters of a share group are redriven. It may keep its offsets
/// for longer than `offsets.retention.minutes`, because old letters would return without them.
pub const REDRIVE_INFIX: &str = ".redrive.";
