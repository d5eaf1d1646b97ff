//! `POST /topics/T/batch`: writes many messages with one request.
//!
//! All messages are checked first, so a request with an invalid one writes nothing. After that, each partition succeeds
//! or fails by itself, and the response has a result for each message. `separate` sends batches for SQS.

mod body;
mod placing;
mod sending;
mod separate;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::service::TopicInfo;
use manager_metadata::access::{Operation, Resource};
use serde::Serialize;

use self::body::{BODY_BYTES_MAX, in_message};
pub use self::placing::NewMessage;
use self::placing::Placing;
use self::sending::{Outcome, Placed};
pub use self::separate::Sent;
use crate::auth::Principal;
use crate::error::{HttpError, json, with_json};
use crate::gateway::Gateway;
use crate::json_text::JsonText;
use crate::naming::{Stored, idempotency_key};
use crate::query::Query;

/// The length of the longest result of a stored message without an id.
const RESULT_BYTES_MAX: usize = 72;

#[derive(Serialize)]
struct Results<'a> {
    results: Vec<MessageResult<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Serialize)]
#[serde(tag = "result", rename_all = "lowercase")]
enum MessageResult<'a> {
    Done {
        partition: i32,
        #[serde(flatten)]
        stored: Stored,
    },
    Refused {
        partition: i32,
        error: &'a str,
    },
    Unknown {
        partition: i32,
        error: &'a str,
    },
}

pub(crate) async fn produce(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    let authorize = || gateway.check(&principal, Operation::Write, Resource::Topic(&name));
    Query::parse(&uri, &[])?;
    if idempotency_key(request.headers())?.is_some() {
        return Err(HttpError::invalid(
            "Idempotency-Key names a single message: in a batch, give each message an `id`",
        ));
    }
    authorize()?;

    let received = gateway.receive(&principal, request.into_body(), BODY_BYTES_MAX).await?;
    let (bytes, _permit) = received.ok_or_else(body::too_large)?;
    // The ACLs may have changed while the body arrived.
    authorize()?;

    let messages = body::parse(&bytes)?;
    drop(bytes);
    // A replacement needs all that another message with an id needs.
    let namings = messages.iter().filter_map(|message| message.naming.as_ref());
    if let Some(naming) = namings.max_by_key(|naming| naming.replaces) {
        gateway.check_naming(&principal, &name, naming)?;
    }

    let topic = gateway.topic_to_write(&principal, &name).await?;
    let placed = place(&gateway, &topic, messages)?;

    Ok(respond(&sending::send(&gateway, &name, placed).await))
}

/// Checks each message against the topic's rules, and sorts the messages by partition. Each keeps its index in the request.
fn place(
    gateway: &Gateway,
    topic: &TopicInfo,
    messages: Vec<NewMessage>,
) -> Result<BTreeMap<i32, Vec<Placed>>, HttpError> {
    let placing = Placing::new(gateway, topic);

    let per_partition = messages.len() / topic.partitions.len().max(1);
    let mut placed = BTreeMap::new();
    for (index, message) in messages.into_iter().enumerate() {
        let (partition, message) = placing.place(index, message).map_err(|error| in_message(index, error))?;
        placed.entry(partition).or_insert_with(|| Vec::with_capacity(per_partition)).push(message);
    }
    Ok(placed)
}

/// As everywhere in this API, an error status other than 504 promises that nothing was written.
fn respond(outcomes: &[Outcome]) -> Response {
    if let Some(body) = plain_results(outcomes) {
        return with_json(StatusCode::CREATED, body.into());
    }

    let results: Vec<_> = outcomes.iter().map(result_of).collect();
    let errors = outcomes.iter().filter_map(|outcome| outcome.stored.as_ref().err());
    // The neighbours of a conflicting id have no fault of their own.
    let Some(first) = errors.clone().find(|error| error.status != StatusCode::FAILED_DEPENDENCY) else {
        return json(StatusCode::CREATED, &Results { results, error: None });
    };

    let is_unchanged = results.iter().all(|result| match result {
        MessageResult::Done { stored, .. } => stored.is_duplicate() && first.status == StatusCode::CONFLICT,
        MessageResult::Refused { .. } => true,
        MessageResult::Unknown { .. } => false,
    });
    let (status, error) = if is_unchanged {
        (first.status, format!("no message was written: {}", first.message))
    } else {
        let error = format!(
            "{} of {} messages were refused or have an unknown outcome, so check each result before you send a message \
             again. The first error is: {}",
            errors.count(),
            results.len(),
            first.message
        );
        (StatusCode::GATEWAY_TIMEOUT, error)
    };

    json(status, &Results { results, error: Some(error) })
}

/// The usual body, if all messages are stored and none has an id. It takes a fraction of the time of [`Results`].
fn plain_results(outcomes: &[Outcome]) -> Option<Vec<u8>> {
    let offset_of = |outcome: &Outcome| {
        outcome.stored.as_ref().ok().filter(|it| **it == Stored::at(it.offset)).map(|it| it.offset)
    };
    let places: Vec<_> =
        outcomes.iter().map(|it| Some((it.partition, offset_of(it)?))).collect::<Option<_>>()?;

    let mut json = JsonText::within((places.len() + 1) * RESULT_BYTES_MAX);
    json.raw(r#"{"results":["#).each(places, |json, (partition, offset)| {
        json.raw(r#"{"result":"done","partition":"#).number(partition);
        json.raw(r#","offset":"#).number(offset).raw("}");
    });
    json.raw("]}\n");
    json.into_bytes()
}

fn result_of(outcome: &Outcome) -> MessageResult<'_> {
    let partition = outcome.partition;
    match &outcome.stored {
        Ok(stored) => MessageResult::Done { partition, stored: *stored },
        Err(error) if error.status == StatusCode::GATEWAY_TIMEOUT => {
            MessageResult::Unknown { partition, error: &error.message }
        }
        Err(error) => MessageResult::Refused { partition, error: &error.message },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_that_has_written_nothing_gets_a_status_that_says_so() {
        let outcome = |status: u16| {
            let error = HttpError::new(StatusCode::from_u16(status).unwrap(), "why");
            Outcome { partition: 0, stored: if status == 201 { Ok(Stored::at(7)) } else { Err(error) } }
        };

        for (statuses, expected) in
            [([201, 201], 201), ([503, 400], 503), ([201, 503], 504), ([400, 504], 504)]
        {
            assert_eq!(respond(&statuses.map(outcome)).status(), expected, "{statuses:?}");
        }
        assert!(matches!(result_of(&outcome(504)), MessageResult::Unknown { .. }));
    }

    #[test]
    fn plain_results_are_what_serde_would_write() {
        let outcomes = [(0, 7), (i32::MAX, i64::MAX)]
            .map(|(partition, offset)| Outcome { partition, stored: Ok(Stored::at(offset)) });
        let results = Results { results: outcomes.iter().map(result_of).collect(), error: None };
        let expected = serde_json::to_string(&results).unwrap() + "\n";
        assert_eq!(plain_results(&outcomes), Some(expected.into_bytes()));

        let with_id = Outcome { partition: 0, stored: Ok(Stored::new(7, None, 0)) };
        assert_eq!(plain_results(&[with_id]), None);
    }
}
