//! The next step of a link, from what its source has answered.

use bytes::Bytes;

use super::state::{CopyStep, LinkState, LinkStop};
use crate::record::{BatchError, Batches, Chunk, LeaderEpoch, Offset, Visibility};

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

/// The answer to OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug)]
pub struct EpochEnd {
    /// The epoch that was asked for. If the leader has no records of that epoch, it is the latest older one (KIP-279).
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end: Offset,
}

/// Finds out up to which time a copy has all records that its source has acknowledged.
///
/// The copy of a busy partition may never reach the current high watermark, because some transaction is always open. So the
/// link remembers one earlier high watermark, until the copy has passed it.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchUp {
    /// A high watermark, and when the link asked for it.
    goal: Option<(Offset, i64)>,
}

impl CatchUp {
    /// Returns the new time, if a copy that ends at `end` has one.
    fn update(&mut self, end: Offset, high_watermark: Offset, asked_ms: i64) -> Option<i64> {
        if end >= high_watermark {
            self.goal = None;
            return Some(asked_ms);
        }

        let reached = self.goal.take_if(|(goal, _)| end >= *goal);
        self.goal.get_or_insert((high_watermark, asked_ms));
        reached.map(|(_, time_ms)| time_ms)
    }
}

impl LinkState {
    /// Checks that the source still has the last copied record. `answer` is what OffsetForLeaderEpoch says about `source_epoch`.
    /// Ask each leader epoch of the source before the first Fetch: that alone has no error if the source has lost records and has
    /// grown again.
    pub fn check_epoch(&self, answer: Option<EpochEnd>) -> Result<(), LinkStop> {
        let EpochEnd { epoch, end } = answer.ok_or(LinkStop::SourceBehind)?;
        if end < self.end || Some(epoch) < self.source_epoch {
            return Err(LinkStop::Diverged { from: end.min(Offset::new(self.end.as_i64() - 1)) });
        }
        Ok(())
    }

    /// Whether the source must have the last copied batch as it was. `delete_retention_ms` is that of a compacted topic.
    pub fn can_check_last_batch(&self, delete_retention_ms: Option<u64>) -> bool {
        self.source_crc.is_some() && delete_retention_ms.is_none()
    }

    /// Whether the response to a Fetch of the last copied offset begins with the batch that was copied. `None` if the response
    /// lacks a whole batch.
    ///
    /// A source that was restored from a backup uses its leader epochs again, so only the records can tell. Another batch does not
    /// prove a difference, because a tiered source drops markers and aborted records: compare the last records then.
    pub fn has_last_batch(&self, batches: Bytes) -> Option<bool> {
        let batch = Batches::new(batches).next()?.ok()?;
        Some((batch.end_offset(), Some(batch.header().crc)) == (self.end, self.source_crc))
    }

    /// The step that copies a response, and its chunk. `delete_retention_ms` is that of the source, if its topic is compacted.
    pub fn copying(
        &self,
        fetched: Fetched,
        delete_retention_ms: Option<u64>,
        catch_up: &mut CatchUp,
    ) -> (CopyStep, Vec<Bytes>) {
        let Fetched { batches, visibility, log_start, high_watermark, asked_ms, .. } = fetched;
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
            caught_up_ms: catch_up
                .update(chunk.end, high_watermark, asked_ms)
                .or(caught_up_ms)
                .or(Some(asked_ms)),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_that_answers_with_an_older_epoch_never_had_the_last_record() {
        let epoch = |number| LeaderEpoch::from_wire(number).unwrap();
        let answer = |number, end| Some(EpochEnd { epoch: epoch(number), end: Offset::new(end) });
        let state = LinkState { end: Offset::new(20), source_epoch: Some(epoch(4)), ..LinkState::default() };

        assert_eq!(state.check_epoch(answer(4, 20)), Ok(()));
        assert_eq!(state.check_epoch(answer(4, 15)), Err(LinkStop::Diverged { from: Offset::new(15) }));
        assert_eq!(state.check_epoch(answer(2, 30)), Err(LinkStop::Diverged { from: Offset::new(19) }));
    }

    #[test]
    fn the_lag_stands_still_behind_one_open_transaction_and_not_behind_overlapping_ones() {
        let mut catch_up = CatchUp::default();
        let mut update =
            |end, high_watermark, time| catch_up.update(Offset::new(end), Offset::new(high_watermark), time);

        assert_eq!(update(5, 5, 100), Some(100));
        assert_eq!([update(5, 10, 200), update(5, 20, 300)], [None, None]);
        assert_eq!([update(15, 30, 400), update(30, 40, 500)], [Some(200), Some(400)]);
    }
}
