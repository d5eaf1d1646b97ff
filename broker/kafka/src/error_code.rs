//! Translates errors into Kafka's error numbers. No other place does that.
//!
//! The numbers are chosen so that today's clients do the right thing:
//!
//! - If nothing was done and the reason may pass, they try again.
//! - After an unknown outcome, they try again only if they are idempotent.
//! - They never drop a batch because of an error that they do not expect. For example, `NotReady` does not become
//!   OFFSET_NOT_AVAILABLE, after which librdkafka gives up a produced message.

use broker_core::record::{BatchError, RecordError};
use broker_core::service::group::GroupError;
use broker_core::service::share::ShareError;
use broker_core::service::transaction::TransactionError;
use broker_core::service::{Denied, PartitionError, ProducerIdError, SecurityError, TopicError};
use kafka_protocol::ResponseError;
use manager_metadata::placement::PlacementError;
use manager_metadata::{AccessRefused, PlacementRefused};

/// The error number for a user that lacks a right.
pub(crate) fn of_denied(denied: Denied) -> ResponseError {
    match denied {
        Denied::Topic => ResponseError::TopicAuthorizationFailed,
        Denied::Group => ResponseError::GroupAuthorizationFailed,
        Denied::Cluster => ResponseError::ClusterAuthorizationFailed,
        Denied::TransactionalId => ResponseError::TransactionalIdAuthorizationFailed,
    }
}

/// The error number of a transaction coordinator. Old versions of a request do not know PRODUCER_FENCED.
pub(crate) fn of_transaction(error: TransactionError, knows_fenced: bool) -> ResponseError {
    match error {
        TransactionError::Denied(denied) => of_denied(denied),
        TransactionError::NotCoordinator => ResponseError::NotCoordinator,
        TransactionError::Loading => ResponseError::CoordinatorLoadInProgress,
        TransactionError::Unavailable => ResponseError::CoordinatorNotAvailable,
        TransactionError::Concurrent => ResponseError::ConcurrentTransactions,
        TransactionError::Fenced if knows_fenced => ResponseError::ProducerFenced,
        TransactionError::Fenced => ResponseError::InvalidProducerEpoch,
        TransactionError::UnknownProducer => ResponseError::InvalidProducerIdMapping,
        TransactionError::InvalidState => ResponseError::InvalidTxnState,
        TransactionError::InvalidId => ResponseError::InvalidRequest,
        TransactionError::InvalidTimeout => ResponseError::InvalidTransactionTimeout,
        // The only error after which every client stops trying.
        TransactionError::NotEnabled => ResponseError::TransactionalIdAuthorizationFailed,
    }
}

/// The error number of a partition or a group whose transaction coordinator has not admitted it. If that may pass, the client
/// must come back to the same broker, and not look for a coordinator.
pub(crate) fn of_joining(error: TransactionError, is_partition: bool) -> ResponseError {
    use TransactionError::{Concurrent, Loading, NotCoordinator, Unavailable};
    match error {
        NotCoordinator | Loading | Unavailable | Concurrent if is_partition => {
            ResponseError::NotEnoughReplicas
        }
        NotCoordinator | Loading | Unavailable | Concurrent => ResponseError::CoordinatorLoadInProgress,
        _ => of_transaction(error, false),
    }
}

/// The error number for an error of a partition.
pub(crate) fn of_partition(error: &PartitionError) -> ResponseError {
    match error {
        PartitionError::Denied(denied) => of_denied(*denied),
        PartitionError::Absent => ResponseError::UnknownTopicOrPartition,
        PartitionError::AbsentId => ResponseError::UnknownTopicId,
        PartitionError::Internal => ResponseError::InvalidTopicException,
        PartitionError::Compacted | PartitionError::Linked | PartitionError::NotLinked => {
            ResponseError::PolicyViolation
        }
        // After this error, all clients send an early batch again with the same sequence, behind its predecessors.
        // After OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka would give all of them new sequences.
        PartitionError::NotLeader { .. }
        | PartitionError::NotReady
        | PartitionError::Early { .. }
        | PartitionError::Stopping => ResponseError::NotLeaderOrFollower,
        PartitionError::Overloaded | PartitionError::NoMajority | PartitionError::IdInFlight => {
            ResponseError::NotEnoughReplicas
        }
        PartitionError::RepeatedIds(_) => ResponseError::DuplicateResource,
        PartitionError::NotReplaced(_) => ResponseError::InvalidRecordState,
        PartitionError::NoDeduplication => ResponseError::InvalidRequest,
        PartitionError::LateJob(_) => ResponseError::GroupMaxSizeReached,
        PartitionError::Unknown => ResponseError::RequestTimedOut,
        PartitionError::OutOfOrderSequence { .. } => ResponseError::OutOfOrderSequenceNumber,
        PartitionError::FencedProducer { .. } => ResponseError::InvalidProducerEpoch,
        PartitionError::Transaction(error) => of_joining(*error, true),
        PartitionError::TooLarge { .. } => ResponseError::MessageTooLarge,
        PartitionError::OffsetOutOfRange { .. } | PartitionError::StaleCopy => {
            ResponseError::OffsetOutOfRange
        }
        PartitionError::FencedLeaderEpoch { .. } => ResponseError::FencedLeaderEpoch,
        PartitionError::UnknownLeaderEpoch { .. } => ResponseError::UnknownLeaderEpoch,
        PartitionError::Storage | PartitionError::DiskFull => ResponseError::KafkaStorageError,
        // Consumers retry a storage error silently, but report this one.
        PartitionError::Damaged { .. } => ResponseError::CorruptMessage,
    }
}

