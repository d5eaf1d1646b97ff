//! Appends messages that have an id. A partition stores each id once within the topic's window, so every attempt is
//! safe.

use axum::http::{HeaderMap, StatusCode};
use broker_core::record::builder::NewRecord;
use broker_core::record::named::{self, DeduplicationId, Repeat, Repeats};
use broker_core::service::PartitionError;
use manager_metadata::FeatureLevel;

use crate::error::HttpError;
use crate::failed::{Failed, RETRY};
use crate::gateway::Gateway;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Where a message is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) offset: i64,
    /// Whether an earlier send has stored it. `None` for a message without an id.
    pub(crate) is_duplicate: Option<bool>,
}

impl Stored {
    /// A message without an id.
    pub(crate) fn at(offset: i64) -> Self {
        Self { offset, is_duplicate: None }
    }
}

/// The id in a request's `Idempotency-Key`. The IETF's draft puts the id in quotes, and most clients do not.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<Option<DeduplicationId>, HttpError> {
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(HttpError::invalid("the header Idempotency-Key appears twice: send it only once"));
    }

    let id = value.as_bytes();
    let id = id.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(id);
    DeduplicationId::new(id)
        .map(Some)
        .map_err(|why| HttpError::invalid(format!("invalid Idempotency-Key: {why}")))
}

impl Gateway {
    /// Fails while some replicas would not remember ids.
    pub(crate) fn check_deduplication(&self) -> Result<(), HttpError> {
        if self.backend.feature_level() >= FeatureLevel::ORDERED_JOBS {
            return Ok(());
        }
        Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, PartitionError::NoDeduplication))
    }

    /// Appends those of the records whose ids are new, in one batch. `ids` are the records' ids, which all differ.
    pub(crate) async fn append_named(
        &self,
        topic: &str,
        partition: i32,
        ids: &[DeduplicationId],
        records: &[NewRecord],
    ) -> Result<Vec<Stored>, HttpError> {
        let mut stored = vec![None; records.len()];

        // A refusal lists the repeated ids, so each round has fewer records.
        loop {
            let unsent: Vec<_> = (0..records.len()).filter(|index| stored[*index].is_none()).collect();
            if unsent.is_empty() {
                return Ok(stored.into_iter().flatten().collect());
            }

            let batch =
                named::encode(&unsent.iter().map(|index| records[*index].clone()).collect::<Vec<_>>());
            let append = || async { checked(self.append(topic, partition, batch.clone()).await) };
            match RETRY.run_idempotent(append).await? {
                Ok(first) => {
                    for (offset, index) in (first..).zip(unsent) {
                        stored[index] = Some(Stored { offset, is_duplicate: Some(false) });
                    }
                }
                Err(Repeats(repeats)) => {
                    for Repeat { position, offset, is_same, .. } in repeats {
                        let index = *unsent.get(position).ok_or_else(|| {
                            HttpError::new(StatusCode::BAD_GATEWAY, "the leader's response is invalid")
                        })?;
                        if !is_same {
                            return Err(conflict(&ids[index], partition, offset));
                        }
                        stored[index] = Some(Stored { offset, is_duplicate: Some(true) });
                    }
                }
            }
        }
    }
}

/// Separates a refusal for repeated ids from the other failures.
fn checked(appended: Result<i64, Failed>) -> Result<Result<i64, Repeats>, Failed> {
    match appended {
        Err(Failed::Refused(error)) => Repeats::parse(&error.message).map(Err).ok_or(Failed::Refused(error)),
        other => other.map(Ok),
    }
}

fn conflict(id: &DeduplicationId, partition: i32, offset: i64) -> HttpError {
    let id = id.as_str();
    let why = format!(
        "the id '{id}' belongs to the message at offset {offset} of partition {partition}, which has another key or \
         value: use a new id for a different message"
    );
    HttpError::new(StatusCode::CONFLICT, why)
}
