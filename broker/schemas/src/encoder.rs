//! Turns JSON into keys and values.

use prost_reflect::MessageDescriptor;
use serde_json::Value;

use crate::error::{Error, brief};
use crate::frame::NUMBER_MAGIC;
use crate::json_schema::Validator;
use crate::registry::Registry;
use crate::source::{Format, Source};
use crate::{avro, limits, protobuf, scalars};

/// Encodes JSON in one schema.
pub struct Encoder {
    id: u32,
    schema: Schema,
}

enum Schema {
    Avro(avro::Schema),
    /// With the message of a record that names none.
    Protobuf(protobuf::Schema, MessageDescriptor),
    Json(Validator),
}

impl Encoder {
    /// An encoder for the latest version of a subject. `message` chooses among the messages of a Protobuf schema, by default the
    /// first.
    ///
    /// # Errors
    /// If the registry does not have it, or it cannot be used.
    pub fn latest(registry: &Registry, subject: &str, message: Option<&str>) -> Result<Self, Error> {
        registry.with_latest(subject, |source| Self::compile(&source, message))
    }

    fn compile(source: &Source, message: Option<&str>) -> Result<Self, Error> {
        let schema = match (source.format, message) {
            (Format::Protobuf, _) => {
                let schema = protobuf::Schema::compile(source)?;
                let message = schema.named(message)?;
                Schema::Protobuf(schema, message)
            }
            (_, Some(_)) => return Err(Error::schema("only a Protobuf schema has messages to choose from")),
            (Format::Avro, None) => Schema::Avro(avro::Schema::compile(source)?),
            (Format::JsonSchema, None) => Schema::Json(Validator::compile(source)?),
        };

        let id = source.id.ok_or_else(|| Error::schema("the registry did not return its id"))?;
        Ok(Self { id, schema })
    }

    /// The id of the schema.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The patterns of a JSON Schema that the encoder cannot check.
    pub fn skipped_patterns(&self) -> Vec<String> {
        match &self.schema {
            Schema::Json(validator) => validator.skipped_patterns.iter().map(brief).collect(),
            _ => Vec::new(),
        }
    }

    /// The key or value for a JSON text. If the schema is Avro's `string`, other text stands for itself.
    ///
    /// # Errors
    /// [`Error::Mismatch`].
    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>, Error> {
        let json = match (serde_json::from_slice(text), &self.schema) {
            (Ok(json @ Value::String(_)), _) => json,
            (Ok(json), _) if scalars::raw_bytes(&json).is_some() => json,
            (_, Schema::Avro(schema)) if schema.is_string() => {
                std::str::from_utf8(text).map_err(Error::mismatch)?.into()
            }
            (parsed, _) => parsed.map_err(|why| Error::mismatch(format!("it is not JSON: {why}")))?,
        };

        // The decoder can put a wrapper around each level of Avro or Protobuf, such as the name of a union's branch.
        let wrappers = if let Schema::Json(_) = self.schema { 0 } else { limits::MAX_RECORD_DEPTH + 2 };
        if depth(&json) > limits::MAX_RECORD_DEPTH + wrappers {
            return Err(Error::mismatch(limits::too_deep()));
        }

        let mut bytes = vec![NUMBER_MAGIC];
        bytes.extend(self.id.to_be_bytes());
        match &self.schema {
            Schema::Avro(schema) => schema.encode(&json, &mut bytes)?,
            Schema::Protobuf(schema, message) => schema.encode(message, json, &mut bytes)?,
            Schema::Json(validator) => {
                validator.check(&json)?;
                bytes.extend(text.trim_ascii());
            }
        }
        Ok(bytes)
    }
}

fn depth(json: &Value) -> usize {
    match json {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
