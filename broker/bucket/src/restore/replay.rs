//! Turns the objects of a partition into the steps of a link.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use broker_core::link::{CopyStep, LinkState};
use broker_core::record::{Batch, Batches, Chunk, Offset, Visibility, contents};
use bytes::Bytes;
use raft_core::GroupId;

use super::extent::{Extent, Until};
use super::listing::Listing;
use crate::folder::ClusterFolder;
use crate::object::{Index, ReadError};

/// How many bytes one GET asks for, unless a chunk is larger.
const RANGE_BYTES: u64 = 4 << 20;

/// Why a partition cannot be restored any further.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum ReplayError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("{0}")]
    Gap(Gap),
    #[error(
        "the objects were compacted during the restore, so the partition must be restored again from the start"
    )]
    Overtaken,
}

/// Records that the backup should contain and does not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// The first offset.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
    cause: Cause,
    /// Whether the restore has also left out all earlier records.
    has_dropped_earlier: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// No object in this folder contains the offsets.
    Missing(String),
    /// The same for offsets that the partition has deleted.
    Expired,
    Damaged(String),
    /// The cleaner has removed earlier values in favour of these offsets.
    Uncopied,
    /// The cleaner has removed records that the partition had at the chosen time.
    Compacted,
}

impl Gap {
    /// Whether the cleaner has removed records whose successors were not uploaded.
    pub fn is_uncopied(&self) -> bool {
        self.cause == Cause::Uncopied
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let offsets = format!("the offsets {} to {}", self.from, self.to.as_i64() - 1);
        match &self.cause {
            Cause::Missing(folder) => {
                write!(f, "an object is missing: no object in {folder} contains {offsets}")
            }
            Cause::Expired => {
                write!(
                    f,
                    "{offsets} were deleted before they were uploaded, or their undo window has expired"
                )
            }
            Cause::Damaged(why) => write!(f, "{why}, so {offsets} are lost"),
            Cause::Uncopied => {
                write!(f, "the backup of this compacted partition is not complete: it lacks {offsets}")
            }
            Cause::Compacted => {
                write!(f, "{offsets} were compacted after the chosen time, and their undo window has expired")
            }
        }?;
        if self.has_dropped_earlier {
            write!(
                f,
                ". All earlier records are left out too, because the gap may contain their tombstones"
            )?;
        }
        Ok(())
    }
}

/// What a replay has learnt, apart from gaps.
#[derive(Clone, Copy, Debug, Default)]
pub struct Findings {
    /// The newest log start, unless a time was chosen. Earlier records are restored as far as the bucket has them.
    pub deleted_end: Offset,
    /// The offset after the last of those deleted records that is not restored.
    pub lost_end: Option<Offset>,
    /// Whether the timestamps leave open which records were written before the time of `--until`.
    pub is_end_uncertain: bool,
    /// Whether the cut has left out a transaction that was uploaded.
    pub has_left_out: bool,
}

/// What follows the end of the copy.
enum Next {
    Records(Chunk, u64),
    /// The offsets up to this one are skipped.
    Skip(Offset),
    End,
}

/// The rest of one partition.
#[derive(Debug)]
pub struct Replay {
    folder: ClusterFolder,
    group: GroupId,
    extent: Extent,
    /// The copy after the steps so far.
    copy: LinkState,
    has_begun: bool,
    has_ended: bool,
    listing: Option<Listing>,
    /// The log start, and how far the copy must reach because of the cleaner.
    start: Offset,
    cleaned_end: Offset,
    /// The object that is being read, and those of its chunks that are loaded, each with its end.
    index: Option<Index>,
    loaded: VecDeque<(Bytes, Offset)>,
    /// `None` unless the replay continues past gaps.
    gaps: Option<BTreeSet<Gap>>,
    findings: Findings,
}

impl Replay {
    /// Continues a copy in this state.
    pub fn new(folder: ClusterFolder, group: GroupId, extent: Extent, copy: LinkState) -> Self {
        Self {
            folder,
            group,
            start: extent.start(),
            extent,
            copy,
            has_begun: false,
            has_ended: false,
            listing: None,
            cleaned_end: Offset::ZERO,
            index: None,
            loaded: VecDeque::new(),
            gaps: None,
            findings: Findings::default(),
        }
    }

    /// Continues past gaps if `is_allowed`. [`gaps`](Self::gaps) lists them.
    #[must_use]
    pub fn allowing_gaps(self, is_allowed: bool) -> Self {
        Self { gaps: is_allowed.then(BTreeSet::new), ..self }
    }

    /// The gaps that it has passed.
    pub fn gaps(&self) -> impl Iterator<Item = &Gap> {
        self.gaps.iter().flatten()
    }

