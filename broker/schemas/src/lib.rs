//! Records in the wire format of Confluent's schema registry, to and from JSON. `docs/schemas.md` is the manual.
//!
//! Such a key or value is a zero, the id of its schema in four bytes, and a payload in Avro, Protobuf or JSON. Brokers store it
//! like any other bytes. Only the search of the HTTP API, `flotilla consume` and `flotilla produce` use this crate.
//!
//! - `registry` fetches a schema with its references, and caches it.
//! - `decoder` and `encoder` handle the frame, and leave the payload to `avro`, `protobuf` and `json_schema`.
//! - `limits` bounds what the libraries behind those get to parse, and what they write.
//!
//! All calls block while they wait for the registry.
#![forbid(unsafe_code)]

mod avro;
mod decoder;
mod encoder;
mod error;
mod json_schema;
mod limits;
mod protobuf;
mod registry;
mod source;
#[cfg(test)]
mod tests;

pub use decoder::{Decoded, DecodedRecord, Decoder};
pub use encoder::Encoder;
pub use error::Error;
pub use registry::Registry;
pub use registry::http::RegistryUrls;

/// The first byte of a key or value with a schema.
const MAGIC: u8 = 0;
