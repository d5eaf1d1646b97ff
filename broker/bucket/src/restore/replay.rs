//! Turns the objects of a partition into the steps of a link.
//!
//! It has no table, only their names. Each offset comes from the newest object that has it. The table's own object is at most as
//! new, and every object has only committed records.

use std::collections::VecDeque;

use broker_core::link::{CopyStep, LinkState};
use broker_core::partition::ObjectName;
use broker_core::record::{Chunk, Offset, Visibility};
use bytes::Bytes;
use raft_core::GroupId;

use crate::folder::ClusterFolder;
use crate::object::{Index, ReadError};
use crate::state::PartitionEntry;

/// How many bytes one GET asks for, unless a chunk is larger.
const RANGE_BYTES: u64 = 4 << 20;

/// Why a partition cannot be restored any further.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum ReplayError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("an object is missing: none in {folder} has the offsets {from} to {}", .to.as_i64() - 1)]
    Missing { folder: String, from: Offset, to: Offset },
    #[error("the backup of this compacted partition is not complete: it lacks the offsets {from} to {}", .to.as_i64() - 1)]
    Incomplete { from: Offset, to: Offset },
    #[error("the objects were compacted meanwhile, so the copy must begin again")]
    Overtaken,
}

/// The rest of one partition.
#[derive(Debug)]
pub struct Replay {
    folder: ClusterFolder,
    group: GroupId,
    entry: PartitionEntry,
    /// The copy after the steps so far.
    copy: LinkState,
    has_begun: bool,
    listing: Option<Listing>,
    /// The object that is being read, and those of its chunks that are loaded, each with its end.
    index: Option<Index>,
    loaded: VecDeque<(Bytes, Offset)>,
}

#[derive(Debug, Default)]
struct Listing {
    /// The objects that begin after the end of the copy, the next one last.
    ahead: Vec<ObjectName>,
    /// The others that reach beyond it.
    begun: Vec<ObjectName>,
    /// What the newest object says about the partition.
    log_start: Offset,
    cleaned_end: Offset,
}

impl Listing {
    /// The newest object with this offset, among those that no newer one interrupts.
    fn choose(&mut self, offset: Offset) -> Option<ObjectName> {
        self.begun.extend(std::iter::from_fn(|| self.ahead.pop_if(|next| next.from <= offset)));
        self.begun.retain(|name| name.to > offset);
        let is_whole = |name: &&ObjectName| {
            self.ahead.iter().rev().take_while(|later| later.from < name.to).all(|later| later.id < name.id)
        };
        self.begun.iter().filter(is_whole).max().copied()
    }
}

impl Replay {
    /// Goes on after a copy in this state. `entry` is from [`Backup::entry`](super::Backup::entry).
    pub fn new(folder: ClusterFolder, group: GroupId, entry: PartitionEntry, copy: LinkState) -> Self {
        Self {
            folder,
            group,
            entry,
            copy,
            has_begun: false,
            listing: None,
            index: None,
            loaded: VecDeque::new(),
        }
    }

    /// The next step and its encoding. `None` at the end. There is at least one.
    ///
    /// # Errors
    /// It skips no offset. A new replay can go on from the last step that was applied.
    pub async fn next(&mut self) -> Result<Option<(CopyStep, Bytes)>, ReplayError> {
        match self.advance().await {
            // A running cluster replaces objects, and a list is not made in one moment.
            Err(ReplayError::Read(error)) if !error.is_absent() => Err(error.into()),
            Err(_) => {
                (self.listing, self.index) = (None, None);
                self.advance().await
            }
            step => step,
        }
    }

