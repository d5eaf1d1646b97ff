//! The requests with which records travel, each for many partitions.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_client::consumer::visibility;
use broker_client::{Client, Error, ErrorKind, TopicPartition, text, with_replication_time};
use broker_core::link::{EpochEnd, Fetched};
use broker_core::record::{CHUNK_BYTES, Isolation, LeaderEpoch, Offset, now_ms};
use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{BrokerId, FetchRequest, OffsetForLeaderEpochRequest, ProduceRequest};
use uuid::Uuid;

use crate::pacer::Pacer;

/// How long a small step may take to commit.
const PRODUCE_TIMEOUT_MS: i32 = 5_000;

/// A topic that is copied.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LinkedTopic {
    pub(crate) name: String,
    pub(crate) source_id: Uuid,
    pub(crate) id: Uuid,
    /// How many partitions the copy has.
    pub(crate) partitions: i32,
    /// That of the source, if the topic is compacted.
    pub(crate) delete_retention_ms: Option<u64>,
    /// Whether even the first copied transactions wait for a cut.
    pub(crate) begins_with_cut: bool,
}

impl LinkedTopic {
    /// For requests that go to a single cluster, in which the topic has this id.
    pub(crate) fn by_id(name: &str, id: Uuid, partitions: i32) -> Self {
        Self {
            name: name.to_owned(),
            source_id: id,
            id,
            partitions,
            delete_retention_ms: None,
            begins_with_cut: false,
        }
    }
}

/// One of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) topic: Arc<LinkedTopic>,
    pub(crate) number: i32,
    /// Its leader epoch at the source. A leader with another one refuses our requests.
    pub(crate) leader_epoch: i32,
}

impl Partition {
    pub(crate) fn key(&self) -> TopicPartition {
        (self.topic.name.clone(), self.number)
    }

    /// Its leader, as far as the client knows.
    pub(crate) fn leader_in(&self, client: &Client) -> Option<BrokerId> {
        *client.leaders(&self.topic.name)?.get(usize::try_from(self.number).ok()?)?
    }
}

/// How much a Fetch asks for, and how long the broker waits for new records.
#[derive(Clone, Copy)]
pub(crate) struct FetchLimits {
    pub(crate) max_bytes: usize,
    pub(crate) wait: Duration,
    /// A copy has no aborted records, and may be read beyond its last stable offset.
    pub(crate) isolation: Isolation,
}

/// The answer for each partition, in the order of the request.
pub(crate) type Answers<T> = Vec<Result<T, Error>>;

/// Gives the failure of a request to each of its partitions.
pub(crate) fn each<T>(answers: Result<Answers<T>, Error>, count: usize) -> Answers<T> {
    answers.unwrap_or_else(|error| (0..count).map(|_| Err(error.clone())).collect())
}

/// Whether a response lacks the partition. Kafka answers a Fetch that exceeds the quota without any partition (KIP-219).
pub(crate) fn is_omitted(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Omitted { .. })
}

pub(crate) fn is_out_of_range(error: &Error) -> bool {
    error.code() == Some(ResponseError::OffsetOutOfRange)
}

/// Whether a copy has refused a step or a command, because another link was faster or the topic is being promoted.
pub(crate) fn is_late(error: &Error) -> bool {
    matches!(error.code(), Some(ResponseError::OffsetOutOfRange | ResponseError::PolicyViolation))
}

/// Puts the answers of a response, each with its error code, in the order of these keys.
fn in_order<T, K: Eq + std::hash::Hash>(
    keys: impl Iterator<Item = K>,
    mut found: HashMap<K, (i16, T)>,
) -> Answers<T> {
    let answer = |key| {
        let (code, answer) =
            found.remove(&key).ok_or_else(|| ErrorKind::Omitted { name: "the partition".to_owned() })?;
        Error::check(code, None).map(|()| answer)
    };
    keys.map(answer).collect()
}

/// Where a leader epoch ends in each partition. `None` if the leader does not know it.
pub(crate) async fn epoch_ends(
    source: &Client,
    leader: BrokerId,
    wanted: &[(&Partition, LeaderEpoch)],
) -> Result<Answers<Option<EpochEnd>>, Error> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (partition, epoch) in wanted {
        let wanted = OffsetForLeaderPartition::default()
            .with_partition(partition.number)
            .with_current_leader_epoch(partition.leader_epoch)
            .with_leader_epoch(epoch.as_i32());
        topics.entry(&partition.topic.name).or_default().push(wanted);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetForLeaderTopic::default().with_topic(text(name).into()).with_partitions(partitions)
    });
    let request =
        OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
    let (response, mut found) = (source.call(leader, &request).await?, HashMap::new());
    for topic in &response.topics {
        for it in &topic.partitions {
            let epoch = LeaderEpoch::from_wire(it.leader_epoch).filter(|_| it.end_offset >= 0);
            let end = epoch.map(|epoch| EpochEnd { epoch, end: Offset::new(it.end_offset) });
            found.insert((topic.topic.as_str(), it.partition), (it.error_code, end));
        }
    }
    Ok(in_order(wanted.iter().map(|(it, _)| (it.topic.name.as_str(), it.number)), found))
}

