//! Finds where two states differ, without decoding the pages that they have in common.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::pages::{Builder, Page};
use super::{Endings, QueueState, Run, Stage};

/// The most changed runs in one part of an installation. Their JSON has about 200 kB, without reasons.
const PART_RUNS: usize = 8_192;

/// What distinguishes a state from an earlier one. State files contain its JSON, so never rename a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueChanges {
    reset: u64,
    /// The first offset, the offset after the last, and the new stage. They ascend.
    runs: Vec<(i64, i64, Stage)>,
    /// All endings of the later state.
    #[serde(default, skip_serializing_if = "Endings::is_empty")]
    endings: Endings,
}

impl QueueChanges {
    /// The changes from a state to itself.
    pub fn none(state: &QueueState) -> Self {
        Self { reset: state.reset, runs: Vec::new(), endings: state.endings.clone() }
    }
}

/// Offsets with one stage in a state, and another stage in the other state.
struct Difference {
    offsets: Range<i64>,
    own: Stage,
    other: Stage,
}

impl QueueState {
    /// How many offsets are settled in this state, but not in `other`.
    pub fn settled_beyond(&self, other: &Self) -> u64 {
        let only_own = self.differences(other).filter(|it| it.own.is_final() && !it.other.is_final());
        only_own.map(|it| it.offsets.end.abs_diff(it.offsets.start)).sum()
    }

    /// The states to install, in this order, so that a group moves forward from `present` to this state. Each of them
    /// is small, and leaves all other offsets untouched.
    pub fn parts_beyond(&self, present: &Self) -> impl Iterator<Item = Self> {
        let news = self.differences(present).filter(|it| it.own != Stage::UNTOUCHED && !it.other.is_final());
        let mut runs = news.map(|it| (it.offsets, it.own));

        std::iter::from_fn(move || {
            let mut part = Builder::new(self.reset, 0);
            runs.by_ref().take(PART_RUNS).for_each(|run| part.push_run(run));
            (part.end() > 0).then(|| part.finish())
        })
    }

    /// The state to install after those parts, if `present` does not know how all jobs have ended.
    pub fn endings_beyond(&self, present: &Self) -> Option<Self> {
        let endings = self.endings.beyond(&present.endings);
        (!endings.is_empty()).then(|| Self { reset: self.reset, endings, ..Self::at(0) })
    }

    /// The changes from `earlier` to this state. `None` if they have more than `most` runs.
    pub fn changes_since(&self, earlier: &Self, most: usize) -> Option<QueueChanges> {
        let runs = self.differences(earlier).map(|it| (it.offsets.start, it.offsets.end, it.own));
        let runs: Vec<_> = runs.take(most.saturating_add(1)).collect();
        (runs.len() <= most).then(|| QueueChanges { reset: self.reset, runs, endings: self.endings.clone() })
    }

    /// The later state that differs from this state by `changes`.
    #[must_use]
    pub fn with(&self, changes: &QueueChanges) -> Self {
        let mut later = Builder::new(changes.reset, 0);
        let mut unchanged = self.ranges_from(0).peekable();
        let mut keep_until = |later: &mut Builder, end: i64| {
            while let Some((offsets, stage)) = unchanged.next_if(|(offsets, _)| offsets.end <= end) {
                later.push(offsets.end, stage);
            }
            if let Some((_, stage)) = unchanged.peek() {
                later.push(end, stage.clone());
            }
        };

        for (start, end, stage) in &changes.runs {
            keep_until(&mut later, *start);
            later.push_run((*start..*end, stage.clone()));
        }
        keep_until(&mut later, i64::MAX);
        Self { endings: changes.endings.clone(), ..later.finish() }
    }

    /// The differences in the order of their offsets.
    fn differences(&self, other: &Self) -> impl Iterator<Item = Difference> {
        let mut own_runs = self.runs_apart_from(other).peekable();
        let mut other_runs = other.runs_apart_from(self).peekable();

        // Both sequences cover the same offsets.
        let pieces = std::iter::from_fn(move || {
            let (own_offsets, own) = own_runs.peek()?.clone();
            let (other_offsets, other) = other_runs.peek()?.clone();
            let offsets = own_offsets.start.max(other_offsets.start)..own_offsets.end.min(other_offsets.end);

            own_runs.next_if(|_| own_offsets.end == offsets.end);
            other_runs.next_if(|_| other_offsets.end == offsets.end);
            Some(Difference { offsets, own, other })
        });
        pieces.filter(|it| it.own != it.other && !it.offsets.is_empty())
    }

    /// The runs of all possible offsets, except for those in the pages that `other` has too.
    fn runs_apart_from(&self, other: &Self) -> impl Iterator<Item = Run> {
        let runs = self.pages.iter().filter(|page| !other.has_page(page)).flat_map(Page::runs);
        let rest = (self.end()..i64::MAX, Stage::UNTOUCHED);
        [(0..self.start, Stage::Settled)].into_iter().chain(runs).chain([rest])
    }

    fn has_page(&self, page: &Page) -> bool {
        let found = self.pages.binary_search_by_key(&page.offsets.start, |own| own.offsets.start);
        found.is_ok_and(|index| self.pages[index].digest == page.digest)
    }
}

/// Equal states can be divided into different pages.
impl PartialEq for QueueState {
    fn eq(&self, other: &Self) -> bool {
        self.reset == other.reset && self.differences(other).next().is_none()
    }
}

impl Eq for QueueState {}
