//! How serde encodes a [`ReplicaId`].
//!
//! Inside a tagged or untagged enum, serde buffers each value and rounds a number of 128 bits. So a human-readable format gets
//! the disk twice: first as hexadecimal text, which this version reads, and then as the number that earlier versions read.

use alloc::string::String;
use core::fmt;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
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

        let mut fields = serializer.serialize_struct("ReplicaId", 3)?;
        fields.serialize_field("node", &self.node)?;
        fields.serialize_field("disk_hex", &format_args!("{:032x}", self.disk.as_u128()))?;
        fields.serialize_field("disk", &self.disk)?;
        fields.end()
    }
}

impl<'de> Deserialize<'de> for ReplicaId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Compact::deserialize(deserializer);
        }

        deserializer.deserialize_struct("ReplicaId", &["node", "disk_hex", "disk"], Readable)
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

        while let Some(field) = fields.next_key()? {
            match field {
                Field::Node => node = Some(fields.next_value()?),
                Field::DiskHex => {
                    let number = u128::from_str_radix(&fields.next_value::<String>()?, 16);
                    let number =
                        number.map_err(|why| A::Error::custom(format_args!("invalid disk_hex: {why}")))?;
                    disk = Some(DiskId::new(number));
                }
                Field::Disk if disk.is_none() => disk = Some(fields.next_value()?),
                Field::Disk | Field::Other => _ = fields.next_value::<IgnoredAny>()?,
            }
        }

        let node = node.ok_or_else(|| A::Error::missing_field("node"))?;
        let disk = disk.ok_or_else(|| A::Error::missing_field("disk"))?;
        Ok(ReplicaId::new(node, disk))
    }
}
