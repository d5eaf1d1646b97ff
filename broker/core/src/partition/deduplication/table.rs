//! The committed deduplication ids of a partition, in the order of their offsets.
//!
//! The newest ids are *recent*: their window lasts, and they fit into `job.id.max.count`. An older id is *outlived*,
//! and is kept only while its job is unfinished. Only a table that [follows jobs](FollowJobs) has outlived ids.
//!
//! Such a table also limits the work for each log entry, so that a purge of a million jobs does not stall the node. It
//! may therefore still contain ids that it has forgotten, which [`DeduplicationIds::get`] ignores.

use std::ops::Range;

use rangemap::RangeMap;
use serde::{Deserialize, Serialize};

use super::commands::{DateIds, FollowJobs, FollowedQueue};
use super::jobs::Jobs;
use super::sorted::{Keyed, Sorted};
use crate::record::Offset;
use crate::record::named::{HashedId, HeadersHash, IdHash};
use crate::share::Ending;

/// A leader commits the time before a named batch, unless the last time in the log is at most this old.
pub(super) const SLACK_MS: i64 = 500;
/// How many ids an entry may forget or update beyond twice its own size.
const SPARE_WORK: usize = 4_096;
/// The timestamp of an id that was stored before the table followed jobs.
pub(super) const NO_TIMESTAMP: i64 = i64::MIN;

/// An id, with the last job that was stored with it. Snapshots have its postcard encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) id: IdHash,
    /// A hash of the job's key and value.
    pub(super) content: [u8; 8],
    pub(super) offset: Offset,
    /// When the window began.
    pub(super) sent_ms: i64,
    /// The job's timestamp, or [`NO_TIMESTAMP`].
    pub(super) timestamp_ms: i64,
    /// `None` unless the job was a replacement, or has [inherited](DeduplicationIds::pass_on) the id of one.
    pub(super) headers: Option<HeadersHash>,
    ending: Option<Ending>,
}

impl Entry {
    pub(super) fn new(hashed: &HashedId, sent_ms: i64) -> Self {
        let HashedId { id, content, offset, timestamp_ms, headers, .. } = *hashed;
        Self { id, content, offset, sent_ms, timestamp_ms, headers, ending: None }
    }

    fn index_key(&self) -> IndexKey {
        (self.id.prefix(), self.offset)
    }
}

impl Keyed for Entry {
    type Key = Offset;

    fn key(&self) -> Offset {
        self.offset
    }
}

/// The first half of an id's hash, and the offset of its entry.
type IndexKey = (u64, Offset);

impl Keyed for IndexKey {
    type Key = Self;

    fn key(&self) -> Self {
        *self
    }
}

/// An id takes about 75 bytes, and a clone shares nearly all of them.
#[derive(Clone, Debug)]
pub(crate) struct DeduplicationIds {
    pub(super) last: DateIds,
    /// `None` until the first [`FollowJobs`].
    pub(super) follow: Option<FollowJobs>,
    /// The time of the newest id that was forgotten within its window, because of `job.id.max.count`.
    pub(super) evicted_ms: Option<i64>,
    /// The ids before this offset are outlived.
    pub(super) recent_from: Offset,
    /// The offsets whose ids must still be updated or forgotten, each with the ending of its job if that is new.
    pub(super) unswept: RangeMap<Offset, Option<Ending>>,
    pub(super) entries: Sorted<Entry>,
    index: Sorted<IndexKey>,
    outlived: usize,
}

impl DeduplicationIds {
    pub(super) fn new(first: DateIds) -> Self {
        Self {
            last: first,
            follow: None,
            evicted_ms: None,
            recent_from: Offset::ZERO,
            unswept: RangeMap::new(),
            entries: Sorted::default(),
            index: Sorted::default(),
            outlived: 0,
        }
    }

