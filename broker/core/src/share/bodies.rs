//! Keeps the records that an ordered group has read, until the group delivers them.
//!
//! Such a group delivers the records of one batch at very different times. Without this cache, each delivery would read
//! and decompress a whole batch.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::record::{BatchHeader, Offset, encode_excerpt};

/// The memory of an entry beside the record's bytes.
const ENTRY_BYTES: usize = 96;

/// What a response needs for one record.
#[derive(Clone, Debug)]
pub(super) struct Body {
    pub(super) header: Arc<BatchHeader>,
    pub(super) timestamp_ms: i64,
    /// The encoded record, or the whole batch.
    pub(super) bytes: Bytes,
    /// Set if the batch cannot be read, or if the compressed batch is smaller than the record.
    pub(super) is_whole_batch: bool,
}

/// When the young generation is full, it replaces the old one. So the records of a key that is stuck leave the cache.
#[derive(Debug, Default)]
pub(super) struct Bodies {
    young: BTreeMap<Offset, Body>,
    young_bytes: usize,
    old: BTreeMap<Offset, Body>,
    old_bytes: usize,
}

impl Body {
    fn memory(&self) -> usize {
        ENTRY_BYTES + self.bytes.len()
    }
}

impl Bodies {
    pub(super) fn get(&self, offset: Offset) -> Option<&Body> {
        self.young.get(&offset).or_else(|| self.old.get(&offset))
    }

    pub(super) fn bytes(&self) -> usize {
        self.young_bytes + self.old_bytes
    }

    /// Makes room for the records of a read, if the young generation has more than half of `most` bytes.
    pub(super) fn evict(&mut self, most: usize) {
        if self.young_bytes > most / 2 {
            self.old = std::mem::take(&mut self.young);
            self.old_bytes = std::mem::take(&mut self.young_bytes);
        }
    }

    pub(super) fn insert(&mut self, offset: Offset, body: Body) {
        self.old_bytes -= self.old.remove(&offset).map_or(0, |replaced| replaced.memory());
        self.young_bytes += body.memory();
        self.young_bytes -= self.young.insert(offset, body).map_or(0, |replaced| replaced.memory());
    }

    pub(super) fn remove(&mut self, offsets: &Range<Offset>) {
        self.young_bytes -= remove(&mut self.young, offsets);
        self.old_bytes -= remove(&mut self.old, offsets);
    }
}

/// Returns the memory that is freed.
fn remove(bodies: &mut BTreeMap<Offset, Body>, offsets: &Range<Offset>) -> usize {
    let mut freed = 0;
    while let Some((&offset, body)) = bodies.range(offsets.clone()).next() {
        freed += body.memory();
        bodies.remove(&offset);
    }
    freed
}

/// The batches for a response with these ascending records: one for each stored batch.
pub(super) fn batches(records: &[(Offset, Body)]) -> Vec<Bytes> {
    let encode = |records: &[(Offset, Body)]| {
        if let Some((_, whole)) = records.iter().find(|(_, body)| body.is_whole_batch) {
            return Some(whole.bytes.clone());
        }

        let (last, body) = records.last()?;
        let bytes: Vec<&[u8]> = records.iter().map(|(_, body)| &body.bytes[..]).collect();
        encode_excerpt(&body.header, &bytes.concat(), records.len(), *last).map(Bytes::from)
    };

    let stored = records.chunk_by(|(_, one), (_, next)| one.header.base_offset == next.header.base_offset);
    stored.filter_map(encode).collect()
}
