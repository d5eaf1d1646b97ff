//! How a request ends: done, refused or unknown.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{ChangeError, GroupId, NodeId, TransferError};

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Outcome {
    /// It is committed and applied, or, for a query, answered. Holds the response of the state machine. Empty for a
    /// change of members or leaders.
    Done(Bytes),
    /// It did not happen and will not happen.
    Refused(Refusal),
    /// It may have happened, or may still happen. Find out before you request it again, or it may happen twice.
    Unknown(UnknownReason),
}

impl Outcome {
    /// The response, or why there is none.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub fn into_result(self) -> Result<Bytes, RequestError> {
        match self {
            Self::Done(response) => Ok(response),
            Self::Refused(refusal) => Err(RequestError::Refused(refusal)),
            Self::Unknown(reason) => Err(RequestError::Unknown(reason)),
        }
    }
}

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Nothing has happened, and nothing will.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It may have happened, or may still happen. Find out before you request it again, or it may happen twice.
    #[error(transparent)]
    Unknown(#[from] UnknownReason),
}

impl RequestError {
    /// Whether nothing has happened, and nothing will.
    pub fn is_refused(&self) -> bool {
        matches!(self, Self::Refused(_))
    }
}

/// Why a request was refused. Nothing has happened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The group is not open on this node.
    #[error("group {0} is not on this node")]
    NoSuchGroup(GroupId),
    /// The group has removed this replica, which learns of no further entries.
    #[error("group {0} has removed this node: use one of its members")]
    Removed(GroupId),
    /// The cluster is not formed yet.
    #[error("the cluster is not formed yet{}", missing(.waiting_for))]
    Forming {
        /// The founders that have not answered. Empty if this node cannot join before an operator acts.
        waiting_for: Vec<NodeId>,
    },
    /// This node does not lead the group.
    #[error("this node is not the leader{}", .leader.map(|l| format!("; node {l} is")).unwrap_or_default())]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// This node was elected a moment ago. It must apply its log before it can take a record batch. Try again soon.
    #[error("this node was just elected leader of group {0} and is still applying its log: try again soon")]
    NotReady(GroupId),
    /// This node is handing leadership over. Try again soon, on that node.
    #[error("leadership is moving to node {to}: try again on that node")]
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// The members cannot be changed this way now.
    #[error("the membership was not changed: {0}")]
    Change(ChangeError),
    /// This node only follows the root group, and has seen no change of its members. So it cannot name a voter.
    #[error("this node does not know the voters yet: make this call on one of them")]
    VotersUnknown,
    /// The node that is to become a voter is not connected to this one.
    #[error("node {0} is not connected: start it, or tell this node its address")]
    NotConnected(NodeId),
    /// Leadership cannot be handed over this way now.
    #[error("leadership was not transferred: {0}")]
    Transfer(TransferError),
    /// The chosen voter did not catch up in time, so this node still leads.
    #[error("node {to} did not catch up in time, so leadership was not transferred")]
    NotHandedOver {
        /// The chosen voter.
        to: NodeId,
    },
    /// This node has heard of no leader that a majority confirms.
    #[error("no majority: nothing was done")]
    NoMajority,
    /// The leader did not take the command in time: it loads its state, is overloaded, or hands leadership over.
    #[error("the leader of group {0} is busy or is loading its state: nothing was done, try again")]
    LeaderBusy(GroupId),
    /// This replica still loads its state, or has not applied the entries that the request must see.
    #[error("the replica of group {0} on this node has not caught up yet: try again, or use another node")]
    Behind(GroupId),
    /// The group has a leader, but that sends this replica no entries.
    #[error("this node is not a member of group {0}: add it as a voter or an observer, or use a member")]
    NotMember(GroupId),
    /// The node that is to become an observer is a voter or a learner.
    #[error("node {0} is a voter, or is about to become one: remove it first")]
    IsVoter(NodeId),
    /// A queue is full.
    #[error("the node is overloaded (limit {limit}): try again")]
    Overloaded {
        /// The bound of the queue.
        limit: usize,
    },
    /// The disks of the leader or of most voters are nearly full, so it takes no record batches.
    #[error("the disks of this group are nearly full: free some space")]
    DiskFull,
    /// The request is too large for an entry of the log.
    #[error("the request has {size} bytes, but at most {limit} are allowed")]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The largest size allowed, inclusive, in bytes.
        limit: usize,
    },
    /// The state machine of the group takes no record batches.
    #[error("group {0} does not accept record batches: submit a command")]
    NoBatches(GroupId),
    /// The command cannot be encoded. This is a mistake in its type.
    #[error("the command cannot be encoded: {0}")]
    NotEncodable(String),
    /// The leader runs an older version that does not know the command, or a member does not read its
    /// [version](crate::StateMachine::VERSION) yet.
    #[error(
        "the leader or another member runs an older version, which does not know this command: upgrade it"
    )]
    UnknownCommand,
    /// This replica is fenced: it found a violation of Raft's rules, or an entry that it could not read or apply.
    /// A request also ends this way if the replica is closed, released or removed while the request waits.
    #[error(
        "the replica of group {0} on this node has stopped, and the node's log says why: use another node"
    )]
    Fenced(GroupId),
    /// The node is stopping.
    #[error("this node is stopping")]
    Stopping,
    /// The node was started without an [address book](crate::NodeBuilder::address_book).
    #[error("this node has no address book: use add_peer on the other nodes")]
    NoAddressBook,
    /// The types of a [remote](crate::NodeHandle::remote) caller do not fit those of the leader. Holds the difference.
    #[error(
        "the command was not sent, because {0}. Undo the change of the type, or submit on a node with the leader's types"
    )]
    OtherTypes(String),
    /// After the change of the members, all voters would have [priority](crate::NodeHandle::set_priority) 0.
    #[error(
        "the membership was not changed: all remaining voters have priority 0, so raise the priority of a voter first"
    )]
    NoVoterMayLead,
    /// The replica that is to become an observer is fenced.
    #[error("the replica on node {0} has stopped, so it cannot observe: see its health for the cause")]
    ObserverFenced(NodeId),
    /// A node cannot stop following the root group.
    #[error("node {0} follows the root group as long as it runs: stop the node")]
    FollowsRoot(NodeId),
    /// The command was submitted with a [`Leadership`](crate::Leadership) that this node does not hold in this group.
    #[error("this node no longer leads the group in that term: nothing was done")]
    LeadershipLost,
    /// An earlier command of the same [list](crate::Group::submit_in_order) was refused, or has an unknown outcome.
    #[error("an earlier command of the list was refused or has an unknown outcome: nothing was done")]
    EarlierCommandFailed,
    /// Another call has cancelled the change of this node's vote, before the change took effect.
    #[error("another call has cancelled the membership change for node {0}")]
    Superseded(NodeId),
    /// The leader answers no [queries](crate::Remote::query), because it has no typed machine.
    #[error(
        "the leader of group {0} answers no queries, because it has no typed state machine: submit the command"
    )]
    NoQueries(GroupId),
    /// The [`query`](crate::StateMachine::query) method of the leader's machine has returned `None`.
    #[error(
        "the leader's state machine does not answer this command in its method `query`: submit the command"
    )]
    NotAQuery,
    /// A [query](crate::Remote::query) has panicked or failed, or its answer cannot be read. Holds the reason.
    #[error("the query failed: {0}")]
    QueryFailed(String),
    /// The answer to a [query](crate::Remote::query) is too large to be sent.
    #[error("the answer to the query has {size} bytes, but at most {limit} are allowed: read it in parts")]
    AnswerTooLarge {
        /// Its size in bytes.
        size: usize,
        /// The largest size allowed, inclusive, in bytes.
        limit: usize,
    },
}

