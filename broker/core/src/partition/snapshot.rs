//! The state of a partition in a snapshot: everything but the records, which stay in the log.

use std::io;

use raft_core::LogId;
use serde::{Deserialize, Serialize};

use super::epochs::EpochTable;
use super::index::StoredIndex;
use super::producers::{self, ProducerId, Window};
use super::seals::Seals;
use crate::record::Offset;

/// The first byte of a snapshot. A later format gets another one.
const FORMAT: u8 = 1;
/// The format of a partition that has had a seal, and so is at feature level 5: the seals follow the other fields.
const FORMAT_WITH_SEALS: u8 = 2;

/// The state after the entry `applied`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) applied: LogId,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) epochs: EpochTable,
    /// Sorted by their last batches.
    pub(super) producers: Vec<(ProducerId, Window)>,
    pub(super) index: StoredIndex,
    #[serde(skip)]
    pub(super) seals: Option<Seals>,
}

impl Stored {
    pub(super) fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let written = match &self.seals {
            None => postcard::to_io(&(FORMAT, self), out),
            Some(seals) => postcard::to_io(&(FORMAT_WITH_SEALS, self, seals), out),
        };
        written.map(drop).map_err(io::Error::other)
    }

    /// Reads a snapshot. `Ok(None)` if a newer version wrote it.
    ///
    /// # Errors
    /// If it cannot be read, or if no partition has such a state.
    pub(super) fn read(state: &mut dyn io::Read) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes)?;
        let stored: Option<Self> = match bytes.split_first() {
            Some((&FORMAT, content)) => postcard::from_bytes(content).ok(),
            Some((&FORMAT_WITH_SEALS, content)) => postcard::from_bytes::<(Self, Seals)>(content)
                .ok()
                .map(|(stored, seals)| Self { seals: Some(seals), ..stored }),
            _ => None,
        };
        if stored.as_ref().is_some_and(|stored| !stored.is_sound()) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the partition's state contradicts itself",
            ));
        }
        Ok(stored)
    }

    fn is_sound(&self) -> bool {
        self.start <= self.end
            && self.epochs.is_sound()
            && producers::are_sound(&self.producers)
            && self.index.is_sound()
            && self.seals.as_ref().is_none_or(|seals| seals.is_sound() && seals.last <= self.end)
    }
}
