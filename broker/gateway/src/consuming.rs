//! Reading messages.
//!
//! A GET returns messages from the consumer's position on, and does not move it. Its answer has an [`ack`]: the
//! position after these messages. The next GET repeats it, which commits the position. If an answer gets lost, the consumer
//! repeats its request and gets the same messages again.
//!
//! Markers of transactions and aborted records are no messages. If they come next, a GET moves the position past them itself.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use broker_client::consumer::{Fetch, visibility};
use broker_core::record::{Batches, Content, Isolation, contents};
use broker_core::service::TopicInfo;
use broker_kafka::gather;
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response::PartitionData;
use manager_metadata::TopicId;
use manager_metadata::access::{Operation, Resource};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};
use uuid::Uuid;

use crate::ack;
use crate::auth::Principal;
use crate::error::{HttpError, json};
use crate::failed::{Failed, RETRY_BACKOFF, RETRY_TIMEOUT, unavailable};
use crate::gateway::{Gateway, SMALL_BYTES};
use crate::long_polls::{Available, Awaited, Polled, WAIT};
use crate::message::Message;
use crate::offsets::{Positions, consumer};
use crate::permits::{ClientKey, Permit};
use crate::query::Query;
use crate::response::{self, Page};
use crate::unsent_lists::Counted;

/// The longest wait for messages.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// Messages in an answer, unless the client chooses another number.
const MESSAGES: usize = 100;
/// The largest number of messages in an answer.
pub(crate) const MESSAGES_MAX: usize = 1000;
/// Size of the messages in an answer, in bytes, unless the first one alone is larger.
const ANSWER_BYTES: usize = 4 << 20;
/// Bytes that each leader is asked for. It returns at least one batch.
pub(crate) const FETCH_BYTES: usize = 1 << 20;
/// How much of a compressed batch is decompressed.
pub(crate) const PLAIN_BYTES: u64 = 16 << 20;

pub(crate) async fn size(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Size {
        size: i64,
    }
    let query = Query::parse(&uri, &["consumer", "isolation"])?;
    let isolation = isolation(&query)?;
    let consumer = consumer(query.text("consumer"))?;
    gateway.check_reader(&principal, &name, consumer)?;
    let count = gateway.topic(&name).await?.partitions.len();
    let positions = gateway.positions(&name, count, consumer).await?;
    let bounds = gateway.bounds(&name, positions.keys().copied(), isolation).await?;
    let left = positions.iter().filter_map(|(partition, position)| {
        let bounds = bounds.get(partition)?;
        Some((bounds.end - bounds.start.max(*position)).max(0))
    });
    Ok(json(StatusCode::OK, &Size { size: left.sum() }))
}

pub(crate) async fn messages(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let query = Query::parse(&uri, &["consumer", "ack", "wait_ms", "partition", "max", "isolation"])?;
    let isolation = isolation(&query)?;
    let consumer = consumer(query.text("consumer"))?;
    let wait = query.number("wait_ms", 0..=LONGEST_WAIT.as_millis() as u64)?.unwrap_or(0);
    let most = query.number("max", 1..=MESSAGES_MAX)?.unwrap_or(MESSAGES);
    let deadline = Instant::now() + Duration::from_millis(wait);
    gateway.check_reader(&principal, &name, consumer)?;
    let topic = gateway.topic(&name).await?;
    let count = topic.partitions.len();
    let acknowledged = ack::parse(query.text("ack").unwrap_or_default(), topic.id)?;
    let partition = query.number("partition", 0..=count as i32 - 1)?;
    let mut positions = gateway.positions(&name, count, consumer).await?;
    gateway.acknowledge(&topic, consumer, &mut positions, acknowledged).await?;
    positions.retain(|number, _| partition.is_none_or(|partition| partition == *number));
    let client = principal.client();
    let mut reserved: Option<(usize, Permit)> = None;
    loop {
        let mut skipped = Positions::new();
        let reading = Reading { client: &client, topic: &topic, isolation, most };
        let (messages, turn) = gateway.read(reading, positions.clone(), &mut skipped, deadline).await?;
        // The rules or the topic may have changed during the wait.
        gateway.check_reader(&principal, &name, consumer)?;
        gateway.check_same(&topic)?;
        if messages.is_empty() {
            gateway.acknowledge(&topic, consumer, &mut positions, skipped).await?;
        }
        let limit = reserved.as_ref().map_or(gateway.limits.response_bytes(), |(bytes, _)| *bytes);
        let (page, bytes) = Page::within(messages, topic.id, limit)?;
        if let Some(first) = page.first().filter(|_| bytes > gateway.limits.response_bytes()) {
            return Err(too_large(topic.id, first.partition, first.content.offset.as_i64()));
        }
        let permit = reserved.take().filter(|(reserved, _)| bytes <= *reserved).map(|(_, permit)| permit);
        let permit = permit.or_else(|| gateway.unsent.try_acquire(&client, bytes));
        if permit.is_some() || bytes <= SMALL_BYTES {
            let body = response::body(&page, bytes, permit)?;
            return Ok(([(CONTENT_TYPE, "application/json")], Extension(Counted), body).into_response());
        }
        // A request that waits for memory holds none, and keeps no one from reading. It reads again afterwards.
        drop((page, turn));
        reserved = Some((bytes, gateway.unsent.acquire(&client, bytes).await));
    }
}

