//! Appends messages that have a deduplication id. A partition stores each id once, so every attempt is safe.

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use broker_client::producer::repeats_in;
use broker_core::record::builder::NewRecord;
use broker_core::record::named::{self, DeduplicationId, Repeat, Repeats};
use broker_core::service::share::JobState;
use broker_queues::JobId;
use kafka_protocol::ResponseError;
use serde::Serialize;

use crate::appending::offset_in;
use crate::auth::Principal;
use crate::error::HttpError;
use crate::failed::{Failed, RETRY};
use crate::gateway::Gateway;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The deduplication id of a message, and what to do if a job has that id.
#[derive(Clone, Debug)]
pub struct Naming {
    pub(crate) id: DeduplicationId,
    pub(crate) replaces: bool,
    /// Whether a repeat with another key or value is an error.
    compares: bool,
}

impl Naming {
    /// Any later message with this id is a duplicate, whatever its key and value are.
    pub fn first_wins(id: DeduplicationId) -> Self {
        Self { id, replaces: false, compares: false }
    }

    /// `None` for a message without an id. `id_source` says where a request has the id.
    pub(crate) fn of(
        id: Option<DeduplicationId>,
        replaces: bool,
        id_source: &str,
    ) -> Result<Option<Self>, HttpError> {
        if replaces && id.is_none() {
            return Err(HttpError::invalid(format!(
                "replace needs the deduplication id of the earlier job: add {id_source}"
            )));
        }
        Ok(id.map(|id| Self { id, replaces, compares: true }))
    }

    /// The result for a message whose id the partition remembers.
    pub(crate) fn repeated(&self, first: Repeat, partition: i32) -> Result<Stored, HttpError> {
        if first.is_same || !self.compares {
            return Ok(Stored::duplicate(first));
        }

        let state = first.state.map(|state| format!(" and {}", state.predicate())).unwrap_or_default();
        let why = format!(
            "the deduplication id '{}' belongs to the message at offset {} of partition {partition}, which has \
             another key or value{state}: use a new id for a different message",
            self.id.as_str(),
            first.offset
        );
        Err(HttpError::new(StatusCode::CONFLICT, why))
    }
}

/// Where a message is stored. The field names are those in JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Stored {
    /// For a duplicate, the offset of the earlier message.
    pub offset: i64,
    /// Whether an earlier send has stored it. `None` for a message without an id.
    #[serde(skip_serializing_if = "Option::is_none")]
    duplicate: Option<bool>,
    /// What has become of the job that the earlier send has stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<JobState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    due_ms: Option<i64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    due_differs: bool,
    /// For a duplicate, the timestamp of the earlier message.
    #[serde(skip)]
    pub timestamp_ms: Option<i64>,
    /// The job that had the id of a replacement.
    #[serde(skip_serializing_if = "Option::is_none")]
    replaced: Option<JobId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replaced_state: Option<JobState>,
}

impl Stored {
    /// A message without an id.
    pub(crate) fn at(offset: i64) -> Self {
        Self { offset, ..Self::default() }
    }

    /// Whether an earlier send has stored a message with this id.
    pub fn is_duplicate(&self) -> bool {
        self.duplicate == Some(true)
    }

    pub(crate) fn new(offset: i64, replaced: Option<Repeat>, partition: i32) -> Self {
        Self {
            duplicate: Some(false),
            replaced: replaced.map(|earlier| JobId { partition, offset: earlier.offset }),
            replaced_state: replaced.and_then(|earlier| earlier.state),
            ..Self::at(offset)
        }
    }

    fn duplicate(Repeat { offset, state, due_ms, has_other_time, timestamp_ms, .. }: Repeat) -> Self {
        Self {
            duplicate: Some(true),
            state,
            due_ms,
            due_differs: has_other_time,
            timestamp_ms,
            ..Self::at(offset)
        }
    }
}

/// What a leader has done with a named batch.
pub(crate) enum Answer {
    /// The offset of the batch, and the jobs that it has replaced.
    Appended(i64, Option<Repeats>),
    Repeated(Repeats),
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
    /// A replacement cancels a job, so it also needs the permissions for that.
    pub(crate) fn check_naming(
        &self,
        principal: &Principal,
        topic: &str,
        naming: &Naming,
    ) -> Result<(), HttpError> {
        if naming.replaces {
            self.check_reader(principal, topic, topic)?;
        }
        Ok(())
    }

    /// Appends those of the records whose ids are new, in one batch, and returns a result for each record. The ids all
    /// differ, and either all records are replacements or none is. If one id conflicts, no record is appended.
    pub(crate) async fn append_named(
        &self,
        topic: &str,
        partition: i32,
        namings: &[Naming],
        records: &[NewRecord],
    ) -> Result<Vec<Result<Stored, HttpError>>, HttpError> {
        let mut results: Vec<Option<Result<Stored, HttpError>>> = vec![None; records.len()];

        // A refusal lists the repeated ids, so each round has fewer records.
        loop {
            let unsent: Vec<_> = (0..records.len()).filter(|index| results[*index].is_none()).collect();
            if unsent.is_empty() || results.iter().flatten().any(Result::is_err) {
                return Ok(results
                    .into_iter()
                    .map(|result| result.unwrap_or_else(beside_conflict))
                    .collect());
            }

            let encode = if namings[0].replaces { named::encode_replacement } else { named::encode };
            let batch = encode(&unsent.iter().map(|index| records[*index].clone()).collect::<Vec<_>>());
            match RETRY.run_idempotent(|| self.append_named_once(topic, partition, batch.clone())).await? {
                Answer::Appended(first, replaced) => {
                    let mut replaced = replaced.iter().flat_map(|jobs| &jobs.0).copied().peekable();
                    for (position, index) in unsent.into_iter().enumerate() {
                        let earlier = replaced.next_if(|job| job.position == position);
                        results[index] = Some(Ok(Stored::new(first + position as i64, earlier, partition)));
                    }
                }
                Answer::Repeated(Repeats(repeats)) => {
                    for first in repeats {
                        let index = *unsent.get(first.position).ok_or_else(|| {
                            HttpError::new(StatusCode::BAD_GATEWAY, "the leader's response is invalid")
                        })?;
                        results[index] = Some(namings[index].repeated(first, partition));
                    }
                }
            }
        }
    }

    pub(crate) async fn append_named_once(
        &self,
        topic: &str,
        partition: i32,
        batch: Bytes,
    ) -> Result<Answer, Failed> {
        let response = self.send_batch(topic, partition, batch).await?;
        let repeats = repeats_in(&response).filter(|repeats| !repeats.0.is_empty());

        match (offset_in(&response, topic), repeats) {
            (Ok(offset), repeats) => Ok(Answer::Appended(offset, repeats)),
            (Err(_), Some(repeats)) => Ok(Answer::Repeated(repeats)),
            (Err(Failed::Refused(error)), None)
                if response.error_code == ResponseError::InvalidRecordState.code() =>
            {
                let why = format!("the job was not replaced: {}", error.message);
                Err(Failed::Refused(HttpError::new(StatusCode::CONFLICT, why)))
            }
            (Err(failed), None) => Err(failed),
        }
    }
}

/// The result for a new message whose record batch also had a conflicting id.
fn beside_conflict() -> Result<Stored, HttpError> {
    let why = "the message was not written, because another message for its partition has a conflicting deduplication \
               id: send this message again unchanged";
    Err(HttpError::new(StatusCode::FAILED_DEPENDENCY, why))
}