/// The error number for an error of a share-partition.
pub(crate) fn of_share(error: &ShareError) -> ResponseError {
    match error {
        ShareError::Partition(error) => of_partition(error),
        // Clients refresh their metadata, and try again.
        ShareError::NotSubscribed => ResponseError::UnknownTopicOrPartition,
        ShareError::LockLost(_) | ShareError::RenewDisabled | ShareError::NotCancelled { .. } => {
            ResponseError::InvalidRecordState
        }
    }
}

/// The error number for an invalid batch.
pub(crate) fn of_batch(error: &BatchError) -> ResponseError {
    match error {
        BatchError::Length { .. } | BatchError::Crc { .. } => ResponseError::CorruptMessage,
        BatchError::Rejected { first: (_, RecordError::Timestamp { .. }), .. } => {
            ResponseError::InvalidTimestamp
        }
        BatchError::Sequence { epoch: ..-1, sequence: 0.., .. } => ResponseError::InvalidProducerEpoch,
        BatchError::Missing
        | BatchError::CutOff { .. }
        | BatchError::Rejected { .. }
        | BatchError::RecordTooLarge { .. }
        | BatchError::Trailing { .. }
        | BatchError::Magic { .. }
        | BatchError::Count { .. }
        | BatchError::Records { .. }
        | BatchError::Decompress { .. }
        | BatchError::Control
        | BatchError::Transactional
        | BatchError::Attributes { .. }
        | BatchError::Sequence { .. } => ResponseError::InvalidRecord,
        BatchError::LogAppendTime | BatchError::Future { .. } => ResponseError::InvalidTimestamp,
        BatchError::Codec { .. } | BatchError::ZstdTooEarly => ResponseError::UnsupportedCompressionType,
        BatchError::TooLarge { .. } => ResponseError::MessageTooLarge,
    }
}

/// The error number for an error of a topic.
pub(crate) fn of_topic(error: &TopicError) -> ResponseError {
    match error {
        TopicError::Denied(denied) => of_denied(*denied),
        TopicError::Exists { .. } => ResponseError::TopicAlreadyExists,
        TopicError::Absent { .. } => ResponseError::UnknownTopicOrPartition,
        TopicError::BeingCreated { .. } => ResponseError::LeaderNotAvailable,
        TopicError::AbsentId { .. } => ResponseError::UnknownTopicId,
        TopicError::InvalidName(_) | TopicError::ReservedName { .. } => ResponseError::InvalidTopicException,
        TopicError::Setting(_) | TopicError::Placement(PlacementRefused::MinInsync { .. }) => {
            ResponseError::InvalidConfig
        }
        TopicError::Unplaced(
            PlacementError::Stopped { .. }
            | PlacementError::Unconfirmed { .. }
            | PlacementError::DeletionUnconfirmed { .. },
        ) => ResponseError::PolicyViolation,
        TopicError::InvalidPartitions { .. } | TopicError::Unplaced(_) | TopicError::NotMore { .. } => {
            ResponseError::InvalidPartitions
        }
        TopicError::Placement(_)
        | TopicError::InvalidReplicas { .. }
        | TopicError::BelowMinimum { .. }
        | TopicError::RepeatedBroker { .. }
        | TopicError::TooFewBrokers { .. }
        | TopicError::TooFewLive { .. } => ResponseError::InvalidReplicationFactor,
        TopicError::InvalidAssignment(_) => ResponseError::InvalidReplicaAssignment,
        TopicError::DeletionDisabled => ResponseError::TopicDeletionDisabled,
        TopicError::NoReassignment => ResponseError::NoReassignmentInProgress,
        TopicError::ReplicationFactorChange { .. } => ResponseError::InvalidReplicationFactor,
        TopicError::Unsupported { .. } | TopicError::BrokerConfig(_) => ResponseError::InvalidRequest,
        TopicError::SameSource { .. }
        | TopicError::NotBackedUp { .. }
        | TopicError::OfQueue { .. }
        | TopicError::UnfinishedJobs { .. } => ResponseError::PolicyViolation,
        TopicError::NotSuperuser => ResponseError::ClusterAuthorizationFailed,
        TopicError::NoManagers | TopicError::Stopping => ResponseError::NotController,
        TopicError::OutdatedBroker | TopicError::OutdatedNodes => ResponseError::UnsupportedVersion,
        TopicError::Unknown { .. } => ResponseError::RequestTimedOut,
    }
}

/// The error number for a producer that gets no id. Kafka uses the same one. After COORDINATOR_NOT_AVAILABLE, the Java
/// client would look for the coordinator of a transaction that it does not have, and fail.
pub(crate) fn of_producer_id(error: &ProducerIdError) -> ResponseError {
    match error {
        ProducerIdError::NoManagers => ResponseError::CoordinatorLoadInProgress,
    }
}

