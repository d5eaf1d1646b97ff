//! The table of a partition's objects. Replicated.

use std::collections::VecDeque;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::entries::{ObjectId, TimelineId, Uploaded};
use crate::partition::index::Latest;
use crate::partition::section::Section;
use crate::record::Offset;

/// A partition has none until its first upload.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Remote {
    /// The first begins at the log start, and each other one where the one before it ends.
    pub(super) objects: VecDeque<Uploaded>,
    /// The greatest id so far. No lower one can enter the table.
    pub(super) last: ObjectId,
    /// The log has no records before this offset. It may lie below the log start.
    pub(super) local_start: Offset,
}

impl Section for Remote {
    const TAG: u8 = 7;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        let mut end = offsets.start;
        let follows = |row: &Uploaded| {
            row.from == std::mem::replace(&mut end, row.name.to)
                && (row.name.from..row.name.to).contains(&row.from)
                && row.name.id <= self.last
        };
        self.objects.iter().all(follows) && self.local_start <= end && end <= offsets.end
    }
}

/// The timeline of each row. A snapshot contains this section only if an object is outside the first timeline.
#[derive(Serialize, Deserialize)]
pub(crate) struct RowTimelines(Vec<TimelineId>);

impl Section for RowTimelines {
    const TAG: u8 = 8;

    fn fits(&self, _: &Range<Offset>) -> bool {
        true
    }
}

impl Remote {
    pub(crate) fn timelines(&self) -> Option<RowTimelines> {
        let timelines = || self.objects.iter().map(|row| row.name.timeline);
        timelines().any(|it| it != TimelineId::FIRST).then(|| RowTimelines(timelines().collect()))
    }

    /// `None` unless there is one timeline for each row.
    pub(crate) fn with_timelines(mut self, RowTimelines(timelines): RowTimelines) -> Option<Self> {
        for (row, timeline) in self.objects.iter_mut().zip(&timelines) {
            row.name.timeline = *timeline;
        }
        (timelines.len() == self.objects.len()).then_some(self)
    }

    pub(super) fn new(first: ObjectId) -> Self {
        Self { objects: VecDeque::new(), last: first, local_start: Offset::ZERO }
    }

    /// Takes an attempt with a greater id than all before it, in a partition with these offsets.
    pub(super) fn add(&mut self, object: Uploaded, offsets: Range<Offset>) {
        let (from, to) = (object.name.from.max(offsets.start), object.name.to);
        let first = self.position(from);
        let end = self.objects.back().map_or(offsets.start, |last| last.name.to);
        self.last = object.name.id;
        if from >= to || to > offsets.end || from != self.objects.get(first).map_or(end, |row| row.from) {
            return;
        }
        self.objects.drain(first..self.position(to));
        if let Some(next) = self.objects.get_mut(first) {
            next.from = to;
        }
        self.objects.insert(first, Uploaded { from, ..object });
    }

    /// Forgets the records before `start`.
    pub(crate) fn start_at(&mut self, start: Offset) {
        self.objects.drain(..self.position(start));
        if let Some(first) = self.objects.front_mut() {
            first.from = start;
        }
    }

    /// The place of the row with this offset, or else of the next one.
    pub(super) fn position(&self, offset: Offset) -> usize {
        self.objects.partition_point(|row| row.name.to <= offset)
    }

    /// The rows with an offset from `from` on that the log lacks.
    pub(super) fn only_here(&self, from: Offset) -> impl Iterator<Item = &Uploaded> {
        self.objects.range(self.position(from)..).take_while(move |row| row.from.max(from) < self.local_start)
    }

    /// The size of a row's records before the local start. A record in both tiers must not count twice.
    pub(super) fn bytes_of(&self, row: &Uploaded) -> u64 {
        let (part, all) = (self.local_start.since(row.name.from), row.name.to.since(row.name.from));
        if part >= all {
            row.bytes
        } else {
            (u128::from(row.bytes) * u128::from(part)).div_ceil(all.into()) as u64
        }
    }
}

impl Uploaded {
    pub(super) fn latest(&self) -> Latest {
        Latest { timestamp: self.max_timestamp, base_offset: self.newest }
    }
}
