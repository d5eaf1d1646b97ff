//! Turns keys and values into JSON.

use std::sync::Arc;
use std::time::Instant;

use crate::error::Error;
use crate::limits::MAX_RECORD_BYTES;
use crate::registry::Registry;
use crate::registry::cache::{RETRY_AFTER, Schema};
use crate::{MAGIC, json_schema};

/// The unknown ids that a decoder asks for within [`RETRY_AFTER`], for keys and for values each.
const MAX_UNKNOWN: usize = 32;

/// A key or value that names a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The id of the schema.
    pub schema: u32,
    /// JSON in one line.
    pub json: Result<String, Error>,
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
    pub fn decode(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> DecodedRecord {
        DecodedRecord {
            key: key.and_then(|key| self.keys.decode(&self.registry, key)),
            value: value.and_then(|value| self.values.decode(&self.registry, value)),
        }
    }
}

#[derive(Default)]
struct PartDecoder {
    /// Most records have the schema of the one before.
    last: Option<(u32, Arc<Schema>)>,
    /// When it has lately asked for an unknown id.
    unknown: Vec<Instant>,
}

impl PartDecoder {
    fn decode(&mut self, registry: &Registry, bytes: &[u8]) -> Option<Decoded> {
        let (id, payload) = bytes.strip_prefix(&[MAGIC])?.split_first_chunk()?;
        // Ids are positive. Small numbers, as Kafka Streams writes them, begin with five zeros.
        let id = u32::try_from(i32::from_be_bytes(*id)).ok().filter(|id| *id > 0)?;
        let json = self.schema(registry, id).and_then(|schema| match schema {
            _ if bytes.len() > MAX_RECORD_BYTES => {
                Err(Error::record(format!("it has more than {MAX_RECORD_BYTES} bytes")))
            }
            Schema::Avro(schema) => schema.decode(payload),
            Schema::Protobuf(schema) => schema.decode(payload),
            Schema::Json => json_schema::decode(payload),
        });
        Some(Decoded { schema: id, json })
    }

    fn schema(&mut self, registry: &Registry, id: u32) -> Result<&Schema, Error> {
        let schema = match self.last.take() {
            Some((last, schema)) if last == id => schema,
            _ => self.look_up(registry, id, Instant::now())?,
        };
        Ok(&self.last.insert((id, schema)).1)
    }

    fn look_up(&mut self, registry: &Registry, id: u32, now: Instant) -> Result<Arc<Schema>, Error> {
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