    /// What it has learnt so far.
    pub fn findings(&self) -> Findings {
        self.findings
    }

    /// Another replay of the partition, which only serves to inspect the records from an offset on.
    #[must_use]
    pub fn tail(&self, from: Offset) -> Self {
        let replay = Self::new(self.folder.clone(), self.group, self.extent.clone(), LinkState::default());
        Self { start: replay.start.max(from), ..replay.allowing_gaps(true) }
    }

    /// The next step and its encoding. `None` at the end. There is at least one.
    ///
    /// # Errors
    /// It skips no offset, unless it allows gaps. A new replay can continue from the last step that was applied.
    pub async fn next(&mut self) -> Result<Option<(CopyStep, Bytes)>, ReplayError> {
        if let Some(until) = self.extent.until.filter(|_| !self.has_begun) {
            self.extent.until = Some(self.narrow(until).await?);
        }
        self.step().await
    }

    /// Moves the earliest end behind the last record that is not late. The records before that record were written
    /// before it, whatever their timestamps say: the timestamp of a scheduled job is its due time.
    async fn narrow(&mut self, mut until: Until) -> Result<Until, ReplayError> {
        let mut tail = self.tail(until.earliest);
        tail.extent.until = Some(Until { time_ms: i64::MAX, ..until });
        let mut first_late_ms = None;

        loop {
            let step = match tail.step().await {
                Ok(Some((_, step))) => step,
                Ok(None) | Err(ReplayError::Overtaken) => break,
                Err(error) => return Err(error),
            };
            for batch in record_batches(&step) {
                for record in contents(&batch, u64::MAX).map_err(|why| tail.damaged(why.to_string()))? {
                    let record = record.map_err(|why| tail.damaged(why.to_string()))?;
                    if record.timestamp_ms > until.time_ms {
                        first_late_ms.get_or_insert(record.timestamp_ms);
                    } else {
                        until.earliest = record.offset.plus(1);
                        self.findings.is_end_uncertain |= first_late_ms.take().is_some();
                    }
                }
            }
        }

        self.findings.is_end_uncertain |= until.latest_ms.is_some() && first_late_ms > until.latest_ms;
        Ok(until)
    }

    async fn step(&mut self) -> Result<Option<(CopyStep, Bytes)>, ReplayError> {
        match self.advance(false).await {
            Err(ReplayError::Read(error @ ReadError::Store { .. })) if !error.is_absent() => {
                Err(error.into())
            }
            // A running cluster replaces objects, and a list is not made in one moment.
            Err(_) => {
                self.listing = None;
                self.index = None;
                self.loaded.clear();
                self.advance(true).await
            }
            step => step,
        }
    }

    /// Only the second attempt, `is_last`, takes a flaw for a gap.
    async fn advance(&mut self, is_last: bool) -> Result<Option<(CopyStep, Bytes)>, ReplayError> {
        if self.listing.is_none() {
            self.list(is_last).await?;
        }

        let mut step = CopyStep::idle(&self.copy);
        let mut batches = Vec::new();
        step.start = self.start;
        if step.from <= step.start {
            step.to = step.start;
            step.source_version = None;
        }

        if std::mem::replace(&mut self.has_begun, true) && step.to == step.from {
            match self.read_next(step.source_version, is_last).await? {
                Next::End => return Ok(None),
                Next::Records(chunk, version) => {
                    step.to = chunk.end;
                    step.source_version =
                        Some(step.source_version.map_or(version, |lowest| lowest.min(version)));
                    batches = chunk.batches;
                }
                Next::Skip(to) if self.is_empty() || self.extent.is_compacted => {
                    self.start = to;
                    step = CopyStep { to, start: to, source_version: None, ..step };
                }
                Next::Skip(to) => {
                    step.to = to;
                    batches = Chunk::gap(to).batches;
                }
            }
        }

        step.source_end = self.extent.end().max(step.to);
        self.copy = self.copy.after(&step);
        Ok(Some((step, step.encode(&batches))))
    }

    fn is_empty(&self) -> bool {
        self.copy.end <= self.copy.start
    }