fn isolation(query: &Query) -> Result<Isolation, HttpError> {
    query
        .text("isolation")
        .map_or(Ok(Isolation::ReadCommitted), |text| text.parse().map_err(HttpError::invalid))
}

/// What a GET reads.
#[derive(Clone, Copy)]
pub(crate) struct Reading<'a> {
    pub(crate) client: &'a ClientKey,
    pub(crate) topic: &'a TopicInfo,
    pub(crate) isolation: Isolation,
    /// The largest number of messages.
    pub(crate) most: usize,
}

impl Gateway {
    /// Checks the rights of a consumer: it reads the topic, and belongs to its group.
    pub fn check_reader(&self, principal: &Principal, topic: &str, consumer: &str) -> Result<(), HttpError> {
        self.check(principal, Operation::Read, Resource::Topic(topic))?;
        self.check(principal, Operation::Read, Resource::Group(consumer))
    }

    /// Moves a consumer forward and commits its position. Never moves it back: a late request may repeat an old `ack`.
    async fn acknowledge(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        positions: &mut Positions,
        mut acknowledged: Positions,
    ) -> Result<(), HttpError> {
        acknowledged.retain(|partition, offset| positions.get(partition).is_none_or(|old| old < offset));
        if acknowledged.is_empty() {
            return Ok(());
        }
        let unknown = acknowledged.keys().find(|partition| !positions.contains_key(partition));
        if let Some(partition) = unknown {
            return Err(HttpError::invalid(format!("invalid ack: there is no partition {partition}")));
        }
        let bounds =
            self.bounds(&topic.name, acknowledged.keys().copied(), Isolation::ReadUncommitted).await?;
        for (partition, offset) in &acknowledged {
            if bounds.get(partition).is_none_or(|bounds| bounds.end < *offset) {
                let message =
                    format!("invalid ack: offset {offset} is beyond the end of partition {partition}");
                return Err(HttpError::invalid(message));
            }
        }
        self.commit(topic, consumer, &acknowledged).await?;
        positions.extend(acknowledged);
        Ok(())
    }

    /// Reads the messages from `positions` on. If there are none, waits for the first ones until `deadline`. While the
    /// caller keeps the permit, these messages count as being read. `skipped` gets the positions behind batches without messages.
    async fn read(
        self: &Arc<Self>,
        reading: Reading<'_>,
        mut positions: Positions,
        skipped: &mut Positions,
        deadline: Instant,
    ) -> Result<(Vec<Message>, Option<Permit>), HttpError> {
        let Reading { client, topic, isolation, .. } = reading;
        let retry_until = deadline.max(Instant::now()) + RETRY_TIMEOUT;
        loop {
            let bounds = self.bounds(&topic.name, positions.keys().copied(), isolation).await?;
            for (partition, position) in &mut positions {
                // Retention may have deleted messages that the consumer has not read.
                *position = bounds.get(partition).map_or(*position, |bounds| bounds.start.max(*position));
            }
            let mut unread = positions.clone();
            unread.retain(|partition, from| bounds.get(partition).is_some_and(|bounds| *from < bounds.end));
            if !unread.is_empty() {
                match self.read_now(reading, unread).await {
                    Ok((found, passed, turn)) => {
                        skipped.extend(&passed);
                        positions.extend(passed);
                        if !found.is_empty() || Instant::now() >= retry_until {
                            return Ok((found, Some(turn)));
                        }
                        continue;
                    }
                    Err(Failed::Refused(error)) => return Err(error),
                    // A leader changed, or messages were deleted.
                    Err(Failed::Again(why) | Failed::Unknown(why)) => {
                        if Instant::now() >= retry_until {
                            return Err(unavailable(&why));
                        }
                        sleep(RETRY_BACKOFF).await;
                        continue;
                    }
                }
            }
            if Instant::now() >= deadline {
                return Ok((Vec::new(), None));
            }
            let _permit = self.permit_to_wait(client)?;
            let _ = timeout_at(deadline, self.wait_for_messages(reading, &positions)).await;
        }
    }

