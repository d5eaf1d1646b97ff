//! The JSON protocol. A request is decoded directly into its type.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::model::{self, NUMBERS};
use super::{MAX_DEPTH, MAX_VALUES, too_deep, too_many_values};
use crate::error::{Code, SqsError};

pub(super) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, SqsError> {
    let body = match body.trim_ascii() {
        [] => b"{}",
        object @ [b'{', ..] => object,
        _ => return Err(SqsError::new(Code::SerializationException, "the body must be a JSON object")),
    };
    check_size(body)?;

    match serde_json::from_slice(body) {
        Err(why) if why.is_data() => {
            let mut parameters = serde_json::from_slice(body).map_err(mismatch)?;
            tighten(&mut parameters);
            serde_json::from_value(parameters).map_err(mismatch)
        }
        decoded => decoded.map_err(mismatch),
    }
}

pub(super) fn encode(outcome: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let json = serde_json::to_vec(outcome)?;
    Ok(if json == b"null" { b"{}".to_vec() } else { json })
}

/// The error of SQS for parameters that do not fit the type of their request.
pub(super) fn mismatch(why: serde_json::Error) -> SqsError {
    if !why.is_data() {
        return SqsError::new(Code::SerializationException, format!("the body is not valid JSON: {why}"));
    }

    let text = why.to_string();
    match text.strip_prefix("missing field `").and_then(|rest| rest.split_once('`')) {
        Some((parameter, _)) => SqsError::missing(parameter),
        None => SqsError::invalid(format!("a parameter is invalid: {text}")),
    }
}

/// Applies the limits on values and nesting before anything is allocated. The decoder checks the syntax.
fn check_size(body: &[u8]) -> Result<(), SqsError> {
    let mut depth = 0_usize;
    let mut values = 0;
    let mut rest = body;

    while let [byte, after @ ..] = rest {
        rest = after;
        match byte {
            b'"' => rest = after_string(rest),
            b'{' | b'[' => {
                depth += 1;
                values += 1;
            }
            b'}' | b']' => depth = depth.saturating_sub(1),
            b',' => values += 1,
            _ => {}
        }

        if depth > MAX_DEPTH {
            return Err(too_deep());
        }
        if values > MAX_VALUES {
            return Err(too_many_values());
        }
    }
    Ok(())
}

/// Skips the rest of a string, with its closing quote.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}

/// Corrects what clients in loosely typed languages send: `null` for an absent parameter, `"5"` for a number, `[]` for
/// an empty map, and `30` or `true` for the text of an attribute.
fn tighten(structure: &mut Value) {
    let Value::Object(fields) = structure else { return };
    fields.retain(|_, value| !value.is_null());

    for (name, value) in fields {
        let is_map = model::collection(name).is_some_and(|collection| collection.key.is_some());
        match value {
            Value::String(text) if NUMBERS.contains(&name.as_str()) => {
                if let Ok(number) = text.parse::<i64>() {
                    *value = number.into();
                }
            }
            Value::Array(elements) if is_map && elements.is_empty() => *value = Map::new().into(),
            Value::Array(elements) => elements.iter_mut().for_each(tighten),
            Value::Object(entries) if is_map => entries.values_mut().for_each(tighten_entry),
            _ => {}
        }
    }
}

fn tighten_entry(value: &mut Value) {
    match value {
        Value::Bool(_) | Value::Number(_) => *value = value.to_string().into(),
        _ => tighten(value),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(rename_all = "PascalCase")]
    struct Request {
        queue_name: String,
        delay_seconds: Option<i32>,
        #[serde(default)]
        attribute_names: Vec<String>,
        #[serde(default)]
        attributes: BTreeMap<String, String>,
    }

    fn refusal(body: &str) -> SqsError {
        decode::<Request>(body.as_bytes()).unwrap_err()
    }

    #[test]
    fn empty_and_loosely_typed_parameters_are_accepted() {
        let plain = || Request { queue_name: "q".to_owned(), ..Request::default() };
        let attributes = [("DelaySeconds", "5"), ("FifoQueue", "true")];
        let attributes = attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into();

        for (parameters, expected) in [
            (r#""AttributeNames": [], "Attributes": {}, "Unknown": [1]"#, plain()),
            (r#""AttributeNames": null, "Attributes": [], "DelaySeconds": null"#, plain()),
            (r#""DelaySeconds": "5""#, Request { delay_seconds: Some(5), ..plain() }),
            (r#""Attributes": {"DelaySeconds": 5, "FifoQueue": true}"#, Request { attributes, ..plain() }),
        ] {
            let body = format!(r#"{{"QueueName": "q", {parameters}}}"#);
            assert_eq!(decode(body.as_bytes()), Ok(expected), "{body}");
        }
    }

    #[test]
    fn each_kind_of_bad_body_has_its_code() {
        for body in ["", "{}", r#"{"QueueName": null}"#] {
            assert_eq!(refusal(body), SqsError::missing("QueueName"), "{body}");
        }
        for body in
            ["[\"q\"]", "Action=ListQueues", "{", r#"{"QueueName": "q"} x"#, r#"{"QueueName": "\ud800"}"#]
        {
            assert_eq!(refusal(body).code, Code::SerializationException, "{body}");
        }
        for value in ["\"soon\"", "1.5", "4294967296", "{}"] {
            let body = format!(r#"{{"QueueName": "q", "DelaySeconds": {value}}}"#);
            assert_eq!(refusal(&body).code, Code::InvalidParameterValue, "{body}");
        }
    }

    #[test]
    fn values_and_nesting_are_limited_outside_of_strings() {
        let with = |unknown: String| format!(r#"{{"QueueName": "q", "Unknown": {unknown}}}"#);
        let nested = |depth| with("[".repeat(depth) + &"]".repeat(depth));
        let listed = |count| with(format!("[{}]", vec!["0"; count].join(",")));
        let quoted = with(format!(r#""\\\"{}\\""#, "[,".repeat(MAX_VALUES)));

        for body in [nested(MAX_DEPTH - 1), listed(MAX_VALUES - 2), quoted] {
            assert_eq!(decode::<Request>(body.as_bytes()).unwrap().queue_name, "q");
        }
        assert_eq!(refusal(&nested(MAX_DEPTH)), too_deep());
        assert_eq!(refusal(&listed(MAX_VALUES - 1)), too_many_values());
    }

    #[test]
    fn an_action_without_a_result_returns_an_empty_object() {
        assert_eq!(encode(&()).unwrap(), b"{}");
    }
}
