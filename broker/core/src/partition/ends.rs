//! The places where recent reads have begun and ended.
//!
//! A consumer continues where it has stopped. The index of old batches is sparse, so without these places each read would
//! begin some batches too early, and read them only to skip them.

use parking_lot::Mutex;

use super::index::BatchPosition;
use crate::record::Offset;

/// How many places a partition remembers. With more consumers at different places, some reads begin too early.
const PLACES: usize = 32;

/// The bounds of the latest reads. Only committed batches are read, so a place stays valid until the
/// state is replaced.
#[derive(Debug, Default)]
pub(super) struct ReadEnds {
    /// The least recently used place comes first.
    places: Mutex<Vec<Place>>,
}

#[derive(Debug)]
struct Place {
    position: BatchPosition,
    /// How many reads have ended here and were not continued yet.
    waiting: u32,
}

impl ReadEnds {
    /// The last known place at or before `offset`.
    pub(super) fn before(&self, offset: Offset) -> Option<BatchPosition> {
        self.places
            .lock()
            .iter()
            .map(|place| place.position)
            .filter(|position| position.base_offset <= offset)
            .max()
    }

    /// Remembers a read whose first batch is at `first`, and which has ended before `end`. The first place is kept too, for
    /// other groups, and for a consumer that uses only a part of the batches.
    pub(super) fn note(&self, first: BatchPosition, end: Option<BatchPosition>) {
        let mut places = self.places.lock();

        touch(&mut places, first, -1);
        if let Some(end) = end {
            touch(&mut places, end, 1);
        }
    }

    /// Whether the partition has not been read.
    pub(super) fn is_empty(&self) -> bool {
        self.places.lock().is_empty()
    }

    /// Forgets all places.
    pub(super) fn clear(&self) {
        self.places.lock().clear();
    }
}

/// Makes a place the most recently used, and adds `arrivals` to the number of reads that wait there.
fn touch(places: &mut Vec<Place>, position: BatchPosition, arrivals: i32) {
    let known = places.iter().position(|place| place.position.base_offset == position.base_offset);
    let waiting = known.map_or(0, |nth| places.remove(nth).waiting);

    // A fast consumer leaves many places behind. These go first, so that a slow consumer keeps its place.
    if places.len() == PLACES {
        let older = &places[..PLACES - 1];
        let unused = older.iter().position(|place| place.waiting == 0);
        places.remove(unused.unwrap_or(0));
    }

    places.push(Place { position, waiting: waiting.saturating_add_signed(arrivals) });
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;

    use super::*;

    fn position(offset: i64) -> BatchPosition {
        BatchPosition { base_offset: Offset::new(offset), index: LogIndex::new(offset as u64 + 1) }
    }

    fn read(ends: &ReadEnds, from: i64, end: i64) {
        ends.note(position(from), Some(position(end)));
    }

    #[test]
    fn a_group_keeps_its_place_however_far_another_group_reads_from_there() {
        let ends = ReadEnds::default();
        read(&ends, 0, 10);
        read(&ends, 0, 10);

        for from in (10..10_000).step_by(10) {
            read(&ends, from, from + 10);
        }

        assert_eq!(ends.before(Offset::new(10)), Some(position(10)));
        assert_eq!(ends.places.lock().len(), PLACES);
    }

    #[test]
    fn a_consumer_that_has_used_a_part_of_its_batches_continues_at_the_first() {
        let ends = ReadEnds::default();
        // Consumers that never return must not use up all places.
        for from in 0..100 {
            read(&ends, from * 2, from * 2 + 1);
        }
        read(&ends, 500, 600);

        assert_eq!(ends.before(Offset::new(550)), Some(position(500)));
        assert_eq!(ends.before(Offset::new(600)), Some(position(600)));
    }
}
