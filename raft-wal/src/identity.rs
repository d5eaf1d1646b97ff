//! The identity of a log directory: its disk, and the cluster that the disk belongs to.
//!
//! A wiped directory gets a new disk id when it is formatted. So it is another voter, which cannot repeat a vote that
//! the old one gave (thesis §3.8). A directory without an identity counts as new only if it holds no groups; otherwise
//! it is refused. The file is replaced as a whole, by a durable rename.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;

use bytes::Bytes;
use raft_core::DiskId;

use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;

const MAGIC: &[u8; 8] = b"FLOTDISK";
const VERSION: u32 = 1;
const LEN: usize = 52;

/// The offset of the disk id in the header of the checkpoint.
const CHECKPOINT_DISK_AT: u64 = 24;

/// The permanent id of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(u128);

impl ClusterId {
    /// Wraps the random number that was drawn when the cluster was formed.
    pub const fn new(id: u128) -> Self {
        Self(id)
    }

    /// The number.
    pub const fn as_u128(self) -> u128 {
        self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{:08x}", (self.0 >> 96) as u32)
    }
}

/// The identity of a log directory. Durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The id drawn when the directory was formatted. It never changes.
    pub disk: DiskId,
    /// The cluster that the disk belongs to. `None` until it joins one; then it never changes.
    pub cluster: Option<ClusterId>,
}

/// Why an identity file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The directory holds groups, so it is not new, and the file was lost.
    #[error("the file is missing, although the directory holds groups")]
    Missing,
    /// The content is invalid.
    #[error("the file is damaged")]
    Damaged,
    /// The disk belongs to another cluster. That never changes.
    #[error("this disk belongs to cluster {present}, not to {attempted}")]
    Belongs {
        /// Its cluster.
        present: ClusterId,
        /// The cluster that it was to join.
        attempted: ClusterId,
    },
    /// The file could not be read or written. After a failed write the process must end.
    #[error("the file could not be read or written: {0}")]
    Io(#[from] io::Error),
}

impl Identity {
    /// An identity for a new directory, from the operating system's random numbers.
    pub(crate) fn draw() -> Self {
        let half = |salt: u8| u128::from(RandomState::new().hash_one(salt));
        Self { disk: DiskId::new((half(0) << 64) | half(1)), cluster: None }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(LEN);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&u32::from(self.cluster.is_some()).to_le_bytes());
        out.extend_from_slice(&self.disk.as_u128().to_le_bytes());
        out.extend_from_slice(&self.cluster.map_or(0, ClusterId::as_u128).to_le_bytes());
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; LEN] = bytes.try_into().ok()?;
        let u32_at = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap_or_default());
        let u128_at = |at: usize| u128::from_le_bytes(bytes[at..at + 16].try_into().unwrap_or_default());
        if &bytes[..8] != MAGIC || u32_at(8) != VERSION || u32_at(48) != crc32fast::hash(&bytes[..48]) {
            return None;
        }
        let cluster = match u32_at(12) {
            0 => None,
            1 => Some(ClusterId(u128_at(32))),
            _ => return None,
        };
        Some(Self { disk: DiskId::new(u128_at(16)), cluster })
    }

    /// Reads the identity of the log directory `dir`. `None` if it has none.
    ///
    /// # Errors
    /// [`IdentityError::Damaged`] or [`IdentityError::Io`].
    pub fn load(fs: &dyn Fs, dir: &Path) -> Result<Option<Self>, IdentityError> {
        match fs.read_at(&dir.join(layout::IDENTITY), 0, LEN + 1) {
            Ok(bytes) => Self::decode(&bytes).map(Some).ok_or(IdentityError::Damaged),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Works out the identity of a directory whose file is damaged or missing. Either a single bit of the file is wrong, or the
    /// caller knows the `cluster`. The journal must confirm the disk id. `None` if neither works.
    pub fn reconstruct(fs: &dyn Fs, dir: &Path, cluster: Option<ClusterId>) -> Option<Self> {
        let damaged = fs.read_at(&dir.join(layout::IDENTITY), 0, LEN).unwrap_or_default();
        let corrected = (0..damaged.len() * 8).find_map(|bit| {
            let mut bytes = damaged.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            Self::decode(&bytes)
        });

        let from_checkpoint = || {
            let disk = fs.read_at(&dir.join(layout::CHECKPOINT), CHECKPOINT_DISK_AT, 16).ok()?;
            Some(Self {
                disk: DiskId::new(u128::from_le_bytes(disk.try_into().ok()?)),
                cluster: Some(cluster?),
            })
        };
        corrected
            .or_else(from_checkpoint)
            .filter(|found| crate::journal::Folded::of_disk(fs, dir, found.disk).is_ok())
    }

    /// Replaces the file in `dir` by a [reconstructed](Self::reconstruct) identity. Durable on return.
    ///
    /// # Errors
    /// If the directory is in use, or cannot be written.
    pub fn restore(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let _lock = fs.lock(dir)?;
        self.store(fs, dir)
    }

    /// Replaces the file. Durable on return.
    pub(crate) fn store(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let path = layout::path(dir, layout::IDENTITY_NEW);
        if fs.list(dir)?.iter().any(|name| name == layout::IDENTITY_NEW) {
            fs.execute(&DiskRequest::RemoveFile { path: path.clone() })?;
        }
        fs.execute(&DiskRequest::Create { path: path.clone() })?;
        let data = vec![Bytes::from(self.encode())];
        fs.execute(&DiskRequest::Write { path: path.clone(), offset: 0, data })?;
        fs.execute(&DiskRequest::SyncData { path: path.clone() })?;
        fs.execute(&DiskRequest::Rename { from: path, to: layout::path(dir, layout::IDENTITY) })?;
        fs.execute(&DiskRequest::SyncDir { path: dir.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_survives_encoding_and_any_flipped_bit_is_refused() {
        for cluster in [None, Some(ClusterId::new(7)), Some(ClusterId::new(u128::MAX))] {
            let identity = Identity { disk: DiskId::new(0x0123_4567_89ab_cdef << 64), cluster };
            let bytes = identity.encode();
            assert_eq!(Identity::decode(&bytes), Some(identity));
            for bit in 0..bytes.len() * 8 {
                let mut flipped = bytes.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(Identity::decode(&flipped), None, "bit {bit}");
            }
        }
    }

    #[test]
    fn each_new_directory_gets_its_own_identity() {
        assert_ne!(Identity::draw(), Identity::draw());
    }
}
