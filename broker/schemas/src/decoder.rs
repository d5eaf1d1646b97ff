//! Turns keys and values into JSON.

use std::sync::Arc;
use std::time::Instant;

use crate::error::Error;
use crate::frame::{Frame, KEY_SCHEMA_HEADER, SchemaId, VALUE_SCHEMA_HEADER};
use crate::json_schema;
use crate::limits::MAX_RECORD_BYTES;
use crate::registry::Registry;
use crate::registry::cache::{RETRY_AFTER, Schema};

/// The unknown ids that a decoder asks for within [`RETRY_AFTER`], for keys and for values each.
const MAX_UNKNOWN: usize = 32;

/// A key or value that names a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The id of the schema, or `None` if the header with the id is damaged.
    pub schema: Option<SchemaId>,
    /// JSON in one line.
    pub json: Result<String, Error>,
}

impl Decoded {
    /// The JSON field that shows the id, such as `value_schema` for the part `value`.
    pub fn schema_field(&self, part: &str) -> Option<(String, serde_json::Value)> {
        Some(match self.schema? {
            SchemaId::Number(number) => (format!("{part}_schema"), number.into()),
            SchemaId::Guid(guid) => (format!("{part}_schema_guid"), guid.to_string().into()),
        })
    }
}

/// The parts of a record that name a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DecodedRecord {
    /// Its key.
    pub key: Option<Decoded>,
    /// Its value.
    pub value: Option<Decoded>,
}

impl DecodedRecord {
    /// The key as JSON, if it was decoded.
    pub fn key_json(&self) -> Option<&str> {
        self.key.as_ref()?.json.as_deref().ok()
    }

    /// The value as JSON, if it was decoded.
    pub fn value_json(&self) -> Option<&str> {
        self.value.as_ref()?.json.as_deref().ok()
    }

    /// Each part that names a schema, as `key` or `value`.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &Decoded)> {
        [("key", &self.key), ("value", &self.value)]
            .into_iter()
            .filter_map(|(name, part)| Some((name, part.as_ref()?)))
    }
}

/// Decodes the records of one reader.
pub struct Decoder {
    registry: Arc<Registry>,
    keys: PartDecoder,
    values: PartDecoder,
}

impl Decoder {
    /// A decoder that shares the registry's cache with others.
    pub fn new(registry: Arc<Registry>) -> Self {
        Self { registry, keys: PartDecoder::default(), values: PartDecoder::default() }
    }

    /// Decodes the parts of a record that name a schema.
    pub fn decode<'h>(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl IntoIterator<Item = (&'h [u8], Option<&'h [u8]>)>,
    ) -> DecodedRecord {
        let mut key_header = None;
        let mut value_header = None;

        // The last header of a name counts, as in Java. A program that forwards a record appends its own.
        for (name, bytes) in headers {
            if name == KEY_SCHEMA_HEADER.as_bytes() {
                key_header = bytes;
            } else if name == VALUE_SCHEMA_HEADER.as_bytes() {
                value_header = bytes;
            }
        }

        DecodedRecord {
            key: key.and_then(|key| self.keys.decode(&self.registry, key, key_header)),
            value: value.and_then(|value| self.values.decode(&self.registry, value, value_header)),
        }
    }
}

#[derive(Default)]
struct PartDecoder {
    /// Most records have the schema of the one before.
    last: Option<(SchemaId, Arc<Schema>)>,
    /// When it has lately asked for an unknown id.
    unknown: Vec<Instant>,
}

impl PartDecoder {
    fn decode(&mut self, registry: &Registry, bytes: &[u8], header: Option<&[u8]>) -> Option<Decoded> {
        let frame = match Frame::of(bytes, header) {
            Ok(frame) => frame?,
            Err(why) => return Some(Decoded { schema: None, json: Err(why) }),
        };

        let json = self.schema(registry, frame.id).and_then(|schema| match schema {
            _ if bytes.len() > MAX_RECORD_BYTES => {
                Err(Error::record(format!("it has more than {MAX_RECORD_BYTES} bytes")))
            }
            Schema::Avro(schema) => schema.decode(frame.payload),
            Schema::Protobuf(schema) => schema.decode(&frame),
            Schema::Json => json_schema::decode(frame.payload),
        });
        Some(Decoded { schema: Some(frame.id), json })
    }

    fn schema(&mut self, registry: &Registry, id: SchemaId) -> Result<&Schema, Error> {
        let schema = match self.last.take() {
            Some((last, schema)) if last == id => schema,
            _ => self.look_up(registry, id, Instant::now())?,
        };
        Ok(&self.last.insert((id, schema)).1)
    }

    fn look_up(&mut self, registry: &Registry, id: SchemaId, now: Instant) -> Result<Arc<Schema>, Error> {
        if let Some(cached) = registry.cached(id, now) {
            return cached;
        }
        self.unknown.retain(|at| now < *at + RETRY_AFTER);
        if self.unknown.len() >= MAX_UNKNOWN {
            return Err(Error::TooManyUnknown);
        }
        let fetched = registry.fetch(id);
        self.unknown.extend(matches!(fetched, Err(Error::NotFound(_))).then_some(now));
        fetched
    }
}
