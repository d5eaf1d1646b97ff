//! Reads records in the forms of JSON that Flotilla writes: those of `consume --json`, the console and the HTTP API.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_core::record::builder::{Header, NewRecord};
use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// A record with the partition that it names.
type Placed = (Option<i32>, NewRecord);

/// A response of the HTTP API.
#[derive(Deserialize)]
struct Response<'a> {
    #[serde(borrow)]
    messages: Vec<Record<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a value, and optionally a key and headers")]
struct Record<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    key_base64: Option<String>,
    #[serde(default, deserialize_with = "even_null")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    /// An object, or a list of [`Pair`]s.
    headers: Option<&'a RawValue>,
    /// Takes the place of an object in `headers`, which holds each name only once.
    all_headers: Option<&'a RawValue>,
    partition: Option<i32>,
    #[serde(alias = "timestamp_ms")]
    timestamp: Option<i64>,
    /// The console has only the start of a large record.
    #[serde(default)]
    truncated: bool,
    /// Only a record that was read from a topic has an offset.
    offset: Option<i64>,
    /// Only a leased job has a receipt, and with it the next two fields.
    receipt: Option<IgnoredAny>,
    id: Option<IgnoredAny>,
    identity: Option<IgnoredAny>,
    #[serde(rename = "bytes")]
    _bytes: Option<u64>,
    #[serde(rename = "decoded")]
    _decoded: Option<IgnoredAny>,
    #[serde(rename = "deliveries")]
    _deliveries: Option<IgnoredAny>,
}

/// A header in a list.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header with a key and a value")]
struct Pair<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    key_base64: Option<String>,
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
}

/// What a JSON list stands for in a key, a value or a header.
#[derive(Clone, Copy)]
enum Lists {
    /// Itself.
    Json,
    /// Bytes that are not UTF-8, as `consume --json` writes them.
    Bytes,
}

/// Tells a tombstone from a forgotten value, which must not delete its key.
fn even_null<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// The records of a line. They get the headers of `common`, and its key if they have none.
pub(super) fn read(text: &[u8], common: &NewRecord) -> Result<Vec<Placed>, String> {
    let records = serde_json::from_slice(text).map(|record| vec![record]).or_else(|why| {
        let fields = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(text).unwrap_or_default();
        if !fields.contains_key("messages") {
            return Err(why);
        }
        serde_json::from_slice(text).map(|response: Response<'_>| response.messages)
    });
    let records = records.map_err(|why| format!("{why}. {LEAVE_OUT}"))?;
    records.into_iter().map(|record| record.place(common)).collect()
}

const LEAVE_OUT: &str = "To send each line as a value, leave out --json-lines";

impl Record<'_> {
    fn place(self, common: &NewRecord) -> Result<Placed, String> {
        if self.truncated {
            return Err(
                "the line contains only the start of a truncated record: copy large records with `flotilla consume --json`"
                    .into(),
            );
        }
        if self.value.is_none() && self.value_base64.is_none() {
            return Err(format!("missing field `value`. {LEAVE_OUT}"));
        }
        if self.receipt.is_none() && (self.id.is_some() || self.identity.is_some()) {
            return Err(format!(
                "only a leased job may have the fields `id` and `identity`: for a deduplication id, use \
                 `queue send --id`. {LEAVE_OUT}"
            ));
        }

        let lists = if self.offset.is_some() { Lists::Bytes } else { Lists::Json };
        let mut record = common.clone();
        if let Some(json) = self.all_headers.or(self.headers) {
            record.headers.extend(headers(json, lists)?);
        }
        record.key = either("key", self.key, self.key_base64, lists)?.map(Bytes::from).or(record.key);
        record.value = either("value", self.value, self.value_base64, lists)?.map(Bytes::from);
        // Kafka's -1 means that a record has no timestamp.
        record.timestamp_ms = self.timestamp.filter(|ms| *ms >= 0);
        Ok((self.partition, record))
    }
}

fn headers(json: &RawValue, lists: Lists) -> Result<Vec<Header>, String> {
    let invalid = |why: serde_json::Error| format!("invalid headers: {why}");
    if !json.get().starts_with('[') {
        let named: BTreeMap<String, &RawValue> = serde_json::from_str(json.get()).map_err(invalid)?;
        return named.into_iter().map(|(name, value)| Ok((name, bytes(value, lists)?))).collect();
    }
    let header = |pair: Pair<'_>| {
        let name = either("key", pair.key, pair.key_base64, lists)?.ok_or("a header has no key")?;
        let name = String::from_utf8(name).map_err(|_| "the key of a header is not UTF-8")?;
        Ok((name, either("value", pair.value, pair.value_base64, lists)?))
    };
    serde_json::from_str::<Vec<Pair<'_>>>(json.get()).map_err(invalid)?.into_iter().map(header).collect()
}

