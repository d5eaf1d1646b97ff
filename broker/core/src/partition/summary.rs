//! What a partition needs to know of a record batch. It is all in the header, except for the type of a marker.

use std::ops::Range;

use raft_core::LogIndex;

use super::producers::table::{NO_EPOCH, ProducerId, ProducerSequence, sequence_plus};
use crate::record::{BatchHeader, ControlBatch, Offset};

/// A summary of a batch in the log, or of all batches in a link's step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchSummary {
    /// Offset of its first record.
    pub(crate) base_offset: Offset,
    /// Offset after its last record.
    pub(crate) end: Offset,
    /// Its size in bytes.
    pub(crate) bytes: u64,
    /// The largest timestamp of its records, in milliseconds.
    pub(crate) max_timestamp: i64,
    /// Offset of the first batch with that timestamp.
    pub(crate) newest: Offset,
    /// Producer and sequences; `None` if the producer is not idempotent, and for a control batch.
    pub(crate) numbered: Option<ProducerSequence>,
    pub(crate) kind: BatchKind,
}

/// What a batch has to do with transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BatchKind {
    Plain,
    Transactional,
    Control {
        producer: i64,
        commit: bool,
    },
    /// Nothing any more: it is from a link, which copies only what is committed.
    Copied,
}

impl BatchSummary {
    /// Reads the header of a batch. `None` if the bytes are not exactly one batch with valid numbers.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        let header = BatchHeader::parse(bytes).ok()?;
        if header.size() != bytes.len() as u64 || header.base_offset < 0 {
            return None;
        }
        let last_delta = u32::try_from(header.last_offset_delta).ok()?;
        let kind = match (header.is_control(), header.is_transactional()) {
            (false, false) => BatchKind::Plain,
            (false, true) => BatchKind::Transactional,
            (true, _) => BatchKind::Control {
                producer: header.producer_id,
                commit: ControlBatch::decode(bytes)?.commit,
            },
        };
        let numbered = ProducerId::new(header.producer_id).filter(|_| !header.is_control()).map(|producer| {
            ProducerSequence {
                producer,
                epoch: header.producer_epoch,
                base_sequence: header.base_sequence,
                last_sequence: sequence_plus(header.base_sequence, last_delta),
            }
        });
        if numbered.is_some_and(|numbered| numbered.base_sequence < 0 || numbered.epoch < NO_EPOCH) {
            return None;
        }
        let base_offset = Offset::new(header.base_offset);
        Some(Self {
            base_offset,
            end: base_offset.plus(last_delta.checked_add(1)?),
            newest: base_offset,
            bytes: bytes.len() as u64,
            max_timestamp: header.max_timestamp,
            numbered,
            kind,
        })
    }
}

/// The offsets of a batch of `len` bytes that begins with `head`. `None` for a control batch, and whenever
/// [`BatchSummary::of`] gives `None`. A reader calls this for each batch, so it computes nothing else.
#[inline]
pub(crate) fn data_offsets(head: &[u8], len: usize) -> Option<Range<Offset>> {
    let header = BatchHeader::parse(head).ok()?;
    let is_numbered_well =
        header.producer_id < 0 || header.base_sequence >= 0 && header.producer_epoch >= NO_EPOCH;
    if header.size() != len as u64 || header.base_offset < 0 || header.is_control() || !is_numbered_well {
        return None;
    }

    let base_offset = Offset::new(header.base_offset);
    Some(base_offset..base_offset.plus(u32::try_from(header.last_offset_delta).ok()? + 1))
}

/// A batch, and its place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    /// Index of its entry.
    pub(crate) index: LogIndex,
    /// The summary of the batch.
    pub(crate) summary: BatchSummary,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::HEADER_BYTES;
    use crate::testing::sample::{self, Sample};

    #[test]
    fn a_reader_and_the_state_machine_agree_on_every_header() {
        let mut valid = sample::batch(&Sample::default()).to_vec();
        // The batch has the producer 0 with epoch 0, and begins with sequence 0.
        valid[43..57].fill(0);

        for (at, byte) in
            (0..HEADER_BYTES).flat_map(|at| [0, 1, 0x20, 0x7f, 0x80, 0xff].map(|byte| (at, byte)))
        {
            let mut batch = valid.clone();
            batch[at] = byte;

            let summary =
                BatchSummary::of(&batch).filter(|summary| !matches!(summary.kind, BatchKind::Control { .. }));
            let offsets = summary.map(|summary| summary.base_offset..summary.end);
            assert_eq!(data_offsets(&batch[..HEADER_BYTES], batch.len()), offsets, "{byte} at {at}");
        }
    }
}
