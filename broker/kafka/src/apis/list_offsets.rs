//! ListOffsets: the first and the last offset of a partition, or the first record at or after a point in time.
//!
//! Only the leader answers, from its committed batches, and only after a majority has confirmed that it still leads. The
//! response has the leader epoch under which the found record was written. With `read_committed`, the partition ends at its
//! last stable offset.
//!
//! Kafka answers the replica id -2 from any replica's own state, for tools that only look. We skip the confirmation for it,
//! so that polling thousands of partitions takes no round trip for each.

use std::collections::HashMap;
use std::time::Duration;

use broker_core::protocol::extensions::{CUT_STATUS, FIND_ID, FIND_LETTERS, KEEP_BYTES, LINK_STATE, Tags};
use broker_core::record::{Isolation, LeaderEpoch, Located, Offset};
use broker_core::search::{Search, first_batch};
use broker_core::service::start_keeping;
use broker_core::service::{Backend, PartitionError, PartitionView, TopicKey};
use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use manager_metadata::access::{Operation, Resource};
use tokio::time::Instant;

use super::call::{Call, CallError};
use super::leader_epoch::check_leader_epoch;
use crate::context::ServerContext;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::ListOffsets,
    versions: 1..=10,
    needs: &[Need::topic(Operation::Describe), Need::topic(Operation::Read)],
    fields: &[
        Field::new("replica id", Shape::Fixed(4)),
        Field::new("isolation level", Shape::Fixed(1)).since(2),
        Field::new("topics", Shape::Structs(TOPIC)),
        Field::new("timeout", Shape::Fixed(4)).since(10),
    ],
};
const TOPIC: &[Field] =
    &[Field::new("name", Shape::Text), Field::new("partitions", Shape::Structs(PARTITION))];
const PARTITION: &[Field] = &[
    Field::new("partition", Shape::Fixed(4)),
    Field::new("current leader epoch", Shape::Fixed(4)).since(4),
    Field::new("timestamp", Shape::Fixed(8)),
];

/// Kafka's `DEBUGGING_REPLICA_ID`.
const DEBUGGING_REPLICA: i32 = -2;
/// The first version whose response has a leader epoch.
const WITH_EPOCH: i16 = 4;
/// How long all confirmations of one request may take together.
const CONFIRM_TIME: Duration = Duration::from_secs(5);
/// How many partitions wait for their confirmations at the same time.
const CONFIRMED_AT_ONCE: usize = 256;
/// How often a request may name a partition, since each search reads the log. Kafka allows one search. The queue over HTTP
/// asks for both ends at once.
const SEARCHES_MAX: usize = 2;

/// What a client looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    /// The high watermark, or the last stable offset.
    End,
    /// The log start. Its leader epoch takes a read of the log.
    Start { with_epoch: bool },
    /// The first offset on this broker's disk.
    LocalStart,
    /// The last offset of a tiered topic in the bucket.
    LastTiered,
    /// The record with the largest timestamp.
    Newest,
    /// The first record with this timestamp or a later one, in milliseconds.
    Time(i64),
    /// Where the log would start with this `retention.bytes`.
    Keeping(u64),
}

impl Wanted {
    fn from_tag(partition: &ListOffsetsPartition) -> Option<Self> {
        KEEP_BYTES.request_in(&partition.unknown_tagged_fields).map(Self::Keeping)
    }

    /// Reads the timestamp of a request, whose negative values have special meanings. `None` for a value that this
    /// version does not have.
    fn from_timestamp(timestamp: i64, version: i16) -> Option<Self> {
        match timestamp {
            -1 => Some(Self::End),
            -2 => Some(Self::Start { with_epoch: version >= WITH_EPOCH }),
            -3 if version >= 7 => Some(Self::Newest),
            -4 if version >= 8 => Some(Self::LocalStart),
            -5 if version >= 9 => Some(Self::LastTiered),
            time if time >= 0 => Some(Self::Time(time)),
            _ => None,
        }
    }
}