/// The bytes of the field `name`, or of `name_base64`.
fn either(
    name: &str,
    plain: Option<&RawValue>,
    base64: Option<String>,
    lists: Lists,
) -> Result<Option<Vec<u8>>, String> {
    match (plain.map(|json| bytes(json, lists)).transpose()?.flatten(), base64) {
        (plain, None) => Ok(plain),
        (None, Some(text)) => {
            STANDARD.decode(text).map(Some).map_err(|why| format!("invalid {name}_base64: {why}"))
        }
        (Some(_), Some(_)) => Err(format!("the record has both {name} and {name}_base64")),
    }
}

/// A string is its text, and any other value stays JSON, unless it is a list of bytes.
fn bytes(value: &RawValue, lists: Lists) -> Result<Option<Vec<u8>>, String> {
    let text = value.get();
    Ok(match (text.as_bytes().first(), lists) {
        (Some(b'n'), _) => None,
        (Some(b'"'), _) => Some(serde_json::from_str::<String>(text).map_err(|why| why.to_string())?.into()),
        (Some(b'['), Lists::Bytes) => Some(serde_json::from_str(text).map_err(|_| {
            "in a line with an offset, a list must contain bytes, from 0 to 255: to send the list as JSON, \
                 remove the offset"
        })?),
        _ => Some(text.into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Vec<Placed>, String> {
        read(text.as_bytes(), &NewRecord::default())
    }

    #[test]
    fn every_form_has_every_part_of_a_record() {
        let record = NewRecord {
            key: Some(vec![255].into()),
            headers: vec![("h".to_owned(), None), ("i".to_owned(), Some(vec![0, 255]))],
            timestamp_ms: Some(7),
            ..NewRecord::of(r#"{"b": 1.50}"#)
        };
        let http = r#""partition": 2, "offset": 0, "timestamp_ms": 7, "key_base64": "/w==", "value": "{\"b\": 1.50}",
                      "headers": [{"key": "h", "value": null}, {"key": "i", "value_base64": "AP8="}]"#;
        let leased = r#""receipt": "r", "deliveries": 1, "id": "2:0", "identity": "i""#;
        for text in [
            r#"{"key": [255], "value": {"b": 1.50}, "headers": {"h": null, "i": [0, 255]}, "partition": 2,
                "offset": 0, "timestamp": 7}"#,
            &format!(r#"{{{http}, "bytes": 20, "truncated": false, "decoded": {{"key_schema": 1}}}}"#),
            &format!(r#"{{"messages": [{{{http}, {leased}}}], "lock_ms": 5}}"#),
            &format!("{{{http}, {leased}}}"),
        ] {
            assert_eq!(parse(text), Ok(vec![(Some(2), record.clone())]), "{text}");
        }
        assert_eq!(parse(r#"{"key": "k", "value": null}"#).unwrap()[0].1.value, None);
    }

    #[test]
    fn a_list_stays_json_in_a_line_without_an_offset() {
        let record = NewRecord {
            key: Some("[255]".into()),
            headers: vec![("h".to_owned(), Some(br#"["a"]"#.to_vec()))],
            ..NewRecord::of("[1, 2, 3]")
        };
        for headers in [r#"{"h": ["a"]}"#, r#"[{"key": "h", "value": ["a"]}]"#] {
            let line = format!(r#"{{"key": [255], "value": [1, 2, 3], "headers": {headers}}}"#);
            assert_eq!(parse(&line), Ok(vec![(None, record.clone())]));
        }
    }

    #[test]
    fn a_line_that_would_lose_something_is_refused() {
        for (text, why) in [
            (r#"{"key": "k"}"#, "missing field `value`"),
            (r#"{"name": "ann"}"#, "unknown field `name`"),
            (r#"{"messages": [{"name": "ann"}]}"#, "unknown field `name`"),
            (r#"{"value": ["a"], "offset": 3}"#, "a list must contain bytes"),
            (r#"{"value": "a", "id": "daily"}"#, "for a deduplication id"),
            (r#"{"value": "a", "truncated": true}"#, "only the start"),
            (r#"{"value": "a", "value_base64": "YQ=="}"#, "both value and value_base64"),
            (r#"{"value_base64": "?"}"#, "invalid value_base64"),
            (r#"{"value": "a", "headers": [{"value": "b"}]}"#, "a header has no key"),
            ("text", "leave out --json-lines"),
        ] {
            assert!(parse(text).unwrap_err().contains(why), "{text}");
        }
    }
}
