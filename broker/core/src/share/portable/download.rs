//! Carries a state from a leader to a client, without the pages that the client has.
//!
//! Each answer lists the digests of all pages at one moment, and contains some of the pages that the client lacks. The
//! client asks again until it has every page of an answer. So the result is the state of one moment, and the leader
//! remembers nothing. Requests and answers are in postcard, so never reorder their fields.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::QueueState;
use super::pages::Page;

/// An answer contains one of this many parts of a state, within these limits in bytes.
const PARTS: usize = 4;
const ANSWER_BYTES_MIN: usize = 1 << 20;
const ANSWER_BYTES_MAX: usize = 96 << 20;
/// After this many answers that have not brought the end nearer, a download fails.
const SETBACKS_MAX: u8 = 4;

#[derive(Serialize, Deserialize)]
struct Request {
    /// Each setback doubles the size of the answer.
    setbacks: u8,
    /// The digests of the client's pages.
    known: Vec<u64>,
}

/// The endings follow it, except from an earlier release.
#[derive(Serialize, Deserialize)]
struct Answer {
    reset: u64,
    start: i64,
    digests: Vec<u64>,
    pages: Vec<Page>,
}

/// Why a download has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DownloadError {
    /// An answer cannot be decoded.
    #[error("the broker has sent an invalid page of the queue's state")]
    Invalid,
    /// Even the largest answers do not catch up.
    #[error("the queue's state changes faster than it can be read. Try again when the queue is less busy")]
    Outpaced,
}

/// The client's side.
#[derive(Debug, Default)]
pub struct QueueDownload {
    /// By their digests.
    pages: BTreeMap<u64, Page>,
    /// How many pages of the last answer are missing.
    missing: Option<usize>,
    setbacks: u8,
}

impl QueueDownload {
    /// A download that reuses the pages of an earlier state.
    pub fn after(earlier: &QueueState) -> Self {
        let pages = earlier.pages.iter().map(|page| (page.digest, page.clone()));
        Self { pages: pages.collect(), ..Self::default() }
    }

    /// The next request for [`QueueState::answer`].
    pub fn request(&self) -> Vec<u8> {
        let request = Request { setbacks: self.setbacks, known: self.pages.keys().copied().collect() };
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&request).unwrap_or_default()
    }

    /// Takes an answer. Returns `None` if another request is needed.
    ///
    /// # Errors
    /// See [`DownloadError`].
    pub fn take(&mut self, answer: &[u8]) -> Result<Option<QueueState>, DownloadError> {
        let (Answer { reset, start, digests, pages }, rest) =
            postcard::take_from_bytes(answer).map_err(|_| DownloadError::Invalid)?;
        self.pages.extend(pages.into_iter().map(|page| (page.digest, page)));

        let current: Vec<Page> = digests.iter().filter_map(|digest| self.pages.remove(digest)).collect();
        let missing = digests.len() - current.len();
        if missing == 0 {
            let state = QueueState::of_pages(reset, start, current).ok_or(DownloadError::Invalid)?;
            return Ok(Some(QueueState { endings: postcard::from_bytes(rest).unwrap_or_default(), ..state }));
        }

        self.pages = current.into_iter().map(|page| (page.digest, page)).collect();
        // A download that gains only a few pages with each answer would take too long.
        let is_setback = self.missing.replace(missing).is_some_and(|before| missing >= before - before / 8);
        self.setbacks += u8::from(is_setback);
        if self.setbacks > SETBACKS_MAX { Err(DownloadError::Outpaced) } else { Ok(None) }
    }
}

impl QueueState {
    /// Answers a [request](QueueDownload::request). `None` if the request is invalid.
    pub fn answer(&self, request: &[u8]) -> Option<Vec<u8>> {
        let Request { setbacks, known } = postcard::from_bytes(request).ok()?;
        let known = BTreeSet::from_iter(known);
        let part = (self.bytes() / PARTS).max(ANSWER_BYTES_MIN);
        let mut room = part.saturating_mul(1 << setbacks.min(SETBACKS_MAX)).min(ANSWER_BYTES_MAX);

        let mut pages = Vec::new();
        for page in self.pages.iter().filter(|page| !known.contains(&page.digest)) {
            if room == 0 {
                break;
            }
            room = room.saturating_sub(page.len());
            pages.push(page.clone());
        }

        let digests = self.pages.iter().map(|page| page.digest).collect();
        let answer = Answer { reset: self.reset, start: self.start, digests, pages };
        postcard::to_allocvec(&(answer, &self.endings)).ok()
    }
}
