//! Writes, lists and reads state files. A name contains the time, the writer, the place in the order and the CRC of the content.

use std::cmp::Reverse;
use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::store::{Listed, StoreError};

pub(super) const FILE_BYTES_MAX: u64 = 1 << 30;
pub(super) const HOUR_MS: u64 = 60 * 60 * 1000;

/// Says which kind a file has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Writer {
    /// It contains a [`Catalog`](super::Catalog).
    Catalog,
    /// It contains the [`BrokerState`](super::BrokerState) of the broker with this id.
    Broker(u64),
}

/// When a file was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    /// Orders the files: see [`crate::publish`]. `None` below feature level 11, where only the time orders them.
    pub(crate) tick: Option<u64>,
    /// The writer's wall clock, in milliseconds since 1970.
    pub(crate) time_ms: i64,
}

impl Stamp {
    /// The number of the hour since 1970.
    pub(super) fn hour(self) -> i64 {
        self.time_ms / HOUR_MS as i64
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateFile {
    pub(crate) stamp: Stamp,
    pub(crate) writer: Writer,
    /// For a catalog with a tick, the index of the last change in the log of the metadata. Otherwise 0.
    pub(crate) index: u64,
    pub(crate) crc: u32,
    pub(crate) bytes: u64,
}

impl StateFile {
    /// The state files in a listing, the newest first.
    pub(super) fn among(listed: &[Listed]) -> Vec<Self> {
        let mut files: Vec<_> = listed.iter().filter_map(|it| Self::parse(&it.name, it.bytes)).collect();
        files.sort_unstable_by_key(|file| Reverse(*file));
        files
    }

    fn parse(name: &str, bytes: u64) -> Option<Self> {
        let fields: Vec<&str> = name.strip_suffix(".json")?.split('-').collect();
        let [time, kind, numbers @ .., crc] = &fields[..] else { return None };
        let numbers: Vec<u64> = numbers.iter().map(|number| number.parse().ok()).collect::<Option<_>>()?;

        let (writer, tick, index) = match (*kind, &numbers[..]) {
            ("catalog", []) => (Writer::Catalog, None, 0),
            ("catalog", &[tick, index]) => (Writer::Catalog, Some(tick), index),
            ("broker", &[id]) => (Writer::Broker(id), None, 0),
            ("broker", &[id, tick]) => (Writer::Broker(id), Some(tick), 0),
            _ => return None,
        };
        let stamp = Stamp { tick, time_ms: time.parse().ok()? };
        let crc = u32::from_str_radix(crc, 16).ok()?;

        Some(Self { stamp, writer, index, crc, bytes }).filter(|file| file.to_string() == name)
    }

    pub(crate) fn is_catalog(&self) -> bool {
        self.writer == Writer::Catalog
    }
}

impl fmt::Display for StateFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-", self.stamp.time_ms)?;
        match (self.writer, self.stamp.tick) {
            (Writer::Catalog, None) => write!(f, "catalog")?,
            (Writer::Catalog, Some(tick)) => write!(f, "catalog-{tick}-{}", self.index)?,
            (Writer::Broker(id), None) => write!(f, "broker-{id}")?,
            (Writer::Broker(id), Some(tick)) => write!(f, "broker-{id}-{tick}")?,
        }
        write!(f, "-{:08x}.json", self.crc)
    }
}

impl ClusterFolder {
    /// Writes a state file. `index` is that of a catalog.
    pub(crate) async fn write_state(
        &self,
        writer: Writer,
        stamp: Stamp,
        index: u64,
        content: &(impl Serialize + Sync),
    ) -> Result<(), StoreError> {
        let json = serde_json::to_vec(content).unwrap_or_default();
        let file = StateFile { stamp, writer, index, crc: crc32c::crc32c(&json), bytes: json.len() as u64 };
        self.store.put(&self.state_key(&file), vec![json.into()]).await
    }

    pub(crate) fn state_key(&self, file: &StateFile) -> String {
        format!("{}{file}", self.states())
    }

    /// All state files, the newest first.
    pub(crate) async fn state_files(&self) -> Result<Vec<StateFile>, StoreError> {
        Ok(StateFile::among(&self.store.list(&self.states()).await?))
    }

    /// `None` if the file has expired since it was listed.
    pub(crate) async fn read_state<T: DeserializeOwned>(
        &self,
        file: &StateFile,
    ) -> Result<Option<T>, ReadError> {
        let key = self.state_key(file);
        let json = match self.get(&key, 0..file.bytes.min(FILE_BYTES_MAX)).await {
            Err(error) if error.is_absent() => return Ok(None),
            json => json?,
        };

        if json.is_empty() || crc32c::crc32c(&json) != file.crc {
            return Err(ReadError::Damaged { key, why: "it has a wrong CRC".to_owned() });
        }
        serde_json::from_slice(&json).map(Some).map_err(|_| ReadError::Newer { key })
    }
}
