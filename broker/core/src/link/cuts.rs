//! How a copy stores the [cuts](crate::cut) of its source, so that a forced promotion needs neither the source nor the
//! link.
//!
//! Once all copies have reached a cut, the link *prepares* the cut in each partition that it changes, and then
//! *confirms* it. So one confirmation proves that every partition has its part. A forced promotion freezes all
//! partitions, chooses the newest cut that any of them has confirmed, and ends each partition at that cut. A repeated
//! promotion chooses the same.
//!
//! Transactional batches beyond the confirmed cut are unstable, like those of an open transaction. So the cleaner, the
//! backup and `read_committed` consumers never use a batch that a promotion may still hide, unless the copy began
//! without cuts.
//!
//! Logs and snapshots have the postcard encodings, so never reorder variants or fields.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::cut::{CutId, CutOffset, PartitionCut};
use crate::record::Offset;

/// Precedes a command in a Produce request. The last byte stands where a record batch has its magic.
const MARK: &[u8; 17] = b"flotilla-cut-cmd\x80";
/// The largest command, in bytes.
const COMMAND_BYTES_MAX: usize = 1 << 20;
/// The oldest cuts beyond this number are dropped. A link first confirms what another copy has confirmed, so no
/// promotion needs them.
const PREPARED_MAX: usize = 16;
/// With more spans than this, neighbours are merged.
const SPANS_MAX: usize = 64;

/// A cut, as the source sends it to a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceCut {
    /// Its place among the cuts of the source.
    pub id: CutId,
    /// The topics with records.
    pub topics: Vec<TopicCut>,
}

/// One topic of a [`SourceCut`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCut {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// Each partition with the offsets of its groups. `None` if the partition had no leader.
    pub partitions: Vec<Option<(PartitionCut, Vec<CutOffset>)>>,
}

/// The part of a cut that one partition of the copy stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCut {
    /// The id of the cut.
    pub id: CutId,
    /// Identifies the topics that the link copies. A confirmation proves nothing about the partitions of another link.
    pub selection: String,
    /// When the link asked for the cut, in milliseconds since 1970.
    pub time_ms: i64,
    /// The transactions of the partition.
    pub records: PartitionCut,
    /// The offsets of the partition's groups.
    pub offsets: Vec<CutOffset>,
}

/// Changes the cuts of a copy. Propose it only from feature level 15 on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CutCommand {
    /// Gives a copy without records the cut that contains no transaction.
    Begin,
    /// Stores a cut that all copies have reached.
    Prepare(CopyCut),
    /// Says that all copies have stored this cut.
    Confirm(CutId),
    /// Refuses further cuts, because a forced promotion is choosing among them.
    Freeze,
    /// Hides the transactions that this cut does not contain from all readers, for good.
    EndAt(CutId),
    /// Makes all copied transactions stable, unless they are hidden.
    KeepAll,
}

impl CutCommand {
    /// Encodes the command for a Produce request, where it takes the place of a batch.
    pub fn encode(&self) -> Bytes {
        // Numbers and texts are written into a growing vector, which cannot fail.
        postcard::to_extend(self, MARK.to_vec()).map(Bytes::from).unwrap_or_default()
    }

    /// `None` if the bytes are anything else.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let content = bytes.strip_prefix(MARK).filter(|content| content.len() <= COMMAND_BYTES_MAX)?;
        postcard::from_bytes(content).ok()
    }
}

/// What a copy does with its cuts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    Following,
    Frozen,
    /// Readers see only the transactions of the confirmed cut.
    Ended,
    /// Readers see all transactions.
    Kept,
}

/// Copied steps with transactional batches that the confirmed cut may not contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    /// Where the first step begins. Unlike an offset of a cut, this never lies in a gap between batches.
    pub(crate) from: Offset,
    /// The offset after the last transactional batch.
    pub(crate) transactions_end: Offset,
    /// The copy had all records from before this time when the span began, in milliseconds since 1970.
    pub(crate) since_ms: i64,
}

/// The cuts of one copy. Replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCuts {
    /// `None` if the copy began without cuts, and has confirmed none yet.
    confirmed: Option<CopyCut>,
    /// Sorted by id, and newer than `confirmed`.
    prepared: Vec<CopyCut>,
    unstable: VecDeque<Span>,
    stage: Stage,
    /// Whether the copy had transactions beyond the cut at which it has ended.
    has_hidden: bool,
}

