//! What a durable replica hands to its host: writes, packets, and the answers to requests.

use core::fmt;

use super::disk::Task;
use super::identity::GroupIdentity;
use super::machine::{Machine, RestoreError};
use super::packet::Packet;
use super::writer::Write;
use crate::effect::{Fault, SoftState};
use crate::id::{LogIndex, NodeId, ReplicaId};
use crate::raft::lead::ProposeError;
use crate::raft::reads::ReadError;
use crate::raft::reconfigure::ChangeError;

/// One thing for the host to do or to know. `R` is the host's value for a request, such as the client's address.
///
/// A host must handle [`Output::Write`] and [`Output::Send`], and for a state on disk [`Output::Task`]. The host may
/// ignore all other outputs.
#[derive(Debug)]
#[non_exhaustive]
pub enum Output<'a, M: Machine, R> {
    /// Store this write, and pass its receipt to [`DurableReplica::stored`](super::DurableReplica::stored).
    Write(Write<M::Command>),
    /// Send this packet. The packet may leave at once, and may get lost.
    Send(Packet<M::Command>),
    /// Run this task on any thread, and pass its result to
    /// [`DurableReplica::finished`](super::DurableReplica::finished). Only a replica with a state on disk has tasks.
    Task(Task),
    /// The answer to [`DurableReplica::propose`](super::DurableReplica::propose).
    Proposal {
        /// The value that the host passed with the command.
        request: R,
        /// Whether the command was applied, and with which response.
        outcome: Outcome<M::Response>,
    },
    /// The answer to [`DurableReplica::read`](super::DurableReplica::read).
    Read {
        /// The value that the host passed with the read.
        request: R,
        /// The state, which includes every command that was committed before the read began.
        state: Result<&'a M, Refusal>,
    },
    /// The answer to [`DurableReplica::change_membership`](super::DurableReplica::change_membership).
    Change {
        /// The value that the host passed with the change.
        request: R,
        /// Whether the first entry of the change was committed.
        outcome: Outcome<()>,
    },
    /// The role, the term or the known leader changed.
    RoleChanged(SoftState),
    /// The membership in the entry at this index is committed.
    MembershipCommitted(LogIndex),
    /// The group has committed a membership without this replica, so the host may stop. A voter that was down during
    /// its removal learns this from the first member that it reaches.
    Removed,
    /// The transfer of leadership to this node failed.
    TransferAborted(NodeId),
    /// The replica has stopped, and refuses every request.
    Fenced {
        /// The reason.
        fault: Fault,
        /// The details, such as the error of the state machine or of a task.
        cause: Option<RestoreError>,
    },
    /// The replica has dropped a packet of another group. Tell the operator: either an address is wrong, or a node has kept the
    /// storage of an earlier group, and must be formatted. This output repeats for each such packet.
    ForeignPacket {
        /// The replica that sent the packet.
        sender: ReplicaId,
        /// The sender's group. `None` if the packet carries no [identity](super::DurableReplica::group).
        group: Option<GroupIdentity>,
    },
}

/// How a proposal ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<T> {
    /// The entry is committed, and this replica has applied the entry.
    Done(T),
    /// No replica has applied the proposal, and none ever will. It is safe to propose it again.
    Refused(Refusal),
    /// The proposal may have been applied, or may be applied later. The request timed out, a snapshot replaced its entry,
    /// or the replica was fenced.
    Unknown,
}

impl<T> Outcome<T> {
    /// The response, if the outcome is [`Outcome::Done`].
    pub fn done(self) -> Option<T> {
        match self {
            Self::Done(response) => Some(response),
            Self::Refused(_) | Self::Unknown => None,
        }
    }
}

/// Why a request had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The core did not append the command.
    Propose(ProposeError),
    /// The core did not begin the change of the membership.
    Change(ChangeError),
    /// The core did not begin the read.
    Read(ReadError),
    /// The entry was appended, but a later leader committed other entries in its place.
    Superseded,
    /// The leader did not confirm the read, or this replica did not catch up in time.
    NotConfirmed,
}

impl Refusal {
    /// The node to which the client should send the request instead, if this replica knows one.
    pub fn leader(&self) -> Option<NodeId> {
        match *self {
            Self::Propose(ProposeError::NotLeader { leader })
            | Self::Change(ChangeError::NotLeader { leader }) => leader,
            Self::Propose(ProposeError::Transferring { to })
            | Self::Change(ChangeError::Transferring { to }) => Some(to),
            _ => None,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Propose(why) => why.fmt(f),
            Self::Change(why) => why.fmt(f),
            Self::Read(why) => why.fmt(f),
            Self::Superseded => f.write_str("a new leader replaced the entry before its commit; try again"),
            Self::NotConfirmed => f.write_str("the read was not confirmed in time; try again"),
        }
    }
}

impl core::error::Error for Refusal {}
