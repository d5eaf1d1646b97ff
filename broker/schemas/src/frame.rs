//! Finds the id of the schema of a key or value: in a record header, or else before the payload.

use std::fmt;

use uuid::Uuid;

use crate::error::Error;

/// The record header in which a serializer can put the schema id of the key.
pub const KEY_SCHEMA_HEADER: &str = "__key_schema_id";
/// The record header in which a serializer can put the schema id of the value.
pub const VALUE_SCHEMA_HEADER: &str = "__value_schema_id";

/// Precedes an id of four bytes.
pub(crate) const NUMBER_MAGIC: u8 = 0;
/// Precedes a GUID of 16 bytes.
const GUID_MAGIC: u8 = 1;

/// Identifies a schema in a registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// The id that every registry assigns.
    Number(u32),
    /// The id that Confluent's serializers put into a header.
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value that has a schema.
pub(crate) struct Frame<'a> {
    pub(crate) id: SchemaId,
    /// If the id is in a header, the rest of that header: the indexes of a Protobuf message. Otherwise the indexes begin the
    /// payload.
    pub(crate) indexes: Option<&'a [u8]>,
    pub(crate) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns `None` for bytes without a schema. With a header, all bytes are payload, even if they begin like an id.
    pub(crate) fn of(bytes: &'a [u8], header: Option<&'a [u8]>) -> Result<Option<Self>, Error> {
        let Some(header) = header else {
            return Ok(number(bytes).map(|(id, payload)| Self { id, indexes: None, payload }));
        };

        let (id, indexes) = number(header)
            .or_else(|| guid(header))
            .ok_or_else(|| Error::record("its schema header contains neither an id nor a GUID"))?;
        Ok(Some(Self { id, indexes: Some(indexes), payload: bytes }))
    }
}

fn number(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[NUMBER_MAGIC])?.split_first_chunk()?;

    // Ids are positive. Small numbers, as Kafka Streams writes them, begin with five zeros.
    let id = u32::try_from(i32::from_be_bytes(*id)).ok().filter(|id| *id > 0)?;
    Some((SchemaId::Number(id), rest))
}

fn guid(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    let (guid, rest) = bytes.strip_prefix(&[GUID_MAGIC])?.split_first_chunk()?;
    Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
}
