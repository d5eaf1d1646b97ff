//! Where a consumer is in a topic, and where the topic's partitions begin and end.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use broker_core::record::Isolation;
use broker_core::service::TopicInfo;
use broker_core::service::group::{GroupError, GroupName, NAME_BYTES_MAX};
use broker_kafka::gather;
use kafka_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequest;
use kafka_protocol::protocol::StrBytes;
use raft_core::NodeId;

use super::error::HttpError;
use super::gateway::{Failed, Gateway, persist, persist_change, repeatable, unavailable};
use crate::group_view::Place;
pub(super) use crate::group_view::lag::Bounds;
use crate::shorter_retention;

/// How long a broker may take to look up or commit offsets.
pub(super) const WITHIN: Duration = Duration::from_secs(5);
const OFFSET_FETCH: i16 = 5;
const OFFSET_COMMIT: i16 = 7;
/// The last version without leader epochs, for which a leader would read its log.
const LIST_OFFSETS: i16 = 3;
/// The replica id with which a leader answers ListOffsets without asking its followers.
const UNCONFIRMED: i32 = -2;
/// How long a description waits for a leader. It is most needed when one does not answer.
pub(super) const GLANCE: Duration = Duration::from_millis(1500);
/// How many brokers a description asks at the same time.
pub(super) const BROKERS_AT_ONCE: usize = 16;
/// The special timestamps of ListOffsets.
pub(super) const START: i64 = -2;
pub(super) const END: i64 = -1;

/// An offset for each partition: that of the next message to read.
pub(super) type Positions = BTreeMap<i32, i64>;

/// A place in each partition, as people write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seek {
    Earliest,
    Latest,
    Offset(i64),
    BeforeEnd(i64),
    Time(i64),
}

impl Seek {
    pub(super) fn parse(text: &str) -> Result<Self, HttpError> {
        Ok(match (text.trim().to_ascii_lowercase().as_str(), text.trim().parse::<i64>()) {
            ("earliest", _) => Self::Earliest,
            ("latest", _) => Self::Latest,
            (_, Ok(offset @ 0..)) => Self::Offset(offset),
            (_, Ok(count)) => Self::BeforeEnd(count.saturating_neg()),
            (_, Err(_)) => Self::Time(flotilla_ops::input::time::parse(text).map_err(|_| {
                HttpError::invalid(
                    "use earliest, latest, an offset, -N, or a time such as 2026-03-01T14:30Z, 5min or 6mo",
                )
            })?),
        })
    }
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The same values for the partitions of a single topic.
fn by_number<T>(places: BTreeMap<Place, T>) -> BTreeMap<i32, T> {
    places.into_iter().map(|((_, number), value)| (number, value)).collect()
}

/// Checks the name of a consumer.
pub(super) fn consumer(name: Option<&str>) -> Result<&str, HttpError> {
    match name {
        Some(name) if (1..=NAME_BYTES_MAX).contains(&name.len()) => Ok(name),
        Some(_) => Err(HttpError::invalid(format!("a consumer's name has 1 to {NAME_BYTES_MAX} bytes"))),
        None => Err(HttpError::invalid("add ?consumer=NAME: POST /consumers registers one")),
    }
}

impl Gateway {
    /// The positions of a consumer in partitions 0 to `count - 1`. Partitions that it has not read yet are at 0.
    ///
    /// # Errors
    /// Status 404 if the consumer has no position in any of them.
    pub(super) async fn positions(
        &self,
        topic: &str,
        count: usize,
        consumer: &str,
    ) -> Result<Positions, HttpError> {
        let committed = persist(|| self.committed(topic, consumer)).await?;
        if committed.is_empty() {
            let message = format!(
                "consumer '{consumer}' is not registered for topic '{topic}': register it with POST /consumers"
            );
            return Err(HttpError::new(StatusCode::NOT_FOUND, message));
        }
        let position = |partition| (partition, committed.get(&partition).copied().unwrap_or(0));
        Ok((0..count as i32).map(position).collect())
    }

