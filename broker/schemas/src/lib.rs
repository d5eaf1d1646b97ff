//! Records in the wire format of Confluent's schema registry, to and from JSON. `docs/schemas.md` is the manual.
//!
//! Such a key or value is a payload in Avro, Protobuf or JSON. The id of its schema precedes the payload, or is in a record
//! header. Brokers store it like any other bytes. Only the search of the HTTP API, `flotilla consume` and `flotilla produce` use
//! this crate.
//!
//! - `frame` finds the id, and `registry` fetches that schema with its references, and caches it.
//! - `decoder` and `encoder` leave the payload to `avro`, `protobuf` and `json_schema`.
//! - `json_text` writes JSON, and `scalars` reads the forms that Avro and Protobuf share.
//! - `limits` bounds the size and depth of schemas and records.
//!
//! Two rules hold for all formats. A schema that a registry has accepted is refused only for what changes the meaning of the
//! bytes. And `encoder` turns the JSON of `decoder` into a record with the same values.
//!
//! All calls block while they wait for the registry.
#![forbid(unsafe_code)]

mod avro;
mod decoder;
mod encoder;
mod error;
mod frame;
mod json_schema;
mod json_text;
mod limits;
mod protobuf;
mod registry;
mod scalars;
mod source;
#[cfg(test)]
mod tests;

pub use decoder::{Decoded, DecodedRecord, Decoder};
pub use encoder::Encoder;
pub use error::Error;
pub use frame::{KEY_SCHEMA_HEADER, SchemaId, VALUE_SCHEMA_HEADER};
pub use registry::Registry;
pub use registry::http::RegistryUrls;
