//! Finds the chunk that holds an offset of a compacted partition.

use std::collections::VecDeque;

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use crate::partition::index::Latest;
use crate::record::{BatchHeader, Offset};

/// One chunk in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Row {
    /// Batches that end at or before this offset no longer count: they were deleted or copied again.
    pub(crate) from: Offset,
    /// The offset after its last record. So a read at any offset before it finds a batch.
    pub(crate) to: Offset,
    /// The log index of its step.
    pub(crate) index: LogIndex,
    pub(crate) bytes: u64,
    /// The size of the chunks that its pass has written before it.
    bytes_before: u64,
    pub(crate) latest: Latest,
}

impl Row {
    /// Describes the chunk at `index`. `None` unless it has whole batches, in order and within `from..to`.
    pub(crate) fn of(chunk: &[u8], index: LogIndex, from: Offset, to: Offset) -> Option<Self> {
        let (mut rest, mut row) = (chunk, None::<Self>);
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest).ok()?;
            rest = rest.get(usize::try_from(header.size()).ok()?..)?;
            let base_offset = Offset::new(header.base_offset);
            let end = base_offset.plus(u32::try_from(header.last_offset_delta).ok()? + 1);
            if header.base_offset < row.map_or(from, |row| row.to).as_i64() || end <= base_offset || end > to
            {
                return None;
            }
            let (latest, bytes) =
                (Latest { timestamp: header.max_timestamp, base_offset }, chunk.len() as u64);
            let first = Self { from: base_offset, to: end, index, bytes, bytes_before: 0, latest };
            row = Some(row.map_or(first, |row| Self { to: end, latest: row.latest.or(latest), ..row }));
        }
        row
    }
}

/// The chunks of one pass. Their offsets and their log indexes increase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Rows(VecDeque<Row>);

impl Rows {
    pub(crate) fn push(&mut self, row: Row) {
        self.0.push_back(Row { bytes_before: self.total_bytes(), ..row });
    }

    fn total_bytes(&self) -> u64 {
        self.0.back().map_or(0, |last| last.bytes_before.saturating_add(last.bytes))
    }

    /// The rows with a record at `offset` or later.
    pub(crate) fn from(&self, offset: Offset) -> impl Iterator<Item = &Row> {
        self.0.range(self.0.partition_point(|row| row.to <= offset)..)
    }

    /// The size of these rows' chunks.
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        self.from(offset).next().map_or(0, |first| self.total_bytes() - first.bytes_before)
    }

    /// Forgets the records before `offset`.
    pub(crate) fn start_at(&mut self, offset: Offset) {
        self.0.drain(..self.0.partition_point(|row| row.to <= offset));
        if let Some(first) = self.0.front_mut() {
            first.from = first.from.max(offset);
        }
    }

    /// Whether the rows are in order, and lie within `from..to`.
    pub(crate) fn is_sound(&self, from: Offset, to: Offset) -> bool {
        let follows = |one: &&Row, next: &&Row| {
            one.to <= next.from && one.index < next.index && one.bytes_before <= next.bytes_before
        };
        self.0.iter().is_sorted_by(follows)
            && self.0.iter().all(|row| from <= row.from && row.from < row.to && row.to <= to)
    }
}