/// Why the outcome of a request is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UnknownReason {
    /// A leader took the request and did not answer in time.
    #[error("unknown outcome: no response within {:?}", whole_millis(*.0))]
    TimedOut(Duration),
    /// The leader that took the request was replaced, and the next one may or may not have it.
    #[error("unknown outcome: the leader changed")]
    LeaderChanged,
    /// The replica on this node was fenced, closed, released or removed before it had the answer.
    #[error(
        "unknown outcome: the replica of group {0} on this node has stopped, and the node's log says why"
    )]
    Fenced(GroupId),
    /// It is done, but this program cannot read the answer.
    #[error("unknown outcome: the answer cannot be read; run the same version on all nodes")]
    UnreadableAnswer,
    /// It is done, but postcard cannot write or read its answer. Change the type of the answer.
    #[error("the command is done, but its answer is lost. Change the answer type {0}")]
    AnswerType(String),
    /// The node stopped before it had the answer.
    #[error("unknown outcome: this node stopped")]
    Stopped,
    /// Another call has overridden the change of this node's vote, which may have taken effect in part.
    #[error(
        "unknown outcome: another call has changed the membership of node {0}, so check the group's members"
    )]
    Superseded(NodeId),
    /// A [remote](crate::Remote::submit) command is done, but its answer is too large to be sent. A command that is
    /// submitted through a [`Group`](crate::Group) has no such limit.
    #[error(
        "the command was applied, but its answer has {size} bytes, and a leader sends at most {limit} to another \
         node: submit such commands on a member of the group"
    )]
    AnswerTooLarge {
        /// Its size in bytes.
        size: usize,
        /// The largest size allowed, inclusive, in bytes.
        limit: usize,
    },
}

/// How fresh the answer to a query must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The answer includes everything that was done before the query (ReadIndex, thesis §6.4). Needs a majority.
    Linearizable,
    /// The answer shows what this node has applied, which may be old. Needs no other node.
    Local,
}

/// Rounds up. A caller that gave 5s should not read 4.999987s, which is what was left when the node received the
/// request.
fn whole_millis(time: Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX))
}

fn missing(founders: &[NodeId]) -> String {
    if founders.is_empty() {
        return ": the log of this node says why".to_owned();
    }
    let names: Vec<String> = founders.iter().map(|founder| format!("node {founder}")).collect();
    format!(": waiting for {}", names.join(", "))
}
