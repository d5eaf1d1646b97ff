//! Identifies the state before the first entry, which the log does not hold.

use std::io::{self, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::digest::digest;
use super::trace::trace;

/// The digest of the state that a founder was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FirstState {
    /// The version and the shape of the state's type. Only digests of the same kind can be compared.
    kind: (u32, u32),
    digest: u64,
}

impl FirstState {
    pub(crate) fn in_memory<S: Serialize + DeserializeOwned>(version: u32, state: &S) -> Option<Self> {
        let shape = postcard::to_allocvec(&trace::<S>()).ok()?;
        Some(Self { kind: (version, crc32fast::hash(&shape)), digest: digest(state)? })
    }

    /// Of the state that `write` streams. Blocks.
    pub(crate) fn on_disk(
        version: u32,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<Self> {
        let mut checksum = Checksum::default();
        write(&mut checksum)?;

        let digest = checksum.bytes << 32 | u64::from(checksum.crc.finalize());
        Ok(Self { kind: (version, 0), digest })
    }

    /// Whether two states are equal. `None` if one is unknown, or if their types differ.
    pub(crate) fn are_equal(one: Option<Self>, other: Option<Self>) -> Option<bool> {
        one.zip(other).filter(|(one, other)| one.kind == other.kind).map(|(one, other)| one == other)
    }
}

#[derive(Default)]
struct Checksum {
    crc: crc32fast::Hasher,
    bytes: u64,
}

impl Write for Checksum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.crc.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
