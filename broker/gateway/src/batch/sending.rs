//! Appends the messages of one request to their partitions, in the order of the request within each partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use broker_core::record::builder::{self, NewRecord};
use broker_core::record::rejection_reason;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::appending::UNNUMBERED;
use crate::error::HttpError;
use crate::failed::{retry, unavailable};
use crate::gateway::Gateway;

const PARTITIONS_AT_ONCE: usize = 32;
/// No record batch is started after this time. The last one can take 30 s, and the connection closes after 60 s.
const START_WITHIN: Duration = Duration::from_secs(20);

/// What has happened to one message.
pub(super) struct Outcome {
    pub(super) partition: i32,
    pub(super) offset: Result<i64, HttpError>,
}

/// A record batch, with the index in the request of each of its messages.
struct Encoded {
    indexes: Vec<usize>,
    bytes: Bytes,
}

/// Sends the messages of each partition. Returns the outcomes in the order of the messages' indexes.
pub(super) async fn send(
    gateway: &Arc<Gateway>,
    topic: &str,
    placed: BTreeMap<i32, Vec<(usize, NewRecord)>>,
) -> Vec<Outcome> {
    let room = gateway.batch_room(topic);
    let deadline = Instant::now() + START_WITHIN;

    let mut sends = Vec::new();
    for (partition, messages) in placed {
        sends.push(send_in_order(gateway, topic, partition, encode(messages, room), deadline));
    }
    let sent: Vec<_> = stream::iter(sends).buffer_unordered(PARTITIONS_AT_ONCE).collect().await;

    sent.into_iter().flatten().collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Packs messages into record batches of at most `room` bytes. A larger message gets a batch of its own.
fn encode(messages: Vec<(usize, NewRecord)>, room: usize) -> Vec<Encoded> {
    let mut messages = messages.into_iter().peekable();
    let mut batches = Vec::new();

    while let Some(first) = messages.next() {
        let mut size = first.1.size();
        let mut batch = vec![first];
        while let Some(next) = messages.next_if(|(_, record)| size + record.size() <= room) {
            size += next.1.size();
            batch.push(next);
        }

        let (indexes, records): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
        batches.push(Encoded { indexes, bytes: builder::encode(UNNUMBERED, &records) });
    }
    batches
}

/// Stops at the first failure, so that a client can send the remaining messages again without changing their order.
async fn send_in_order(
    gateway: &Gateway,
    topic: &str,
    partition: i32,
    batches: Vec<Encoded>,
    deadline: Instant,
) -> Vec<(usize, Outcome)> {
    let mut outcomes = Vec::new();
    let mut has_failed = false;

    for Encoded { indexes, bytes } in batches {
        let first_offset = if has_failed {
            let why = "the message was not sent, because an earlier message for its partition failed";
            Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))
        } else if Instant::now() >= deadline {
            Err(unavailable(
                "the message was not sent, because earlier messages of the request took too long",
            ))
        } else {
            retry(|| gateway.append(topic, partition, bytes.clone())).await.map_err(without_position)
        };
        has_failed = first_offset.is_err();

        for (delta, index) in (0..).zip(indexes) {
            let offset = first_offset.clone().map(|first| first + delta);
            outcomes.push((index, Outcome { partition, offset }));
        }
    }
    outcomes
}

/// The leader counts the records of one record batch, which a client would mistake for an index in its request.
fn without_position(error: HttpError) -> HttpError {
    match rejection_reason(&error.message) {
        Some(why) => HttpError::new(error.status, format!("a message for this partition is invalid: {why}")),
        None => error,
    }
}
