//! How serde encodes a [`ReplicaId`].
//!
//! A `serde_json::Value` rounds a number of 128 bits, and so does serde inside a tagged or untagged enum. So a
//! human-readable format gets the disk twice: as hexadecimal text, which this version reads, and as the number that
//! earlier versions read.
//!
//! A parser must know beforehand whether it needs the exact number, but a document store may sort `disk` before
//! `disk_hex`. The field `as` is sorted before both, and announces the text.

use alloc::string::{String, ToString};
use core::fmt;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::id::{DiskId, NodeId, ReplicaId};

#[derive(Serialize, Deserialize)]
#[serde(remote = "ReplicaId", rename = "ReplicaId")]
struct Compact {
    node: NodeId,
    disk: DiskId,
}

#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "snake_case")]
enum Field {
    As,
    Node,
    DiskHex,
    Disk,
    #[serde(other)]
    Other,
}

impl Serialize for ReplicaId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return Compact::serialize(self, serializer);
        }

        let mut fields = serializer.serialize_struct("ReplicaId", 4)?;
        fields.serialize_field("as", "hex")?;
        fields.serialize_field("node", &self.node)?;
        fields.serialize_field("disk_hex", &format_args!("{:032x}", self.disk.as_u128()))?;

        match fields.serialize_field("disk", &self.disk) {
            // A `serde_json::Value` cannot hold the number. Earlier versions could not read it from there either.
            Err(why) if why.to_string() != "number out of range" => Err(why),
            _ => fields.end(),
        }
    }
}

impl<'de> Deserialize<'de> for ReplicaId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Compact::deserialize(deserializer);
        }

        deserializer.deserialize_struct("ReplicaId", &["as", "node", "disk_hex", "disk"], Readable)
    }
}

struct Readable;

impl<'de> Visitor<'de> for Readable {
    type Value = ReplicaId;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a replica with a node and a disk")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<ReplicaId, A::Error> {
        Compact::deserialize(SeqAccessDeserializer::new(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<ReplicaId, A::Error> {
        let mut node = None;
        let mut disk = None;
        let mut has_text = false;

        while let Some(field) = fields.next_key()? {
            match field {
                Field::As => has_text = fields.next_value::<String>()? == "hex",
                Field::Node => node = Some(fields.next_value()?),
                Field::DiskHex => {
                    let number = u128::from_str_radix(&fields.next_value::<String>()?, 16);
                    let number =
                        number.map_err(|why| A::Error::custom(format_args!("invalid disk_hex: {why}")))?;
                    disk = Some(DiskId::new(number));
                }
                Field::Disk if disk.is_none() && !has_text => disk = fields.next_value_seed(Exact)?,
                Field::Disk | Field::Other => _ = fields.next_value::<IgnoredAny>()?,
            }
        }

        let node = node.ok_or_else(|| A::Error::missing_field("node"))?;
        let disk =
            disk.ok_or_else(|| A::Error::custom("the field `disk` is missing, or was rounded to a float"))?;
        Ok(ReplicaId::new(node, disk))
    }
}

/// Reads the number of a disk. Gives `None` for a number that was rounded.
struct Exact;

impl<'de> DeserializeSeed<'de> for Exact {
    type Value = Option<DiskId>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_u128(self)
    }
}

impl Visitor<'_> for Exact {
    type Value = Option<DiskId>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the number of a disk")
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<Self::Value, E> {
        Ok(Some(DiskId::new(number)))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        self.visit_u128(number.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Self::Value, E> {
        self.visit_u128(number.try_into().map_err(E::custom)?)
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<Self::Value, E> {
        Ok(None)
    }
}
