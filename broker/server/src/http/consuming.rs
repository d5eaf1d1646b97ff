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
use broker_core::record::{Batches, Isolation, Offset, Visibility, contents};
use broker_core::service::TopicInfo;
use kafka_protocol::messages::fetch_response::PartitionData;
use manager_metadata::TopicId;
use manager_metadata::access::{Operation, Resource};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::ack;
use super::auth::Principal;
use super::error::{HttpError, json};
use super::fetch::{self, FETCH};
use super::gateway::{Failed, Gateway, PATIENCE, PAUSE, SMALL_BYTES, persist, repeatable, unavailable};
use super::message::Message;
use super::offsets::{Positions, consumer};
use super::query::Query;
use super::response::{self, Page};
use super::shares::{ClientKey, Lease};
use super::unsent_lists::Counted;
use super::watching::Watched;

/// The longest wait for messages.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// Messages in an answer, unless the client chooses another number.
const MESSAGES: usize = 100;
/// The largest number of messages in an answer.
pub(super) const MESSAGES_MAX: usize = 1000;
/// Size of the messages in an answer, in bytes, unless the first one alone is larger.
const ANSWER_BYTES: usize = 4 << 20;
/// Bytes that each leader is asked for. It returns at least one batch.
pub(super) const FETCH_BYTES: usize = 1 << 20;
/// How much of a compressed batch is decompressed.
pub(super) const PLAIN_BYTES: u64 = 16 << 20;

pub(super) async fn size(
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
    let bounds = persist(|| gateway.bounds(&name, positions.keys().copied(), isolation)).await?;
    let left = positions.iter().filter_map(|(partition, position)| {
        let bounds = bounds.get(partition)?;
        Some((bounds.end - bounds.start.max(*position)).max(0))
    });
    Ok(json(StatusCode::OK, &Size { size: left.sum() }))
}

pub(super) async fn messages(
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
    let mut reserved: Option<(usize, Lease)> = None;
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
        let lease = reserved.take().filter(|(reserved, _)| bytes <= *reserved).map(|(_, lease)| lease);
        let lease = lease.or_else(|| gateway.unsent.try_acquire(&client, bytes));
        if lease.is_some() || bytes <= SMALL_BYTES {
            let body = response::body(&page, bytes, lease)?;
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
pub(super) struct Reading<'a> {
    pub(super) client: &'a ClientKey,
    pub(super) topic: &'a TopicInfo,
    pub(super) isolation: Isolation,
    /// The largest number of messages.
    pub(super) most: usize,
}

impl Gateway {
    /// Checks the rights of a consumer: it reads the topic, and belongs to its group.
    pub(super) fn check_reader(
        &self,
        principal: &Principal,
        topic: &str,
        consumer: &str,
    ) -> Result<(), HttpError> {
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
            persist(|| self.bounds(&topic.name, acknowledged.keys().copied(), Isolation::ReadUncommitted))
                .await?;
        for (partition, offset) in &acknowledged {
            if bounds.get(partition).is_none_or(|bounds| bounds.end < *offset) {
                let message =
                    format!("invalid ack: partition {partition} has no message before {offset} yet");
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
    ) -> Result<(Vec<Message>, Option<Lease>), HttpError> {
        let Reading { client, topic, isolation, .. } = reading;
        let patience = deadline.max(Instant::now()) + PATIENCE;
        loop {
            let bounds = persist(|| self.bounds(&topic.name, positions.keys().copied(), isolation)).await?;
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
                        if !found.is_empty() || Instant::now() >= patience {
                            return Ok((found, Some(turn)));
                        }
                        continue;
                    }
                    Err(Failed::Refused(error)) => return Err(error),
                    // A leader changed, or messages were deleted.
                    Err(Failed::Again(why) | Failed::Unknown(why)) => {
                        if Instant::now() >= patience {
                            return Err(unavailable(&why));
                        }
                        sleep(PAUSE).await;
                        continue;
                    }
                }
            }
            if Instant::now() >= deadline {
                return Ok((Vec::new(), None));
            }
            let _place = self.place_to_wait(client)?;
            let watched = Watched {
                topic: (*topic.name).into(),
                topic_id: topic.id,
                isolation,
                positions: positions.clone(),
            };
            self.watches.wait(self, watched, deadline).await;
        }
    }

    /// Reads the messages of partitions that have batches. Also returns the positions behind those without messages.
    async fn read_now(
        &self,
        reading: Reading<'_>,
        unread: Positions,
    ) -> Result<(Vec<Message>, Positions, Lease), Failed> {
        let Reading { client, topic, most, .. } = reading;
        let turn = self.reading.acquire(client, 1).await;
        let mut fetched = self.fetch(reading, &unread, FETCH_BYTES, Duration::ZERO).await?;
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

    /// Fetches batches from the leaders of these partitions: about `bytes` from each leader, and at least one batch.
    pub(super) async fn fetch(
        &self,
        reading: Reading<'_>,
        positions: &Positions,
        bytes: usize,
        wait: Duration,
    ) -> Result<Vec<PartitionData>, Failed> {
        let (topic, mut found) = (&*reading.topic.name, Vec::new());
        for (leader, mut partitions) in self.leaders(topic, positions.keys().copied())? {
            // Only the first partition surely returns a batch, so each one must come first at some time.
            let first = Uuid::new_v4().as_u128() % partitions.len().max(1) as u128;
            partitions.rotate_left(first as usize);
            let request = fetch::request(topic, reading.isolation, &partitions, positions, bytes, wait);
            let response = repeatable(self.call(leader, &request, FETCH, wait + PATIENCE).await)?;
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

/// Reads the messages of a partition from an offset on, at most `most`. Also returns the offset behind the markers and aborted
/// batches that come before the first message.
fn messages_of(fetched: PartitionData, mut from: i64, most: usize) -> (VecDeque<Message>, i64) {
    let aborted = fetched.aborted_transactions.iter().flatten();
    let mut visibility = Visibility::new(aborted.map(|it| (Offset::new(it.first_offset), it.producer_id.0)));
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