    /// The committed offsets of a consumer, without the partitions that have none. A negative offset is no position, but
    /// shows that the consumer is registered, so it counts as 0.
    pub(super) async fn committed(&self, topic: &str, consumer: &str) -> Result<Positions, Failed> {
        // For named partitions, the response would not tell a committed -1 from no offset.
        let request = OffsetFetchRequest::default().with_group_id(text(consumer).into()).with_topics(None);
        let coordinator = self.coordinator(consumer).await?;
        let response = repeatable(self.call(coordinator, &request, OFFSET_FETCH, WITHIN).await)?;
        let topics = response.topics.into_iter().filter(|found| found.name.as_str() == topic);
        let partitions = topics.flat_map(|topic| topic.partitions);
        let mut committed = Positions::new();
        if let Some(failed) = Failed::from_code(response.error_code, None) {
            return Err(failed);
        }
        for partition in partitions {
            if let Some(failed) = Failed::from_code(partition.error_code, None) {
                return Err(failed);
            }
            committed.insert(partition.partition_index, partition.committed_offset.max(0));
        }
        Ok(committed)
    }

    /// Commits the positions of a consumer. Returns when a majority has them on disk.
    pub(super) async fn commit(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        positions: &Positions,
    ) -> Result<(), HttpError> {
        let partitions = positions.iter().map(|(partition, offset)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
                .with_committed_leader_epoch(-1)
        });
        let offsets = OffsetCommitRequestTopic::default()
            .with_name(text(&topic.name).into())
            .with_partitions(partitions.collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(text(consumer).into())
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![offsets]);
        persist_change(|| async {
            let coordinator = self.coordinator(consumer).await?;
            self.check_same(topic).map_err(Failed::Refused)?;
            let response = self.call(coordinator, &request, OFFSET_COMMIT, WITHIN).await?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let failed = partitions.filter_map(|partition| Failed::from_code(partition.error_code, None));
            failed.take(1).next().map_or(Ok(()), Err)
        })
        .await
    }

    /// Positions belong to one topic, but requests name it only by its name.
    ///
    /// # Errors
    /// Status 503 if it was deleted, and perhaps created again.
    pub(super) fn check_same(&self, topic: &TopicInfo) -> Result<(), HttpError> {
        match self.backend.topic_id(&topic.name) {
            Some((id, _)) if id == topic.id => Ok(()),
            _ => Err(unavailable(&format!("topic '{}' was deleted meanwhile", topic.name))),
        }
    }

    pub(super) async fn coordinator(&self, consumer: &str) -> Result<NodeId, Failed> {
        let found = self.backend.coordinator(GroupName::new(consumer)).await;
        found.map_err(|why: GroupError| Failed::Again(why.to_string()))
    }

    /// The offset that ListOffsets finds for `timestamp`. See [`Gateway::look_up`].
    pub(super) async fn offsets_at(
        &self,
        asked: &[(&TopicInfo, Vec<i32>)],
        timestamp: i64,
        isolation: Isolation,
    ) -> BTreeMap<Place, i64> {
        self.look_up(asked, &ListOffsetsPartition::default().with_timestamp(timestamp), isolation).await
    }

    /// The offset that ListOffsets finds for `wanted`, in those of the partitions whose leaders answer in time. Each
    /// leader gets one request, and answers it even if it does not know yet that it is deposed.
    pub(super) async fn look_up(
        &self,
        asked: &[(&TopicInfo, Vec<i32>)],
        wanted: &ListOffsetsPartition,
        isolation: Isolation,
    ) -> BTreeMap<Place, i64> {
        let version =
            if wanted.unknown_tagged_fields.is_empty() { LIST_OFFSETS } else { shorter_retention::VERSION };
        let mut leaders: BTreeMap<NodeId, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
        for (topic, numbers) in asked {
            for &number in numbers {
                let Some((leader, _)) = topic.partitions.get(number as usize).and_then(|it| it.leader) else {
                    continue;
                };
                let partition = wanted.clone().with_partition_index(number);
                leaders.entry(leader).or_default().entry(&topic.name).or_default().push(partition);
            }
        }
        let request = |(leader, topics): (NodeId, BTreeMap<&str, _>)| {
            let topic = |(name, partitions)| {
                ListOffsetsTopic::default().with_name(text(name).into()).with_partitions(partitions)
            };
            let request = ListOffsetsRequest::default()
                .with_replica_id(UNCONFIRMED.into())
                .with_isolation_level(isolation as i8)
                .with_topics(topics.into_iter().map(topic).collect());
            (leader, request)
        };
        let requests: Vec<(NodeId, ListOffsetsRequest)> = leaders.into_iter().map(request).collect();
        let responses = gather::each(&requests, BROKERS_AT_ONCE, |(leader, request)| async move {
            self.call(*leader, request, version, GLANCE).await.ok()
        });
        let mut found = BTreeMap::new();
        for topic in responses.await.into_iter().flatten().flat_map(|response| response.topics) {
            let known = topic.partitions.iter().filter(|it| it.error_code == 0);
            found.extend(known.map(|it| ((topic.name.to_string(), it.partition_index), it.offset)));
        }
        found
    }

