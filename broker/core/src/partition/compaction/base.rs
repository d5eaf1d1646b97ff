//! The clean part of a compacted partition, and the passes that have made it. Replicated.
//!
//! ```text
//! log start            next               end                limit        high watermark
//!     | copied by this pass | of the last pass | dirty             | dirty      |
//! ```
//!
//! A pass copies everything before its limit, in the order of offsets. Once `next` reaches `end`, both move together.

use std::collections::VecDeque;
use std::ops::Range;

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::entries::{BeginPass, Keep};
use super::rows::{Row, Rows};
use crate::partition::section::Section;
use crate::record::Offset;

/// How many finished passes are remembered. Beyond that, one counts as a part of the next.
const FINISHED_MAX: usize = 64;

/// A partition has none until its first pass begins.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Base {
    /// Where the dirty part begins. Never below the log start.
    pub(crate) end: Offset,
    copied: Rows,
    rows: Rows,
    /// The number of the last pass that has begun.
    pub(crate) number: u64,
    pub(crate) running: Option<Running>,
    /// Their limits increase.
    finished: VecDeque<Finished>,
    /// The high watermark at the last step. A block of the index begins there.
    pub(crate) stepped_at: Offset,
    pub(crate) totals: Totals,
}

/// The pass that has begun and is not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Running {
    pub(crate) begun: BeginPass,
    /// The first offset that it has not copied. Below the limit.
    pub(crate) next: Offset,
    tombstone_bytes: u64,
}

/// A pass that was the first to cover the offsets from the limit before it up to its own.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Finished {
    pub(crate) limit: Offset,
    /// When it ended, in milliseconds since 1970.
    pub(crate) time_ms: i64,
    /// The size of the tombstones that wait for this time to expire.
    pub(crate) tombstone_bytes: u64,
}

/// What all passes have done.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) passes: u64,
    pub(crate) last_pass_ms: Option<i64>,
    pub(crate) written_bytes: u64,
    pub(crate) saved_bytes: u64,
}

impl Section for Base {
    const TAG: u8 = 2;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        let Range { start, end: high_watermark } = *offsets;
        let next = self.running.map_or(start, |running| running.next);
        let limit = self.running.map_or(self.end, |running| running.begun.limit);
        [start, next, self.end, limit, high_watermark].is_sorted()
            && self.running.is_none_or(|running| next < limit && running.begun.number == self.number)
            && self.copied.is_sound(start, next)
            && self.rows.is_sound(next, self.end)
            && self.finished.len() <= FINISHED_MAX
            && self.finished.iter().is_sorted_by(|one, next| one.limit < next.limit)
            && self.finished.back().is_none_or(|last| last.limit <= self.end)
    }
}

impl Base {
    /// Begins the pass if it is the next one, in a partition whose stable offsets are `start..stable`.
    pub(crate) fn begin(&mut self, pass: BeginPass, start: Offset, stable: Offset) {
        self.end = self.end.max(start);
        if self.running.is_none()
            && self.number.checked_add(1) == Some(pass.number)
            && (self.end..=stable).contains(&pass.limit)
            && start < pass.limit
        {
            self.number = pass.number;
            self.running = Some(Running { begun: pass, next: start, tombstone_bytes: 0 });
        }
    }

    /// Applies the step at `index`, if it is the next one of the running pass.
    pub(crate) fn keep(&mut self, keep: Keep, chunk: &[u8], index: LogIndex) {
        let Some(running) = &mut self.running else { return };
        let is_next = keep.pass == running.begun.number && keep.from == running.next;
        if !is_next || keep.to <= keep.from || keep.to > running.begun.limit {
            return;
        }
        if !chunk.is_empty() {
            let Some(row) = Row::of(chunk, index, keep.from, keep.to) else { return };
            self.copied.push(row);
        }
        self.rows.start_at(keep.to);
        (running.next, self.end) = (keep.to, self.end.max(keep.to));
        running.tombstone_bytes = running.tombstone_bytes.saturating_add(keep.tombstone_bytes);
        let (totals, written) = (&mut self.totals, chunk.len() as u64);
        totals.written_bytes = totals.written_bytes.saturating_add(written);
        totals.saved_bytes = totals.saved_bytes.saturating_add(keep.source_bytes.saturating_sub(written));
        if let Some(running) = self.running.take_if(|running| running.next == running.begun.limit) {
            self.finish(running, keep.time_ms);
        }
    }

    fn finish(&mut self, Running { begun, tombstone_bytes, .. }: Running, time_ms: i64) {
        self.rows = std::mem::take(&mut self.copied);
        self.totals.passes = self.totals.passes.saturating_add(1);
        self.totals.last_pass_ms = Some(time_ms);
        for expired in self.finished.iter_mut().take_while(|pass| pass.limit <= begun.horizon) {
            expired.tombstone_bytes = 0;
        }
        while self.finished.get(1).is_some_and(|pass| pass.limit <= begun.horizon) {
            self.merge_into_next(0);
        }
        if self.finished.back().is_none_or(|last| last.limit < begun.limit) {
            self.finished.push_back(Finished { limit: begun.limit, time_ms, tombstone_bytes });
        }
        // The merged pass should span the least time, because its tombstones stay longer by that much.
        let span = |at: &usize| self.finished[at + 1].time_ms.abs_diff(self.finished[at - 1].time_ms);
        if self.finished.len() > FINISHED_MAX
            && let Some(at) = (1..FINISHED_MAX).min_by_key(span)
        {
            self.merge_into_next(at);
        }
    }

    fn merge_into_next(&mut self, at: usize) {
        if let Some(merged) = self.finished.remove(at)
            && let Some(next) = self.finished.get_mut(at)
        {
            next.time_ms = next.time_ms.max(merged.time_ms);
            next.tombstone_bytes = next.tombstone_bytes.saturating_add(merged.tombstone_bytes);
        }
    }

    /// Forgets the records before `start`. A step that was made before then fails, because `next` has moved.
    pub(crate) fn start_at(&mut self, start: Offset) {
        self.copied.start_at(start);
        self.rows.start_at(start);
        self.end = self.end.max(start);
        self.finished.retain(|pass| pass.limit > start);
        self.running.take_if(|running| {
            running.next = running.next.max(start);
            running.next >= running.begun.limit
        });
    }

    /// The rows with a record at `offset` or later, in order.
    pub(crate) fn rows_from(&self, offset: Offset) -> impl Iterator<Item = &Row> {
        self.copied.from(offset).chain(self.rows.from(offset))
    }

    /// The size of these rows' chunks.
    pub(crate) fn bytes_from(&self, offset: Offset) -> u64 {
        self.copied.bytes_from(offset).saturating_add(self.rows.bytes_from(offset))
    }

    /// The oldest entry with a chunk. During a pass, that is not the one with the lowest offset.
    pub(crate) fn first_index(&self) -> Option<LogIndex> {
        let first = |rows: &Rows| rows.from(Offset::ZERO).next().map(|row| row.index);
        first(&self.copied).into_iter().chain(first(&self.rows)).min()
    }

    /// The oldest passes, as far as all of them ended before `time_ms`.
    pub(crate) fn finished_before(&self, time_ms: i64) -> impl Iterator<Item = &Finished> {
        self.finished.iter().take_while(move |pass| pass.time_ms < time_ms)
    }

    /// A time at which the records before `end` had arrived, if a finished pass has covered them.
    pub(crate) fn arrival(&self, end: Offset) -> Option<i64> {
        self.finished.iter().find(|pass| pass.limit >= end).map(|pass| pass.time_ms)
    }
}
