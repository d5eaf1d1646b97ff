//! Why a coordinator refuses a request.

use core::time::Duration;

use super::names::{MemberId, NAME_BYTES_MAX};
use super::overview::GroupType;
use crate::service::Denied;
use crate::service::transaction::TransactionError;

/// Why a coordinator refuses a request. Nothing has changed, except perhaps after [`GroupError::Unavailable`] and
/// [`GroupError::NotCoordinator`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The user lacks a right for it.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// Another broker coordinates the group.
    #[error("this broker does not coordinate the group")]
    NotCoordinator,
    /// This broker has just become the coordinator.
    #[error("this broker is still loading the group")]
    Loading,
    /// The change could not be replicated in time, the group is being deleted, or the coordinator has no memory for it.
    #[error("the coordinator is not available; try again")]
    Unavailable,
    /// A group that has members needs a name, and no name may be too long.
    #[error(
        "invalid name: group.id must be 1 to {NAME_BYTES_MAX} bytes long, and the same maximum applies to group.instance.id \
         and protocol names"
    )]
    InvalidName,
    /// The session timeout is too short or too long.
    #[error("session timeout {found:?} is outside {min:?} to {max:?}")]
    InvalidSessionTimeout {
        /// The timeout in the request.
        found: Duration,
        /// The shortest one allowed.
        min: Duration,
        /// The longest one allowed.
        max: Duration,
    },
    /// The member must join again with this id (KIP-394).
    #[error("join again as {id}")]
    MemberIdRequired {
        /// Its new id.
        id: MemberId,
    },
    /// The group has no such member. The client must join without an id.
    #[error("the group has no such member")]
    UnknownMember,
    /// The member names a generation that is not the current one.
    #[error("the member's generation is not the group's current generation")]
    IllegalGeneration,
    /// Another client has taken over this static member (KIP-345).
    #[error("another client has joined with the same group.instance.id")]
    FencedInstance,
    /// The members have no protocol in common, or their types differ.
    #[error("the other members support none of these protocols")]
    InconsistentProtocol,
    /// The members are joining again, so the client should do that, too.
    #[error("the group is rebalancing; join again")]
    RebalanceInProgress,
    /// The group has as many members, or as large ones, as it may have.
    #[error("the group is full")]
    GroupFull,
    /// There is no group with this name.
    #[error("there is no such group")]
    NotFound,
    /// Only a group without members can be deleted.
    #[error("the group still has members")]
    NotEmpty,
    /// The request is too large to be replicated.
    #[error("the request is too large")]
    TooLarge,
    /// The coordinator of the transaction has not admitted the offsets.
    #[error(transparent)]
    Transaction(TransactionError),
    /// The name belongs to a group of another type, which cannot change its type now.
    #[error("the group is a {0} group")]
    OtherType(GroupType),
    /// A classic group has members that could not go on under the consumer protocol.
    #[error("the classic group cannot change to the consumer protocol while it has members: {0}")]
    NotConvertible(&'static str),
    /// A heartbeat has an epoch that the member does not have. The member must give up its partitions.
    #[error("the member epoch is fenced; give up all partitions, and join again")]
    FencedMemberEpoch,
    /// A request about offsets has an epoch that the member does not have. The next heartbeat brings the right one.
    #[error("the member epoch is stale; try again after the next heartbeat")]
    StaleMemberEpoch,
    /// A static member has not left yet.
    #[error("another member still uses this group.instance.id")]
    UnreleasedInstance,
    /// The coordinator has no assignor with this name.
    #[error("unknown assignor: group.remote.assignor must be uniform or range")]
    UnsupportedAssignor,
    /// The pattern of a subscription is no regular expression, or is too large.
    #[error("invalid pattern in the subscription: {0}")]
    InvalidPattern(String),
    /// The request breaks a rule of the protocol, or a limit.
    #[error("{0}")]
    InvalidRequest(String),
    /// A share group would have too many members, or there would be too many share groups.
    #[error("{0}")]
    Limit(String),
}