    /// Gives an empty table the entries of a snapshot. `None` if an id appears twice.
    pub(super) fn with_entries(mut self, entries: Sorted<Entry>) -> Option<Self> {
        let mut keys: Vec<_> = entries.iter().map(Entry::index_key).collect();
        keys.sort_unstable();

        let id_at = |key: &IndexKey| entries.get(key.1).map(|entry| entry.id);
        if keys.windows(2).any(|pair| pair[0].0 == pair[1].0 && id_at(&pair[0]) == id_at(&pair[1])) {
            return None;
        }

        keys.into_iter().for_each(|key| self.index.push(key));
        self.outlived = entries.iter().take_while(|entry| entry.offset < self.recent_from).count();
        Some(Self { entries, ..self })
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn outlived(&self) -> usize {
        self.outlived
    }

    pub(super) fn queue(&self) -> FollowedQueue {
        self.follow.map_or(FollowedQueue::None, |follow| follow.queue)
    }

    /// The entry of an id that the partition remembers.
    pub(super) fn get(&self, id: IdHash, jobs: &Jobs<'_>) -> Option<&Entry> {
        let entry = self.find(id)?;
        let is_recent = entry.offset >= self.recent_from && !self.is_expired(entry, self.last.time_ms);
        (self.follow.is_none() || is_recent || self.may_outlive(entry, jobs)).then_some(entry)
    }

    /// How the job of an entry has ended, if the table has seen that.
    pub(super) fn ending(&self, entry: &Entry) -> Option<Ending> {
        let new = self.unswept.get(&entry.offset).copied().flatten();
        new.map(|new| new.after(entry.ending)).or(entry.ending)
    }

    /// Whether the oldest recent id is out of its window at this time.
    pub(super) fn has_expired(&self, time_ms: i64) -> bool {
        self.oldest_recent().is_some_and(|entry| self.is_expired(entry, time_ms))
    }

    /// Whether [`tidy`](Self::tidy) has work left.
    pub(super) fn is_untidy(&self, jobs: &Jobs<'_>) -> bool {
        self.oldest_left_behind(jobs).is_some()
            || !self.unswept.is_empty()
            || self.has_too_many_recent()
            || self.follow.is_some() && self.has_expired(self.last.time_ms)
            || self.has_too_many_outlived()
    }

    /// Sets the time and the window. Until the table follows jobs, it forgets all expired ids at once, as replicas with
    /// feature level 13 do.
    pub(super) fn date(&mut self, date: DateIds) {
        self.last = date;
        while self.follow.is_none()
            && let Some(oldest) = self.entries.first().copied()
            && self.is_expired(&oldest, date.time_ms)
        {
            self.remove(&oldest);
        }
    }

    /// Follows the jobs of a queue from now on.
    pub(super) fn follow(&mut self, follow: FollowJobs) {
        let outlived = Offset::ZERO..self.recent_from;
        if follow.queue != self.queue() && !outlived.is_empty() {
            let gaps: Vec<_> = self.unswept.gaps(&outlived).collect();
            self.unswept.extend(gaps.into_iter().map(|offsets| (offsets, None)));
        }
        self.follow = Some(follow);
    }

    /// Adds the id of a committed job. A table that follows jobs drops any older job with that id, and any other table
    /// keeps the older job.
    pub(super) fn add(&mut self, entry: Entry) {
        match self.find(entry.id).copied() {
            Some(_) if self.follow.is_none() => return,
            Some(older) => self.remove(&older),
            None => {}
        }

        // A snapshot of feature level 13 has no timestamps, and all replicas must agree.
        let timestamp_ms = if self.follow.is_some() { entry.timestamp_ms } else { NO_TIMESTAMP };
        self.entries.insert(Entry { timestamp_ms, ..entry });
        self.index.insert(entry.index_key());
        self.outlived += usize::from(entry.offset < self.recent_from);
    }

    /// Whether an id lasts only for its window, after which another job may have it. That is the rule of SQS.
    pub(super) fn has_only_windows(&self) -> bool {
        self.follow.is_some_and(|follow| follow.max_unfinished == 0)
    }

    /// Moves an id from the `failed` job to its copy, unless another job has the id. The window does not begin again,
    /// because the partition would then take a later job for a repeat.
    pub(super) fn pass_on(&mut self, failed: Offset, copy: &HashedId) {
        if let Some(original) = self.find(copy.id).copied().filter(|entry| entry.offset == failed) {
            self.add(Entry { headers: original.headers, ..Entry::new(copy, original.sent_ms) });
        }
    }

    /// Takes note that the jobs at these offsets have ended.
    pub(super) fn end(&mut self, offsets: &Range<Offset>, ending: Ending) {
        if self.entries.iter_from(offsets.start).next().is_none_or(|entry| entry.offset >= offsets.end) {
            return;
        }

        let merged = self.unswept.overlapping(offsets).map(|(known_offsets, known)| {
            let shared = known_offsets.start.max(offsets.start)..known_offsets.end.min(offsets.end);
            (shared, Some(ending.after(*known)))
        });
        let merged: Vec<_> = merged.collect();
        self.unswept.insert(offsets.clone(), Some(ending));
        self.unswept.extend(merged);
    }

    /// Forgets old ids, after an entry with `size` ids or changes.
    pub(super) fn tidy(&mut self, jobs: &Jobs<'_>, size: usize) {
        if self.follow.is_none() {
            return self.evict();
        }

        let work = SPARE_WORK + 2 * size;
        self.forget_oldest(jobs, work);
        self.sweep(jobs, work);

        // While a sweep is under way, the limit may be exceeded only by finished jobs.
        for _ in 0..work {
            let is_over_limit = self.unswept.is_empty() && self.has_too_many_outlived();
            let oldest = self.oldest_left_behind(jobs).or(self.entries.first().filter(|_| is_over_limit));
            let Some(oldest) = oldest.copied() else { break };

            self.forget(&oldest, jobs);
        }
    }

    /// Applies `job.id.max.count` to a table that does not follow jobs.
    fn evict(&mut self) {
        while self.has_too_many_recent()
            && let Some(oldest) = self.entries.first().copied()
        {
            self.evicted_ms = Some(oldest.sent_ms);
            self.remove(&oldest);
        }
    }

    /// Forgets the recent ids that have expired or exceed the count. Those of unfinished jobs become outlived.
    fn forget_oldest(&mut self, jobs: &Jobs<'_>, work: usize) {
        for _ in 0..work {
            let Some(oldest) = self.oldest_recent().copied() else { break };
            if !self.is_expired(&oldest, self.last.time_ms) && !self.has_too_many_recent() {
                break;
            }

            if self.may_outlive(&oldest, jobs) {
                self.recent_from = oldest.offset.plus(1);
                self.outlived += 1;
            } else {
                self.forget(&oldest, jobs);
            }
        }
    }

    /// Stores the new endings, and forgets the outlived ids whose jobs have ended.
    fn sweep(&mut self, jobs: &Jobs<'_>, work: usize) {
        for _ in 0..work {
            let Some((offsets, &ending)) = self.unswept.first_range_value() else { break };
            let offsets = offsets.clone();
            let next =
                self.entries.iter_from(offsets.start).next().filter(|entry| entry.offset < offsets.end);
            let Some(&entry) = next else {
                self.unswept.remove(offsets);
                continue;
            };

            self.unswept.remove(offsets.start..entry.offset.plus(1));
            if entry.offset < self.recent_from && !jobs.is_unfinished(entry.offset) {
                self.forget(&entry, jobs);
            } else if let Some(ending) = ending {
                self.entries.insert(Entry { ending: Some(ending.after(entry.ending)), ..entry });
            }
        }
    }

    fn forget(&mut self, entry: &Entry, jobs: &Jobs<'_>) {
        if !self.is_expired(entry, self.last.time_ms) && !self.may_outlive(entry, jobs) {
            self.evicted_ms = self.evicted_ms.max(Some(entry.sent_ms));
        }
        self.remove(entry);
    }

    fn remove(&mut self, entry: &Entry) {
        self.entries.remove(entry.offset);
        self.index.remove(entry.index_key());
        self.outlived -= usize::from(entry.offset < self.recent_from);
    }

    /// Whether an id is kept beyond its window. With a `job.id.max.unfinished` of 0, only the window counts.
    fn may_outlive(&self, entry: &Entry, jobs: &Jobs<'_>) -> bool {
        !self.has_only_windows() && jobs.is_unfinished(entry.offset)
    }

    fn find(&self, id: IdHash) -> Option<&Entry> {
        let keys = self.index.iter_from((id.prefix(), Offset::new(i64::MIN)));
        let candidates = keys.take_while(|(prefix, _)| *prefix == id.prefix());
        candidates.filter_map(|(_, offset)| self.entries.get(*offset)).find(|entry| entry.id == id)
    }

    fn oldest_recent(&self) -> Option<&Entry> {
        self.entries.iter_from(self.recent_from).next()
    }

    /// An outlived id whose job retention or a reset of the group has passed.
    fn oldest_left_behind(&self, jobs: &Jobs<'_>) -> Option<&Entry> {
        self.entries.first().filter(|entry| entry.offset < self.recent_from.min(jobs.start))
    }

    fn has_too_many_recent(&self) -> bool {
        (self.len() - self.outlived) as u64 > self.last.window.max_count
    }

    fn has_too_many_outlived(&self) -> bool {
        self.follow.is_some_and(|follow| self.outlived as u64 > follow.max_unfinished)
    }

    /// An id may have arrived [`SLACK_MS`] after its time.
    fn is_expired(&self, entry: &Entry, time_ms: i64) -> bool {
        entry.sent_ms.saturating_add(self.last.window.window_ms.saturating_add(SLACK_MS)) <= time_ms
    }
}
