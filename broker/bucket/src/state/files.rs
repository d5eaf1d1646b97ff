//! Writes, lists and reads state files. A name has the time, the writer and the CRC of the content.

use std::fmt;

use serde::de::DeserializeOwned;

use super::content::{BrokerState, Catalog};
use crate::folder::ClusterFolder;
use crate::object::ReadError;
use crate::store::StoreError;

const FILE_BYTES_MAX: u64 = 1 << 30;

/// Says which kind a file has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Writer {
    /// It has a [`Catalog`].
    Catalog,
    /// It has the [`BrokerState`] of the broker with this id.
    Broker(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateFile {
    /// In milliseconds since 1970.
    pub(crate) time_ms: i64,
    pub(crate) writer: Writer,
    crc: u32,
    bytes: u64,
}

impl StateFile {
    fn parse(name: &str, bytes: u64) -> Option<Self> {
        let (time, rest) = name.strip_suffix(".json")?.split_once('-')?;
        let (writer, crc) = rest.rsplit_once('-')?;
        let writer = match writer.strip_prefix("broker-") {
            Some(id) => Writer::Broker(id.parse().ok()?),
            None => Writer::Catalog,
        };
        Some(Self { time_ms: time.parse().ok()?, writer, crc: u32::from_str_radix(crc, 16).ok()?, bytes })
            .filter(|file| file.to_string() == name)
    }
}

impl fmt::Display for StateFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.writer {
            Writer::Catalog => write!(f, "{}-catalog-{:08x}.json", self.time_ms, self.crc),
            Writer::Broker(id) => write!(f, "{}-broker-{id}-{:08x}.json", self.time_ms, self.crc),
        }
    }
}

impl ClusterFolder {
    /// Writes what a broker leads. Its offsets must have been committed before `time_ms`.
    ///
    /// # Errors
    /// That of the store.
    pub async fn write_state(
        &self,
        broker: u64,
        state: &BrokerState,
        time_ms: i64,
    ) -> Result<(), StoreError> {
        self.write(Writer::Broker(broker), serde_json::to_vec(state).unwrap_or_default(), time_ms).await
    }

    /// Writes the metadata. It must have all changes from before `time_ms`.
    ///
    /// # Errors
    /// That of the store.
    pub async fn write_catalog(&self, catalog: &Catalog, time_ms: i64) -> Result<(), StoreError> {
        self.write(Writer::Catalog, serde_json::to_vec(catalog).unwrap_or_default(), time_ms).await
    }

    async fn write(&self, writer: Writer, json: Vec<u8>, time_ms: i64) -> Result<(), StoreError> {
        let file = StateFile { time_ms, writer, crc: crc32c::crc32c(&json), bytes: json.len() as u64 };
        self.store.put(&self.state_key(&file), vec![json.into()]).await
    }

    pub(crate) fn state_key(&self, file: &StateFile) -> String {
        format!("{}{file}", self.states())
    }

    /// All state files, the newest first.
    pub(crate) async fn state_files(&self) -> Result<Vec<StateFile>, StoreError> {
        let listed = self.store.list(&self.states()).await?;
        let mut files: Vec<_> = listed.iter().filter_map(|it| StateFile::parse(&it.name, it.bytes)).collect();
        files.sort_unstable_by(|one, other| other.cmp(one));
        Ok(files)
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
        if crc32c::crc32c(&json) != file.crc {
            return Err(ReadError::Damaged { key, why: "it has a wrong CRC".to_owned() });
        }
        serde_json::from_slice(&json).map(Some).map_err(|_| ReadError::Newer { key })
    }
}
