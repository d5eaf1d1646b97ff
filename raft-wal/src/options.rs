//! The sizes of a log, with their defaults and bounds.

use raft_core::DiskId;

use crate::error::OptionsError;

const MIB: u64 = 1024 * 1024;
const GIB: u64 = 1024 * MIB;
/// The bounds of [`Options::segment_bytes`].
pub(crate) const SEGMENT_BYTES_MIN: u64 = 4096;
pub(crate) const SEGMENT_BYTES_MAX: u64 = GIB;
pub(crate) const JOURNAL_BYTES_MIN: u64 = 32 * 1024;
pub(crate) const JOURNAL_BYTES_MAX: u64 = GIB;

/// Options of a [`crate::Wal`]. They may change from one opening to the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The size at which a group begins a new segment file, in bytes. Default 64 MiB, at least 4 KiB, at most 1 GiB. An
    /// entry that is larger gets its own segment.
    pub segment_bytes: u64,
    /// Memory for the newest entries of all groups together, in bytes. Default 64 MiB; may be 0. Entries that are not in
    /// their segments yet always stay in memory: those of pending rounds, and at most twice `journal_bytes`. If the cache is
    /// smaller than `journal_bytes`, entries are written to their segments sooner, in smaller pieces.
    pub tail_cache_bytes: u64,
    /// The size of each of the two journal files of a new directory, in bytes. Default 16 MiB, at least 32 KiB, at most 1
    /// GiB. On a small file system, it is a sixteenth of that. Below the default, the ballast shrinks with it: that file lets
    /// a directory open on a full disk, and then has room for 1,024 logs for each MiB of this size, but at least 2,048.
    /// The files can grow later: see [`crate::Wal::set_journal_growth`].
    pub journal_bytes: u64,
    /// A group that writes more than this in one flush is synced by itself. The journal makes all others durable, with one
    /// fdatasync. If several groups write up to eight times as much while the disk keeps up, it takes these too.
    /// Default 32 KiB; 0 syncs each group. A quarter of `journal_bytes` is the limit for all together.
    pub journaled_bytes: u64,
    /// The largest payload of an entry, inclusive, in bytes. Default 16 MiB, at least 1, at most 1 GiB.
    pub max_entry_bytes: u64,
    /// The identity for a new directory. `None`, the default, draws a random one. Simulators choose it, so that a seed
    /// repeats. Ignored if the directory has an identity.
    pub format_as: Option<DiskId>,
    /// Whether to open a directory that was copied. Default `false`: a copy is refused, because it may lack entries and
    /// votes, and the original may still run. Set it once, for the newest copy, when the original will never run again.
    pub moved: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 * MIB,
            tail_cache_bytes: 64 * MIB,
            journal_bytes: 16 * MIB,
            journaled_bytes: 32 * 1024,
            max_entry_bytes: 16 * MIB,
            format_as: None,
            moved: false,
        }
    }
}

impl Options {
    /// Checks the bounds of each field.
    ///
    /// # Errors
    /// The field that is out of bounds, with its bounds.
    pub fn validate(&self) -> Result<(), OptionsError> {
        let bounds = [
            ("segment_bytes", self.segment_bytes, SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX),
            ("journal_bytes", self.journal_bytes, JOURNAL_BYTES_MIN, JOURNAL_BYTES_MAX),
            ("max_entry_bytes", self.max_entry_bytes, 1, GIB),
        ];
        for (field, value, min, max) in bounds {
            if value < min || value > max {
                return Err(OptionsError { field, value, min, max });
            }
        }
        Ok(())
    }
}