    /// For the latest state, the newest object may know a later log start than the state file.
    async fn list(&mut self, is_last: bool) -> Result<(), ReadError> {
        let mut listing = Listing::read(&self.folder, self.group, &self.extent).await?;
        let mut deleted_end = self.findings.deleted_end.max(self.extent.entry.start);
        if let Some(newest) = listing.newest.filter(|_| self.extent.past.is_none()) {
            match self.folder.index(self.group, newest).await {
                Ok(index) => {
                    deleted_end = deleted_end.max(index.log_start);
                    self.cleaned_end = index.cleaned_end;
                }
                // The replay reports the object when it needs its records.
                Err(error) if is_last && is_loss(&error) => {}
                Err(error) => return Err(error),
            }
        }

        // Only the latest state says how far the cleaner had come.
        let cleaned_end = if self.extent.past.is_none() { self.cleaned_end } else { Offset::new(i64::MAX) };
        if self.extent.is_compacted && self.extent.go_behind_cleaner(cleaned_end) {
            self.cleaned_end = Offset::ZERO;
            listing = Listing::read(&self.folder, self.group, &self.extent).await?;
        }

        if self.extent.past.is_none() {
            let deleted = self.extent.start()..deleted_end;
            // Old objects may contain values whose tombstones the cleaner has removed.
            let is_final = self.extent.resumed.is_none() || self.cleaned_end > deleted.start;
            let lost_end = if is_final && !deleted.is_empty() {
                Some(deleted_end)
            } else {
                listing.missing_end(deleted)
            };
            if is_final || self.extent.is_compacted {
                self.start = self.start.max(lost_end.unwrap_or_default());
            }
            self.findings = Findings { deleted_end, lost_end, ..self.findings };
        }
        self.listing = Some(listing);
        Ok(())
    }

    /// `lowest` is the lowest version in the copy.
    async fn read_next(&mut self, lowest: Option<u64>, is_last: bool) -> Result<Next, ReplayError> {
        let at = self.copy.end;
        if self.has_ended || self.extent.until.is_some_and(|until| until.is_late(at, i64::MIN)) {
            return self.end(is_last);
        }
        if self.loaded.is_empty()
            && let Some(other) = self.load(lowest, is_last).await?
        {
            return Ok(other);
        }

        let (mut chunk, version) = self.take_chunk()?;
        if let Some(cut) = &self.extent.cut {
            let batches = chunk.batches.into_iter().flat_map(Batches::new).flatten();
            let batches = batches.inspect(|batch| self.findings.has_left_out |= cut.excludes(batch));
            chunk.batches = batches.map(|batch| cut.filter(&batch)).collect();
        }
        if let Some(until) = self.extent.until {
            let cut = chunk.cut(at, |offset, timestamp_ms| until.is_late(offset, timestamp_ms));
            self.has_ended = cut.map_err(|why| self.damaged(why.to_string()))?;
        }
        if chunk.end == at { self.end(is_last) } else { Ok(Next::Records(chunk, version)) }
    }

    /// Loads the next chunks. Returns what follows instead, if there are none.
    async fn load(&mut self, lowest: Option<u64>, is_last: bool) -> Result<Option<Next>, ReplayError> {
        let at = self.copy.end;
        let index = match self.index.take().filter(|index| index.name.to > at) {
            Some(index) => index,
            None => {
                let listing = self.listing.get_or_insert_default();
                let deleted_end = self.findings.deleted_end;
                let chosen = listing.choose(at);
                let replaced = listing.replaced().filter(|_| at < deleted_end).map(|name| (name, false));
                let Some((name, is_later)) = chosen.or(replaced) else {
                    if at < deleted_end {
                        let to = listing.next_start().map_or(deleted_end, |next| next.min(deleted_end));
                        return Ok(Some(Next::Skip(to)));
                    }
                    let to = listing.next_start().unwrap_or(self.extent.end());
                    return self.pass_missing(to, is_last).map(Some);
                };
                let index = match self.folder.index(self.group, name).await {
                    Err(error) if is_last && is_loss(&error) => {
                        return self.pass_damaged(name.to, &error).map(Some);
                    }
                    index => index?,
                };
                self.check_past(&index, is_later, is_last)?;
                index
            }
        };
        // The object may lack the tombstone of a value that the copy has.
        if at < index.cleaned_end && lowest.is_some_and(|lowest| lowest < index.version) {
            return Err(ReplayError::Overtaken);
        }

        // The second attempt reads one chunk, so that a damaged chunk costs no other.
        let range_bytes = if is_last { 0 } else { RANGE_BYTES };
        let first = index.chunk_at(at);
        let mut bytes = 0;
        let wanted = index.chunks[first..].iter().take_while(|chunk| {
            let before = bytes;
            bytes += u64::from(chunk.bytes);
            before == 0 || bytes <= range_bytes
        });
        let ends: Vec<Offset> = wanted.map(|chunk| chunk.to).collect();
        let chunks = match self.folder.chunks(&index, first..first + ends.len()).await {
            Err(error) if is_last && is_loss(&error) => {
                return self.pass_damaged(index.chunks[first].to, &error).map(Some);
            }
            chunks => chunks?,
        };

        self.loaded = chunks.into_iter().zip(ends).collect();
        self.index = Some(index);
        Ok(None)
    }

