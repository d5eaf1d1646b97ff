//! The next step of a link, from what its source has answered.

use bytes::Bytes;

use super::state::{CopyStep, LinkState, LinkStop};
use crate::record::{BatchError, Batches, Chunk, Offset, Visibility};

/// A partition in the response to a Fetch with `read_committed`, at the end of the copy.
#[derive(Debug)]
pub struct Fetched {
    /// Its batches. The last one may be cut off.
    pub batches: Bytes,
    /// Its aborted transactions.
    pub visibility: Visibility,
    /// The log start offset.
    pub log_start: Offset,
    /// The last stable offset.
    pub last_stable: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// When the request was sent, in milliseconds since 1970.
    pub asked_ms: i64,
}

impl LinkState {
    /// Checks that the source still has the last copied record. `epoch_end` is what OffsetForLeaderEpoch says about
    /// `source_epoch`. Ask each leader epoch of the source before the first Fetch: that alone has no error if the source has lost
    /// records and has grown again.
    pub fn check_epoch(&self, epoch_end: Option<Offset>) -> Result<(), LinkStop> {
        match epoch_end {
            Some(from) if from < self.end => Err(LinkStop::Diverged { from }),
            Some(_) => Ok(()),
            None => Err(LinkStop::SourceBehind),
        }
    }

    /// Whether the source must have the last copied batch as it was. `delete_retention_ms` is that of a compacted topic.
    pub fn can_check_last_batch(&self, delete_retention_ms: Option<u64>) -> bool {
        self.source_crc.is_some() && delete_retention_ms.is_none()
    }

    /// Checks the response to a Fetch of the last copied offset. A source that was restored from a backup uses its leader epochs
    /// again, so only the records can tell. `None` if the response lacks a whole batch.
    pub fn check_last_batch(&self, batches: Bytes) -> Option<Result<(), LinkStop>> {
        let batch = Batches::new(batches).next()?.ok()?;
        let is_same = (batch.end_offset(), Some(batch.header().crc)) == (self.end, self.source_crc);
        Some(if is_same {
            Ok(())
        } else {
            Err(LinkStop::Diverged { from: batch.base_offset().min(self.end) })
        })
    }

    /// The step that copies a response, and its chunk. `delete_retention_ms` is that of the source, if its topic is compacted.
    pub fn copying(&self, fetched: Fetched, delete_retention_ms: Option<u64>) -> (CopyStep, Vec<Bytes>) {
        let Fetched { batches, visibility, log_start, last_stable, high_watermark, asked_ms } = fetched;
        let at = self.end;
        let stopped = |stop| (CopyStep { source_end: high_watermark, ..self.stopping(stop) }, Vec::new());
        let chunk = match Chunk::of(batches, at, visibility) {
            Ok(chunk) => chunk,
            Err(BatchError::Magic { .. }) => return stopped(LinkStop::OldFormat { at }),
            Err(BatchError::TooLarge { .. }) => return stopped(LinkStop::TooLarge { at }),
            Err(_) => return stopped(LinkStop::Unreadable { at }),
        };
        // Only a copy that has records can have one whose tombstone is gone.
        let has_records = at > self.start.max(log_start);
        let caught_up_ms = self.caught_up_ms.filter(|_| has_records || chunk.end == at);
        let is_late = self.lag_ms(asked_ms).zip(delete_retention_ms).is_some_and(|(lag, most)| lag > most);
        if has_records && chunk.has_gaps && is_late {
            return stopped(LinkStop::MissedTombstones);
        }
        let source_crc = if chunk.end > at { Some(chunk.crc) } else { self.source_crc };
        let step = CopyStep {
            from: at,
            to: chunk.end,
            start: log_start.min(chunk.end),
            source_epoch: if chunk.end > at { chunk.epoch } else { self.source_epoch },
            source_crc: source_crc.filter(|_| delete_retention_ms.is_none()),
            source_version: None,
            source_end: high_watermark,
            caught_up_ms: caught_up_ms.filter(|_| chunk.end < last_stable).or(Some(asked_ms)),
            stop: None,
        };
        (step, chunk.batches)
    }

    /// The step after a Fetch that was out of range. The source's log begins at `log_start`.
    pub fn out_of_range(&self, log_start: Offset, now_ms: i64) -> CopyStep {
        if log_start <= self.end {
            return self.stopping(LinkStop::SourceBehind);
        }
        CopyStep {
            from: self.end,
            to: log_start,
            start: log_start,
            source_epoch: None,
            source_crc: None,
            source_version: None,
            source_end: self.source_end.max(log_start),
            caught_up_ms: Some(now_ms),
            stop: None,
        }
    }

    /// The step that only says why the link has stopped.
    pub fn stopping(&self, stop: LinkStop) -> CopyStep {
        CopyStep { stop: Some(stop), ..CopyStep::idle(self) }
    }
}

impl CopyStep {
    /// The step that changes nothing in a copy that has not stopped.
    pub fn idle(copy: &LinkState) -> Self {
        let LinkState {
            start, end, source_epoch, source_crc, source_version, source_end, caught_up_ms, ..
        } = *copy;
        Self {
            from: end,
            to: end,
            start,
            source_epoch,
            source_crc,
            source_version,
            source_end,
            caught_up_ms,
            stop: None,
        }
    }
}
