//! The number of the newest durable round, in a file outside the journal.
//!
//! A journal that has lost its newest rounds looks as if they were never written. This file tells the two apart. A flush
//! writes it after the sync of its round, so it never names a round that is not durable. Most flushes do not sync it. So
//! it names every acknowledged round while the machine runs on, and an earlier one after a power cut.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::DiskId;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::{OpenError, Unusable};
use crate::segment::frame::{u32_at, u64_at};
use crate::segment::scan;

const LEN: usize = 12;

/// The writer of the file.
#[derive(Debug)]
pub(super) struct LastRound {
    disk: DiskId,
    path: Arc<Path>,
}

impl LastRound {
    /// Begins a new file with a round that is durable. The file is durable on return.
    pub(super) fn create(fs: &dyn Fs, dir: &Path, disk: DiskId, number: u64) -> Result<Self, OpenError> {
        let file = Self { disk, path: layout::path(dir, layout::LAST_ROUND) };
        execute(fs, DiskRequest::RemoveFile { path: file.path.clone() })?;
        execute(fs, DiskRequest::Create { path: file.path.clone() })?;
        execute(fs, file.write(number))?;
        execute(fs, file.sync())?;
        execute(fs, DiskRequest::SyncDir { path: dir.into() })?;
        Ok(file)
    }

    pub(super) fn write(&self, number: u64) -> DiskRequest {
        let mut bytes = [0; LEN];
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        bytes[8..].copy_from_slice(&crc(self.disk, number).to_le_bytes());
        DiskRequest::Write { path: self.path.clone(), offset: 0, data: vec![Bytes::copy_from_slice(&bytes)] }
    }

    pub(super) fn sync(&self) -> DiskRequest {
        DiskRequest::SyncData { path: self.path.clone() }
    }

    /// A round that was durable. 0 if the file is missing, damaged or of another disk: that alone loses nothing.
    pub(super) fn read(fs: &dyn Fs, dir: &Path, disk: DiskId) -> Result<u64, Unusable> {
        let path = dir.join(layout::LAST_ROUND);
        match fs.read_at(&path, 0, LEN) {
            Ok(bytes) if bytes.len() == LEN && u32_at(&bytes, 8) == crc(disk, u64_at(&bytes, 0)) => {
                Ok(u64_at(&bytes, 0))
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound && !scan::is_damage(&error) => {
                Err(Unusable { path, reason: error.into() })
            }
            _ => Ok(0),
        }
    }
}

fn crc(disk: DiskId, number: u64) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&disk.as_u128().to_le_bytes());
    hasher.update(&number.to_le_bytes());
    hasher.finalize()
}
