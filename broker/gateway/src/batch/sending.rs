//! Appends the messages of one request to their partitions, in the order of the request within each partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use broker_core::record::builder::{self, NewRecord};
use broker_core::record::named::NAMED_RECORDS_MAX;
use broker_core::record::rejection_reason;
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use crate::appending::UNNUMBERED;
use crate::error::HttpError;
use crate::failed::{retry, unavailable};
use crate::gateway::Gateway;
use crate::naming::{Naming, Stored};

const PARTITIONS_AT_ONCE: usize = 32;
/// No record batch is started after this time. The last one can take 30 s, and the connection closes after 60 s.
const START_WITHIN: Duration = Duration::from_secs(20);

/// What has happened to one message.
pub(super) struct Outcome {
    pub(super) partition: i32,
    pub(super) stored: Result<Stored, HttpError>,
}

/// A message with its index in the request.
pub(super) struct Placed {
    pub(super) index: usize,
    pub(super) record: NewRecord,
    pub(super) naming: Option<Naming>,
}

/// The messages of one record batch. Either all have ids, which differ, or none has. The same goes for
/// `replace`.
#[derive(Default)]
struct Packed {
    indexes: Vec<usize>,
    records: Vec<NewRecord>,
    namings: Vec<Naming>,
    size: usize,
}

impl Packed {
    fn has_room(&self, message: &Placed, room: usize) -> bool {
        let is_alike = match &message.naming {
            Some(new) => {
                let can_share = |known: &Naming| known.id != new.id && known.replaces == new.replaces;
                (1..NAMED_RECORDS_MAX).contains(&self.namings.len()) && self.namings.iter().all(can_share)
            }
            None => self.namings.is_empty(),
        };
        is_alike && self.size + message.record.size() <= room
    }

    fn add(&mut self, Placed { index, record, naming }: Placed) {
        self.size += record.size();
        self.indexes.push(index);
        self.records.push(record);
        self.namings.extend(naming);
    }

    /// Removes the later half of several replacements.
    fn split_replacements(&mut self) -> Option<Self> {
        let half = self.namings.len() / 2;
        (half > 0 && self.namings[0].replaces).then(|| Self {
            indexes: self.indexes.split_off(half),
            records: self.records.split_off(half),
            namings: self.namings.split_off(half),
            size: 0,
        })
    }

    async fn append(
        &self,
        gateway: &Gateway,
        topic: &str,
        partition: i32,
    ) -> Result<Vec<Result<Stored, HttpError>>, HttpError> {
        if !self.namings.is_empty() {
            return gateway.append_named(topic, partition, &self.namings, &self.records).await;
        }

        let bytes = builder::encode(UNNUMBERED, &self.records);
        let first = retry(|| gateway.append(topic, partition, bytes.clone())).await?;
        Ok((first..).take(self.records.len()).map(|offset| Ok(Stored::at(offset))).collect())
    }
}

/// Sends the messages of each partition. Returns the outcomes in the order of the messages' indexes.
pub(super) async fn send(
    gateway: &Arc<Gateway>,
    topic: &str,
    placed: BTreeMap<i32, Vec<Placed>>,
) -> Vec<Outcome> {
    let room = gateway.batch_room(topic);
    let deadline = Instant::now() + START_WITHIN;

    let mut sends = Vec::new();
    for (partition, messages) in placed {
        sends.push(send_in_order(gateway, topic, partition, pack(messages, room), deadline));
    }
    let mut sent: Vec<(usize, Outcome)> =
        stream::iter(sends).buffer_unordered(PARTITIONS_AT_ONCE).concat().await;

    sent.sort_unstable_by_key(|(index, _)| *index);
    sent.into_iter().map(|(_, outcome)| outcome).collect()
}

/// Packs messages into record batches of at most `room` bytes. A larger message gets a batch of its own.
fn pack(messages: Vec<Placed>, room: usize) -> Vec<Packed> {
    let mut messages = messages.into_iter().peekable();
    let mut batches = Vec::new();

    while let Some(first) = messages.next() {
        // Usually all messages fit into the first batch.
        let count = if batches.is_empty() { messages.len() + 1 } else { 0 };
        let mut batch = Packed {
            indexes: Vec::with_capacity(count),
            records: Vec::with_capacity(count),
            ..Packed::default()
        };
        batch.add(first);
        while let Some(next) = messages.next_if(|next| batch.has_room(next, room)) {
            batch.add(next);
        }
        batches.push(batch);
    }
    batches
}

/// Stops at the first failure, so that a client can send the remaining messages again without changing their order.
async fn send_in_order(
    gateway: &Gateway,
    topic: &str,
    partition: i32,
    mut batches: Vec<Packed>,
    deadline: Instant,
) -> Vec<(usize, Outcome)> {
    let mut outcomes = Vec::with_capacity(batches.iter().map(|batch| batch.indexes.len()).sum());
    let mut has_failed = false;

    batches.reverse();
    while let Some(mut batch) = batches.pop() {
        let stored = if has_failed {
            let why = "the message was not sent, because an earlier message for its partition failed";
            Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))
        } else if Instant::now() >= deadline {
            Err(unavailable(
                "the message was not sent, because earlier messages of the request took too long",
            ))
        } else {
            batch.append(gateway, topic, partition).await.map_err(without_position)
        };

        // A leader refuses all replacements of a batch because of one running job, and below feature level 15.
        if stored.as_ref().is_err_and(|error| error.status.is_client_error())
            && let Some(later) = batch.split_replacements()
        {
            batches.extend([later, batch]);
            continue;
        }
        has_failed = !stored.as_ref().is_ok_and(|all| all.iter().all(Result::is_ok));

        for (position, index) in batch.indexes.into_iter().enumerate() {
            let stored = stored.as_ref().map_err(Clone::clone).and_then(|all| all[position].clone());
            outcomes.push((index, Outcome { partition, stored }));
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
