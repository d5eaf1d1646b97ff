//! Encodes the runs of a state in pages.
//!
//! A page begins at each run whose first offset has a rare hash. So two states divide their common runs in the same
//! way, whatever precedes those runs, and however far apart the offsets of their jobs are.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::{QueueState, Run, Stage};

/// On average, a page has two to the power of this many runs.
const RUNS_LOG: u32 = 10;
/// A page also ends once it has this size.
const PAGE_BYTES: usize = 32 << 10;

/// The first offset, and then the length and the stage of each run, all in postcard.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Bytes", into = "Bytes")]
pub(super) struct Page {
    pub(super) offsets: Range<i64>,
    /// Identifies the bytes.
    pub(super) digest: u64,
    bytes: Bytes,
}

impl Page {
    fn new(offsets: Range<i64>, bytes: Bytes) -> Self {
        Self { offsets, digest: SipHasher13::new().hash(&bytes), bytes }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    #[cfg(test)]
    pub(super) fn is_clone_of(&self, other: &Self) -> bool {
        self.bytes.as_ptr() == other.bytes.as_ptr()
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = Run> {
        let (mut next, mut rest) = postcard::take_from_bytes(&self.bytes).unwrap_or_default();
        std::iter::from_fn(move || {
            let run = take_run(next, &mut rest)?;
            next = run.0.end;
            Some(run)
        })
    }
}

/// Decodes the run that begins at `start`. `None` at the end of the bytes, and if the run is invalid.
fn take_run(start: i64, bytes: &mut &[u8]) -> Option<Run> {
    let ((count, stage), rest) = postcard::take_from_bytes::<(u64, Stage)>(bytes).ok()?;
    let end = start.checked_add_unsigned(count).filter(|_| count > 0)?;
    *bytes = rest;
    Some((start..end, stage))
}

impl TryFrom<Bytes> for Page {
    type Error = &'static str;

    fn try_from(bytes: Bytes) -> Result<Self, Self::Error> {
        let (start, mut rest) =
            postcard::take_from_bytes(&bytes).map_err(|_| "a page has no first offset")?;
        let mut end = start;
        while let Some((offsets, _)) = take_run(end, &mut rest) {
            end = offsets.end;
        }

        let is_valid = rest.is_empty() && start < end;
        is_valid.then(|| Self::new(start..end, bytes)).ok_or("a page has an invalid run")
    }
}

impl From<Page> for Bytes {
    fn from(page: Page) -> Self {
        page.bytes
    }
}

/// Makes a state from its runs, in their order.
pub(super) struct Builder {
    state: QueueState,
    /// The page that follows those of `state`.
    open: Vec<u8>,
    /// The run that follows that page, and may still grow.
    last: Option<Run>,
    end: i64,
}

impl Builder {
    pub(super) fn new(reset: u64, start: i64) -> Self {
        let state = QueueState { reset, ..QueueState::at(start) };
        Self { end: state.start, state, open: Vec::new(), last: None }
    }

    /// The offset after the last run.
    pub(super) fn end(&self) -> i64 {
        self.end
    }

    pub(super) fn has_runs(&self) -> bool {
        self.end > self.state.start
    }

    /// Gives a stage to the offsets from the end of the last run up to `end`, if there are any.
    pub(super) fn push(&mut self, end: i64, stage: Stage) {
        if end <= self.end {
            return;
        }

        if !self.has_runs() && stage.is_final() {
            self.state.start = end;
        } else if let Some((offsets, _)) = self.last.as_mut().filter(|(_, last)| *last == stage) {
            offsets.end = end;
        } else {
            self.encode_last();
            self.last = Some((self.end..end, stage));
        }
        self.end = end;
    }

    /// Adds a run that may follow a gap.
    pub(super) fn push_run(&mut self, (offsets, stage): Run) {
        self.push(offsets.start, Stage::UNTOUCHED);
        self.push(offsets.end, stage);
    }

    /// Adds a page that begins at the end of the last run.
    pub(super) fn push_page(&mut self, page: Page) {
        self.encode_last();
        self.close_page(self.end);
        self.end = page.offsets.end;
        self.state.pages.push(page);
    }

    pub(super) fn finish(mut self) -> QueueState {
        self.encode_last();
        self.close_page(self.end);
        self.state
    }

    fn encode_last(&mut self) {
        let Some((offsets, stage)) = self.last.take() else { return };
        if begins_page(offsets.start) || self.open.len() >= PAGE_BYTES {
            self.close_page(offsets.start);
        }

        if self.open.is_empty() {
            self.append(&offsets.start);
        }
        self.append(&(offsets.end.abs_diff(offsets.start), stage));
    }

    fn append(&mut self, value: &impl Serialize) {
        // Numbers and texts are written into a growing vector, which cannot fail.
        let _ = postcard::to_io(value, &mut self.open);
    }

    fn close_page(&mut self, end: i64) {
        if !self.open.is_empty() {
            let page = Page::new(self.state.end()..end, Bytes::copy_from_slice(&self.open));
            self.state.pages.push(page);
            self.open.clear();
        }
    }
}

/// Fibonacci hashing, which also spreads offsets that are evenly spaced.
fn begins_page(offset: i64) -> bool {
    offset.unsigned_abs().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - RUNS_LOG) == 0
}
