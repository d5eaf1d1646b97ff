//! Describes a log without its payloads: its terms, its segments, and how far it is durable. The journal stores these.

use raft_core::{LogId, LogIndex, Membership, TermRuns};
use serde::{Deserialize, Serialize};

use crate::segment::frame::Link;

/// A segment file of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// The index of its first entry. It holds the entries up to that of the next segment.
    pub(crate) first: LogIndex,
    /// The sequence number of its header.
    pub(crate) sequence: u64,
}

/// The last record of a log that is known to be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The segment that holds the record; 0 before the group has one.
    pub(crate) segment: u64,
    /// The first byte of the record in that segment.
    pub(crate) offset: u64,
    pub(crate) link: Link,
    /// No record of the group has a higher sequence number, as far as the disk knows. It is higher than that of the
    /// marked record if later ones are lost. New records get higher ones, so they cannot be mistaken for the lost ones.
    pub(crate) highest: u64,
}

/// A part of a log. The metadata of a group holds the whole log up to its mark, and each later part extends it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct LogPart {
    /// The terms of the entries. An older part may hold entries after [`TermRuns::before`]; they were dropped.
    pub(crate) entries: TermRuns,
    /// The memberships among the entries, with their indexes.
    pub(crate) memberships: Vec<(LogIndex, Membership)>,
    /// The segments that begin in this part. Each holds at least one entry, except the last one.
    pub(crate) segments: Vec<Segment>,
    pub(crate) mark: Mark,
}

impl LogPart {
    /// A part without entries, which begins after `last`.
    pub(crate) fn after(last: LogId, mark: Mark) -> Self {
        Self { entries: TermRuns::empty(last), memberships: Vec::new(), segments: Vec::new(), mark }
    }

    /// Whether there is a segment for the first entry, as in the log of a `GroupMeta`. A later part need not have one.
    pub(crate) fn is_whole(&self) -> bool {
        let first = self.entries.before().index.next();
        self.entries.is_empty() || self.segments.first().is_some_and(|segment| segment.first <= first)
    }

    /// Drops the entries after `last`, which is an entry of the log.
    pub(crate) fn truncate(&mut self, last: LogId) {
        if last.index < self.entries.before().index {
            self.entries = TermRuns::empty(last);
        } else {
            self.entries.truncate(last.index);
        }
        let keep = self.memberships.partition_point(|(index, _)| *index <= last.index);
        self.memberships.truncate(keep);
    }

    /// Lets the segment `new` take the place of `old`, whose last record would be `mark`.
    pub(crate) fn replace_segment(&mut self, old: u64, new: Segment, mark: Mark) {
        if let Some(segment) = self.segments.iter_mut().find(|segment| segment.number == old) {
            *segment = new;
        }
        if self.mark.segment == old {
            self.mark = Mark { highest: self.mark.highest, ..mark };
        }
    }

    pub(crate) fn begin_segment(&mut self, segment: Segment) {
        let keep = self.segments.partition_point(|before| before.first < segment.first);
        self.segments.truncate(keep);
        self.segments.push(segment);
    }

    /// Lets the log start after `start`, which is one of its entries. Returns the segments that hold no entry any more.
    pub(crate) fn start_after(&mut self, start: LogId) -> Vec<Segment> {
        self.entries.compact(start.index);
        self.memberships.retain(|(index, _)| *index > start.index);
        drop_before(&mut self.segments, start.index.next())
    }

    /// Adds a part that was written later, and that begins at an entry of this one or before it.
    pub(crate) fn extend(&mut self, later: Self) {
        self.truncate(later.entries.before());
        self.entries.extend(&later.entries);
        self.memberships.extend(later.memberships);
        later.segments.into_iter().for_each(|segment| self.begin_segment(segment));
        let highest = self.mark.highest.max(later.mark.highest);
        self.mark = Mark { highest, ..later.mark };
    }
}

/// Removes the segments that end before entry `first`.
pub(crate) fn drop_before(segments: &mut Vec<Segment>, first: LogIndex) -> Vec<Segment> {
    let keep = segments.partition_point(|segment| segment.first <= first).saturating_sub(1);
    segments.drain(..keep).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use raft_core::Term;

    use super::*;

    pub(crate) fn id(term: u64, index: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    pub(crate) fn segment(number: u64, first: u64) -> Segment {
        Segment { number, first: LogIndex::new(first), sequence: number * 100 }
    }

    pub(crate) fn mark(segment: u64, sequence: u64) -> Mark {
        Mark { segment, offset: 96, link: Link { sequence, crc: 8 }, highest: sequence }
    }

    pub(crate) fn part(before: LogId, term: u64, count: u64, segments: &[Segment], mark: Mark) -> LogPart {
        let mut part = LogPart::after(before, mark);
        part.entries.append(Term::new(term), count);
        segments.iter().for_each(|segment| part.begin_segment(*segment));
        part
    }

    #[test]
    fn parts_in_any_grouping_give_the_same_log() {
        let parts = [
            part(id(0, 0), 1, 10, &[segment(1, 1)], mark(1, 11)),
            part(id(1, 10), 1, 10, &[segment(2, 15)], mark(2, 22)),
            // Entries 9 to 20 are dropped, and with them all of segment 2.
            part(id(1, 8), 3, 4, &[segment(3, 9)], mark(3, 27)),
            part(id(3, 12), 3, 1, &[], mark(3, 28)),
            part(id(3, 10), 4, 1, &[segment(4, 11), segment(5, 11)], mark(5, 31)),
        ];
        let fold = |parts: &[LogPart]| {
            let mut all = parts.iter().cloned();
            let first = all.next().unwrap();
            all.fold(first, |mut log, part| {
                log.extend(part);
                log
            })
        };
        let whole = fold(&parts);
        assert_eq!(whole.segments, [segment(1, 1), segment(3, 9), segment(5, 11)]);
        assert_eq!(whole.entries.last_id(), id(4, 11));
        assert_eq!(whole.mark, mark(5, 31));
        for split in 1..parts.len() {
            let (first, later) = parts.split_at(split);
            assert_eq!(fold(&[fold(first), fold(later)]), whole, "{split}");
        }
    }
}
