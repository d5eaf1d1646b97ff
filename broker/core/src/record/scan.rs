//! Visits the records of a batch in any codec, without keeping them.

use super::compressed;
use super::compression::Compression;
use super::error::BatchError;
use super::header::BatchHeader;
use super::walk::{Records, WholeRecord};

/// What a scan shows of a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scanned {
    /// Its position in the batch, from 0.
    pub(super) position: u32,
    pub(super) offset_delta: i64,
    /// The timestamp that the producer gave it, in milliseconds since 1970.
    pub(super) timestamp: i64,
    pub(super) has_key: bool,
}

impl Scanned {
    /// The record at `position` of a batch with the base timestamp `base`.
    pub(super) fn of(record: &WholeRecord<'_>, position: u32, base: i64) -> Self {
        Self {
            position,
            offset_delta: record.head.offset_delta.into(),
            timestamp: base.saturating_add(record.head.timestamp_delta),
            has_key: record.key.is_some(),
        }
    }
}

/// How much a scan decompresses.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The scan stops after this many bytes, and after 64 MiB in any case.
    pub(super) total: u64,
    /// A larger record is an error.
    pub(super) record: u64,
}

impl Bounds {
    pub(super) const WIDEST: Self = Self::total(u64::MAX);

    pub(super) const fn total(total: u64) -> Self {
        Self { total, record: u64::MAX }
    }
}

/// Checks that `records` are exactly as many valid records as `header` declares, and passes each to `visit`.
/// `false` means that it has stopped at its bounds.
///
/// # Errors
/// [`BatchError::Codec`], [`BatchError::Decompress`], [`BatchError::Records`], [`BatchError::RecordTooLarge`].
pub(super) fn scan(
    header: &BatchHeader,
    records: &[u8],
    bounds: Bounds,
    mut visit: impl FnMut(Scanned),
) -> Result<bool, BatchError> {
    let (count, base) = (header.record_count.max(0).unsigned_abs(), header.base_timestamp);
    let compression = header.compression()?;
    if compression != Compression::None {
        return compressed::scan(compression, records, count, base, bounds, visit);
    }
    let mut walk = Records::new(records);
    for position in 0..count {
        let Some(record) = walk.next_whole() else { return Err(BatchError::Records { position }) };
        visit(Scanned::of(&record, position, base));
    }
    if walk.rest().is_empty() { Ok(true) } else { Err(BatchError::Records { position: count }) }
}
