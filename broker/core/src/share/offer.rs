//! The result of a read, as the offsets that a share group can acquire.

use std::ops::Range;

use bytes::Bytes;

use crate::record::{Batch, BatchError, Batches, Offset, Visibility, excerpt, record_offsets};
use crate::service::CommittedRead;
use crate::service::share::AcquiredRecords;

/// Consecutive batches. Any of its offsets that is not listed has no record for the group: it is deleted, compacted, aborted or a
/// marker.
#[derive(Clone, Debug)]
pub struct Offer {
    /// It covers these offsets.
    pub(super) offsets: Range<Offset>,
    /// The batches that the group sees, with the offsets of their records.
    pub(super) batches: Vec<(Batch, Vec<Range<Offset>>)>,
}

impl Offer {
    /// Takes a read from `offsets.start`, which has returned a batch if there is one below `offsets.end`. Decompresses the batches
    /// that compaction has left with gaps.
    ///
    /// # Errors
    /// If the bytes are not whole batches.
    pub fn new(mut offsets: Range<Offset>, read: CommittedRead) -> Result<Self, BatchError> {
        let mut visibility = Visibility::new(read.aborted.iter().map(|it| (it.first_offset, it.producer)));
        let mut batches = Vec::new();
        for batch in read.batches.into_iter().flat_map(Batches::new) {
            let batch = batch?;
            offsets.end = batch.end_offset();
            if visibility.shows(&batch) {
                let records = record_offsets(&batch);
                batches.push((batch, records));
            }
        }
        Ok(Self { offsets, batches })
    }

    /// The batches to send for the acquired records. A member that gets one record of a thousand is not sent all of them.
    pub fn cut(&self, acquired: &[AcquiredRecords]) -> Vec<Bytes> {
        let cut = |(batch, records): &(Batch, Vec<Range<Offset>>)| {
            let first = acquired.partition_point(|it| it.offsets.end <= batch.base_offset());
            let within = acquired[first..].iter().take_while(|it| it.offsets.start < batch.end_offset());
            let wanted: Vec<_> = within.map(|it| it.offsets.clone()).collect();
            let is_wanted = |run: &Range<Offset>| {
                let next = wanted.get(wanted.partition_point(|it| it.end <= run.start));
                next.is_some_and(|it| it.start <= run.start && run.end <= it.end)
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