    /// Ends when a partition has messages from its position on, or may have them.
    async fn wait_for_messages(self: &Arc<Self>, reading: Reading<'_>, positions: &Positions) {
        let Reading { topic, isolation, .. } = reading;
        let Ok(leaders) = self.leaders(&topic.name, positions.keys().copied()) else {
            return sleep(RETRY_BACKOFF).await;
        };
        // One byte asks for a single batch.
        let fetch = Fetch { topic: &topic.name, isolation, max_bytes: 1, partition_max_bytes: 1, wait: WAIT };
        let waits = leaders.into_iter().map(|(leader, partitions)| async move {
            let wanted: Vec<_> = partitions.iter().map(|number| (*number, positions[number])).collect();
            let awaited =
                Awaited { leader, topic: topic.id, what: Available::Record(wanted.clone(), isolation as i8) };
            let request = || fetch.request(wanted.iter().copied());
            while self.long_poll(&awaited, request, RETRY_TIMEOUT, polled).await == Polled::Nothing {}
        });
        gather::any(waits.collect::<Vec<_>>()).await;
    }

    /// Reads the messages of partitions that have batches. Also returns the positions behind those without messages.
    async fn read_now(
        &self,
        reading: Reading<'_>,
        unread: Positions,
    ) -> Result<(Vec<Message>, Positions, Permit), Failed> {
        let Reading { client, topic, most, .. } = reading;
        let turn = self.reading.acquire(client, 1).await;
        let mut fetched = self.fetch(reading, &unread, FETCH_BYTES).await?;
        fetched.retain(|partition| partition.records.as_ref().is_some_and(|run| !run.is_empty()));
        let Some(first) = fetched.first().map(|partition| partition.partition_index) else {
            return Err(Failed::Again("the messages were just deleted".to_owned()));
        };
        let unreadable = too_large(topic.id, first, unread.get(&first).copied().unwrap_or(0));
        let reading = tokio::task::spawn_blocking(move || {
            // Reading goes on if the client disconnects, so the thread itself must hold the permit.
            let (mut found, mut passed) = (Vec::new(), Positions::new());
            let mut bytes = 0;
            for fetched in fetched {
                let partition = fetched.partition_index;
                let from = unread.get(&partition).copied().unwrap_or(0);
                let (messages, next) = messages_of(fetched, from, most);
                passed.extend((next > from).then_some((partition, next)));
                bytes += messages.iter().map(Message::size).sum::<usize>();
                found.push(messages);
                // Small batches can decompress to much. The other partitions come first another time.
                if bytes >= 4 * ANSWER_BYTES {
                    break;
                }
            }
            let found = merge(found, most);
            if found.is_empty() && passed.is_empty() {
                Err(Failed::Refused(unreadable))
            } else {
                Ok((found, passed, turn))
            }
        });
        reading.await.unwrap_or_else(|failed| Err(Failed::Again(failed.to_string())))
    }

    /// The record at an offset of an uncompressed batch. `None` if it is deleted, or its leader does not respond.
    pub(crate) async fn read_one(
        &self,
        client: &ClientKey,
        topic: &TopicInfo,
        partition: i32,
        offset: i64,
    ) -> Option<Content> {
        let _turn = self.reading.acquire(client, 1).await;
        let reading = Reading { client, topic, isolation: Isolation::ReadUncommitted, most: 1 };
        // One byte asks for a single batch.
        let fetched = self.fetch(reading, &Positions::from([(partition, offset)]), 1).await.ok()?.pop()?;

        let batch = Batches::new(fetched.records?).next()?.ok()?;
        contents(&batch, 0).ok()?.map_while(Result::ok).find(|record| record.offset.as_i64() == offset)
    }

