//! The aborted transactions of a partition. Replicated.
//!
//! One stays in the list until retention or compaction has passed its marker.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::record::Offset;
use crate::service::transaction::AbortedTxn;

/// A snapshot shares the pages, so it copies at most this many rows.
const PAGE_ROWS: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Aborted {
    pub(crate) producer: i64,
    pub(crate) first: Offset,
    pub(crate) marker: Offset,
    /// The last stable offset after the marker. No transaction that is aborted later has begun before it.
    pub(crate) stable: Offset,
}

/// Sorted by marker. No page is empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Aborted>", into = "Vec<Aborted>")]
pub(crate) struct AbortedList(VecDeque<Arc<Vec<Aborted>>>);

impl AbortedList {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|page| page.len()).sum()
    }

    pub(crate) fn push(&mut self, aborted: Aborted) {
        match self.0.back_mut().filter(|page| page.len() < PAGE_ROWS) {
            Some(page) => Arc::make_mut(page).push(aborted),
            None => self.0.push_back(Arc::new(vec![aborted])),
        }
    }

    /// Forgets the transactions whose markers are before `offset`.
    pub(crate) fn start_at(&mut self, offset: Offset) {
        self.0.drain(..self.pages_before(offset));
        if let Some(page) = self.0.front_mut().filter(|page| page[0].marker < offset) {
            Arc::make_mut(page).retain(|row| row.marker >= offset);
        }
    }

    fn pages_before(&self, offset: Offset) -> usize {
        self.0.partition_point(|page| page.last().is_some_and(|row| row.marker < offset))
    }

    pub(crate) fn overlapping(&self, from: Offset, until: Offset) -> impl Iterator<Item = &Aborted> {
        let pages = self.0.range(self.pages_before(from)..);
        let rows = pages.flat_map(move |page| &page[page.partition_point(|row| row.marker < from)..]);
        let mut is_complete = false;
        let rows = rows.take_while(move |row| !std::mem::replace(&mut is_complete, row.stable >= until));
        rows.filter(move |row| row.first < until)
    }

    /// The transactions with a record or their marker in `from..until`, sorted by first offset. KafkaJS needs that order.
    pub(crate) fn listed(&self, from: Offset, until: Offset) -> Vec<AbortedTxn> {
        let listed = |row: &Aborted| AbortedTxn { producer: row.producer, first_offset: row.first };
        let mut found: Vec<_> = self.overlapping(from, until).map(listed).collect();
        found.sort_unstable_by_key(|aborted| aborted.first_offset);
        found
    }

    /// An index of the transactions that begin before `until`.
    pub(crate) fn ranges(&self, until: Offset) -> AbortedRanges {
        AbortedRanges(
            self.overlapping(Offset::ZERO, until)
                .map(|row| ((row.producer, row.first), row.marker))
                .collect(),
        )
    }

    /// Whether a partition with this high watermark can have the list.
    pub(crate) fn is_sound(&self, end: Offset) -> bool {
        let rows = || self.0.iter().flat_map(|page| page.iter());
        rows().is_sorted_by(|one, next| one.marker < next.marker)
            && rows().all(|row| row.first < row.marker && row.marker < end)
    }
}

impl From<Vec<Aborted>> for AbortedList {
    fn from(rows: Vec<Aborted>) -> Self {
        Self(rows.chunks(PAGE_ROWS).map(|page| Arc::new(page.to_vec())).collect())
    }
}

impl From<AbortedList> for Vec<Aborted> {
    fn from(list: AbortedList) -> Self {
        list.0.iter().flat_map(|page| page.iter().copied()).collect()
    }
}

/// The marker of each aborted transaction, by producer id and first offset.
#[derive(Debug, Default)]
pub(crate) struct AbortedRanges(BTreeMap<(i64, Offset), Offset>);

impl AbortedRanges {
    /// Whether the producer's transactional batch at this offset is aborted.
    pub(crate) fn contains(&self, producer: i64, offset: Offset) -> bool {
        let before = self.0.range(..=(producer, offset)).next_back();
        before.is_some_and(|((found, _), marker)| *found == producer && offset < *marker)
    }
}
