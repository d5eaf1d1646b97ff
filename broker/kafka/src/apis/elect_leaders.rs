//! ElectLeaders: lets the preferred brokers lead partitions (KIP-183, KIP-460).
//!
//! Leaders hand partitions over by themselves, some seconds after the preferred broker is ready. This request makes them do so
//! at once. It does not wait for brokers that are away or not fit. A broker without all records can never be elected
//! (an unclean election).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_core::service::{Backend, PartitionInfo, TopicInfo};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use kafka_protocol::messages::elect_leaders_response::{
    ElectLeadersResponse, PartitionResult, ReplicaElectionResult,
};
use manager_metadata::access::Operation;

use super::call::{Call, CallError, client_timeout};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::ElectLeaders,
    versions: 0..=2,
    needs: &[Need::cluster(Operation::Alter)],
    fields: &[
        Field::new("election type", Shape::Fixed(1)).since(1),
        Field::new("topic partitions", Shape::Structs(TOPIC)),
        Field::new("timeout", Shape::Fixed(4)),
    ],
};
const TOPIC: &[Field] = &[Field::new("topic", Shape::Text), Field::new("partitions", Shape::Numbers(4))];

/// Kafka's number for an election of the preferred leader.
const PREFERRED: i8 = 0;
/// Kafka's number for an unclean election.
const UNCLEAN: i8 = 1;
/// How long to wait for changes that other brokers have just confirmed.
const CATCH_UP: Duration = Duration::from_secs(2);

/// Who leads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lead {
    Absent,
    None,
    Preferred,
    Other,
}

impl Lead {
    fn of(partition: Option<&PartitionInfo>) -> Self {
        match partition {
            None => Self::Absent,
            Some(PartitionInfo { leader: None, .. }) => Self::None,
            Some(PartitionInfo { leader: Some((leader, _)), replicas, .. }) => {
                if replicas.first() == Some(leader) { Self::Preferred } else { Self::Other }
            }
        }
    }
}

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: ElectLeadersRequest = call.decode().await?;
    if let Err(denied) = call.authorizer().cluster(Operation::Alter) {
        let response = refused(&request, call.request.version, error_code::of_denied(denied));
        return call.answer(&response);
    }
    if ![PREFERRED, UNCLEAN].contains(&request.election_type) {
        let response = refused(&request, call.request.version, ResponseError::InvalidRequest);
        return call.answer(&response);
    }

    let is_preferred = request.election_type == PREFERRED;
    let backend = call.backend();
    // The client may just have changed the order of the replicas through another broker.
    let _ = backend.catch_up(CATCH_UP.min(client_timeout(request.timeout_ms) / 20)).await;

    let asked: Vec<(Arc<str>, i32)> = match &request.topic_partitions {
        None => {
            let topics = backend.topics().into_values();
            let partitions = |topic: Arc<TopicInfo>| {
                (0..topic.partitions.len() as i32).map(move |partition| (topic.name.clone(), partition))
            };
            topics.flat_map(partitions).collect()
        }
        Some(topics) => {
            let partitions = |topic: &TopicPartitions| {
                let name: Arc<str> = Arc::from(topic.topic.as_str());
                topic.partitions.clone().into_iter().map(move |partition| (name.clone(), partition))
            };
            topics.iter().flat_map(partitions).collect()
        }
    };

    let before = leads(backend, &asked);
    if is_preferred {
        // The client gives up after its timeout, and must have the answer by then.
        let deadline = client_timeout(request.timeout_ms) * 9 / 10;
        backend.wait_for_preferred_leaders(&asked, deadline).await;
    }
    let now = leads(backend, &asked);

    let mut topics: Vec<ReplicaElectionResult> = Vec::new();
    for (((topic, partition), before), now) in asked.into_iter().zip(before).zip(now) {
        let result = result(partition, before, now, is_preferred);
        // As in Kafka, a client that names no partitions gets only those that matter.
        if request.topic_partitions.is_none() && result.error_code == ResponseError::ElectionNotNeeded.code()
        {
            continue;
        }

        match topics.last_mut() {
            Some(last) if last.topic.as_str() == &*topic => last.partition_result.push(result),
            _ => {
                let first = ReplicaElectionResult::default().with_topic(text(&topic).into());
                topics.push(first.with_partition_result(vec![result]));
            }
        }
    }

    call.answer_of_any_size(&ElectLeadersResponse::default().with_replica_election_results(topics)).await
}

/// The same error for the whole request and for each of its partitions. Version 0 has no place for the former.
fn refused(request: &ElectLeadersRequest, version: i16, error: ResponseError) -> ElectLeadersResponse {
    let topics = request.topic_partitions.iter().flatten().map(|topic| {
        let result = |number: &i32| {
            PartitionResult::default().with_partition_id(*number).with_error_code(error.code())
        };
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(topic.partitions.iter().map(result).collect())
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
    if version >= 1 { response.with_error_code(error.code()) } else { response }
}

/// Who leads each of these partitions now. Looks each topic up once, because that takes time for each of its partitions.
fn leads(backend: &dyn Backend, asked: &[(Arc<str>, i32)]) -> Vec<Lead> {
    let mut topics: BTreeMap<&str, Option<Arc<TopicInfo>>> = BTreeMap::new();
    let leads = asked.iter().map(|(topic, partition)| {
        let topic = topics.entry(topic).or_insert_with(|| backend.topic(topic));
        Lead::of(usize::try_from(*partition).ok().and_then(|at| topic.as_ref()?.partitions.get(at)))
    });
    leads.collect()
}

fn result(partition: i32, before: Lead, now: Lead, is_preferred: bool) -> PartitionResult {
    let refused = match (before, now) {
        (_, Lead::Absent) => Some((ResponseError::UnknownTopicOrPartition, "there is no such partition")),
        (_, Lead::None) if !is_preferred => Some((
            ResponseError::EligibleLeadersNotAvailable,
            "electing a leader requires a majority of the replicas: restart their brokers",
        )),
        (Lead::Preferred, Lead::Preferred) => {
            Some((ResponseError::ElectionNotNeeded, "the preferred replica is already the leader"))
        }
        (_, Lead::Preferred) => None,
        _ if !is_preferred => Some((ResponseError::ElectionNotNeeded, "the partition already has a leader")),
        _ => Some((
            ResponseError::PreferredLeaderNotAvailable,
            "the preferred replica is down, draining, demoted, slow or not in sync: it becomes the leader as soon \
             as it can",
        )),
    };
    let result = PartitionResult::default().with_partition_id(partition).with_error_message(None);
    match refused {
        Some((code, why)) => result.with_error_code(code.code()).with_error_message(Some(text(why))),
        None => result,
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> ElectLeadersRequest {
    let topic = TopicPartitions::default().with_topic(text("lines").into()).with_partitions(vec![0, 1]);
    ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic; 2]))
}