    /// Checks that an object can stand for the chosen time.
    fn check_past(&mut self, index: &Index, is_later: bool, is_last: bool) -> Result<(), ReplayError> {
        let Some(past) = &self.extent.past else { return Ok(()) };
        let is_cleaned = self.copy.end < index.cleaned_end;
        let was_cleaned_since =
            is_later && is_cleaned && past.version.is_some_and(|then| index.version > then);
        if is_cleaned {
            self.cleaned_end = self.cleaned_end.max(index.cleaned_end);
        }

        if was_cleaned_since {
            self.note(self.gap(index.name.to.min(index.cleaned_end), Cause::Compacted), is_last)?;
        }
        Ok(())
    }

    /// No object contains the offsets up to `to`.
    fn pass_missing(&mut self, to: Offset, is_last: bool) -> Result<Next, ReplayError> {
        let to = self.extent.until.and_then(|until| until.latest).map_or(to, |latest| to.min(latest));
        if to <= self.copy.end {
            return self.end(is_last);
        }

        let is_deleted = to <= self.extent.entry.start;
        let cause =
            if is_deleted { Cause::Expired } else { Cause::Missing(self.folder.partition(self.group)) };
        self.pass(self.gap(to, cause), is_last)
    }

    fn pass_damaged(&mut self, to: Offset, error: &ReadError) -> Result<Next, ReplayError> {
        self.pass(self.gap(to, Cause::Damaged(error.to_string())), true)
    }

    /// Skips a gap. If no object follows the gap, the copy ends before it.
    fn pass(&mut self, gap: Gap, is_last: bool) -> Result<Next, ReplayError> {
        let objects_end = self.listing.as_ref().map_or(Offset::ZERO, |listing| listing.end);
        let is_late = self.extent.until.is_some_and(|until| until.is_late(gap.to, i64::MIN));
        let is_tail = gap.to >= objects_end || is_late;
        let to = gap.to;

        let has_dropped_earlier =
            self.gaps.is_some() && self.extent.is_compacted && !is_tail && !self.is_empty();
        self.note(Gap { has_dropped_earlier, ..gap }, is_last)?;
        if is_tail { self.end(is_last) } else { Ok(Next::Skip(to)) }
    }

    /// A copy that ends before the cleaner's position may lack the last value of a key.
    fn end(&mut self, is_last: bool) -> Result<Next, ReplayError> {
        if self.cleaned_end > self.copy.end {
            self.note(self.gap(self.cleaned_end, Cause::Uncopied), is_last)?;
        }
        self.has_ended = true;
        Ok(Next::End)
    }

    fn gap(&self, to: Offset, cause: Cause) -> Gap {
        Gap { from: self.copy.end, to, cause, has_dropped_earlier: false }
    }

    fn note(&mut self, gap: Gap, is_last: bool) -> Result<(), ReplayError> {
        let Some(gaps) = self.gaps.as_mut().filter(|_| is_last) else { return Err(ReplayError::Gap(gap)) };
        gaps.insert(gap);
        Ok(())
    }

    /// The next batches, and the version of their object.
    fn take_chunk(&mut self) -> Result<(Chunk, u64), ReadError> {
        let at = self.copy.end;
        let (bytes, end) = self.loaded.front().cloned().unwrap_or_default();
        let chunk =
            Chunk::of(bytes, at, Visibility::new([])).ok().filter(|chunk| at < chunk.end && chunk.end <= end);
        let Some((chunk, index)) = chunk.zip(self.index.as_ref()) else {
            return Err(self.damaged(format!("it has no valid batch at offset {at}")));
        };

        if chunk.end == end {
            self.loaded.pop_front();
        }
        Ok((chunk, index.version))
    }

    fn damaged(&self, why: String) -> ReadError {
        let key = self.index.as_ref().map(|index| self.folder.object(self.group, index.name));
        ReadError::Damaged { key: key.unwrap_or_default(), why }
    }
}

/// The batches of an encoded step, without the markers.
pub fn record_batches(step: &Bytes) -> impl Iterator<Item = Batch> {
    let chunk = CopyStep::decode(step).map(|(_, chunk)| step.slice_ref(chunk)).unwrap_or_default();
    Batches::new(chunk).flatten().filter(|batch| !batch.header().is_control())
}

/// Whether the records are lost, as opposed to a store that fails.
fn is_loss(error: &ReadError) -> bool {
    error.is_absent() || matches!(error, ReadError::Damaged { .. })
}
