//! The entries with which the cleaner changes a partition.

use serde::{Deserialize, Serialize};

use crate::record::Offset;

/// A command that begins a pass of the cleaner, if no other one is running and this one has the next number. The answer is
/// empty.
///
/// It precedes a partition's first [`Keep`] step. An older program would
/// skip the steps and serve a log with gaps, but it stops at this command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginPass {
    /// Its number, from 1.
    pub number: u64,
    /// It cleans the records before this offset, which is the end of a batch.
    pub limit: Offset,
    /// It removes the tombstones before this offset.
    pub horizon: Offset,
}

/// Says that of the offsets `from..to`, exactly the records of its chunk are left.
///
/// It takes effect only if `pass` is running and has come to `from`. So a repeated or late one changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// The number of its pass.
    pub pass: u64,
    /// The first offset that it covers.
    pub from: Offset,
    /// The end of the last batch that it covers. At the limit of the pass, that is finished.
    pub to: Offset,
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: i64,
    /// The size of the batches that it replaces.
    pub source_bytes: u64,
    /// The size of the tombstones in the chunk that no earlier pass has counted.
    pub tombstone_bytes: u64,
}