/// An offset, with the timestamp and the leader epoch of its record.
struct Found {
    offset: Offset,
    timestamp_ms: Option<i64>,
    leader_epoch: Option<LeaderEpoch>,
}

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: ListOffsetsRequest = call.decode().await?;
    let version = call.request.version;
    let isolation = Isolation::from_wire(request.isolation_level);

    let mut searches: HashMap<_, HashMap<i32, usize>> = HashMap::new();
    let mut admitted = Vec::new();
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let searches = searches.entry(&topic.name).or_default();
        let allowed = call.authorizer().topic(Operation::Describe, &topic.name);
        for partition in &topic.partitions {
            let count = searches.entry(partition.partition_index).or_default();
            *count += 1;
            // Deduplication ids and the headers of dead letters are content of records.
            let tags = &partition.unknown_tagged_fields;
            let reads = FIND_ID.is_in(tags) || FIND_LETTERS.is_in(tags);
            let allowed = if reads { call.authorizer().topic(Operation::Read, &topic.name) } else { allowed };
            let admission = match allowed {
                Ok(()) if *count > SEARCHES_MAX => Err(ResponseError::InvalidRequest),
                Ok(()) => Wanted::from_tag(partition)
                    .or(Wanted::from_timestamp(partition.timestamp, version))
                    .ok_or(ResponseError::UnsupportedVersion),
                Err(denied) => Err(error_code::of_denied(denied)),
            };
            wanted.extend(
                admission.is_ok().then_some((TopicKey::Name(&topic.name), partition.partition_index)),
            );
            admitted.push(admission);
        }
    }

    if *request.replica_id == DEBUGGING_REPLICA {
        wanted.clear();
    }
    let mut confirmed = confirm_leaders(call.backend(), &wanted).await.into_iter();

    let mut admitted = admitted.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for (partition, admission) in topic.partitions.iter().zip(&mut admitted) {
            let found = match admission {
                Ok(wanted) => match confirmed.next().unwrap_or(Ok(())) {
                    Ok(()) => find(call.context, &topic.name, partition, wanted, isolation).await,
                    Err(error) => Err(error),
                }
                .map_err(|error| error_code::of_partition(&error)),
                Err(error) => Err(error),
            };

            let mut tags =
                if found.is_ok() { extensions(&call, &topic.name, partition) } else { Tags::new() };
            // An answer may take a long read, so a request gets only one.
            if found.is_ok() && request.topics.len() == 1 && topic.partitions.len() == 1 {
                tags.extend(find_letters(call.context, &topic.name, partition).await);
            }
            partitions.push(response(partition, found, version).with_unknown_tagged_fields(tags));
        }
        topics.push(
            ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }

    call.answer(&ListOffsetsResponse::default().with_topics(topics))
}

/// Answers the tagged fields of a partition.
fn extensions(call: &Call<'_>, topic: &str, requested: &ListOffsetsPartition) -> Tags {
    let asked = &requested.unknown_tagged_fields;
    let mut tags = Tags::new();
    let found =
        (!asked.is_empty()).then(|| call.backend().partition(topic.into(), requested.partition_index));
    let Some(Ok(partition)) = found else { return tags };

    tags.extend(FIND_ID.request_in(asked).map(|id| FIND_ID.response(&partition.find_id(id))));
    if LINK_STATE.is_in(asked) {
        tags.extend(partition.link().map(|state| LINK_STATE.response(&state)));
    }
    if CUT_STATUS.is_in(asked)
        && let Some(mut status) = partition.cut_status()
    {
        if let Some(cuts) = &mut status.cuts {
            cuts.retain_groups(|group| call.authorizer().may(Operation::Describe, Resource::Group(group)));
        }
        tags.extend([CUT_STATUS.response(&status)]);
    }
    tags
}

async fn find_letters(
    context: &ServerContext,
    topic: &str,
    requested: &ListOffsetsPartition,
) -> Option<(i32, Bytes)> {
    let query = FIND_LETTERS.request_in(&requested.unknown_tagged_fields)?;
    let (id, _) = context.backend.topic_id(topic)?;
    let number = requested.partition_index;
    let partition = context.backend.partition(TopicKey::Id(id), number).ok()?;

    let found = context.letters.find((id, number), &*partition, &context.decompressing, &query).await;
    Some(FIND_LETTERS.response(&found))
}

