//! The sizes and times of uploads, and the rules that follow from them alone.

use broker_core::partition::Tiers;
use broker_core::record::{CHUNK_BYTES, Offset};

/// Sizes in bytes, and times in milliseconds. Tests and the simulator make them small.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// A record waits this long for its upload.
    pub interval_ms: u64,
    /// The time between two sweeps. Garbage stays at least this long.
    pub sweep_ms: u64,
    /// A leader vouches for a moment only if it still leads this much later. A deposed one has noticed by then.
    pub margin_ms: u64,
    /// The pause after a job has failed.
    pub retry_ms: u64,
    /// An object ends once it has this size.
    pub object_bytes: u64,
    /// Neighbouring reads share a chunk up to this size.
    pub chunk_bytes: usize,
    /// So many small objects are merged.
    pub merge_rows: usize,
}

impl Tuning {
    /// The tuning of a broker with this `backup-interval`.
    pub fn new(interval_ms: u64, object_bytes: u64) -> Self {
        Self {
            interval_ms,
            sweep_ms: interval_ms.saturating_mul(12),
            margin_ms: 10_000,
            retry_ms: interval_ms.min(5_000),
            object_bytes,
            chunk_bytes: CHUNK_BYTES,
            merge_rows: 32,
        }
    }

    fn small_bytes(&self) -> u64 {
        self.object_bytes / 8
    }

    /// Where the next object of a rewrite begins, if the objects must follow the cleaner now.
    pub(super) fn rewrite_from(&self, tiers: Tiers<'_>) -> Option<Offset> {
        let stale = tiers.first_stale();
        if tiers.cleaned_end() > tiers.uploaded_end() {
            return Some(stale.unwrap_or(tiers.uploaded_end()));
        }
        let stale = stale?;
        let (mut rows, mut stored) = (0, 0_u64);
        tiers.objects().for_each(|row| (rows, stored) = (rows + 1, stored.saturating_add(row.bytes)));
        let live = tiers.stable_bytes_from(tiers.start());
        // Each row has paid for a part of the rewrite.
        let rows_max = self.merge_rows as u64 * (1 + live / self.small_bytes().max(1));
        let is_wasteful =
            stored >= live.saturating_mul(2).saturating_add(self.small_bytes()) || rows > rows_max;
        let has_begun = stale > tiers.start();
        (has_begun || is_wasteful).then_some(stale)
    }

    /// Where the small objects at the end begin, if the next one should cover them.
    pub(super) fn merge_from(&self, tiers: Tiers<'_>) -> Option<Offset> {
        let cleaned_end = tiers.first_stale().map_or(Offset::ZERO, |_| tiers.cleaned_end());
        let small =
            tiers.objects().rev().take_while(|row| row.bytes < self.small_bytes() && row.from >= cleaned_end);
        let mut bytes = 0;
        for (rows, row) in (1..).zip(small) {
            bytes += row.bytes;
            if rows == self.merge_rows || bytes >= self.object_bytes / 2 {
                return Some(row.from);
            }
        }
        None
    }

    /// How far a new pass of the cleaner may go. It removes no record whose successor is not uploaded, and waits for a rewrite.
    pub fn cleanable_end(&self, tiers: Tiers<'_>) -> Offset {
        if self.rewrite_from(tiers).is_some() { Offset::ZERO } else { tiers.uploaded_end() }
    }
}
