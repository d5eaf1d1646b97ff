//! ShareFetch: a member of a share group acknowledges records, and acquires the next ones (KIP-932).
//!
//! The acknowledgements are applied first, so the locks that they free count for the same request. It is answered as
//! soon as it has any record, or a partition has an error. One that asks for no records waits until there are some, and
//! acquires none. A lease acquires nothing after an acknowledgement has failed.

mod acquiring;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_core::protocol::extensions::{
    FIRST_DELIVERIES, FOLLOWERS, JOB_QUERY, LIST_JOBS, LOCK_DURATION, LOCK_OWNER, MERGED_LEASES,
};
use broker_core::record::Offset;
use broker_core::service::share::{AcquireLimit, Acquired, NO_SESSION};
use bytes::Bytes;
use kafka_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use kafka_protocol::messages::{ApiKey, ShareFetchRequest};
use manager_metadata::access::{Operation, QuotaKind};
use manager_metadata::{FeatureLevel, TopicId};
use tokio::time::Instant;

use self::acquiring::{Acquiring, Slot};
use super::call::{Call, CallError};
use super::share_consumer::{
    AT_ONCE, CATCH_UP, Failure, Hints, Named, ShareConsumer, TOPIC, by_topic, lock_timeout_ms,
};
use crate::broker_id::broker_id;
use crate::gather;
use crate::need::Need;
use crate::response_budget::{Reserved, Response};
use crate::share_session::{INITIAL_EPOCH, PartitionKey};
use crate::throttle::ClientQuota;
use crate::traffic::{Direction, Volume};
use crate::wire::{Api, Extended, Field, Shape, encode, text};

pub(super) const API: Api = Api {
    key: ApiKey::ShareFetch,
    versions: 1..=2,
    needs: &[Need::group(Operation::Read), Need::topic(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("member id", Shape::Text),
        Field::new("share session epoch", Shape::Fixed(4)),
        Field::new("max wait", Shape::Fixed(4)),
        Field::new("min bytes", Shape::Fixed(4)),
        Field::new("max bytes", Shape::Fixed(4)),
        Field::new("max records", Shape::Fixed(4)),
        Field::new("batch size", Shape::Fixed(4)),
        Field::new("share acquire mode", Shape::Fixed(1)).since(2),
        Field::new("is renew ack", Shape::Fixed(1)).since(2),
        Field::new("topics", Shape::Structs(TOPIC)),
        Field::new("forgotten topics", Shape::Structs(FORGOTTEN_TOPIC)),
    ],
};

const FORGOTTEN_TOPIC: &[Field] =
    &[Field::new("topic id", Shape::Fixed(16)), Field::new("partitions", Shape::Numbers(4))];

/// The longest wait for records, as for Fetch.
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// The most bytes of records in a response, apart from its first batch. Encoding copies them.
const MAX_BYTES: usize = 8 << 20;
/// The ShareAcquireMode with a strict limit of records.
const RECORD_LIMIT: u8 = 1;

/// The results of a request's acknowledgements. Those that name their owner also have their position in the request.
type Acknowledged = BTreeMap<(PartitionKey, Option<usize>), Result<(), Failure>>;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request = call.decode().await?;
    let (base, memory) = fetch(&call, &request).await.unwrap_or_else(|failure| {
        let (error_code, message) = Failure::fields(Some(&failure));
        (
            ShareFetchResponse::default().with_error_code(error_code).with_error_message(message),
            Reserved::default(),
        )
    });
    let reply = encode(call.request, &Extended { base, added: [0; 4] })?;
    Ok(call.answer_encoded(reply, memory))
}

