//! What a coordinator wants from its host.

use std::collections::{BTreeMap, VecDeque};

use manager_metadata::TopicName;

use crate::group::store::{Applied, Command};
use crate::service::group::{GroupError, GroupName, Joined, StillSubscribed, Synced};

/// The host's number for a request that waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The coordinator's number for a command in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProposalId(u64);

/// Something for the host to do. The order matters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Answer the request with this ticket. Each ticket gets exactly one answer.
    Answer {
        /// The request.
        ticket: Ticket,
        /// Its answer.
        reply: Reply,
    },
    /// Replicate a command, after all earlier ones, and call
    /// [`Coordinator::replicated`](super::Coordinator::replicated) with the outcome.
    Replicate {
        /// Its number.
        proposal: ProposalId,
        /// The command.
        command: Command,
    },
}

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// To [`Coordinator::join`](super::Coordinator::join).
    Joined(Result<Joined, GroupError>),
    /// To [`Coordinator::sync`](super::Coordinator::sync).
    Synced(Result<Synced, GroupError>),
    /// To [`Coordinator::commit_offsets`](super::Coordinator::commit_offsets).
    Committed(Result<(), GroupError>),
    /// To [`Coordinator::delete_offsets`](super::Coordinator::delete_offsets).
    OffsetsDeleted(Result<StillSubscribed, GroupError>),
    /// To [`Coordinator::delete_group`](super::Coordinator::delete_group).
    GroupDeleted(Result<(), GroupError>),
}

/// Why a command has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReplicated {
    /// This replica does not lead any more.
    #[error("this replica does not lead any more")]
    NotLeader,
    /// The command is larger than an entry of the log may be.
    #[error("the command is too large")]
    TooLarge,
    /// The disks of the partition are full. The command is not in the log.
    #[error("the disks are full")]
    DiskFull,
    /// There was no majority or no room in time. The command may still be applied.
    #[error("the command was not replicated in time")]
    TimedOut,
}

/// Why a command was sent, and who waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The leader has brought the assignment of this group.
    Assignment {
        group: GroupName,
    },
    /// A static member has started again. Once its new id is stored, it gets this place.
    StaticMember {
        group: GroupName,
        place: Box<Joined>,
    },
    Commit {
        ticket: Ticket,
        group: GroupName,
    },
    DeleteOffsets {
        ticket: Ticket,
        still_subscribed: Vec<TopicName>,
    },
    DeleteGroup {
        ticket: Ticket,
        group: GroupName,
    },
    Expire,
    /// Nothing waits for it.
    Record,
}

/// The outputs that the host has not taken yet, and the commands in flight.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    outputs: VecDeque<Output>,
    in_flight: BTreeMap<ProposalId, Purpose>,
    last: u64,
}

impl Outbox {
    pub(super) fn answer(&mut self, ticket: Ticket, reply: Reply) {
        self.outputs.push_back(Output::Answer { ticket, reply });
    }

    pub(super) fn replicate(&mut self, command: Command, purpose: Purpose) -> ProposalId {
        self.last += 1;
        let proposal = ProposalId(self.last);
        self.in_flight.insert(proposal, purpose);
        self.outputs.push_back(Output::Replicate { proposal, command });
        proposal
    }

    pub(super) fn pop(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Takes the purpose of a command that is no longer in flight.
    pub(super) fn ended(&mut self, proposal: ProposalId) -> Option<Purpose> {
        self.in_flight.remove(&proposal)
    }

    /// Refuses all requests that wait for a command, and drops the commands that the host has not taken.
    pub(super) fn refuse_all(&mut self, error: &GroupError) {
        self.outputs.retain(|output| matches!(output, Output::Answer { .. }));
        for purpose in core::mem::take(&mut self.in_flight).into_values() {
            let error = error.clone();
            match purpose {
                Purpose::Commit { ticket, .. } => self.answer(ticket, Reply::Committed(Err(error))),
                Purpose::DeleteOffsets { ticket, .. } => {
                    self.answer(ticket, Reply::OffsetsDeleted(Err(error)));
                }
                Purpose::DeleteGroup { ticket, .. } => self.answer(ticket, Reply::GroupDeleted(Err(error))),
                // The members have the tickets of these.
                Purpose::Assignment { .. } | Purpose::StaticMember { .. } => {}
                Purpose::Expire | Purpose::Record => {}
            }
        }
    }
}

/// The outcome of a command for the request behind it.
pub(super) fn outcome(result: Result<Applied, NotReplicated>) -> Result<Applied, GroupError> {
    match result {
        Ok(Applied::Stale) | Err(NotReplicated::NotLeader) => Err(GroupError::NotCoordinator),
        Ok(Applied::Full) | Err(NotReplicated::DiskFull | NotReplicated::TimedOut) => {
            Err(GroupError::Unavailable)
        }
        Ok(Applied::NotFound) => Err(GroupError::NotFound),
        Ok(done) => Ok(done),
        Err(NotReplicated::TooLarge) => Err(GroupError::TooLarge),
    }
}
