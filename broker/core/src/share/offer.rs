//! The result of a read, as the offsets that a share group can acquire.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use rangemap::RangeSet;

use super::moment::later;
use super::settle::Delay;
use crate::record::{Batch, BatchError, Batches, DecodedBatch, Offset, Visibility, excerpt, record_offsets};
use crate::service::CommittedRead;
use crate::service::share::AcquiredRecords;

/// Consecutive batches. Any of its offsets that is not listed has no record for the group: it is deleted, compacted, aborted or a
/// marker.
#[derive(Clone, Debug)]
pub struct Offer {
    /// It covers these offsets.
    pub(super) offsets: Range<Offset>,
    /// The batches that the group sees, with the offsets of their records.
    pub(super) batches: Vec<(Batch, Vec<Run>)>,
    /// The offsets of markers and of aborted records that the group does not see.
    hidden: RangeSet<Offset>,
    /// The records that no worker may get any more.
    expired: RangeSet<Offset>,
    /// Whether the topic is compacted. Other topics have gaps only where a link or the bucket has left out such batches.
    is_compacted: bool,
}

/// Consecutive records that are due, or that have the same time.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) offsets: Range<Offset>,
    /// `None` if they are due.
    pub(super) not_before_ms: Option<i64>,
}

/// Tells which records of a topic with `share.delivery.delay.ms` are due.
#[derive(Clone, Copy, Debug)]
pub struct Schedule {
    /// That config.
    pub delay: Duration,
    /// The leader's wall clock, in milliseconds since 1970.
    pub wall_ms: i64,
}

impl Schedule {
    /// The rounded time of a record with this timestamp. `None` if it is due, or has no timestamp.
    pub(super) fn not_before_ms(&self, timestamp_ms: i64) -> Option<i64> {
        let due_ms = later(timestamp_ms, self.delay);
        (timestamp_ms >= 0 && due_ms > self.wall_ms).then(|| Delay::until(due_ms, 0).due_ms)
    }
}

/// Tells which jobs of a queue with an expiry have expired.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expiry {
    pub(super) after: Duration,
    /// The leader's wall clock, in milliseconds since 1970.
    pub(super) wall_ms: i64,
}

impl Expiry {
    /// Whether a job with this timestamp has expired. A job without a timestamp never has.
    pub(super) fn has_passed(self, timestamp_ms: i64) -> bool {
        timestamp_ms >= 0 && later(timestamp_ms, self.after) <= self.wall_ms
    }
}

/// The records of a batch. If they cannot be read, all have the time of its largest timestamp.
fn runs(batch: &Batch, schedule: Option<Schedule>) -> Vec<Run> {
    let time_of = |timestamp_ms| schedule?.not_before_ms(timestamp_ms);
    let (latest, mut runs) = (time_of(batch.header().max_timestamp), Vec::<Run>::new());
    let mut note = |offset: Offset, not_before_ms| match runs.last_mut() {
        Some(last) if (last.offsets.end, last.not_before_ms) == (offset, not_before_ms) => {
            last.offsets.end = offset.plus(1);
        }
        _ => runs.push(Run { offsets: offset..offset.plus(1), not_before_ms }),
    };
    let is_read = latest.is_some()
        && DecodedBatch::new(batch)
            .and_then(|records| records.for_each(|record| note(record.offset, time_of(record.timestamp_ms))))
            .is_ok();
    if is_read {
        return runs;
    }
    record_offsets(batch).into_iter().map(|offsets| Run { offsets, not_before_ms: latest }).collect()
}

impl Offer {
    /// Takes a read from `offsets.start`, which has returned a batch if there is one below `offsets.end`. Decompresses the batches
    /// that compaction has left with gaps, and those with a record that is not due.
    ///
    /// # Errors
    /// If the bytes are not whole batches.
    pub fn new(
        mut offsets: Range<Offset>,
        read: CommittedRead,
        schedule: Option<Schedule>,
    ) -> Result<Self, BatchError> {
        let mut visibility =
            Visibility::new(read.aborted.iter().map(|aborted| (aborted.first_offset, aborted.producer)));
        let mut batches = Vec::new();
        let mut hidden = RangeSet::new();
        for batch in read.batches.into_iter().flat_map(Batches::new) {
            let batch = batch?;
            offsets.end = batch.end_offset();
            if visibility.shows(&batch) {
                let records = runs(&batch, schedule);
                batches.push((batch, records));
            } else if batch.base_offset() < batch.end_offset() {
                hidden.insert(batch.base_offset()..batch.end_offset());
            }
        }
        Ok(Self { offsets, batches, hidden, expired: RangeSet::new(), is_compacted: false })
    }

    /// Finds the expired records. That decompresses every batch, because a header lacks the smallest timestamp.
    pub(super) fn with_expiry(mut self, expiry: Option<Expiry>) -> Self {
        let Some(expiry) = expiry else { return self };

        for (batch, _) in &self.batches {
            let read = DecodedBatch::new(batch).and_then(|records| {
                records.for_each(|record| {
                    if expiry.has_passed(record.timestamp_ms) {
                        self.expired.insert(record.offset..record.offset.plus(1));
                    }
                })
            });

            let all = batch.base_offset()..batch.end_offset();
            if read.is_err() && !all.is_empty() && expiry.has_passed(batch.header().max_timestamp) {
                self.expired.insert(all);
            }
        }
        self
    }

    /// Whether the first of these records has expired, and up to which offset the next ones are like it.
    pub(super) fn expiry_of(&self, offsets: Range<Offset>) -> (bool, Offset) {
        match self.expired.overlapping(&offsets).next() {
            Some(expired) if expired.start <= offsets.start => (true, expired.end.min(offsets.end)),
            Some(expired) => (false, expired.start),
            None => (false, offsets.end),
        }
    }

    /// Says whether the topic is compacted.
    #[must_use]
    pub fn of_compacted(self, is_compacted: bool) -> Self {
        Self { is_compacted, ..self }
    }

    /// The first offset of a marker or of an aborted record, from an offset on.
    pub(super) fn first_hidden(&self, from: Offset) -> Option<Offset> {
        self.hidden.iter().find(|offsets| offsets.end > from).map(|offsets| offsets.start.max(from))
    }

    /// Of offsets without a record for the group, those whose records compaction has removed.
    pub(super) fn compacted(&self, skipped: &Range<Offset>) -> Vec<Range<Offset>> {
        if self.is_compacted { self.hidden.gaps(skipped).collect() } else { Vec::new() }
    }

    /// The batches to send for the acquired records. A member that gets one record of a thousand is not sent all of them.
    pub fn cut(&self, acquired: &[AcquiredRecords]) -> Vec<Bytes> {
        let cut = |(batch, records): &(Batch, Vec<Run>)| {
            let first = acquired.partition_point(|range| range.offsets.end <= batch.base_offset());
            let within =
                acquired[first..].iter().take_while(|range| range.offsets.start < batch.end_offset());
            let wanted: Vec<_> = within.map(|range| range.offsets.clone()).collect();
            let is_wanted = |Run { offsets: run, .. }: &Run| {
                let next = wanted.get(wanted.partition_point(|range| range.end <= run.start));
                next.is_some_and(|range| range.start <= run.start && run.end <= range.end)
            };
            match records.iter().all(is_wanted) {
                _ if wanted.is_empty() => None,
                true => Some(batch.bytes().clone()),
                false => Some(excerpt(batch, &wanted)),
            }
        };
        self.batches.iter().filter_map(cut).collect()
    }
}