    /// Fetches batches from the leaders of these partitions: about `bytes` from each leader, and at least one batch.
    pub(crate) async fn fetch(
        &self,
        reading: Reading<'_>,
        positions: &Positions,
        bytes: usize,
    ) -> Result<Vec<PartitionData>, Failed> {
        let (topic, mut found) = (&*reading.topic.name, Vec::new());
        for (leader, mut partitions) in self.leaders(topic, positions.keys().copied())? {
            // Only the first partition surely returns a batch, so each one must come first at some time.
            let first = Uuid::new_v4().as_u128() % partitions.len().max(1) as u128;
            partitions.rotate_left(first as usize);
            let partition_max_bytes = bytes.div_ceil(partitions.len().max(1));
            let fetch = Fetch {
                topic,
                isolation: reading.isolation,
                max_bytes: bytes,
                partition_max_bytes,
                wait: Duration::ZERO,
            };
            let request = fetch.request(partitions.iter().map(|number| (*number, positions[number])));
            let response = self.call(leader, &request, RETRY_TIMEOUT).await?;
            for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
                if let Some(failed) = Failed::from_code(partition.error_code, None) {
                    return Err(failed);
                }
                found.push(partition);
            }
        }
        Ok(found)
    }
}

fn polled(response: &FetchResponse) -> Polled {
    let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
    if response.error_code != 0 || partitions().any(|partition| partition.error_code != 0) {
        Polled::Failed
    } else if partitions().flat_map(|partition| &partition.records).any(|run| !run.is_empty()) {
        Polled::Maybe
    } else {
        Polled::Nothing
    }
}

/// Reads the messages of a partition from an offset on, at most `most`. Also returns the offset behind the markers and aborted
/// batches that come before the first message.
fn messages_of(fetched: PartitionData, mut from: i64, most: usize) -> (VecDeque<Message>, i64) {
    let mut visibility = visibility(&fetched);
    let (partition, mut found, mut bytes) = (fetched.partition_index, VecDeque::new(), 0);
    for batch in Batches::new(fetched.records.unwrap_or_default()).map_while(Result::ok) {
        if !visibility.shows(&batch) || batch.end_offset().as_i64() <= from {
            if found.is_empty() {
                from = from.max(batch.end_offset().as_i64());
            }
            continue;
        }
        let records = contents(&batch, PLAIN_BYTES).into_iter().flatten().map_while(Result::ok);
        for content in records.filter(|content| content.offset.as_i64() >= from) {
            let message = Message { partition, content };
            bytes += message.size();
            found.push_back(message);
            if found.len() == most || bytes >= ANSWER_BYTES {
                return (found, from);
            }
        }
        // The rest of this batch must come before the next one.
        if found.back().is_none_or(|last| last.content.offset.plus(1) != batch.end_offset()) {
            break;
        }
    }
    (found, from)
}

/// Merges the messages of several partitions, the oldest ones first. Those of one partition keep their order.
fn merge(mut partitions: Vec<VecDeque<Message>>, most: usize) -> Vec<Message> {
    let mut merged = Vec::new();
    let mut bytes = 0;
    while merged.len() < most && (merged.is_empty() || bytes < ANSWER_BYTES) {
        let with_messages = partitions.iter_mut().filter(|messages| !messages.is_empty());
        let oldest =
            with_messages.min_by_key(|messages| messages.front().map(|next| next.content.timestamp_ms));
        let Some(message) = oldest.and_then(VecDeque::pop_front) else { break };
        bytes += message.size();
        merged.push(message);
    }
    merged
}

fn too_large(topic: TopicId, partition: i32, offset: i64) -> HttpError {
    let ack = ack::to(&[(partition, offset + 1)].into(), topic);
    let message = format!(
        "message {offset} of partition {partition} is too large for HTTP: read it with a Kafka client, or skip it with \
         ack={ack}"
    );
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It did not name its topic, so it skipped messages of a later topic with the same name.
    #[test]
    fn the_ack_that_skips_a_large_message_counts_only_in_its_topic() {
        let [topic, later] = [1, 2].map(|id: u128| TopicId::new(Uuid::from_u128(id << 96)));
        let error = too_large(topic, 0, 2);
        let (_, ack) = error.message.split_once("ack=").expect("an ack");
        assert_eq!(ack::parse(ack, topic), Ok([(0, 3)].into()));
        assert_eq!(ack::parse(ack, later), Ok(Positions::new()));
    }
}
