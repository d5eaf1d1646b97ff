//! Groups, as operators see them.

use core::fmt;

use bytes::Bytes;

use super::membership::ClientInfo;
use super::names::{GroupName, InstanceId, MemberId, ProtocolName, ProtocolType};

/// The protocol by which the members of a group get their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupType {
    /// A member assigns them, through JoinGroup and SyncGroup. Also a group that only has offsets.
    Classic,
    /// The coordinator assigns them, each to one member (KIP-848).
    Consumer,
    /// The members share them, and acknowledge single records (KIP-932).
    Share,
}

impl GroupType {
    /// The type's name in Kafka's protocol.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
        }
    }
}

impl fmt::Display for GroupType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What a group is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupState {
    /// It has no members, but perhaps committed offsets.
    Empty,
    /// It waits for its members to join again.
    PreparingRebalance,
    /// All members have joined and wait for their assignment.
    CompletingRebalance,
    /// Its members or topics have changed, and the coordinator has not assigned the partitions anew yet (KIP-848).
    Assigning,
    /// Some members still have to give up partitions, or wait for them (KIP-848).
    Reconciling,
    /// All members have their assignment.
    Stable,
    /// It does not exist, or is being deleted.
    Dead,
}

impl GroupState {
    /// The state's name in Kafka's protocol.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A group in a list of groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    /// Its name.
    pub group: GroupName,
    /// Its type.
    pub group_type: GroupType,
    /// What it does; `None` if it never had members.
    pub protocol_type: Option<ProtocolType>,
    /// Its state.
    pub state: GroupState,
}

/// A group and its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its state.
    pub state: GroupState,
    /// What it does; `None` if it never had members.
    pub protocol_type: Option<ProtocolType>,
    /// The protocol of the current generation; `None` unless the group is stable.
    pub protocol: Option<ProtocolName>,
    /// The members, sorted by id.
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberDescription {
    /// Its id.
    pub member: MemberId,
    /// The name of a static member.
    pub instance: Option<InstanceId>,
    /// The client behind it.
    pub client: ClientInfo,
    /// Its metadata for the current protocol. Empty unless the group is stable.
    pub metadata: Bytes,
    /// Its part of the work. Empty from the start of a generation until the group is stable.
    pub assignment: Bytes,
}