async fn fetch(
    call: &Call<'_>,
    Extended { base: request, added: [mode, is_renew_ack, ..] }: &Extended<ShareFetchRequest>,
) -> Result<(ShareFetchResponse, Reserved), Failure> {
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let deadline = Instant::now() + wait.min(LONGEST_WAIT);
    let mut named = named(request);
    let (epoch, is_renew_ack) = (request.share_session_epoch, *is_renew_ack != 0);
    if epoch == INITIAL_EPOCH && named.iter().any(|named| !named.batches.is_empty()) {
        return Err(Failure::invalid("a request that opens a share session cannot acknowledge records"));
    }
    if is_renew_ack
        && [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records] != [0; 4]
    {
        return Err(Failure::invalid(
            "with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0",
        ));
    }
    let names = (request.group_id.as_deref(), request.member_id.as_ref());
    let consumer = ShareConsumer::of(call, names, epoch, true, is_renew_ack)?;
    let added = named.iter().filter(|named| !named.has_owner()).map(|named| named.key);
    let partitions = match &consumer.session {
        _ if consumer.is_final() => Vec::new(),
        Some(session) => session.update(added, forgotten(request), &call.context.responses)?,
        None => added.map(|key| (key, true)).collect(),
    };
    if epoch == INITIAL_EPOCH {
        // The group's offsets or configs may have been changed through another broker a moment ago.
        let _ = call.backend().catch_up(CATCH_UP).await;
    }

    let quota = call.quota(QuotaKind::Fetch);
    let most = call
        .context
        .configs
        .max_fetch_bytes()
        .min(quota.as_ref().map_or(usize::MAX, ClientQuota::fetch_limit));
    let is_merged = consumer.session.is_none() && MERGED_LEASES.is_in(&request.unknown_tagged_fields);
    let group_limit = if is_merged { None } else { call.backend().max_fetch_records(&consumer.group) };
    let limit = AcquireLimit {
        records: u64::try_from(request.max_records).unwrap_or(0).min(group_limit.unwrap_or(u64::MAX)),
        is_strict: *mode == RECORD_LIMIT || consumer.session.is_none() || group_limit.is_some(),
        bytes: usize::try_from(request.max_bytes).unwrap_or(0).min(most).min(MAX_BYTES),
        is_first: true,
        lock: if consumer.session.is_none() { own_lock_duration(request)? } else { None },
        with_followers: FOLLOWERS.is_in(&request.unknown_tagged_fields)
            && call.backend().feature_level() >= FeatureLevel::SAFE_QUEUES,
    };

    named.retain(|named| !named.batches.is_empty());
    let mut acquiring = Acquiring::open(call, &consumer, partitions).await;
    let (acknowledged, mut memory) = acknowledge(call, &consumer, &named, &mut acquiring, limit).await;

    let has_failed = acknowledged.values().any(Result::is_err);
    if !acquiring.has_records() && (!has_failed || consumer.session.is_some()) {
        // The client should learn at once that it has lost a lock.
        memory = acquiring.acquire(limit, if has_failed { Instant::now() } else { deadline }).await;
    }

    let slots = acquiring.slots;
    let bytes = slots.iter().map(|slot| count(call, slot)).sum();
    let throttled = quota.map_or(Duration::ZERO, |quota| quota.take(bytes));
    let jobs = listed_jobs(request, &slots).filter(|_| consumer.session.is_none());
    let lock_ms = limit.lock.map_or_else(|| lock_timeout_ms(call, &consumer), |lock| lock.as_millis() as i32);
    let mut response = response(call, &consumer, slots, acknowledged)
        .with_acquisition_lock_timeout_ms(lock_ms)
        .with_throttle_time_ms(throttled.as_millis().try_into().unwrap_or(i32::MAX));
    response.unknown_tagged_fields.extend(jobs);
    Ok((response, memory))
}

/// Commits the acknowledgements. An ordered group commits its locks too, so it acquires the next records meanwhile,
/// and one commit serves both.
async fn acknowledge(
    call: &Call<'_>,
    consumer: &ShareConsumer,
    named: &[Named<'_>],
    acquiring: &mut Acquiring<'_>,
    limit: AcquireLimit,
) -> (Acknowledged, Reserved) {
    let has_failed = &AtomicBool::new(false);
    let acknowledging = gather::each(named, AT_ONCE, |named| async move {
        let result = consumer.acknowledge(call, named).await;
        has_failed.fetch_or(result.is_err(), Ordering::Relaxed);
        result
    });

    let (results, memory) = if acquiring.is_ordered() && !named.is_empty() {
        // A lost lock fails in the first poll, which comes before that of this future.
        let meanwhile = async {
            if has_failed.load(Ordering::Relaxed) && consumer.session.is_none() {
                return Reserved::default();
            }
            acquiring.acquire(limit, Instant::now()).await
        };
        Box::pin(async { tokio::join!(biased; acknowledging, meanwhile) }).await
    } else {
        (acknowledging.await, Reserved::default())
    };
    consumer.finish();

    let keys =
        named.iter().enumerate().map(|(position, named)| (named.key, named.has_owner().then_some(position)));
    (keys.zip(results).collect(), memory)
}

/// The duration that a lease has chosen for its locks.
fn own_lock_duration(request: &ShareFetchRequest) -> Result<Option<Duration>, Failure> {
    LOCK_DURATION
        .checked_request_in(&request.unknown_tagged_fields)
        .map_err(|_| Failure::invalid("invalid lock duration"))
}

/// The unfinished jobs as JSON, if the request asks for them in its only partition.
fn listed_jobs(request: &ShareFetchRequest, slots: &[Slot]) -> Option<(i32, Bytes)> {
    let from = Offset::new(LIST_JOBS.request_in(&request.unknown_tagged_fields)?);
    let [Slot { partition: Ok(partition), .. }] = slots else { return None };

    // The client checks each record anyway, so a query that this broker cannot read only makes the list longer.
    let query = JOB_QUERY.request_in(&request.unknown_tagged_fields).unwrap_or_default();
    Some(LIST_JOBS.response(&partition.unfinished(from, &query).ok()?))
}

fn named(request: &ShareFetchRequest) -> Vec<Named<'_>> {
    let is_lease = request.share_session_epoch == NO_SESSION;
    Named::merged(request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(move |partition| {
            let batches = partition.acknowledgement_batches.iter();
            let batches =
                batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])).collect();
            let key = (TopicId::new(topic.topic_id), partition.partition_index);
            let tags = &partition.unknown_tagged_fields;
            Named::new(key, batches, tags).with_owner(LOCK_OWNER.request_in(tags).filter(|_| is_lease))
        })
    }))
}

