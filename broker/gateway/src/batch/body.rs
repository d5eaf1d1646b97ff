//! Reads the messages in the JSON body of a batch.

use std::fmt::Display;

use axum::body::Bytes;
use axum::http::StatusCode;
use broker_core::record::builder::{Header, NewRecord};
use broker_core::record::named::DeduplicationId;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::placing::NewMessage;
use crate::consuming::MESSAGES_MAX;
use crate::error::HttpError;
use crate::message::from_base64;
use crate::naming::Naming;
use crate::scheduling::Time;

pub(super) const BODY_BYTES_MAX: usize = 4 << 20;
const EXAMPLE: &str = r#"{"messages": [{"value": "first"}, {"key": "k", "value": "second"}]}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a list of messages")]
struct Body<'a> {
    /// They are counted before they are parsed, because a parsed message takes far more memory than `{}`.
    #[serde(borrow)]
    messages: Vec<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a value")]
struct JsonMessage<'a> {
    key: Option<String>,
    key_base64: Option<String>,
    #[serde(borrow, default, deserialize_with = "even_null")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    #[serde(default)]
    headers: Vec<JsonHeader>,
    partition: Option<i32>,
    timestamp_ms: Option<i64>,
    delay_ms: Option<i64>,
    id: Option<String>,
    #[serde(default)]
    replace: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header with a key and a value")]
struct JsonHeader {
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
}

/// Distinguishes a tombstone from a forgotten value, which must not delete its key.
fn even_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

pub(super) fn parse(bytes: &[u8]) -> Result<Vec<NewMessage>, HttpError> {
    let invalid = |why: &dyn Display| {
        HttpError::invalid(format!("invalid body: {:.300}. Send JSON such as {EXAMPLE}", why.to_string()))
    };
    let text = flotilla_ops::input::decode(bytes).map_err(|why| invalid(&why))?;
    let Body { messages } = serde_json::from_str(&text).map_err(|why| invalid(&why))?;
    if messages.len() > MESSAGES_MAX {
        return Err(HttpError::invalid(format!(
            "the batch contains {} messages, and the limit is {MESSAGES_MAX}: split it into several requests",
            messages.len()
        )));
    }

    let parsed = messages.into_iter().map(parse_message).enumerate();
    parsed.map(|(index, message)| message.map_err(|error| in_message(index, error))).collect()
}

fn parse_message(json: &RawValue) -> Result<NewMessage, HttpError> {
    let message: JsonMessage<'_> = serde_json::from_str(json.get()).map_err(invalid_json)?;
    if message.value.is_none() && message.value_base64.is_none() {
        return Err(HttpError::invalid("the field `value` is missing. For a tombstone, set it to null"));
    }

    let value = message.value.map(text_of).transpose()?.flatten();
    let mut record = NewRecord {
        key: either("key", message.key, message.key_base64)?.map(Bytes::from),
        value: either("value", value, message.value_base64)?.map(Bytes::from),
        headers: message.headers.into_iter().map(header).collect::<Result<_, _>>()?,
        timestamp_ms: None,
    };
    let time = Time::of(message.timestamp_ms, message.delay_ms)?;
    let id = message.id.map(|id| id.parse::<DeduplicationId>()).transpose();
    let id = id.map_err(|why| HttpError::invalid(format!("invalid id: {why}")))?;
    id.iter().for_each(|id| id.add_to(&mut record));
    let naming = Naming::of(id, message.replace, "the field `id`")?;

    Ok(NewMessage { record, partition: message.partition, time, naming })
}

/// A string is stored as its text, and any other JSON except null as it was written.
fn text_of(value: &RawValue) -> Result<Option<String>, HttpError> {
    match value.get() {
        "null" => Ok(None),
        string if string.starts_with('"') => serde_json::from_str(string).map_err(invalid_json),
        other => Ok(Some(other.to_owned())),
    }
}

fn header(header: JsonHeader) -> Result<Header, HttpError> {
    Ok((header.key, either("value", header.value, header.value_base64)?))
}

/// The bytes of the field `name`, or of `name_base64`.
fn either(name: &str, text: Option<String>, base64: Option<String>) -> Result<Option<Vec<u8>>, HttpError> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(HttpError::invalid(format!("use {name} or {name}_base64, not both"))),
        (None, Some(encoded)) => from_base64(encoded.as_bytes()).map(Some),
        (text, None) => Ok(text.map(String::into_bytes)),
    }
}

/// Drops serde's position, which counts from the start of the message and not of the body.
fn invalid_json(error: serde_json::Error) -> HttpError {
    let text = error.to_string();
    let cause = text.rsplit_once(" at line ").map_or(text.as_str(), |(cause, _)| cause);

    HttpError::invalid(format!("{cause:.300}"))
}

/// Says which message has made the whole request invalid.
pub(super) fn in_message(index: usize, error: HttpError) -> HttpError {
    HttpError::new(error.status, format!("messages[{index}]: {}. No message was written", error.message))
}

pub(super) fn too_large() -> HttpError {
    let message = format!(
        "the body exceeds the limit of {BODY_BYTES_MAX} bytes: split the batch into several requests"
    );
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}
