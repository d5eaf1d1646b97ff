//! What a seed draws before its run. All times are in milliseconds.

use broker_bucket::state::Keep;
use broker_bucket::upload::Tuning;

use crate::rng::Rng;

/// The time of one step.
pub(super) const STEP_MS: i64 = 1_000;
/// The true time of the first step, since 1970.
pub(super) const START_MS: i64 = 1_000_000_000_000;
/// When the faults end.
pub(super) const HEALING_MS: i64 = START_MS + 500 * STEP_MS;

/// Each class of faults is in a part of the seeds, so that one class cannot always hide the effects of another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) brokers: usize,
    pub(super) tuning: Tuning,
    pub(super) keep: Keep,
    /// How many of 1,000 requests to the store fail.
    pub(super) failures: u64,
    pub(super) has_rollbacks: bool,
    pub(super) has_clones: bool,
    pub(super) has_wrong_clocks: bool,
    pub(super) has_swaps: bool,
    pub(super) has_partial_lists: bool,
    pub(super) has_lost_objects: bool,
    /// Whether topics are excluded from the backup for a while, and uploads are slow.
    pub(super) has_late_backups: bool,
    /// Whether records are deleted before their upload.
    pub(super) has_early_trims: bool,
    /// Whether the bucket refuses to delete objects, also after the faults.
    pub(super) refuses_deletes: bool,
}

impl Plan {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let tuning = Tuning {
            interval_ms: rng.between(3_000, 15_000),
            period_ms: rng.between(3_000, 8_000),
            sweep_ms: rng.between(15_000, 50_000),
            margin_ms: 3_000,
            retry_ms: 1_000,
            object_bytes: rng.tailed(300, 3_000),
            chunk_bytes: rng.between(1, 500) as usize,
            merge_rows: rng.between(2, 6) as usize,
        };

        Self {
            brokers: rng.between(1, 3) as usize,
            tuning,
            keep: Keep { undo_ms: rng.between(20_000, 120_000), erasure_ms: rng.between(10_000, 60_000) },
            failures: if rng.chance(500) { rng.between(1, 50) } else { 0 },
            has_rollbacks: rng.chance(400),
            has_clones: rng.chance(300),
            has_wrong_clocks: rng.chance(350),
            has_swaps: rng.chance(300),
            has_partial_lists: rng.chance(250),
            has_lost_objects: rng.chance(250),
            has_late_backups: rng.chance(400),
            has_early_trims: rng.chance(300),
            refuses_deletes: rng.chance(60),
        }
    }

    pub(super) fn has_copies(&self) -> bool {
        self.has_rollbacks || self.has_clones
    }

    /// Whether a broker always sees the heads in the bucket. Otherwise nothing can reveal a copy without a sign.
    pub(super) fn shows_heads(&self) -> bool {
        !self.has_swaps && !self.has_partial_lists
    }
}
