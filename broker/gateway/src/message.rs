//! Messages as JSON.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use broker_core::record::Content;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use crate::error::HttpError;
use crate::json_text::JsonText;

/// A message of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The number of the partition.
    pub partition: i32,
    /// The record.
    pub content: Content,
}

impl Message {
    /// Size of key, value and headers, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.content.size()
    }

    /// Writes the same fields as [`Serialize`], without the braces.
    pub(crate) fn write_fields(&self, json: &mut JsonText) {
        let Content { offset, timestamp_ms, key, value, headers } = &self.content;
        json.raw(r#""partition":"#).number(self.partition);
        json.raw(r#","offset":"#).number(offset.as_i64());
        json.raw(r#","timestamp_ms":"#).number(*timestamp_ms);

        for (name, bytes) in [(r#","key"#, key), (r#","value"#, value)] {
            json.raw(name);
            match bytes.as_deref().map(|bytes| (bytes, std::str::from_utf8(bytes))) {
                None => json.raw(r#"":null"#),
                Some((_, Ok(text))) => json.raw(r#"":"#).string(text),
                Some((bytes, Err(_))) => json.raw(r#"_base64":"#).string(&STANDARD.encode(bytes)),
            };
        }
        if !headers.is_empty() {
            json.raw(r#","headers":"#).value(&Headers(&self.content));
        }
    }
}

impl Serialize for Message {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Content { offset, timestamp_ms, key, value, headers } = &self.content;
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("partition", &self.partition)?;
        map.serialize_entry("offset", &offset.as_i64())?;
        map.serialize_entry("timestamp_ms", timestamp_ms)?;
        key_and_value(&mut map, key.as_deref(), value.as_deref())?;
        if !headers.is_empty() {
            map.serialize_entry("headers", &Headers(&self.content))?;
        }
        map.end()
    }
}

/// The headers of a record as a list, because their order matters and keys can repeat.
struct Headers<'a>(&'a Content);

impl Serialize for Headers<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.headers().map(|(key, value)| Header { key, value }))
    }
}

struct Header<'a> {
    key: &'a [u8],
    value: Option<&'a [u8]>,
}

impl Serialize for Header<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        key_and_value(&mut map, Some(self.key), self.value)?;
        map.end()
    }
}

/// Text is written as it is, and anything else in base64 under another name, such as `value_base64`.
fn key_and_value<M: SerializeMap>(
    map: &mut M,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Result<(), M::Error> {
    for (name, bytes) in [("key", key), ("value", value)] {
        match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
            None => map.serialize_entry(name, &())?,
            Some((_, Ok(text))) => map.serialize_entry(name, text)?,
            Some((bytes, Err(_))) => {
                map.serialize_entry(&format!("{name}_base64"), &STANDARD.encode(bytes))?
            }
        }
    }
    Ok(())
}

/// Decodes either alphabet, with or without padding. A `+` that was not escaped in a URL arrives as a space.
pub(crate) fn from_base64(encoded: &[u8]) -> Result<Vec<u8>, HttpError> {
    let typed = String::from_utf8_lossy(encoded);
    let standard = typed.trim_end_matches('=').replace([' ', '-'], "+").replace('_', "/");
    STANDARD_NO_PAD.decode(standard).map_err(|_| HttpError::invalid(format!("'{typed:.100}' is not base64")))
}

#[cfg(test)]
mod tests {
    use broker_core::record::Offset;
    use bytes::Bytes;

    use super::*;

    #[test]
    fn text_is_readable_and_other_bytes_are_kept() {
        let content = Content {
            offset: Offset::new(7),
            timestamp_ms: 5,
            key: None,
            headers: Bytes::from_static(b"\x02h\x01"),
            value: Some(Bytes::from_static(b"h\xffi")),
        };
        let mut message = Message { partition: 2, content };
        assert_eq!(message.size(), 6);
        let json = |message: &Message| {
            let text = serde_json::to_string(message).expect("JSON");
            let mut fields = JsonText::within(text.len());
            message.write_fields(&mut fields);
            assert_eq!(fields.into_bytes().as_deref(), Some(&text.as_bytes()[1..text.len() - 1]));
            text
        };
        let before = r#"{"partition":2,"offset":7,"timestamp_ms":5,"key":null,"#;
        assert_eq!(
            json(&message),
            format!(r#"{before}"value_base64":"aP9p","headers":[{{"key":"h","value":null}}]}}"#)
        );
        message.content.headers.clear();
        message.content.value = Some(Bytes::from_static("größe".as_bytes()));
        assert_eq!(json(&message), format!(r#"{before}"value":"größe"}}"#));
    }
}
