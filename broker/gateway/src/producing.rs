//! Writing messages.
//!
//! A producer with an id numbers its messages. The partition recognises a message that it has already, so such a producer
//! can repeat a request until it is answered, and its message is there once (KIP-98).

use std::sync::Arc;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::record::builder::{self, Header, NewRecord, Sequence};
use broker_core::record::partitioner::partition_of;
use manager_metadata::access::{Operation, Resource};
use serde::Serialize;

use crate::appending::{check_size, too_large};
use crate::auth::Principal;
use crate::error::{HttpError, json};
use crate::failed::retry_idempotent;
use crate::gateway::Gateway;
use crate::message::from_base64;
use crate::naming::{Naming, Stored, idempotency_key};
use crate::query::Query;
use crate::scheduling::{Scheduling, Time};

/// Who sends a message, and its number among those that the producer has sent to the partition.
#[derive(Clone, Copy)]
struct Numbered {
    producer: i64,
    sequence: i32,
}

/// What the URL says about a message.
struct Options {
    query: Query,
    numbered: Option<Numbered>,
    key: Option<Bytes>,
    headers: Vec<Header>,
    time: Option<Time>,
}

impl Options {
    fn parse(uri: &Uri) -> Result<Self, HttpError> {
        let known = [
            "partition",
            "producer",
            "sequence",
            "key",
            "key_base64",
            "header",
            "header_base64",
            "delay_ms",
            "timestamp_ms",
            "replace",
        ];
        let query = Query::parse(uri, &known)?;
        let producer = query.number("producer", 0..=i64::MAX)?;
        let numbered = match (producer, query.number("sequence", 0..=i32::MAX)?) {
            (Some(producer), Some(sequence)) => Some(Numbered { producer, sequence }),
            (None, None) => None,
            _ => {
                return Err(HttpError::invalid("use both producer and sequence, or neither"));
            }
        };
        let key = query.key()?;
        let headers = query.iter().filter(|(name, _)| matches!(*name, "header" | "header_base64"));
        let headers =
            headers.map(|(name, pair)| header(pair, name == "header_base64")).collect::<Result<_, _>>()?;
        let time =
            Time::of(query.number("timestamp_ms", 0..=i64::MAX)?, query.number("delay_ms", 0..=i64::MAX)?)?;
        Ok(Self { query, numbered, key, headers, time })
    }
}

/// Parses `NAME=VALUE`. A name alone has a null value.
fn header(pair: &[u8], is_base64: bool) -> Result<Header, HttpError> {
    let mut parts = pair.splitn(2, |byte| *byte == b'=');
    let (name, value) = (parts.next().and_then(|name| std::str::from_utf8(name).ok()), parts.next());
    // `NAME:VALUE` would silently become a long name without a value.
    let name = name.filter(|name| !name.is_empty() && (value.is_some() || !name.contains(':')));
    let name = name
        .ok_or_else(|| HttpError::invalid("invalid header: write header=NAME=VALUE, with a name in UTF-8"))?;
    let value = value.map(|value| if is_base64 { from_base64(value) } else { Ok(value.to_vec()) });
    Ok((name.to_owned(), value.transpose()?))
}

pub(crate) async fn register(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    uri: Uri,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Registered {
        producer: i64,
    }
    Query::parse(&uri, &[])?;
    gateway.check_producer(&principal)?;
    let identity = gateway.backend.allocate_producer_id().await;
    let identity = identity.map_err(|why| HttpError::new(StatusCode::SERVICE_UNAVAILABLE, why))?;
    Ok(json(StatusCode::CREATED, &Registered { producer: identity.id }))
}

pub(crate) async fn produce(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    #[derive(Serialize)]
    struct Written {
        partition: i32,
        #[serde(flatten)]
        stored: Stored,
    }
    let Options { query, numbered, key, headers, time } = Options::parse(&uri)?;
    let id = idempotency_key(request.headers())?;
    let naming = Naming::of(id, query.flag("replace")?, "the header Idempotency-Key")?;
    let id = naming.as_ref().map(|naming| &naming.id);
    if id.is_some() && numbered.is_some() {
        return Err(HttpError::invalid("use Idempotency-Key, or producer and sequence, not both"));
    }

    let authorize = || {
        gateway.check(&principal, Operation::Write, Resource::Topic(&name))?;
        naming.iter().try_for_each(|naming| gateway.check_naming(&principal, &name, naming))
    };
    authorize()?;

    let limit = gateway.backend.batch_rules(name.as_str().into()).max_bytes;
    let (value, _permit) = gateway
        .receive(&principal, request.into_body(), limit)
        .await?
        .ok_or_else(|| too_large(&name, limit))?;
    // The ACLs may have changed while the body arrived.
    authorize()?;

    let topic = gateway.topic_to_write(&principal, &name).await?;
    let count = topic.partitions.len().max(1) as i32;
    // Only the partition that has stored an id recognises it.
    let by = key.as_deref().or(id.map(|id| id.as_str().as_bytes()));
    let partition = match (query.number("partition", 0..=count - 1)?, numbered, by) {
        (Some(partition), ..) => partition,
        // Only the partition that has a message knows its sequence. A default could change when the topic grows.
        (None, Some(_), _) => {
            return Err(HttpError::invalid("a producer's sequence numbers are per partition: add partition"));
        }
        (None, None, Some(by)) => partition_of(by, count as u32),
        (None, None, None) => gateway.next_partition(&topic),
    };

    let timestamp_ms =
        time.map(|time| Scheduling::of(&*gateway.backend, &name).timestamp(time)).transpose()?;
    let mut record = NewRecord { key, headers, timestamp_ms, ..NewRecord::of(value) };
    id.iter().for_each(|id| id.add_to(&mut record));
    check_size(&record, &name, limit)?;

    let written = |stored: Stored| {
        let status = if stored.is_duplicate() { StatusCode::OK } else { StatusCode::CREATED };
        json(status, &Written { partition, stored })
    };
    if naming.is_some() {
        return gateway
            .append_one(&topic, partition, record, naming)
            .await
            .map(written)
            .map_err(explained_with_id);
    }

    let appended = match numbered {
        Some(Numbered { producer, sequence }) => {
            let batch = builder::encode(Sequence { producer, epoch: 0, first: sequence }, &[record]);
            retry_idempotent(|| gateway.append(&name, partition, batch.clone())).await
        }
        None => gateway.append_message(&topic, partition, &record).await,
    };
    Ok(written(Stored::at(appended.map_err(|error| explained(error, numbered))?)))
}

fn explained_with_id(error: HttpError) -> HttpError {
    if error.status != StatusCode::GATEWAY_TIMEOUT {
        return error;
    }
    let why = format!(
        "{}. The message may have been written: send it again with the same Idempotency-Key",
        error.message
    );
    HttpError::new(error.status, why)
}

/// Adds what to do after an unknown outcome.
fn explained(error: HttpError, numbered: Option<Numbered>) -> HttpError {
    match (error.status, numbered) {
        (StatusCode::GATEWAY_TIMEOUT, Some(_)) => HttpError::new(
            error.status,
            format!(
                "{}. The message may have been written: send it again with the same sequence",
                error.message
            ),
        ),
        (StatusCode::GATEWAY_TIMEOUT, None) => HttpError::new(
            error.status,
            format!(
                "{}. The message may have been written: check the topic before you send it again, or use a producer \
                 and a sequence",
                error.message
            ),
        ),
        (StatusCode::SERVICE_UNAVAILABLE, Some(_)) => HttpError::new(
            error.status,
            format!("{}, with the same sequence: the message is never written twice", error.message),
        ),
        _ => error,
    }
}
