//! The state of a share group in one partition, in the form that backups and links carry to another cluster.
//!
//! A state can describe millions of jobs, of which few change in a minute. So it consists of encoded pages, and a
//! change leaves the other pages as they are. Copies share their pages, a comparison skips equal pages, and a
//! [download](QueueDownload) fetches only new pages.

mod capture;
mod compare;
mod download;
mod json;
mod pages;
#[cfg(test)]
mod tests;

use std::ops::Range;

use serde::{Deserialize, Serialize};

pub use self::capture::CapturedQueue;
pub use self::compare::QueueChanges;
pub use self::download::{DownloadError, QueueDownload};
use self::pages::{Builder, Page};
use super::endings::Endings;
use super::settle::Cause;

/// Which jobs are settled, and the attempts and due times of the others. A scheduled job takes about 11 bytes.
#[derive(Clone, Debug)]
pub struct QueueState {
    reset: u64,
    start: i64,
    /// They describe consecutive offsets from the start on.
    pages: Vec<Page>,
    /// Empty unless the group is a queue whose jobs have deduplication ids. No comparison of states includes them.
    pub(super) endings: Endings,
}

/// How far a job has come. Backups and tagged fields contain its JSON and its postcard encoding, so never rename or
/// reorder the variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Stage {
    /// Unsettled, after this many failed deliveries.
    Open(u16),
    /// The same, but not due before this time, in milliseconds since 1970.
    Delayed(u16, i64),
    /// Settled. The group has read all earlier records, so those that are open are due.
    Settled,
    /// Settled ahead of the group's read position.
    Cancelled,
    /// Delayed, but not in backoff.
    Deferred(u16, i64),
    /// It has failed, and holds its key.
    Held(Cause),
}

/// Consecutive offsets with the same stage.
type Run = (Range<i64>, Stage);

impl QueueState {
    /// The state of a group that has settled exactly the offsets before `start`.
    pub fn at(start: i64) -> Self {
        Self { reset: 0, start: start.max(0), pages: Vec::new(), endings: Endings::default() }
    }

    /// The first offset that is not settled.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// The offset after the last one that the state describes.
    pub fn end(&self) -> i64 {
        self.pages.last().map_or(self.start, |page| page.offsets.end)
    }

    /// Whether the state says no more than its start.
    pub fn is_only_start(&self) -> bool {
        self.end() == self.start && self.endings.is_empty()
    }

    /// A number that changes when the group is reset. Numbers of different clusters are unrelated.
    pub fn reset(&self) -> u64 {
        self.reset
    }

    /// The size of its pages.
    pub fn bytes(&self) -> usize {
        self.pages.iter().map(Page::len).sum()
    }

    /// The state for a partition that contains only these offsets.
    #[must_use]
    pub fn within(&self, records: Range<i64>) -> Self {
        let start = self.start.max(records.start).min(records.end);
        let mut clamped = Builder::new(self.reset, start);

        let kept = self.pages.iter().filter(|it| it.offsets.end > start && it.offsets.start < records.end);
        for page in kept {
            // The start moves past the first settled runs, so those need to be decoded.
            if clamped.has_runs() && page.offsets.end <= records.end {
                clamped.push_page(page.clone());
            } else {
                page.runs().for_each(|(offsets, stage)| clamped.push(offsets.end.min(records.end), stage));
            }
        }
        Self { endings: self.endings.before(records.end), ..clamped.finish() }
    }

    /// Encodes the state with its pages, but without its endings.
    pub fn to_bytes(&self) -> Vec<u8> {
        // Numbers and bytes are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&(self.reset, self.start, &self.pages)).unwrap_or_default()
    }

    /// Decodes what [`to_bytes`](Self::to_bytes) has written. `None` if the bytes are invalid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (reset, start, pages) = postcard::from_bytes(bytes).ok()?;
        Self::of_pages(reset, start, pages)
    }

    /// `None` unless the pages follow each other from the start on.
    fn of_pages(reset: u64, start: i64, pages: Vec<Page>) -> Option<Self> {
        let follow = |next, page: &Page| (page.offsets.start == next).then_some(page.offsets.end);
        pages.iter().try_fold(start, follow)?;
        (start >= 0).then_some(Self { reset, start, pages, endings: Endings::default() })
    }

    /// Consecutive ranges from an offset on. None is empty.
    pub(super) fn ranges_from(&self, from: i64) -> impl Iterator<Item = Run> {
        let first = self.pages.partition_point(|page| page.offsets.end <= from);
        let runs = self.pages[first..].iter().flat_map(Page::runs);

        let all = [(0..self.start, Stage::Settled)].into_iter().chain(runs);
        all.map(move |(offsets, stage)| (offsets.start.max(from)..offsets.end, stage))
            .filter(|(offsets, _)| !offsets.is_empty())
    }

    /// The runs from the start on.
    fn runs(&self) -> impl Iterator<Item = Run> {
        self.pages.iter().flat_map(Page::runs)
    }
}

impl Stage {
    /// The stage of each offset that a state does not describe. Installing it changes nothing.
    pub(super) const UNTOUCHED: Self = Self::Open(0);

    fn is_final(&self) -> bool {
        matches!(self, Self::Settled | Self::Cancelled)
    }
}