/// The error number for users or rights that were not changed.
pub(crate) fn of_security(error: &SecurityError) -> ResponseError {
    match error {
        SecurityError::Denied(denied) => of_denied(*denied),
        SecurityError::NoLogin => ResponseError::ClusterAuthorizationFailed,
        SecurityError::Refused(
            AccessRefused::NoCredential { .. } | AccessRefused::NoUser { .. } | AccessRefused::NoKey { .. },
        ) => ResponseError::ResourceNotFound,
        SecurityError::Refused(AccessRefused::BadCredential) => ResponseError::UnacceptableCredential,
        SecurityError::Refused(AccessRefused::Superuser | AccessRefused::SuperuserKey) => {
            ResponseError::ClusterAuthorizationFailed
        }
        SecurityError::Refused(_) => ResponseError::PolicyViolation,
        SecurityError::TooNew(_) => ResponseError::UnsupportedVersion,
        SecurityError::NoManagers => ResponseError::NotController,
        SecurityError::Unknown { .. } => ResponseError::RequestTimedOut,
    }
}

/// The error number for an error of a group. Kafka uses the same ones.
pub(crate) fn of_group(error: &GroupError) -> ResponseError {
    match error {
        GroupError::Denied(denied) => of_denied(*denied),
        GroupError::NotCoordinator => ResponseError::NotCoordinator,
        GroupError::Loading => ResponseError::CoordinatorLoadInProgress,
        GroupError::Unavailable => ResponseError::CoordinatorNotAvailable,
        GroupError::InvalidName => ResponseError::InvalidGroupId,
        GroupError::InvalidSessionTimeout { .. } => ResponseError::InvalidSessionTimeout,
        GroupError::MemberIdRequired { .. } => ResponseError::MemberIdRequired,
        GroupError::UnknownMember => ResponseError::UnknownMemberId,
        GroupError::IllegalGeneration => ResponseError::IllegalGeneration,
        GroupError::FencedInstance => ResponseError::FencedInstanceId,
        GroupError::InconsistentProtocol => ResponseError::InconsistentGroupProtocol,
        GroupError::RebalanceInProgress => ResponseError::RebalanceInProgress,
        GroupError::GroupFull | GroupError::Limit(_) => ResponseError::GroupMaxSizeReached,
        GroupError::NotFound => ResponseError::GroupIdNotFound,
        GroupError::NotEmpty => ResponseError::NonEmptyGroup,
        GroupError::TooLarge => ResponseError::UnknownServerError,
        GroupError::Transaction(error) => of_joining(*error, false),
        GroupError::OtherType(_) | GroupError::NotConvertible(_) => ResponseError::GroupIdNotFound,
        GroupError::FencedMemberEpoch => ResponseError::FencedMemberEpoch,
        GroupError::StaleMemberEpoch => ResponseError::StaleMemberEpoch,
        GroupError::UnreleasedInstance => ResponseError::UnreleasedInstanceId,
        GroupError::UnsupportedAssignor => ResponseError::UnsupportedAssignor,
        GroupError::InvalidPattern(_) => ResponseError::InvalidRegularExpression,
        GroupError::InvalidRequest(_) => ResponseError::InvalidRequest,
    }
}

/// The number for the outcome of a request about a group; 0 if it succeeded.
pub(crate) fn of_group_result(result: &Result<(), GroupError>) -> i16 {
    result.as_ref().map_or_else(|error| of_group(error).code(), |()| 0)
}

#[cfg(test)]
mod tests {
    use broker_core::record::{LeaderEpoch, Offset};

    use super::*;

    #[test]
    fn clients_may_retry_after_errors_that_can_pass_and_after_no_others() {
        let current = LeaderEpoch::default();
        let retriable = [
            PartitionError::Absent,
            PartitionError::AbsentId,
            PartitionError::NotLeader { leader: None },
            PartitionError::NotReady,
            PartitionError::Early { expected: 1, found: 2 },
            PartitionError::Overloaded,
            PartitionError::NoMajority,
            PartitionError::Unknown,
            PartitionError::FencedLeaderEpoch { current, found: 1 },
            PartitionError::UnknownLeaderEpoch { current, found: 1 },
            PartitionError::Storage,
            PartitionError::DiskFull,
            PartitionError::Stopping,
        ];
        for error in retriable {
            assert!(of_partition(&error).is_retriable(), "{error:?}");
        }
        let (log_start, high_watermark) = (Offset::ZERO, Offset::ZERO);
        let decided = [
            PartitionError::Denied(Denied::Topic),
            PartitionError::Internal,
            PartitionError::Compacted,
            PartitionError::OutOfOrderSequence { expected: 1, found: 2 },
            PartitionError::FencedProducer { current: 1, found: 0 },
            PartitionError::TooLarge { size: 2, limit: 1 },
            PartitionError::OffsetOutOfRange { requested: 1, log_start, high_watermark },
        ];
        for error in decided {
            assert!(!of_partition(&error).is_retriable(), "{error:?}");
        }
    }
}