    /// The bounds of the partitions of many topics, without those whose leaders do not answer in time.
    pub(super) async fn known_bounds_of_all(
        &self,
        asked: &[(&TopicInfo, Vec<i32>)],
        isolation: Isolation,
    ) -> BTreeMap<Place, Bounds> {
        let at = |timestamp| self.offsets_at(asked, timestamp, isolation);
        let (starts, ends) = tokio::join!(at(START), at(END));
        let bounds = |(place, end): (Place, i64)| {
            let start = end.min(*starts.get(&place)?);
            Some((place, Bounds { start, end }))
        };
        ends.into_iter().filter_map(bounds).collect()
    }

    /// Like [`Gateway::bounds`], but only for display: it leaves out the partitions whose leaders do not answer in time.
    pub(super) async fn known_bounds(
        &self,
        topic: &TopicInfo,
        partitions: &[i32],
        isolation: Isolation,
    ) -> BTreeMap<i32, Bounds> {
        by_number(self.known_bounds_of_all(&[(topic, partitions.to_vec())], isolation).await)
    }

    /// The offset of `seek` in each partition of `bounds`, or its nearest one.
    ///
    /// # Errors
    /// Status 503 if a leader does not look up a time.
    pub(super) async fn seek(
        &self,
        topic: &TopicInfo,
        bounds: &BTreeMap<i32, Bounds>,
        seek: Seek,
    ) -> Result<Positions, HttpError> {
        let times = match seek {
            Seek::Time(time) => {
                let asked = [(topic, bounds.keys().copied().collect())];
                by_number(self.offsets_at(&asked, time, Isolation::ReadUncommitted).await)
            }
            _ => Positions::new(),
        };
        let position = |(number, Bounds { start, end }): (&i32, &Bounds)| {
            let offset = match (seek, times.get(number)) {
                (Seek::Earliest, _) => *start,
                (Seek::Latest, _) | (Seek::Time(_), Some(..0)) => *end,
                (Seek::Offset(offset), _) | (Seek::Time(_), Some(&offset)) => offset,
                (Seek::BeforeEnd(count), _) => end.saturating_sub(count),
                (Seek::Time(_), None) => {
                    return Err(unavailable(&format!("the leader of partition {number} does not answer")));
                }
            };
            Ok((*number, offset.min(*end).max(*start)))
        };
        bounds.iter().map(position).collect()
    }

    /// Where the given partitions begin and end.
    pub(super) async fn bounds(
        &self,
        topic: &str,
        partitions: impl IntoIterator<Item = i32>,
        isolation: Isolation,
    ) -> Result<BTreeMap<i32, Bounds>, Failed> {
        let mut found = BTreeMap::new();
        for (leader, partitions) in self.leaders(topic, partitions)? {
            let at = |timestamp| {
                let partitions = partitions.iter().map(|partition| {
                    ListOffsetsPartition::default().with_partition_index(*partition).with_timestamp(timestamp)
                });
                let topic = ListOffsetsTopic::default().with_name(text(topic).into());
                topic.with_partitions(partitions.collect())
            };
            let request = ListOffsetsRequest::default()
                .with_replica_id((-1).into())
                .with_isolation_level(isolation as i8)
                .with_topics(vec![at(START), at(END)]);
            let response = repeatable(self.call(leader, &request, LIST_OFFSETS, WITHIN).await)?;
            for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
                if let Some(failed) = Failed::from_code(partition.error_code, None) {
                    return Err(failed);
                }
                // The starts come first.
                let Bounds { end, .. } = found
                    .entry(partition.partition_index)
                    .or_insert(Bounds { start: partition.offset, end: partition.offset });
                *end = partition.offset;
            }
        }
        Ok(found)
    }
}
