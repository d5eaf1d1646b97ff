//! How far compaction has come in a partition.

use serde::{Deserialize, Serialize};

/// The same on all replicas. The field names are those of `flotilla topic describe --json`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct CompactionStatus {
    /// The size of the batches that no pass has covered.
    pub dirty_bytes: u64,
    /// The size of the others.
    pub clean_bytes: u64,
    /// How many passes have finished.
    pub passes: u64,
    /// When the last one did, in milliseconds since 1970.
    pub last_pass_ms: Option<i64>,
    /// How much smaller all passes have made the partition.
    pub saved_bytes: u64,
    /// How much they have copied.
    pub written_bytes: u64,
    /// Whether a pass has begun and not finished.
    pub is_running: bool,
}

impl CompactionStatus {
    /// The dirty share of the partition, from 0 to 1.
    pub fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / self.dirty_bytes.saturating_add(self.clean_bytes).max(1) as f64
    }
}