fn forgotten(request: &ShareFetchRequest) -> impl Iterator<Item = PartitionKey> {
    let topics = request.forgotten_topics_data.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|index| (TopicId::new(topic.topic_id), *index)))
}

/// Adds the records of a partition to the metrics, and returns their size.
fn count(call: &Call<'_>, slot: &Slot) -> u64 {
    let volume = Volume { bytes: slot.bytes() as u64, records: slot.acquired.count() };
    if volume.bytes > 0
        && let Some(name) = call.backend().topic_name(slot.key.0)
    {
        call.context.request_metrics.traffic.add(&name, Direction::Fetched, volume);
    }
    volume.bytes
}

/// Lists the partitions that are new in the session, or have records, an error or acknowledgements. The results for
/// named owners come last.
fn response(
    call: &Call<'_>,
    consumer: &ShareConsumer,
    slots: Vec<Slot>,
    mut acknowledged: Acknowledged,
) -> ShareFetchResponse {
    let mut hints = Hints::default();
    let mut partitions = Vec::new();
    let mut list =
        |key: PartitionKey, failure: Option<Failure>, of_acks: Option<Failure>, acquired: Acquired, epoch| {
            let (error_code, message) = Failure::fields(failure.as_ref());
            let (ack_code, ack_message) = Failure::fields(of_acks.as_ref());
            let (leader, hinted) = hints.leader(call, key, failure.or(of_acks).as_ref());
            let records = acquired.records.iter().map(|range| {
                AcquiredRecords::default()
                    .with_first_offset(range.offsets.start.as_i64())
                    .with_last_offset(range.offsets.end.as_i64() - 1)
                    .with_delivery_count(range.delivery_count.try_into().unwrap_or(i16::MAX))
            });
            let batches = match &acquired.batches[..] {
                [one] => one.clone(),
                all => all.concat().into(),
            };

            let mut partition = PartitionData::default()
                .with_partition_index(key.1)
                .with_error_code(error_code)
                .with_error_message(message)
                .with_acknowledge_error_code(ack_code)
                .with_acknowledge_error_message(ack_message)
                .with_current_leader(
                    LeaderIdAndEpoch::default()
                        .with_leader_id(leader)
                        .with_leader_epoch(Option::unwrap_or(epoch, hinted)),
                )
                .with_records(Some(batches))
                .with_acquired_records(records.collect());
            if !acquired.first_deliveries.is_empty() {
                partition
                    .unknown_tagged_fields
                    .extend([FIRST_DELIVERIES.response(&acquired.first_deliveries)]);
            }
            partitions.push((key, partition));
        };

    for Slot { key, is_new, partition, acquired } in slots {
        let of_acks = acknowledged.remove(&(key, None));
        if is_new || of_acks.is_some() || partition.is_err() || !acquired.records.is_empty() {
            let lease_epoch = partition.as_ref().ok().filter(|_| consumer.session.is_none());
            let lease_epoch = lease_epoch.map(|partition| partition.leader_epoch().as_i32());
            list(
                key,
                partition.err().map(Failure::from),
                of_acks.and_then(Result::err),
                acquired,
                lease_epoch,
            );
        }
    }
    for ((key, _), result) in acknowledged {
        list(key, None, result.err(), Acquired::default(), None);
    }

    let topics = by_topic(partitions.into_iter())
        .map(|(id, all)| ShareFetchableTopicResponse::default().with_topic_id(id).with_partitions(all));
    let endpoints = hints.brokers(call).into_iter().map(|broker| {
        NodeEndpoint::default()
            .with_node_id(broker_id(broker.id))
            .with_host(text(broker.host))
            .with_port(broker.port.into())
            .with_rack(broker.rack.map(text))
    });
    ShareFetchResponse::default().with_responses(topics.collect()).with_node_endpoints(endpoints.collect())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> Extended<ShareFetchRequest> {
    use kafka_protocol::messages::share_fetch_request::{
        AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
    };

    let id = uuid::Uuid::from_u128(7);
    let batch = AcknowledgementBatch::default().with_last_offset(1).with_acknowledge_types(vec![1, 3]);
    let partition = FetchPartition::default().with_acknowledgement_batches(vec![batch]);
    let base = ShareFetchRequest::default()
        .with_group_id(Some(text("group").into()))
        .with_member_id(Some(text("member")))
        .with_share_session_epoch(NO_SESSION)
        .with_max_records(5)
        .with_topics(vec![FetchTopic::default().with_topic_id(id).with_partitions(vec![partition])])
        .with_forgotten_topics_data(vec![
            ForgottenTopic::default().with_topic_id(id).with_partitions(vec![1, 2]),
        ]);
    Extended { base, added: [u8::from(version >= 2), 0, 0, 0] }
}
