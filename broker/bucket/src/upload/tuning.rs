//! The sizes and times of uploads, and the rules that follow from them alone.

use broker_core::partition::{Retention, Tiers, Uploaded};
use broker_core::record::{CHUNK_BYTES, Offset};

use crate::state::Keep;

/// The most objects that the limit on their time span can add within one retention period.
const SPANS_MAX: u64 = 1024;

/// Sizes in bytes, and times in milliseconds. Tests and the simulator make them small.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// A record waits this long for its upload.
    pub interval_ms: u64,
    /// The time between two state files.
    pub period_ms: u64,
    /// The time between two sweeps, and the default of the undo window.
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

/// The configs of a topic and of the cluster that matter to an uploader. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The opposite of `remote.log.copy.disable`.
    pub is_backed_up: bool,
    /// What the log keeps. `None` unless the topic has `remote.storage.enable`.
    pub local_retention: Option<Retention>,
    /// `retention.ms`. `None` if no record expires by time.
    pub retention_ms: Option<u64>,
    /// `segment.ms`
    pub segment_ms: u64,
    /// The undo window and the erasure deadline.
    pub keep: Keep,
}

/// Divides timestamps into spans of equal length. Retention drops only whole objects from the bucket, so an object ends where its
/// records enter a later span.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spans {
    length_ms: i64,
    /// All older records have expired, and share one span.
    oldest_ms: i64,
}

impl Spans {
    pub(super) fn of(policy: Policy, now_ms: i64) -> Self {
        let Some(retention_ms) = policy.retention_ms else {
            return Self { length_ms: i64::MAX, oldest_ms: 0 };
        };
        let length_ms = policy.segment_ms.clamp(retention_ms / SPANS_MAX, retention_ms).max(1);
        Self {
            length_ms: length_ms.try_into().unwrap_or(i64::MAX),
            oldest_ms: now_ms.saturating_sub_unsigned(retention_ms).max(0),
        }
    }

    pub(super) fn number(self, timestamp: i64) -> i64 {
        timestamp.max(self.oldest_ms) / self.length_ms
    }

    fn of_row(self, row: &Uploaded) -> i64 {
        self.number(if row.max_timestamp < 0 { row.time_ms } else { row.max_timestamp })
    }
}

impl Tuning {
    /// The tuning of a broker with this `backup-interval`.
    pub fn new(interval_ms: u64, object_bytes: u64) -> Self {
        Self {
            interval_ms,
            period_ms: (interval_ms / 5).max(500),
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

        let rows = tiers.objects().count() as u64;
        let stored = tiers.objects().fold(0, |sum, row| row.bytes.saturating_add(sum));
        let live = tiers.stable_bytes_from(tiers.log_start());
        // Each row has paid for a part of the rewrite.
        let rows_max = self.merge_rows as u64 * (1 + live / self.small_bytes().max(1));
        let is_wasteful =
            stored >= live.saturating_mul(2).saturating_add(self.small_bytes()) || rows > rows_max;
        let has_begun = stale > tiers.log_start();
        (has_begun || is_wasteful).then_some(stale)
    }

    /// Where a rewrite must begin to meet the erasure deadline. The cleaner has removed no value of an object before its upload.
    pub(super) fn overdue_from(&self, tiers: Tiers<'_>, keep: Keep, now_ms: i64) -> Option<Offset> {
        let stale = tiers.first_stale()?;
        let row = tiers.objects().find(|row| row.from == stale)?;
        (now_ms.abs_diff(row.time_ms) >= keep.erasure_ms.max(self.sweep_ms)).then_some(stale)
    }

    /// Where the small objects at the end begin, if the next one should cover them.
    pub(super) fn merge_from(&self, tiers: Tiers<'_>, spans: Spans) -> Option<Offset> {
        let cleaned_end = tiers.first_stale().map_or(Offset::ZERO, |_| tiers.cleaned_end());
        let last_span = tiers.objects().map(|row| spans.of_row(row)).max()?;
        let span_start = tiers.objects().find(|row| spans.of_row(row) == last_span)?.from;
        let may_merge =
            |row: &&Uploaded| row.bytes < self.small_bytes() && row.from >= cleaned_end.max(span_start);

        let mut bytes = 0;
        for (rows, row) in (1..).zip(tiers.objects().rev().take_while(may_merge)) {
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
