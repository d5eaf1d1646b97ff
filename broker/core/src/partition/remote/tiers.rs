//! What the uploader sees of a partition.

use super::entries::{ObjectId, ObjectName, Uploaded};
use crate::partition::retention::policy::Retention;
use crate::partition::state::Inner;
use crate::record::Offset;

/// The log and the objects of a partition at one moment.
#[derive(Clone, Copy)]
pub struct Tiers<'a>(pub(super) &'a Inner);

impl<'a> Tiers<'a> {
    /// The table, in the order of offsets.
    pub fn objects(self) -> impl DoubleEndedIterator<Item = &'a Uploaded> {
        self.0.sections.remote.iter().flat_map(|remote| &remote.objects)
    }

    /// The greatest id that was applied. An object with at most this id will never enter the table.
    pub fn last_id(self) -> Option<ObjectId> {
        self.0.sections.remote.as_ref().map(|remote| remote.last)
    }

    /// The log start offset.
    pub fn log_start(self) -> Offset {
        self.0.start
    }

    /// The first offset that the log has.
    pub fn local_start(self) -> Offset {
        self.0.local_start()
    }

    /// The first offset that no object of the table has.
    pub fn uploaded_end(self) -> Offset {
        self.objects().next_back().map_or(self.0.start, |last| last.name.to)
    }

    /// The last stable offset.
    pub fn last_stable(self) -> Offset {
        self.0.stable()
    }

    /// The high watermark.
    pub fn high_watermark(self) -> Offset {
        self.0.end
    }

    /// Whether a transaction of this cluster has written to the partition.
    pub fn has_transactions(self) -> bool {
        self.0.sections.transactions.is_some()
    }

    /// The offset after the records that a link or a restore has copied.
    pub fn copied_end(self) -> Option<Offset> {
        self.0.sections.link.map(|link| link.end)
    }

    /// Whether the object has records that this log did not have in the epoch of the object. Either another history of the
    /// partition has uploaded the object, or a later leader.
    pub fn is_beyond_log(self, name: ObjectName) -> bool {
        self.0.epochs.end_of(name.id.epoch, self.0.end).is_none_or(|(_, end)| name.to > end)
    }

    /// The timestamp of a record that is among the oldest that wait for their upload. `None` if no such record has one.
    pub fn waiting_since_ms(self) -> Option<i64> {
        let uploaded_end = self.uploaded_end();
        let block = self.0.local_blocks().find(|block| block.end > uploaded_end)?;
        Some(block.max_timestamp).filter(|timestamp| *timestamp >= 0)
    }

    /// The size of the batches from this offset to the last stable one, roughly.
    pub fn stable_bytes_from(self, offset: Offset) -> u64 {
        self.0.bytes_from(offset).saturating_sub(self.0.bytes_from(self.last_stable()))
    }

    /// Rises with each step of the cleaner.
    pub fn version(self) -> u64 {
        self.0
            .sections
            .base
            .as_ref()
            .map_or(0, |base| base.totals.written_bytes.saturating_add(base.totals.saved_bytes))
    }

    /// The cleaner may have removed a record before this offset, in favour of another one before it.
    pub fn cleaned_end(self) -> Offset {
        self.0
            .sections
            .base
            .as_ref()
            .map_or(Offset::ZERO, |base| base.running.map_or(base.end, |it| it.begun.limit))
    }

    /// Whether a pass of the cleaner has begun and is not finished.
    pub fn is_cleaning(self) -> bool {
        self.0.sections.base.as_ref().is_some_and(|base| base.running.is_some())
    }

    /// Where the first row begins that may have records that the cleaner has removed. Cleaned records must not follow it in a
    /// restore or for a consumer: they may lack the tombstone of one of its values.
    pub fn first_stale(self) -> Option<Offset> {
        let (version, cleaned_end) = (self.version(), self.cleaned_end());
        let mut cleaned = self.objects().take_while(|row| row.from < cleaned_end);
        cleaned.find(|row| row.version != version).map(|row| row.from)
    }

    /// How far the objects can stand in for the log.
    pub(super) fn replaceable_end(self) -> Offset {
        self.first_stale().unwrap_or(self.uploaded_end())
    }

    /// Where the log should start under this local retention, if that is a change.
    pub fn local_start_for(self, retention: Retention, now_ms: i64) -> Option<Offset> {
        let start = retention.start(now_ms, self.0.local_blocks())?.min(self.replaceable_end());
        (start > self.local_start()).then_some(start)
    }
}
