//! The committed ids of a partition, oldest first. No replica reads its own clock: the time comes from the log.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::partition::section::Section;
use crate::record::Offset;
use crate::record::named::{Claim, IdHash};

/// A leader commits a [`DateJobIds`] before a named batch, unless the last one is at most this old.
pub(super) const SLACK_MS: i64 = 500;

/// The topic configs that say which ids a partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobIdPolicy {
    /// `job.id.window.ms`
    pub window_ms: i64,
    /// `job.id.max.count`
    pub max_count: u64,
}

/// Sets the time of the ids that follow, and forgets the ids whose window has passed. Until the first such command, a
/// partition remembers no ids. Propose it only from feature level 13 on, and never reorder its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DateJobIds {
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: i64,
    /// The topic's configs.
    pub policy: JobIdPolicy,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub(crate) struct JobIds {
    pub(super) last: DateJobIds,
    /// The time of the newest id that was forgotten because of the limit.
    pub(super) evicted_ms: Option<i64>,
    /// Each id with its time.
    sent: VecDeque<(Claim, i64)>,
    /// The position of each id in `sent`, plus `forgotten`.
    #[serde(skip)]
    positions: HashMap<IdHash, usize>,
    #[serde(skip)]
    forgotten: usize,
}

/// The fields of [`JobIds`] in a snapshot.
#[derive(Deserialize)]
struct Stored(DateJobIds, Option<i64>, VecDeque<(Claim, i64)>);

impl From<Stored> for JobIds {
    fn from(Stored(last, evicted_ms, sent): Stored) -> Self {
        let positions = sent.iter().enumerate().map(|(position, (claim, _))| (claim.id, position)).collect();
        Self { last, evicted_ms, sent, positions, forgotten: 0 }
    }
}

impl Section for JobIds {
    const TAG: u8 = 11;

    fn fits(&self, _: &Range<Offset>) -> bool {
        self.positions.len() == self.sent.len()
    }
}

impl JobIds {
    pub(super) fn new(first: DateJobIds) -> Self {
        Stored(first, None, VecDeque::new()).into()
    }

    pub(super) fn len(&self) -> usize {
        self.sent.len()
    }

    /// The first record with this id.
    pub(super) fn get(&self, id: IdHash) -> Option<&Claim> {
        self.sent.get(self.positions.get(&id)? - self.forgotten).map(|(claim, _)| claim)
    }

    /// Whether the oldest id is out of its window at this time. An id may have arrived [`SLACK_MS`] after its time.
    pub(super) fn has_expired(&self, time_ms: i64) -> bool {
        let kept_ms = self.last.policy.window_ms.saturating_add(SLACK_MS);
        self.sent.front().is_some_and(|(_, sent_ms)| sent_ms.saturating_add(kept_ms) <= time_ms)
    }

    pub(super) fn date(&mut self, command: DateJobIds) {
        self.last = command;
        while self.has_expired(command.time_ms) {
            self.forget_oldest();
        }
        self.evict();

        if self.sent.len() < self.sent.capacity() / 4 {
            self.sent.shrink_to_fit();
            self.positions.shrink_to_fit();
        }
    }

    /// Adds the ids of a committed batch.
    pub(super) fn note(&mut self, claims: &[Claim]) {
        for claim in claims {
            if let Entry::Vacant(position) = self.positions.entry(claim.id) {
                position.insert(self.forgotten + self.sent.len());
                self.sent.push_back((*claim, self.last.time_ms));
            }
        }
        self.evict();
    }

    fn evict(&mut self) {
        while self.sent.len() as u64 > self.last.policy.max_count {
            self.evicted_ms = self.forget_oldest();
        }
    }

    /// Returns the time of the id.
    fn forget_oldest(&mut self) -> Option<i64> {
        let (claim, sent_ms) = self.sent.pop_front()?;
        self.positions.remove(&claim.id);
        self.forgotten += 1;
        Some(sent_ms)
    }
}