/// Reads each partition from an offset on. Only the first one with records can return a batch above the limits (KIP-74).
pub(crate) async fn fetch(
    client: &Client,
    pacer: &Pacer,
    leader: BrokerId,
    wanted: &[(&Partition, Offset)],
    limits: FetchLimits,
) -> Result<Answers<Fetched>, Error> {
    let max_bytes = pacer.admit(leader, limits.max_bytes).await;
    let topics = wanted.chunk_by(|one, next| one.0.topic.name == next.0.topic.name).map(|of_topic| {
        let partitions = of_topic.iter().map(|(partition, from)| {
            FetchPartition::default()
                .with_partition(partition.number)
                .with_current_leader_epoch(partition.leader_epoch)
                .with_fetch_offset(from.as_i64())
                .with_partition_max_bytes(CHUNK_BYTES as i32)
        });
        let topic = &of_topic[0].0.topic;
        FetchTopic::default()
            .with_topic(text(&topic.name).into())
            .with_topic_id(topic.source_id)
            .with_partitions(partitions.collect())
    });
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(limits.wait.as_millis() as i32)
        .with_min_bytes(1)
        .with_max_bytes(i32::try_from(max_bytes).unwrap_or(i32::MAX))
        .with_isolation_level(limits.isolation as i8)
        .with_session_epoch(-1)
        .with_topics(topics.collect());
    let asked_ms = now_ms();
    let response = client.call(leader, &request).await?;

    let received = response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|it| &it.records);
    pacer.record(leader, max_bytes, received.map(Bytes::len).sum(), response.throttle_time_ms);
    Error::check(response.error_code, None)?;

    // A response has either the names or the ids.
    let has_ids = response.responses.iter().any(|topic| !topic.topic_id.is_nil());
    let mut found = HashMap::new();
    for topic in &response.responses {
        for it in &topic.partitions {
            let is_committed = limits.isolation == Isolation::ReadCommitted;
            let fetched = Fetched {
                batches: it.records.clone().unwrap_or_default(),
                visibility: visibility(it),
                log_start: Offset::new(it.log_start_offset),
                last_stable: Offset::new(if is_committed {
                    it.last_stable_offset
                } else {
                    it.high_watermark
                }),
                high_watermark: Offset::new(it.high_watermark),
                asked_ms,
            };
            found
                .insert((topic.topic.as_str(), topic.topic_id, it.partition_index), (it.error_code, fetched));
        }
    }
    let keys = wanted.iter().map(|(Partition { topic, number, .. }, _)| match has_ids {
        true => ("", topic.source_id, *number),
        false => (topic.name.as_str(), Uuid::nil(), *number),
    });
    Ok(in_order(keys, found))
}

/// Sends a step to the leader of each copy, and waits until they are committed.
pub(crate) async fn produce(destination: &Client, steps: Vec<(&Partition, Bytes)>) -> Answers<()> {
    let mut by_leader: BTreeMap<BrokerId, BTreeMap<Uuid, Vec<_>>> = BTreeMap::new();
    let (mut asked, mut found) = (Vec::new(), HashMap::new());
    for (partition @ Partition { topic, number, .. }, step) in steps {
        let leader = partition.leader_in(destination);
        asked.push((leader, (topic.id, *number)));
        if let Some(leader) = leader {
            let data = PartitionProduceData::default().with_index(*number).with_records(Some(step));
            by_leader.entry(leader).or_default().entry(topic.id).or_default().push(data);
        }
    }
    let sending = by_leader.into_iter().map(|(leader, topics)| async move {
        let topics = topics.into_iter().map(|(id, partitions)| {
            TopicProduceData::default().with_topic_id(id).with_partition_data(partitions)
        });
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(PRODUCE_TIMEOUT_MS)
            .with_topic_data(topics.collect());
        (leader, destination.call(leader, &with_replication_time(request)).await)
    });
    let mut failures = BTreeMap::new();
    for (leader, response) in join_all(sending).await {
        failures.extend(response.as_ref().err().map(|error| (Some(leader), error.clone())));
        for topic in response.into_iter().flat_map(|response| response.responses) {
            for it in topic.partition_responses {
                found.insert(
                    (topic.topic_id, it.index),
                    Error::check(it.error_code, it.error_message.as_deref()),
                );
            }
        }
    }
    let failure =
        |leader| failures.get(&leader).cloned().unwrap_or_else(|| ResponseError::LeaderNotAvailable.into());
    asked
        .into_iter()
        .map(|(leader, key)| found.remove(&key).unwrap_or_else(|| Err(failure(leader))))
        .collect()
}
