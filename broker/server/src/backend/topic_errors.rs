//! Translates the errors of the managers into [`TopicError`]s.

use std::time::Duration;

use broker_core::service::TopicError;
use manager_metadata::client::{CreateTopicError, ReadError, RequestError};
use manager_metadata::placement::PlacementError;
use manager_metadata::{
    AddPartitionsRefused, AlterSettingsRefused, CreateTopicRefused, MAX_PARTITIONS_PER_TOPIC, MAX_REPLICAS,
    ReplicasError,
};
use raft_net::Refusal;

/// Why the new topic found no place.
pub(super) fn placement_error(error: PlacementError) -> TopicError {
    match error {
        PlacementError::TooFewBrokers { wanted: replicas, registered } => {
            TopicError::TooFewBrokers { replicas, registered }
        }
        PlacementError::TooFewLive { wanted: replicas, majority, live, registered } => {
            TopicError::TooFewLive { replicas, majority, live, registered }
        }
        PlacementError::Replicas(ReplicasError::Count(replicas)) => TopicError::InvalidReplicas {
            requested: i64::try_from(replicas).unwrap_or(i64::MAX),
            limit: MAX_REPLICAS,
        },
        PlacementError::Crowded { .. }
        | PlacementError::Stopped { .. }
        | PlacementError::Unconfirmed { .. } => TopicError::Unplaced(error),
        // Placement lists no broker twice.
        _ => TopicError::InvalidReplicas { requested: 0, limit: MAX_REPLICAS },
    }
}

/// Why topic `name` was not created within `timeout`.
pub(super) fn creation_error(name: &str, timeout: Duration, error: CreateTopicError) -> TopicError {
    match error {
        CreateTopicError::Placement(error) => placement_error(error),
        CreateTopicError::Request(RequestError::Refused(refused)) => match refused {
            CreateTopicRefused::Exists { .. } => TopicError::Exists { name: name.to_owned() },
            CreateTopicRefused::PartitionCount { partitions } => TopicError::InvalidPartitions {
                requested: i64::try_from(partitions).unwrap_or(i64::MAX),
                limit: MAX_PARTITIONS_PER_TOPIC as u32,
            },
            CreateTopicRefused::ReservedName { .. } => TopicError::ReservedName { name: name.to_owned() },
            CreateTopicRefused::Placement { why, .. } => TopicError::Placement(why),
            other => {
                tracing::warn!(topic = name, why = %other, "create topic: refused");
                TopicError::NoManagers
            }
        },
        CreateTopicError::Request(other) => request_error(other, timeout),
        CreateTopicError::Stale(error) => read_error(&error),
        _ => TopicError::Unknown { waited: timeout },
    }
}

/// Why topic `name` got no more partitions within `timeout`.
pub(super) fn growth_error(
    name: &str,
    timeout: Duration,
    error: RequestError<AddPartitionsRefused>,
) -> TopicError {
    match error {
        RequestError::Refused(AddPartitionsRefused::Unknown { .. }) => {
            TopicError::Absent { name: name.to_owned() }
        }
        RequestError::Refused(AddPartitionsRefused::FixedCount) => {
            TopicError::ReservedName { name: name.to_owned() }
        }
        // Another client was faster.
        RequestError::Refused(AddPartitionsRefused::OtherCount { partitions }) => {
            TopicError::NotMore { partitions }
        }
        RequestError::Refused(AddPartitionsRefused::Placement { why, .. }) => TopicError::Placement(why),
        RequestError::Refused(AddPartitionsRefused::GroupLimit(error)) => TopicError::Setting(error),
        other => request_error(other, timeout),
    }
}

/// Why the settings of topic `name` were not changed within `timeout`.
pub(super) fn settings_error(
    name: &str,
    timeout: Duration,
    error: RequestError<AlterSettingsRefused>,
) -> TopicError {
    match error {
        RequestError::Refused(AlterSettingsRefused::Unknown { .. }) => {
            TopicError::Absent { name: name.to_owned() }
        }
        RequestError::Refused(AlterSettingsRefused::NoSettings) => {
            TopicError::ReservedName { name: name.to_owned() }
        }
        RequestError::Refused(AlterSettingsRefused::Setting(error)) => TopicError::Setting(error),
        RequestError::Refused(AlterSettingsRefused::Placement { why, .. }) => TopicError::Placement(why),
        other => request_error(other, timeout),
    }
}

/// Why the current metadata could not be read.
pub(super) fn read_error(error: &ReadError) -> TopicError {
    match error {
        ReadError::Refused(refusal) => refusal_error(refusal),
        _ => TopicError::NoManagers,
    }
}

/// Why the managers did not make a change within `timeout`.
pub(super) fn request_error<R: std::fmt::Debug>(error: RequestError<R>, timeout: Duration) -> TopicError {
    match error {
        RequestError::NotDone(refusal) => refusal_error(&refusal),
        RequestError::Refused(refused) => {
            tracing::warn!(
                ?refused,
                "the managers refused the request for a reason that this broker does not recognise"
            );
            TopicError::NoManagers
        }
        RequestError::TooNew { .. } => TopicError::OutdatedNodes,
        RequestError::Unknown(_) | RequestError::Unreadable { .. } => TopicError::Unknown { waited: timeout },
    }
}

/// Why a request did not reach the managers' log.
fn refusal_error(refusal: &Refusal) -> TopicError {
    match refusal {
        Refusal::Stopping => TopicError::Stopping,
        Refusal::Fenced(_) => TopicError::OutdatedBroker,
        Refusal::UnknownCommand => TopicError::OutdatedNodes,
        _ => TopicError::NoManagers,
    }
}
