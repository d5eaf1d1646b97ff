//! Reads the messages in the JSON body of a batch.

use std::borrow::Cow;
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

pub(super) fn parse(bytes: &Bytes) -> Result<Vec<NewMessage>, HttpError> {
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

    let body = match &text {
        Cow::Borrowed(_) => Some(bytes),
        Cow::Owned(_) => None,
    };
    let mut parsed = Vec::with_capacity(messages.len());
    for (index, message) in messages.into_iter().enumerate() {
        parsed.push(parse_message(message, body).map_err(|error| in_message(index, error))?);
    }
    Ok(parsed)
}

/// `body` contains `json`, unless the request's body had another encoding.
fn parse_message(json: &RawValue, body: Option<&Bytes>) -> Result<NewMessage, HttpError> {
    let message: JsonMessage<'_> = serde_json::from_str(json.get()).map_err(invalid_json)?;
    if message.value.is_none() && message.value_base64.is_none() {
        return Err(HttpError::invalid("the field `value` is missing. For a tombstone, set it to null"));
    }

    let value = message.value.map(|value| text_of(value, body)).transpose()?.flatten();
    let mut record = NewRecord {
        key: either("key", message.key, message.key_base64)?,
        value: either("value", value, message.value_base64)?,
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
fn text_of(value: &RawValue, body: Option<&Bytes>) -> Result<Option<Bytes>, HttpError> {
    let json = value.get();
    let text = match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        None if json == "null" => return Ok(None),
        None => json,
        Some(escaped) if escaped.contains('\\') => {
            return serde_json::from_str::<String>(json).map(|text| Some(text.into())).map_err(invalid_json);
        }
        Some(text) => text,
    };

    let text = text.as_bytes();
    Ok(Some(body.map_or_else(|| Bytes::copy_from_slice(text), |body| body.slice_ref(text))))
}

fn header(header: JsonHeader) -> Result<Header, HttpError> {
    Ok((header.key, either("value", header.value, header.value_base64)?))
}

/// The bytes of the field `name`, or of `name_base64`.
fn either<T: From<Vec<u8>>>(
    name: &str,
    text: Option<impl Into<T>>,
    base64: Option<String>,
) -> Result<Option<T>, HttpError> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(HttpError::invalid(format!("use {name} or {name}_base64, not both"))),
        (None, Some(encoded)) => from_base64(encoded.as_bytes()).map(|bytes| Some(T::from(bytes))),
        (text, None) => Ok(text.map(Into::into)),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_value_is_stored_the_same_in_every_encoding() {
        let values = [r#""größe""#, r#""a\"b\u00e9""#, r#""""#, r#"{"a": "b"}"#, "null"];
        let stored = [Some("größe"), Some("a\"bé"), Some(""), Some(r#"{"a": "b"}"#), None];
        let messages = values.map(|value| format!(r#"{{"value": {value}}}"#)).join(",");
        let text = format!("\u{feff}{{\"messages\": [{messages}]}}");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();

        for body in [Bytes::from(text), Bytes::from(utf16)] {
            let parsed = parse(&body).expect("a valid body");
            let found: Vec<_> = parsed.into_iter().map(|message| message.record.value).collect();
            assert_eq!(found, stored.map(|value| value.map(Bytes::from)));
        }
    }
}
