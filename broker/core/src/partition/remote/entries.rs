//! The objects of a partition, and the commands that change their table.
//!
//! Logs and snapshots have the postcard encodings, so never reorder fields.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::record::{LeaderEpoch, Offset};

/// One history of a cluster, with its own folder in the bucket. As text it is `first`, or 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TimelineId(pub u64);

impl TimelineId {
    /// The timeline of a cluster that was never rolled back or cloned.
    pub const FIRST: Self = Self(0);
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::FIRST { f.write_str("first") } else { write!(f, "{:016x}", self.0) }
    }
}

impl FromStr for TimelineId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim().to_ascii_lowercase();
        let id = Self(u64::from_str_radix(&text, 16).unwrap_or_default());
        if id.to_string() == text { Ok(id) } else { Err("use `first`, or 16 hexadecimal digits") }
    }
}

/// One attempt to upload. A later attempt has a greater id, so no PUT overwrites another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectId {
    /// The epoch of the leader that has made it.
    pub epoch: LeaderEpoch,
    /// Rises with each attempt of that leader.
    pub counter: u64,
}

/// What the name of an object says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ObjectName {
    /// Its attempt.
    pub id: ObjectId,
    /// Its first offset.
    pub from: Offset,
    /// The offset after its last one.
    pub to: Offset,
    /// The timeline whose folder contains the object. Logs and snapshots store it separately.
    #[serde(skip)]
    pub timeline: TimelineId,
}

impl ObjectName {
    /// Reads a name in the folder of a timeline. `None` if it is not that of an object.
    pub fn parse(text: &str, timeline: TimelineId) -> Option<Self> {
        let mut fields = text.split('-');
        let (epoch, counter) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let (from, to) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let id = ObjectId { epoch: LeaderEpoch::from_wire(epoch)?, counter };
        Some(Self { id, from: Offset::new(from), to: Offset::new(to), timeline })
            .filter(|name| from < to && name.to_string() == text)
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:012}-{}-{}", self.id.epoch.as_i32(), self.id.counter, self.from, self.to)
    }
}

/// A row of the table. As a command, it says that the object is in the bucket.
///
/// That counts only in an entry of the object's own epoch, and with a greater id than the last one. The object must begin where a
/// row begins or the last one ends. It takes the place of the rows that it covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uploaded {
    /// Its name.
    pub name: ObjectName,
    /// The first offset that counts. Those before it are deleted, or in a newer object.
    pub from: Offset,
    /// Its size in bytes.
    pub bytes: u64,
    /// The [version](super::tiers::Tiers::version) of the partition before its records were read.
    pub version: u64,
    /// The largest timestamp of its records, in milliseconds. Negative if none has one.
    pub max_timestamp: i64,
    /// The base offset of the first batch with that timestamp.
    pub newest: Offset,
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: i64,
}

/// A command that removes the rows from `from` on, so that their records are uploaded again. A row stays if the log lacks any of
/// its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetUploads {
    /// It counts only in an entry of this epoch.
    pub epoch: LeaderEpoch,
    /// The first offset of a row.
    pub from: Offset,
}
