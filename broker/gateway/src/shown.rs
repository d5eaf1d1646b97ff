//! A record in the response of a search.

use std::collections::BTreeMap;

use broker_core::record::Content;
use broker_schemas::DecodedRecord;
use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;

use crate::message::Message;

/// Of a key and of a value, a response has at most this many bytes. Longer headers are left out.
const FIELD_BYTES: usize = 64 << 10;

#[derive(Serialize)]
pub(crate) struct Shown {
    #[serde(flatten)]
    pub(crate) message: Message,
    /// The size of the whole key, value and headers.
    bytes: usize,
    truncated: bool,
    /// For each part with a schema: its JSON as text, so that a browser rounds no number, its `_schema` and its `_error`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    decoded: BTreeMap<String, Value>,
}

impl Shown {
    pub(crate) fn of(mut message: Message, record: &DecodedRecord) -> Self {
        let bytes = message.size();
        let Content { key, value, headers, .. } = &mut message.content;
        for field in key.iter_mut().chain(value).filter(|field| field.len() > FIELD_BYTES) {
            *field = Bytes::copy_from_slice(start(field));
        }
        if headers.len() > FIELD_BYTES {
            *headers = Bytes::new();
        }
        let mut decoded = BTreeMap::new();
        for (name, part) in record.parts() {
            let json = part.json.as_ref().ok().map(|json| String::from_utf8_lossy(start(json.as_bytes())));
            let error = match &part.json {
                Ok(json) if json.len() > FIELD_BYTES => Some(format!(
                    "the decoded JSON is {} bytes long, and only the start is shown",
                    json.len()
                )),
                json => json.as_ref().err().map(ToString::to_string),
            };
            decoded.extend(part.schema_field(name));
            decoded.extend(json.map(|json| (name.to_owned(), json.into())));
            decoded.extend(error.map(|error| (format!("{name}_error"), error.into())));
        }
        Self { truncated: message.size() < bytes, message, bytes, decoded }
    }

    /// The bytes that it adds to a response, about.
    pub(crate) fn size(&self) -> usize {
        self.message.size() + self.decoded.values().filter_map(Value::as_str).map(str::len).sum::<usize>()
    }
}

/// At most [`FIELD_BYTES`]. Text stays text, although the cut may fall into a character.
fn start(field: &[u8]) -> &[u8] {
    let start = &field[..field.len().min(FIELD_BYTES)];
    let cut = std::str::from_utf8(start).err().filter(|error| error.error_len().is_none());
    &start[..cut.map_or(start.len(), |error| error.valid_up_to())]
}
