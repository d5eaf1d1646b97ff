//! AlterReplicaLogDirs: moves replicas between the directories of a broker (KIP-113). A broker has only one here, so a replica
//! is either there already, or the directory is not found.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::*;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, ApiKey};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::AlterReplicaLogDirs,
    versions: 1..=2,
    needs: &[Need::cluster(Operation::Alter)],
    fields: &[Field::new("dirs", Shape::Structs(DIR))],
};
const DIR: &[Field] = &[Field::new("path", Shape::Text), Field::new("topics", Shape::Structs(TOPIC))];
const TOPIC: &[Field] = &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Numbers(4))];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: AlterReplicaLogDirsRequest = call.decode().await?;
    let own = match call.authorizer().cluster(Operation::Alter) {
        Ok(()) => Ok(call.backend().data_dir(Some(&[])).await.path),
        Err(denied) => Err(error_code::of_denied(denied)),
    };
    let error = |path: &str, topic: &str, partition: i32| match &own {
        Err(error) => Some(*error),
        Ok(own) if **own != *path => Some(ResponseError::LogDirNotFound),
        Ok(_) => call.backend().partition(topic.into(), partition).err().map(|error| {
            match error_code::of_partition(&error) {
                // The tool waits with this error for a reassignment to bring the replica.
                ResponseError::NotLeaderOrFollower => ResponseError::ReplicaNotAvailable,
                other => other,
            }
        }),
    };
    let topics = request.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic)));
    let results = topics.map(|(dir, topic)| {
        let partitions = topic.partitions.iter().map(|number| {
            let code = error(&dir.path, &topic.name, *number).map_or(0, |error| error.code());
            AlterReplicaLogDirPartitionResult::default().with_partition_index(*number).with_error_code(code)
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let response = AlterReplicaLogDirsResponse::default().with_results(results.collect());
    call.answer(&response)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> AlterReplicaLogDirsRequest {
    use kafka_protocol::messages::alter_replica_log_dirs_request::{
        AlterReplicaLogDir, AlterReplicaLogDirTopic,
    };
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(crate::wire::text("lines").into())
        .with_partitions(vec![0, 1]);
    AlterReplicaLogDirsRequest::default().with_dirs(vec![
        AlterReplicaLogDir::default()
            .with_topics(vec![topic; 2]);
        2
    ])
}