    async fn advance(&mut self) -> Result<Option<(CopyStep, Bytes)>, ReplayError> {
        let listing = match self.listing.take() {
            Some(listing) => listing,
            None => self.list().await?,
        };
        let start = self.listing.insert(listing).log_start.max(self.entry.start);
        let (mut step, mut batches) = (CopyStep::idle(&self.copy), Vec::new());
        step.start = start;
        if step.from <= start {
            (step.to, step.source_version) = (start, None);
        }
        if std::mem::replace(&mut self.has_begun, true) && step.to == step.from {
            if self.loaded.is_empty() && !self.load(step.source_version).await? {
                return Ok(None);
            }
            let (chunk, version) = self.take_chunk()?;
            (step.to, batches) = (chunk.end, chunk.batches);
            step.source_version = Some(step.source_version.map_or(version, |lowest| lowest.min(version)));
        }
        step.source_end = self.entry.end.max(step.to);
        self.copy = self.copy.after(&step);
        Ok(Some((step, step.encode(&batches))))
    }

    /// Objects beyond the state file's end are needed after a rewrite. Those of earlier epochs may be from before `log recover`.
    async fn list(&self) -> Result<Listing, ReadError> {
        let listed = self.folder.objects(self.group).await;
        let listed =
            listed.map_err(|why| ReadError::Store { key: self.folder.partition(self.group), why })?;
        let counts = |name: &ObjectName| name.to <= self.entry.end || name.id.epoch >= self.entry.epoch;
        let mut ahead: Vec<_> = listed.into_iter().map(|(name, _)| name).filter(counts).collect();
        let Some(newest) = ahead.iter().max() else { return Ok(Listing::default()) };
        let Index { log_start, cleaned_end, .. } = self.folder.index(self.group, *newest).await?;
        ahead.sort_unstable_by_key(|name| std::cmp::Reverse(name.from));
        Ok(Listing { ahead, begun: Vec::new(), log_start, cleaned_end })
    }

    /// Loads the next chunks. `lowest` is the lowest version in the copy. Returns `false` at the end.
    async fn load(&mut self, lowest: Option<u64>) -> Result<bool, ReplayError> {
        let at = self.copy.end;
        let index = match self.index.take().filter(|index| index.name.to > at) {
            Some(index) => index,
            None => {
                let Some(name) = self.next_object()? else { return Ok(false) };
                self.folder.index(self.group, name).await?
            }
        };
        // It may lack the tombstone of a value that the copy has.
        if at < index.cleaned_end && lowest.is_some_and(|lowest| lowest < index.version) {
            return Err(ReplayError::Overtaken);
        }
        let (first, mut bytes) = (index.chunk_at(at), 0);
        let wanted = index.chunks[first..].iter().take_while(|chunk| {
            let before = bytes;
            bytes += u64::from(chunk.bytes);
            before == 0 || bytes <= RANGE_BYTES
        });
        let ends: Vec<Offset> = wanted.map(|chunk| chunk.to).collect();
        self.loaded =
            self.folder.chunks(&index, first..first + ends.len()).await?.into_iter().zip(ends).collect();
        self.index = Some(index);
        Ok(true)
    }

    fn next_object(&mut self) -> Result<Option<ObjectName>, ReplayError> {
        let (from, listing) = (self.copy.end, self.listing.get_or_insert_default());
        if let Some(name) = listing.choose(from) {
            return Ok(Some(name));
        }
        match listing.ahead.last().map_or(self.entry.end, |next| next.from) {
            to if to > from => {
                Err(ReplayError::Missing { folder: self.folder.partition(self.group), from, to })
            }
            _ if listing.cleaned_end > from => Err(ReplayError::Incomplete { from, to: listing.cleaned_end }),
            _ => Ok(None),
        }
    }

    /// The next batches, and the version of their object.
    fn take_chunk(&mut self) -> Result<(Chunk, u64), ReadError> {
        let (at, (bytes, end)) = (self.copy.end, self.loaded.front().cloned().unwrap_or_default());
        let chunk =
            Chunk::of(bytes, at, Visibility::new([])).ok().filter(|chunk| at < chunk.end && chunk.end <= end);
        let Some((chunk, index)) = chunk.zip(self.index.as_ref()) else {
            let key = self
                .index
                .as_ref()
                .map(|index| self.folder.object(self.group, index.name))
                .unwrap_or_default();
            return Err(ReadError::Damaged { key, why: format!("it has no valid batch at offset {at}") });
        };
        if chunk.end == end {
            self.loaded.pop_front();
        }
        Ok((chunk, index.version))
    }
}
