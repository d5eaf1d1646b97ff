//! Finds the offsets that a pass removes.
//!
//! A round reads the dirty part into the offset map, and marks each record that a later one replaces. Then it marks the clean
//! records whose keys are in the map. If there are more keys than the map holds, each round takes one range of their hashes.
//! So a pass always reaches its limit. Stopping where the map is full, as Kafka does, would leave a copy of the clean part
//! behind the dirty backlog each time, where the log cannot drop it.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::ops::Range;

use roaring::RoaringTreemap;
use siphasher::sip128::SipHasher24;

use crate::record::{BatchError, DecodedBatch, Offset, StoredRecord};

/// The number of values of the half of a hash that chooses its round.
const HASHES: u128 = 1 << 64;
/// The map has the offset and the size of a record in 64 bits. Larger sizes count as the largest that fits, which is a
/// quarter of the largest record. So a pass that replaces such records still saves the tenth that makes it worthwhile.
const SIZE_BITS: u32 = 24;
/// The most dirty offsets in a pass.
pub(super) const DIRTY_MAX: u64 = 1 << (64 - SIZE_BITS);

/// The offsets of a pass.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) from: Offset,
    pub(super) dirty_from: Offset,
    pub(super) limit: Offset,
    /// Tombstones before this offset have expired.
    pub(super) horizon: Offset,
    /// The log drops nothing before the pass has come to this offset.
    pub(super) frees_from: Offset,
}

impl Span {
    /// The last record stays in any case, so that a consumer always finds one that takes it to the end offset.
    pub(super) fn is_last(&self, record: &StoredRecord<'_>) -> bool {
        record.offset.plus(1) == self.limit
    }
}

/// What a pass removes. Sizes are those before compression.
#[derive(Debug, Default)]
pub(super) struct Plan {
    removed: RoaringTreemap,
    pub(super) bytes: u64,
    pub(super) removed_bytes: u64,
    /// The size of the records before [`Span::frees_from`], and of those among them that go.
    pub(super) early_bytes: u64,
    pub(super) early_removed_bytes: u64,
    /// The size of the dirty tombstones. They can expire only after a pass.
    pub(super) tombstone_bytes: u64,
    /// The clean records before this offset are older than `retention.ms`.
    pub(super) expired_until: Offset,
}

impl Plan {
    pub(super) fn removes(&self, offset: Offset) -> bool {
        self.removed.contains(offset.as_i64().unsigned_abs())
    }

    fn count(&mut self, span: &Span, record: &StoredRecord<'_>) {
        self.bytes += record.size as u64;
        self.early_bytes += if record.offset < span.frees_from { record.size as u64 } else { 0 };
    }

    fn remove(&mut self, span: &Span, offset: u64, size: u64) {
        if self.removed.insert(offset) {
            self.removed_bytes += size;
            self.early_removed_bytes +=
                if offset < span.frees_from.as_i64().unsigned_abs() { size } else { 0 };
        }
    }
}

/// 128 bits of SipHash under a secret key, so that no producer can make two keys collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct KeyHash(u64, u64);

/// Takes the second half of a [`KeyHash`], which is independent of its round.
#[derive(Default)]
struct SecondHalf(u64);

impl Hasher for SecondHalf {
    fn write(&mut self, _: &[u8]) {
        unreachable!("a key's hash consists of numbers");
    }

    fn write_u64(&mut self, half: u64) {
        self.0 = half;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Debug)]
pub(super) struct Planner {
    span: Span,
    hasher: SipHasher24,
    /// The last dirty record of each key in this round.
    map: HashMap<KeyHash, u64, BuildHasherDefault<SecondHalf>>,
    map_keys: usize,
    hashes: Range<u128>,
    /// What is left to read of the dirty or the clean part, in this round.
    unread: Range<Offset>,
    is_reading_dirty: bool,
    /// The dirty records before this offset are counted in the plan's sizes.
    counted: Offset,
    /// While all clean records so far are too old: the oldest timestamp that stays, and the offset from which all stay.
    expiry: Option<(i64, Offset)>,
    plan: Plan,
}

impl Planner {
    pub(super) fn new(span: Span, expiry: Option<(i64, Offset)>, map_keys: usize, secret: [u8; 16]) -> Self {
        Self {
            span,
            hasher: SipHasher24::new_with_key(&secret),
            map: HashMap::default(),
            map_keys: map_keys.max(1),
            hashes: 0..HASHES,
            unread: span.dirty_from..span.limit,
            is_reading_dirty: true,
            counted: span.dirty_from,
            expiry,
            plan: Plan::default(),
        }
    }

    /// The offsets to read next, in a partition that starts at `start`. `None` once the plan is complete.
    pub(super) fn unread(&mut self, start: Offset) -> Option<Range<Offset>> {
        loop {
            self.unread.start = self.unread.start.max(start);
            if !self.unread.is_empty() {
                return Some(self.unread.clone());
            }
            if self.is_reading_dirty {
                (self.unread, self.is_reading_dirty) = (self.span.from..self.span.dirty_from, false);
            } else if self.hashes.end < HASHES {
                let width = (self.hashes.end - self.hashes.start) * self.map_keys as u128;
                // An empty range counts as half a key, so that the next one is wider.
                self.begin_round(self.hashes.end, 2 * width / (2 * self.map.len()).max(1) as u128);
            } else {
                return None;
            }
        }
    }