impl CopyCuts {
    /// Applies a command to the cuts of a copy that ends at `end`. Returns `false` if the command is refused.
    pub(crate) fn apply(cuts: &mut Option<Self>, command: CutCommand, end: Offset) -> bool {
        if cuts.is_none() && end == Offset::ZERO {
            *cuts = Some(Self { confirmed: Some(CopyCut::default()), ..Self::default() });
        }
        if command == CutCommand::Begin {
            return true;
        }

        let cuts = cuts.get_or_insert_default();
        match (command, cuts.stage) {
            (CutCommand::Prepare(cut), Stage::Following | Stage::Kept) => cuts.prepare(cut, end),
            (CutCommand::Confirm(id), Stage::Following) => return cuts.confirm(id),
            (CutCommand::Freeze, Stage::Following | Stage::Kept) => cuts.stage = Stage::Frozen,
            (CutCommand::Freeze, Stage::Frozen | Stage::Ended) | (CutCommand::KeepAll, Stage::Ended) => {}
            (CutCommand::EndAt(id), Stage::Frozen | Stage::Ended) if cuts.parts().any(|cut| cut.id == id) => {
                cuts.confirm(id);
                let has_hidden = cuts.has_hidden || !cuts.unstable.is_empty();
                *cuts = Self {
                    confirmed: cuts.confirmed.take(),
                    stage: Stage::Ended,
                    has_hidden,
                    ..Self::default()
                };
            }
            (CutCommand::KeepAll, _) => cuts.keep_all(),
            _ => return false,
        }
        true
    }

    fn prepare(&mut self, cut: CopyCut, end: Offset) {
        // The batches that were copied without cuts are unknown, so later cuts must follow until one contains them all.
        if self.confirmed.is_none() && self.prepared.is_empty() {
            self.unstable.clear();
            self.unstable.push_back(Span { from: end, transactions_end: end, since_ms: cut.time_ms });
        }
        self.stage = Stage::Following;

        let id = cut.id;
        self.prepared.retain(|older| older.id != id);
        self.prepared.insert(self.prepared.partition_point(|older| older.id < id), cut);
        self.prepared.drain(..self.prepared.len().saturating_sub(PREPARED_MAX));

        // A cut with the confirmed id contains the same transactions, and only renews the offsets.
        if let Some(confirmed) = self.confirmed.as_ref().map(|cut| cut.id) {
            self.prepared.retain(|cut| cut.id >= confirmed);
            self.confirm(confirmed);
        }
    }

    /// Returns whether the confirmed cut is now at least that new.
    fn confirm(&mut self, id: CutId) -> bool {
        if let Some(place) = self.prepared.iter().position(|cut| cut.id == id) {
            self.confirmed = self.prepared.drain(..=place).next_back();
        }

        let Some(confirmed) = &self.confirmed else { return false };
        let stable = confirmed.records.stable();
        self.unstable.retain(|span| span.transactions_end > stable);
        confirmed.id >= id
    }

    /// Ends the cuts without hiding anything, unless a promotion has already hidden transactions.
    pub(crate) fn keep_all(&mut self) {
        if self.is_open() {
            *self = Self { stage: Stage::Kept, ..Self::default() };
        }
    }

    /// Whether the copy still follows cuts, or waits for a promotion to choose one.
    pub fn is_open(&self) -> bool {
        matches!(self.stage, Stage::Following | Stage::Frozen)
    }

    /// Notes a copied step with transactional batches.
    pub(crate) fn note_span(&mut self, span: Span) {
        let stable = self.confirmed.as_ref().map_or(Offset::ZERO, |cut| cut.records.stable());
        self.has_hidden |= self.stage == Stage::Ended && span.transactions_end > stable;
        if !self.is_open() || span.transactions_end <= stable {
            return;
        }

        if self.unstable.len() >= SPANS_MAX {
            let merged =
                |pair: &[Span]| Span { transactions_end: pair[pair.len() - 1].transactions_end, ..pair[0] };
            self.unstable = self.unstable.make_contiguous().chunks(2).map(merged).collect();
        }
        self.unstable.push_back(span);
    }

    /// The last stable offset, unless that is the end of the copy.
    pub fn first_unstable(&self) -> Option<Offset> {
        self.unstable.front().map(|span| span.from)
    }

