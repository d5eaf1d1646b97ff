//! Replica assignments: the brokers that a user chooses for partitions.

use manager_metadata::{PlacementRefused, Replicas, ReplicasError};
use raft_core::NodeId;

/// Why partitions cannot be on the brokers that a user has chosen.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignmentError {
    /// A partition has no replicas, too many, or two on one broker.
    #[error(transparent)]
    Replicas(#[from] ReplicasError),
    /// A broker is not registered, or is draining.
    #[error(transparent)]
    Broker(#[from] PlacementRefused),
    /// No broker has a negative id.
    #[error("broker {0} is not registered")]
    NegativeId(i32),
    /// The partitions of a new topic have a gap in their numbers, or one is listed twice.
    #[error("the partitions must be numbered from 0, without gaps or repetitions")]
    Numbering,
    /// A request for more partitions does not have one assignment for each.
    #[error("{added} new partitions need {added} assignments, found {assigned}")]
    Count {
        /// The number of new partitions.
        added: usize,
        /// The number of assignments.
        assigned: usize,
    },
    /// A partition would have another replication factor than the first one of its topic.
    #[error("a partition has {found} replicas, but the topic's replication factor is {expected}")]
    Uneven {
        /// The replicas of the first partition.
        expected: usize,
        /// The replicas of this one.
        found: usize,
    },
    /// A new partition could not elect a leader.
    #[error(
        "a partition with {replicas} replicas needs {majority} live brokers, but only {live} of its brokers are live"
    )]
    TooFewLive {
        /// Its replicas.
        replicas: usize,
        /// A majority of them.
        majority: usize,
        /// Those on live brokers.
        live: usize,
    },
}

/// Checks that `assignment` has `partitions` valid lists of brokers, each with `factor` replicas.
pub fn parse_assignment(
    assignment: Vec<Vec<NodeId>>,
    partitions: usize,
    factor: usize,
) -> Result<Vec<Replicas>, AssignmentError> {
    if assignment.len() != partitions {
        return Err(AssignmentError::Count { added: partitions, assigned: assignment.len() });
    }
    let parse = |brokers: Vec<NodeId>| {
        let replicas = Replicas::new(brokers)?;
        match replicas.as_slice().len() {
            found if found == factor => Ok(replicas),
            found => Err(AssignmentError::Uneven { expected: factor, found }),
        }
    };
    assignment.into_iter().map(parse).collect()
}
