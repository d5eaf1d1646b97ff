//! Everything that has happened to one partition in one history, with the true time of each event.

use broker_core::record::{Content, Offset};

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) content: Content,
    /// When the cleaner removed it.
    pub(super) cleaned_ms: Option<i64>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    /// By offset. The timestamp of a record is the time of its acknowledgement.
    pub(super) records: Vec<Record>,
    /// Each log start offset, and since when it holds.
    pub(super) starts: Vec<(i64, Offset)>,
}

pub(super) fn place(offset: Offset) -> usize {
    offset.as_i64() as usize
}

impl Ledger {
    pub(super) fn end(&self) -> Offset {
        Offset::new(self.records.len() as i64)
    }

    pub(super) fn content(&self, offset: Offset) -> Option<&Content> {
        self.records.get(place(offset)).map(|record| &record.content)
    }

    /// The offset after the records that were acknowledged before this time.
    pub(super) fn end_before(&self, time_ms: i64) -> Offset {
        Offset::new(self.records.partition_point(|record| record.content.timestamp_ms < time_ms) as i64)
    }

    pub(super) fn start_at(&self, time_ms: i64) -> Offset {
        self.starts
            .iter()
            .rfind(|(since_ms, _)| *since_ms <= time_ms)
            .map_or(Offset::ZERO, |(_, start)| *start)
    }
}