/// Confirms that this broker still leads each partition: see [`Partitions::confirm_leader`]. The confirmations run together,
/// so many partitions take hardly longer than one. The results have the order of the partitions.
pub(super) async fn confirm_leaders(
    backend: &dyn Backend,
    partitions: &[(TopicKey<'_>, i32)],
) -> Vec<Result<(), PartitionError>> {
    let deadline = Instant::now() + CONFIRM_TIME;
    let mut results = Vec::with_capacity(partitions.len());
    for chunk in partitions.chunks(CONFIRMED_AT_ONCE) {
        let timeout = deadline.saturating_duration_since(Instant::now());
        let mut confirmations = Vec::with_capacity(chunk.len());
        for (topic, partition) in chunk {
            confirmations.push(backend.confirm_leader(*topic, *partition, timeout));
        }
        results.extend(join_all(confirmations).await);
    }
    results
}

/// How often to search. Old records may be deleted meanwhile, and no client expects an error because of that.
const ATTEMPTS: usize = 5;

/// Finds an offset of one partition. `None` if it has no such record.
async fn find(
    context: &ServerContext,
    topic: &str,
    requested: &ListOffsetsPartition,
    wanted: Wanted,
    isolation: Isolation,
) -> Result<Option<Found>, PartitionError> {
    let partition = context.backend.partition(topic.into(), requested.partition_index)?;
    // A backup also fills the bucket, but Kafka reports no tiered offset for such a topic.
    let is_tiered = || context.backend.topic_configs(topic).is_some_and(|configs| configs.set.is_tiered());
    let mut attempts = 1..=ATTEMPTS;
    loop {
        let view = *partition.watch().borrow();
        let epoch = view.serving()?;
        check_leader_epoch(epoch, requested.current_leader_epoch)?;
        if wanted == Wanted::LastTiered && !is_tiered() {
            return Ok(None);
        }

        let is_last = attempts.next() == Some(ATTEMPTS);
        let search = Search { partition: &*partition, start: view.log_start, turns: &context.decompressing };
        match look_up(search, &view, epoch, wanted, isolation).await {
            Err(PartitionError::OffsetOutOfRange { .. }) if !is_last => {}
            found => return found,
        }
    }
}

async fn look_up(
    search: Search<'_>,
    view: &PartitionView,
    epoch: LeaderEpoch,
    wanted: Wanted,
    isolation: Isolation,
) -> Result<Option<Found>, PartitionError> {
    let is_visible =
        |found: &Located| isolation == Isolation::ReadUncommitted || found.offset < view.last_stable;

    match wanted {
        Wanted::End => {
            Ok(Some(Found { offset: view.end(isolation), timestamp_ms: None, leader_epoch: Some(epoch) }))
        }
        Wanted::Start { with_epoch: false } => {
            Ok(Some(Found { offset: view.log_start, timestamp_ms: None, leader_epoch: None }))
        }
        Wanted::Start { with_epoch: true } | Wanted::LocalStart => {
            let partition = search.partition;
            let local_start = search.partition.local_start();
            let offset = if wanted == Wanted::LocalStart { local_start } else { view.log_start };
            // A consumer that only asks for the bounds must not wait for the bucket.
            let leader_epoch = match offset < local_start {
                true => partition.epoch_at(offset),
                false => first_batch(partition, offset).await?.map_or(Some(epoch), |it| it.leader_epoch()),
            };
            Ok(Some(Found { offset, timestamp_ms: None, leader_epoch }))
        }
        Wanted::LastTiered => Ok(search.partition.uploaded_end().map(|end| {
            let offset = Offset::new(end.as_i64() - 1);
            Found { offset, timestamp_ms: None, leader_epoch: search.partition.epoch_at(offset) }
        })),
        Wanted::Keeping(bytes) => {
            let offset = start_keeping(search.partition, view, bytes);
            Ok(Some(Found { offset, timestamp_ms: None, leader_epoch: None }))
        }
        Wanted::Time(time) => Ok(search.first_at_or_after(time).await?.filter(is_visible).map(Found::from)),
        Wanted::Newest => Ok(search.newest().await?.filter(is_visible).map(Found::from)),
    }
}

impl From<Located> for Found {
    fn from(Located { offset, timestamp_ms, leader_epoch }: Located) -> Self {
        Self { offset, timestamp_ms: Some(timestamp_ms), leader_epoch }
    }
}

fn response(
    requested: &ListOffsetsPartition,
    found: Result<Option<Found>, ResponseError>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let response = ListOffsetsPartitionResponse::default()
        .with_partition_index(requested.partition_index)
        .with_timestamp(-1)
        .with_offset(-1);
    match found {
        Ok(Some(found)) => {
            let epoch = found.leader_epoch.filter(|_| version >= WITH_EPOCH);
            response
                .with_offset(found.offset.as_i64())
                .with_timestamp(found.timestamp_ms.unwrap_or(-1))
                .with_leader_epoch(epoch.map_or(-1, LeaderEpoch::as_i32))
        }
        Ok(None) => response,
        Err(error) => response.with_error_code(error.code()),
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> ListOffsetsRequest {
    use kafka_protocol::messages::list_offsets_request::ListOffsetsTopic;

    use crate::wire::text;
    let partitions = vec![ListOffsetsPartition::default(); 3];
    let topic = ListOffsetsTopic::default().with_name(text("lines").into()).with_partitions(partitions);
    ListOffsetsRequest::default().with_topics(vec![topic; 2])
}
