//! ShareAcknowledge: a member of a share group accepts, releases, rejects or renews records (KIP-932). The response waits until that
//! is committed.

use broker_core::protocol::extensions::{
    CHANGE_JOBS, END_LOCKS, INSTALL_STATE, InvalidValue, LOCK_OWNER, MAKE_DUE, PURGE, RENEWAL_FORBIDDEN,
};
use bytes::Bytes;
use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ShareAcknowledgeRequest};
use manager_metadata::access::Operation;
use manager_metadata::{FeatureLevel, TopicId};

use super::call::{Call, CallError};
use super::share_consumer::{
    AT_ONCE, CATCH_UP, Failure, Hints, Named, ShareConsumer, TOPIC, by_topic, lock_timeout_ms,
};
use crate::broker_id::broker_id;
use crate::gather;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Extended, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::ShareAcknowledge,
    versions: 1..=2,
    needs: &[Need::group(Operation::Read), Need::topic(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("member id", Shape::Text),
        Field::new("share session epoch", Shape::Fixed(4)),
        Field::new("is renew ack", Shape::Fixed(1)).since(2),
        Field::new("topics", Shape::Structs(TOPIC)),
    ],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request = call.decode().await?;
    let response = acknowledge(&call, &request).await.unwrap_or_else(|failure| {
        let (error_code, message) = Failure::fields(Some(&failure));
        let base =
            ShareAcknowledgeResponse::default().with_error_code(error_code).with_error_message(message);
        Extended { base, added: [0; 4] }
    });
    call.answer(&response)
}

async fn acknowledge(
    call: &Call<'_>,
    Extended { base: request, added: [is_renew_ack, ..] }: &Extended<ShareAcknowledgeRequest>,
) -> Result<Extended<ShareAcknowledgeResponse>, Failure> {
    let names = (request.group_id.as_deref(), request.member_id.as_ref());
    let consumer = ShareConsumer::of(call, names, request.share_session_epoch, false, *is_renew_ack != 0)?;
    let mut named = Named::merged(request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let batches = partition.acknowledgement_batches.iter();
            let batches =
                batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])).collect();
            let key = (TopicId::new(topic.topic_id), partition.partition_index);
            let tags = &partition.unknown_tagged_fields;
            let owner = LOCK_OWNER.request_in(tags).filter(|_| consumer.session.is_none());
            Named::new(key, batches, tags).with_owner(owner)
        })
    }));

    let tags = &request.unknown_tagged_fields;
    let invalid_selection = |_| Failure::invalid("the selection of jobs is invalid or too large");
    if let Some(scope) = PURGE.request_in(tags) {
        return Ok(counted(PURGE.response(&consumer.open_only(call, &named)?.purge(scope).await?)));
    }

    if let Some(jobs) = MAKE_DUE.checked_request_in(tags).map_err(invalid_selection)? {
        return Ok(counted(MAKE_DUE.response(&consumer.open_only(call, &named)?.make_due(&jobs).await?)));
    }

    if let Some(change) = CHANGE_JOBS.checked_request_in(tags).map_err(invalid_selection)? {
        if !change.is_valid() {
            return Err(invalid_selection(InvalidValue));
        }
        if change.includes_running {
            check_may_end_locks(call)?;
        }
        return Ok(counted(CHANGE_JOBS.response(&consumer.open_only(call, &named)?.change(&change).await?)));
    }

    if let Some((offsets, end)) = END_LOCKS.checked_request_in(tags).map_err(invalid_selection)? {
        check_may_end_locks(call)?;
        return Ok(counted(
            END_LOCKS.response(&consumer.open_only(call, &named)?.end_locks(offsets, end).await?),
        ));
    }

    if INSTALL_STATE.is_in(tags) {
        // The client has usually just reset the group through another broker.
        let _ = call.backend().catch_up(CATCH_UP).await;
        let partition = consumer.open_only(call, &named)?;

        let state = INSTALL_STATE.request_in(tags);
        let state = state.ok_or_else(|| Failure::invalid("the queue's state is invalid or too large"))?;
        if !partition.install(&state).await? {
            return Err(Failure::invalid(
                "the partition has no room for all delayed and held jobs of the queue: give its brokers more `memory`",
            ));
        }
        return Ok(Extended { base: ShareAcknowledgeResponse::default(), added: [0; 4] });
    }

    named.retain(|named| !named.batches.is_empty());
    let results = gather::each(&named, AT_ONCE, |named| consumer.acknowledge(call, named)).await;
    consumer.finish();

    let mut hints = Hints::default();
    let partitions = named.iter().zip(&results).map(|(Named { key, .. }, result)| {
        let ((error_code, message), (id, epoch)) =
            (Failure::fields(result.as_ref().err()), hints.leader(call, *key, result.as_ref().err()));
        let is_forbidden = consumer.session.is_none() && result.as_ref().is_err_and(|it| it.forbids_renewal);
        let partition = PartitionData::default()
            .with_partition_index(key.1)
            .with_error_code(error_code)
            .with_error_message(message)
            .with_unknown_tagged_fields(is_forbidden.then(|| RENEWAL_FORBIDDEN.flag()).into_iter().collect())
            .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(id).with_leader_epoch(epoch));
        (*key, partition)
    });
    let topics = by_topic(partitions)
        .map(|(id, all)| ShareAcknowledgeTopicResponse::default().with_topic_id(id).with_partitions(all));
    let response = ShareAcknowledgeResponse::default().with_responses(topics.collect());
    let endpoints = hints.brokers(call).into_iter().map(|broker| {
        NodeEndpoint::default()
            .with_node_id(broker_id(broker.id))
            .with_host(text(broker.host))
            .with_port(broker.port.into())
            .with_rack(broker.rack.map(text))
    });
    let base = response.with_node_endpoints(endpoints.collect());
    Ok(Extended { base, added: lock_timeout_ms(call, &consumer).to_be_bytes() })
}

fn check_may_end_locks(call: &Call<'_>) -> Result<(), Failure> {
    let why = "ending the lock of a running job needs feature level 15: upgrade all managers and brokers";
    if call.backend().feature_level() < FeatureLevel::SAFE_QUEUES {
        Err(Failure::invalid(why))
    } else {
        Ok(())
    }
}

/// The response to an operator's request, which says how many or which records it has changed.
fn counted(records: (i32, Bytes)) -> Extended<ShareAcknowledgeResponse> {
    Extended {
        base: ShareAcknowledgeResponse::default().with_unknown_tagged_fields([records].into()),
        added: [0; 4],
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> Extended<ShareAcknowledgeRequest> {
    use broker_core::service::share::NO_SESSION;
    use kafka_protocol::messages::share_acknowledge_request::{
        AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
    };

    let batch = AcknowledgementBatch::default().with_last_offset(1).with_acknowledge_types(vec![1, 3]);
    let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
    let topic =
        AcknowledgeTopic::default().with_topic_id(uuid::Uuid::from_u128(7)).with_partitions(vec![partition]);
    let base = ShareAcknowledgeRequest::default()
        .with_group_id(Some(text("group").into()))
        .with_member_id(Some(text("member")))
        .with_share_session_epoch(NO_SESSION)
        .with_topics(vec![topic]);
    Extended { base, added: [u8::from(version >= 2), 0, 0, 0] }
}
