//! The places where consumers have stopped reading.
//!
//! A consumer continues where it has stopped. The index of old batches is sparse, so without these places each read would
//! begin some batches too early, and read them only to skip them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::index::BatchPosition;
use crate::record::Offset;

/// How many places a partition remembers. With more consumers at different places, some reads begin too early.
const PLACES: usize = 8;

/// The ends of the latest reads. Only committed batches are read, so a place stays valid until the
/// state is replaced.
#[derive(Debug, Default)]
pub(super) struct ReadEnds {
    /// Oldest first.
    places: Mutex<Vec<BatchPosition>>,
}

impl ReadEnds {
    /// The place where a read has ended, if the batch at `offset` is the next one.
    pub(super) fn at(&self, offset: Offset) -> Option<BatchPosition> {
        self.lock().iter().find(|place| place.base_offset == offset).copied()
    }

    /// Remembers that a read from the offset `from` has ended before `end`.
    pub(super) fn note(&self, from: Offset, end: BatchPosition) {
        let mut places = self.lock();
        if let Some(nth) =
            places.iter().position(|place| [from, end.base_offset].contains(&place.base_offset))
        {
            places.remove(nth);
        } else if places.len() == PLACES {
            places.remove(0);
        }
        places.push(end);
    }

    /// Forgets all places.
    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, Vec<BatchPosition>> {
        // No code panics while it holds the lock.
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
