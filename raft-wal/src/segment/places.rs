//! The places in a log's files where reads have ended. A read that continues at one of them need not search.

use raft_core::LogIndex;

/// How many places a log remembers. More readers than this, at different places, search for their next entry.
const PLACES: usize = 32;

/// The frame of entry `index` begins at `offset` of this segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) life: u32,
    pub(crate) segment: u64,
    pub(crate) index: LogIndex,
    pub(crate) offset: u64,
}

/// The end of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadEnd {
    pub(crate) place: Place,
    /// The length of the last payload that the read has seen; 0 if unknown. The next ones are probably alike.
    pub(crate) payload_len: u32,
}

#[derive(Debug)]
struct Known {
    end: ReadEnd,
    /// The reads that have ended here, less those that have continued.
    waiting: u32,
}

/// The places of one log, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Places(Vec<Known>);

impl Places {
    /// The nearest known place before entry `wanted` of a segment, or at it.
    pub(crate) fn before(&self, (life, segment): (u32, u64), wanted: LogIndex) -> Option<ReadEnd> {
        let ends = self.0.iter().map(|known| known.end);
        let in_segment = ends.filter(|end| (end.place.life, end.place.segment) == (life, segment));
        in_segment.filter(|end| end.place.index <= wanted).max_by_key(|end| end.place.index)
    }

    /// Remembers where a read has ended. `from` is the place where it began. That stays, because other readers may follow.
    pub(crate) fn remember(&mut self, from: Option<Place>, end: ReadEnd) {
        if let Some(known) = self.0.iter_mut().find(|known| Some(known.end.place) == from) {
            known.waiting = known.waiting.saturating_sub(1);
        }

        let same = self.0.iter().position(|known| known.end.place == end.place);
        let waiting = same.map_or(0, |nth| self.0.remove(nth).waiting);
        if self.0.len() == PLACES {
            // So a fast reader does not push out the place of one that pauses.
            let unneeded = self.0.iter().position(|known| known.waiting == 0);
            self.0.remove(unneeded.unwrap_or(0));
        }
        self.0.push(Known { end, waiting: waiting.saturating_add(1) });
    }
}