    /// The time after which a forced promotion would leave transactions out, in milliseconds since 1970.
    fn unstable_since_ms(&self) -> Option<i64> {
        let since_ms = self.unstable.front()?.since_ms;
        Some(self.confirmed.as_ref().map_or(since_ms, |cut| since_ms.max(cut.time_ms)))
    }

    /// Whether ending the copy at this cut may hide a transaction.
    pub fn has_transactions_beyond(&self, cut: &PartitionCut) -> bool {
        self.has_hidden || self.unstable.back().is_some_and(|span| span.transactions_end > cut.stable())
    }

    /// The cut beyond which a promotion has hidden the transactions.
    pub(crate) fn ended_at(&self) -> Option<&PartitionCut> {
        self.confirmed.as_ref().filter(|_| self.stage == Stage::Ended).map(|cut| &cut.records)
    }

    /// The offset from which on a promotion has hidden transactions, if it has hidden any.
    pub fn hidden_from(&self) -> Option<Offset> {
        self.ended_at().filter(|_| self.has_hidden).map(PartitionCut::stable)
    }

    /// The confirmed cut, if a later cut with the same offsets would change nothing.
    pub fn current(&self) -> Option<&CopyCut> {
        self.confirmed.as_ref().filter(|_| self.unstable.is_empty() && self.prepared.is_empty())
    }

    /// The cut at which a forced promotion ends this copy. `all` are the frozen copies from the same source.
    pub fn choose<'a>(&self, all: impl Iterator<Item = &'a Self> + Clone) -> Option<&CopyCut> {
        self.confirmed_elsewhere(all).or(self.confirmed.as_ref())
    }

    /// The newest prepared cut that any of these copies has confirmed.
    pub fn confirmed_elsewhere<'a>(&self, all: impl Iterator<Item = &'a Self> + Clone) -> Option<&CopyCut> {
        let is_complete = |cut: &&CopyCut| {
            let mut confirmed = all.clone().filter_map(|copy| copy.confirmed.as_ref());
            confirmed.any(|it| it.selection == cut.selection && it.id >= cut.id)
        };
        self.prepared.iter().rfind(is_complete)
    }

    /// Removes the offsets of the groups that a client may not see.
    pub fn retain_groups(&mut self, is_visible: impl Fn(&str) -> bool) {
        for cut in self.confirmed.iter_mut().chain(&mut self.prepared) {
            cut.offsets.retain(|it| is_visible(&it.group));
        }
    }

    fn parts(&self) -> impl Iterator<Item = &CopyCut> {
        self.confirmed.iter().chain(&self.prepared)
    }

    /// Whether a partition with this high watermark can have the cuts.
    pub(crate) fn is_sound(&self, end: Offset) -> bool {
        self.unstable.iter().all(|span| span.from <= end)
    }
}

/// What a leader tells a link about the cuts of a partition, in either cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutStatus {
    /// The high watermark.
    pub end: Offset,
    /// The cleaner may have removed a record before this offset, in favour of a transactional record before it.
    pub cleaned_end: Offset,
    /// `None` unless the partition is a copy that has received a [`CutCommand`].
    pub cuts: Option<CopyCuts>,
}

impl CutStatus {
    /// No promotion will hide a record before this offset. `None` once a forced promotion has begun.
    pub fn stable_end(&self) -> Option<Offset> {
        let Some(cuts) = &self.cuts else { return Some(self.end) };
        matches!(cuts.stage, Stage::Following | Stage::Kept)
            .then(|| cuts.first_unstable().unwrap_or(self.end))
    }

    /// Whether the cleaner may have removed a value of a cut in favour of a value that the cut excludes.
    pub fn has_cleaned_beyond(&self, cut: &PartitionCut) -> bool {
        self.cleaned_end > cut.stable()
    }

    /// The age of the confirmed cut in milliseconds, at this time since 1970. 0 if the cut contains all copied
    /// transactions.
    pub fn age_ms(&self, now_ms: i64) -> u64 {
        let since_ms = self.cuts.as_ref().and_then(CopyCuts::unstable_since_ms);
        since_ms.map_or(0, |since_ms| now_ms.saturating_sub(since_ms).max(0).unsigned_abs())
    }
}

#[cfg(test)]
mod tests;
