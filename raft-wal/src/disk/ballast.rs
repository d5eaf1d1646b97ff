//! A file without content, which is given up when the log must open on a full disk.

use std::io;
use std::path::Path;

use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::disk::space::Space;
use crate::error::OpenError;

/// A block of 4 KiB for each of 12,288 logs.
const BLOCKS_BYTES: u64 = 48 << 20;
/// A program that chooses a journal below the default 16 MiB has fewer logs, and gets a smaller ballast.
const BYTES_PER_JOURNAL_BYTE: u64 = 4;
/// A block for each of 2,048 logs, however small the journal is.
const LEAST_BOUND: u64 = 8 << 20;
/// A disk of this size needs its room for records.
const SMALL_DISK: u64 = 64 << 20;

/// Removes the ballast if the disk has no room to open the log. `journal_bytes` is the length of a file of the journal.
pub(crate) fn give_up(fs: &dyn Fs, dir: &Path, journal_bytes: u64) -> Result<(), OpenError> {
    match space(fs, dir)? {
        Some(space) if space.free < bytes(space, journal_bytes) => {
            execute(fs, DiskRequest::RemoveFile { path: layout::path(dir, layout::BALLAST) })
        }
        _ => Ok(()),
    }
}

/// Makes the ballast, if the disk has room. One that is there can be too short, or a sparse copy.
pub(crate) fn keep(fs: &dyn Fs, dir: &Path, journal_bytes: u64) -> Result<(), OpenError> {
    let Some(space) = space(fs, dir)? else { return Ok(()) };
    let (path, bytes) = (layout::path(dir, layout::BALLAST), bytes(space, journal_bytes));
    if space.free < bytes + 2 * space.reserve() {
        return Ok(());
    }
    match fs.len(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            execute(fs, DiskRequest::Create { path: path.clone() })?;
        }
        known => drop(known.map_err(OpenError::io("measure", &path))?),
    }
    execute(fs, DiskRequest::Allocate { path, bytes })
}

/// The room that an opening needs. It writes the entries that only the two files of the journal have into their segments.
/// Each of these may need a further block, however few bytes it gets. A small disk cannot spare that for so many.
/// The growth of the files does not count, because spills keep the unwritten entries within the first size.
fn bytes(space: Space, journal_bytes: u64) -> u64 {
    let blocks = BLOCKS_BYTES.min(space.total.saturating_sub(SMALL_DISK) / 6);
    let most = (BYTES_PER_JOURNAL_BYTE * journal_bytes).max(LEAST_BOUND);
    blocks.max(space.reserve() / 4).min(most) + 2 * journal_bytes
}

fn space(fs: &dyn Fs, dir: &Path) -> Result<Option<Space>, OpenError> {
    fs.space(dir).map_err(OpenError::io("measure the free space of", dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker with 10,000 new partitions on a disk of 400 MiB could not start when another program had filled that.
    #[test]
    fn the_ballast_has_a_block_for_each_of_many_logs() {
        let (disk, journal) = (Space { free: 0, total: 400 << 20 }, 16 << 20);
        assert!(bytes(disk, journal) >= 10_000 * 4096 + 2 * journal);
    }
}