    /// Begins a round at this hash. About `width` hashes would fill the map.
    fn begin_round(&mut self, from: u128, width: u128) {
        // The rest is split evenly, with a margin for chance.
        let rounds = (HASHES - from).div_ceil((width - width / 32).max(1));
        self.hashes = from..from + (HASHES - from).div_ceil(rounds);
        (self.unread, self.is_reading_dirty) = (self.span.dirty_from..self.span.limit, true);
        self.map.clear();
    }

    /// Takes the next batch of [`unread`](Self::unread).
    pub(super) fn take(&mut self, batch: &DecodedBatch<'_>) -> Result<(), BatchError> {
        let (from, mut full_at) = (self.unread.start, None);
        batch.for_each(|record| match record.offset >= from && full_at.is_none() {
            true if self.is_reading_dirty => full_at = (!self.take_dirty(record)).then_some(record.offset),
            true => self.take_clean(record),
            false => {}
        })?;
        self.unread.start = batch.batch().end_offset();
        if let Some(full_at) = full_at {
            let Span { dirty_from, limit, .. } = self.span;
            let (read, all) = (u128::from(full_at.since(dirty_from)), u128::from(limit.since(dirty_from)));
            self.begin_round(self.hashes.start, (self.hashes.end - self.hashes.start) * read / all);
        }
        Ok(())
    }

    /// Like [`take`](Self::take), for a marker or an aborted batch. It replaces no record, and goes as a whole.
    pub(super) fn skip(&mut self, batch: &DecodedBatch<'_>) {
        let end = batch.batch().end_offset();
        self.unread.start = end;
        if self.is_reading_dirty && end > self.counted {
            self.counted = end;
            self.plan.bytes += batch.plain_bytes() as u64;
            self.plan.removed_bytes += if end < self.span.limit { batch.plain_bytes() as u64 } else { 0 };
        }
    }

    /// Returns whether the map has room for the record's key.
    fn take_dirty(&mut self, record: &StoredRecord<'_>) -> bool {
        if record.offset >= self.counted {
            self.counted = record.offset.plus(1);
            self.plan.count(&self.span, record);
            self.plan.tombstone_bytes += if record.is_tombstone { record.size as u64 } else { 0 };
            self.remove_if_keyless(record);
        }
        let Some(hash) = self.hash(record) else { return true };
        let size_max = (1 << SIZE_BITS) - 1;
        let entry = record.offset.since(self.span.dirty_from) << SIZE_BITS | size_max.min(record.size as u64);
        if let Some(last) = self.map.get_mut(&hash) {
            let replaced = std::mem::replace(last, entry);
            let offset = self.span.dirty_from.as_i64().unsigned_abs() + (replaced >> SIZE_BITS);
            self.plan.remove(&self.span, offset, replaced & size_max);
        } else if self.map.len() < self.map_keys {
            // While the table doubles, the old one exists, too. So it grows to its full size from a small one.
            if self.map.len() == self.map_keys / 4 {
                self.map.reserve(self.map_keys - self.map.len());
            }
            self.map.insert(hash, entry);
        } else {
            return false;
        }
        true
    }

    fn take_clean(&mut self, record: &StoredRecord<'_>) {
        if self.hashes.start == 0 {
            self.plan.count(&self.span, record);
            self.expiry.take_if(|(oldest, until)| {
                !(0..*oldest).contains(&record.timestamp_ms) || record.offset >= *until
            });
            if self.expiry.is_some() {
                self.plan.expired_until = record.offset.plus(1);
            }
            // It stayed as the last record of a pass. Other clean ones are from a version that promised to keep them.
            if record.offset.plus(1) == self.span.dirty_from {
                self.remove_if_keyless(record);
            }
        }
        let is_expired =
            record.is_tombstone && record.offset < self.span.horizon && !self.span.is_last(record);
        if is_expired || self.hash(record).is_some_and(|hash| self.map.contains_key(&hash)) {
            self.plan.remove(&self.span, record.offset.as_i64().unsigned_abs(), record.size as u64);
        }
    }

    /// A record without a key is from before the topic was compacted, and is no part of the table.
    fn remove_if_keyless(&mut self, record: &StoredRecord<'_>) {
        if record.key.is_none() && !self.span.is_last(record) {
            self.plan.remove(&self.span, record.offset.as_i64().unsigned_abs(), record.size as u64);
        }
    }

    /// The hash of a record's key, if it has one that belongs to this round.
    fn hash(&self, record: &StoredRecord<'_>) -> Option<KeyHash> {
        let hash = self.hasher.hash(record.key?);
        self.hashes.contains(&hash.h1.into()).then_some(KeyHash(hash.h1, hash.h2))
    }

    /// Takes the plan, and frees the map.
    pub(super) fn finish(&mut self) -> Plan {
        self.map = HashMap::default();
        std::mem::take(&mut self.plan)
    }
}
