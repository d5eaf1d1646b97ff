//! Reads old entries again, slowly. So damage is found while other replicas still have these entries.
//!
//! Consumers rarely read old entries. Without this, two replicas could lose the same entry over the years, and the third
//! one with its disk.

use std::sync::{Arc, Mutex, PoisonError};

use raft_core::{GroupId, LogIndex, TermRuns};

use super::Wal;
use crate::disk::fs::DiskRequest;
use crate::error::SegmentName;
use crate::segment::index::Shared;
use crate::segment::places::Place;
use crate::segment::reader::Part;
use crate::segment::scan;

/// The most entries in one piece, and the most bytes of payload. One entry may be larger.
const PIECE_ENTRIES: u64 = 4096;
const PIECE_BYTES: u64 = 1024 * 1024;

/// How far the present round has come.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// Whether the next maintenance reads a piece.
    is_due: bool,
    /// The groups that this round has not finished. The present one is the last.
    left: Vec<GroupId>,
    /// Where to go on in the present group.
    next: Option<Place>,
    /// Where the present group's files ended when the round got there. Otherwise a busy log would never end.
    through: Option<LogIndex>,
}

/// Entries to read again, all of one segment.
#[derive(Debug)]
pub(crate) struct Piece {
    shared: Arc<Shared>,
    part: Part,
    /// The terms of the entries when the piece was chosen. The log may have replaced them since, in another segment.
    terms: TermRuns,
    from: Place,
    /// The place after the piece, once it was read.
    end: Mutex<Place>,
}

impl Piece {
    /// Reads the piece from the disk. Damage is reported like that which other readers find.
    pub(crate) fn read(&self) {
        let fs = &*self.shared.common.fs;

        // From the disk, not from memory. If that fails, the entries are read all the same. Consumers may need the rest
        // of the segment, so the check drops only the ranges that it reads, if the disk can do that.
        let start = if self.from == self.part.start() { 0 } else { self.from.offset };
        if !fs.uncache_range(&self.part.file.path, start..self.from.offset + 1) {
            let _ = fs.execute(&DiskRequest::Uncache { path: self.part.file.path.clone() });
        }

        if self.from == self.part.start() {
            // No reader needs the header, but a start does if the end of the log is damaged.
            let (disk, group) = (self.shared.common.disk, self.shared.group);
            let name = SegmentName { disk, group, life: self.part.life, number: self.part.segment.number };
            if let Ok(Err(_)) = scan::header(fs, &self.part.file.path, name) {
                self.shared.report_damage(&self.part.file);
            }
        }
        if let Ok(end) = self.part.check(&self.shared, self.from, &self.terms, PIECE_BYTES) {
            *self.end.lock().unwrap_or_else(PoisonError::into_inner) = end;
        }
    }

    fn end(&self) -> Place {
        *self.end.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wal {
    /// Lets the next [`Maintenance`](crate::Maintenance) read about 1 MiB of old entries again, to find damage: see
    /// [`Wal::take_damage_reports`]. Returns `false` if all logs were read since the first call, or since it last
    /// returned `false`. Entries that a log gets while it is being read may wait for the next round.
    ///
    /// Each round begins with another group, because a round can take days, and a process may end before.
    pub fn scrub(&mut self) -> bool {
        if self.scrub.left.is_empty() {
            self.scrub.left = self.groups.keys().rev().copied().collect();
            let first = self.marks() % self.groups.len().max(1) as u64;
            self.scrub.left.rotate_right(first as usize);
        }
        self.scrub.is_due = loop {
            self.scrub.through = self.scrub.through.or_else(|| self.end_of_present_group());
            if self.next_piece().is_some() {
                break true;
            }

            self.scrub.next = None;
            self.scrub.through = None;
            self.scrub.left.pop();
            if self.scrub.left.is_empty() {
                break false;
            }
        };
        self.scrub.is_due
    }

    /// The piece that is due.
    pub(super) fn take_piece(&mut self) -> Option<Piece> {
        std::mem::take(&mut self.scrub.is_due).then(|| self.next_piece()).flatten()
    }

    pub(super) fn piece_read(&mut self, piece: &Piece) {
        if self.scrub.left.last() == Some(&piece.shared.group) {
            self.scrub.next = Some(piece.end());
        }
    }

    fn end_of_present_group(&self) -> Option<LogIndex> {
        Some(self.groups.get(self.scrub.left.last()?)?.shared.read().last_in_files())
    }

    /// The next entries of the present group that are in its files. `None` if there are none.
    fn next_piece(&self) -> Option<Piece> {
        let shared = self.groups.get(self.scrub.left.last()?)?.shared.clone();
        let index = shared.read();
        let known = self.scrub.next.filter(|place| place.life == index.life());
        let start = index.runs().before().index.next();
        let first = known.map_or(start, |place| place.index.max(start));
        let (segment, end) = index.segment_of(first)?;
        let last = end.min(index.last_in_files());
        if first > last.min(self.scrub.through?) {
            return None;
        }
        let life = index.life();
        let file = shared.segment_file(life, segment.number);
        let after = Place { life, segment: segment.number, index: last.next(), offset: 0 };
        let last = last.min(LogIndex::new(first.as_u64() + PIECE_ENTRIES - 1));
        let terms = index.runs().slice(first.prev(), last)?;
        let part = Part { life, segment, file, end, first, last };
        let from = known.filter(|place| place.segment == segment.number).unwrap_or(part.start());
        drop(index);
        // After damage, the next piece begins with the next segment.
        Some(Piece { shared, part, terms, from, end: Mutex::new(after) })
    }
}
