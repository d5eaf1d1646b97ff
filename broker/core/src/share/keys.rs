//! The unfinished records of an ordered group, by key. The first record of a key may be delivered, and the others are
//! blocked.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet, VecDeque};
use std::hash::Hasher;
use std::ops::Range;

use rangemap::RangeMap;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::ledger::{count, overlap};
use crate::record::Offset;

/// How many bytes of a key an operator sees.
const NAME_BYTES: usize = 100;

/// Stands for a key. If two keys collide, their records only wait for each other. Stored locks contain the hash, so
/// never change the function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyHash(u64);

/// The key of a record.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) hash: KeyHash,
    /// The start of the key, with one byte more than is shown.
    name: Box<[u8]>,
}

impl KeyHash {
    /// The hash of a record's key.
    pub fn of(key: &[u8]) -> Self {
        let mut hasher = SipHasher13::new();
        hasher.write(key);
        Self(hasher.finish())
    }
}

impl Key {
    pub(super) fn new(key: &[u8]) -> Self {
        Self { hash: KeyHash::of(key), name: key[..key.len().min(NAME_BYTES + 1)].into() }
    }
}

/// Each record is in either `first` or `blocked`. A key with only one record, such as a customer with one reminder,
/// has no backlog.
#[derive(Debug, Default)]
pub(super) struct Keys {
    first: BTreeMap<Offset, KeyHash>,
    /// The inverse of `first`.
    first_by_key: HashMap<KeyHash, Offset>,
    blocked: RangeMap<Offset, KeyHash>,
    /// Of the keys that have a blocked record.
    backlogs: HashMap<KeyHash, Backlog>,
    /// Of the keys that an operator may see: those with a backlog, and those that a failure may hold.
    names: HashMap<KeyHash, Box<[u8]>>,
}

/// The blocked records of one key.
#[derive(Debug, Default)]
struct Backlog {
    /// The same ranges as in [`Keys::blocked`], in ascending order.
    ranges: VecDeque<Range<Offset>>,
    records: u64,
}

impl Keys {
    pub(super) fn blocked(&self) -> &RangeMap<Offset, KeyHash> {
        &self.blocked
    }

    /// The key of a record that is not blocked. `None` if the record has no key.
    pub(super) fn key_at(&self, offset: Offset) -> Option<KeyHash> {
        self.first.get(&offset).copied()
    }

    /// The keys of the records among these offsets that are not blocked.
    pub(super) fn keys_within(&self, offsets: Range<Offset>) -> impl Iterator<Item = KeyHash> {
        self.first.range(offsets).map(|(_, key)| *key)
    }

    /// The record of a key that is not blocked.
    pub(super) fn first_of(&self, key: KeyHash) -> Option<Offset> {
        self.first_by_key.get(&key).copied()
    }

    /// All records of a key, in ascending order.
    pub(super) fn ranges_of(&self, key: KeyHash) -> impl Iterator<Item = Range<Offset>> {
        let blocked = self.backlogs.get(&key).into_iter().flat_map(|backlog| backlog.ranges.iter().cloned());
        self.first_of(key).map(|first| first..first.plus(1)).into_iter().chain(blocked)
    }

    /// Adds a record after all others. Returns the length of its blocked range, which is 0 if the record is not
    /// blocked.
    pub(super) fn add(&mut self, offset: Offset, key: KeyHash) -> u64 {
        if let Entry::Vacant(free) = self.first_by_key.entry(key) {
            free.insert(offset);
            self.first.insert(offset, key);
            return 0;
        }

        let backlog = self.backlogs.entry(key).or_default();
        let mut range = offset..offset.plus(1);
        if let Some(last) = backlog.ranges.back().filter(|last| last.end == offset) {
            range.start = last.start;
            backlog.ranges.pop_back();
        }
        backlog.ranges.push_back(range.clone());
        backlog.records += 1;

        self.blocked.insert(offset..range.end, key);
        count(&range)
    }

    /// Remembers the name of a key for as long as the key has a record.
    pub(super) fn name(&mut self, key: Key) {
        if self.first_by_key.contains_key(&key.hash) {
            self.names.entry(key.hash).or_insert(key.name);
        }
    }

    /// Removes finished records. Returns the records that are no longer blocked.
    pub(super) fn finish(&mut self, offsets: &Range<Offset>) -> Vec<Offset> {
        let blocked: Vec<_> =
            self.blocked.overlapping(offsets).map(|(range, key)| (overlap(range, offsets), *key)).collect();
        for (range, key) in blocked {
            self.unblock(range, key);
        }

        let first: Vec<_> = self.first.range(offsets.clone()).map(|(offset, key)| (*offset, *key)).collect();
        first.into_iter().filter_map(|(offset, key)| self.replace_first(offset, key)).collect()
    }

    /// Up to `most` keys: first those of `preferred`, and in each part those with the most blocked records. Each comes
    /// with its name, that number and its first record.
    pub(super) fn largest_backlogs(
        &self,
        preferred: HashSet<KeyHash>,
        most: usize,
    ) -> Vec<(String, u64, Offset)> {
        let mut largest = BinaryHeap::with_capacity(most + 1);
        let others = self.backlogs.iter().map(|(key, backlog)| (*key, backlog.records));
        let without_backlog =
            preferred.iter().filter(|key| !self.backlogs.contains_key(key)).map(|key| (*key, 0));

        // The hash decides between equal backlogs, so that most keys cost only one comparison.
        for (key, records) in others.chain(without_backlog) {
            let rank = (Reverse(preferred.contains(&key)), Reverse(records), key.0);
            if largest.len() < most || largest.peek().is_some_and(|last| rank < *last) {
                largest.push(rank);
            }
            if largest.len() > most {
                largest.pop();
            }
        }

        let named = |(is_preferred, records, hash)| {
            let name = self.names.get(&KeyHash(hash)).map_or_else(String::new, |name| as_text(name));
            (is_preferred, records, name, self.first_by_key[&KeyHash(hash)])
        };
        let mut largest: Vec<_> = largest.into_iter().map(named).collect();
        largest.sort_unstable();
        largest.into_iter().map(|(_, Reverse(records), name, first)| (name, records, first)).collect()
    }

    /// Removes the first record of a key. Returns the key's next record.
    fn replace_first(&mut self, offset: Offset, key: KeyHash) -> Option<Offset> {
        self.first.remove(&offset);
        let Some(next) = self.backlogs.get(&key).map(|backlog| backlog.ranges[0].start) else {
            self.first_by_key.remove(&key);
            self.names.remove(&key);
            return None;
        };

        self.unblock(next..next.plus(1), key);
        self.first.insert(next, key);
        self.first_by_key.insert(key, next);
        Some(next)
    }

    /// `offsets` lie within one blocked range of the key.
    fn unblock(&mut self, offsets: Range<Offset>, key: KeyHash) {
        let backlog = self.backlogs.get_mut(&key).expect("a blocked record's key has a backlog");
        let position = backlog.ranges.partition_point(|range| range.end <= offsets.start);
        let range =
            backlog.ranges.remove(position).expect("a backlog contains each blocked range of its key");
        for rest in [offsets.end..range.end, range.start..offsets.start] {
            if !rest.is_empty() {
                backlog.ranges.insert(position, rest);
            }
        }

        backlog.records -= count(&offsets);
        if backlog.records == 0 {
            self.backlogs.remove(&key);
        }
        self.blocked.remove(offsets);
    }

    /// Checks that the maps agree, and that a key's first record comes before its blocked records.
    pub(super) fn check_invariants(&self) {
        let inverse = self.first.iter().map(|(offset, key)| (*key, *offset)).collect();
        assert_eq!((&self.first_by_key, self.first_by_key.len()), (&inverse, self.first.len()));
        assert!(
            self.first.keys().all(|first| !self.blocked.contains_key(first)),
            "a first record is not blocked"
        );
        assert!(self.names.keys().all(|key| self.first_by_key.contains_key(key)), "a name has a record");

        let mut blocked = RangeMap::new();
        for (key, backlog) in &self.backlogs {
            assert!(
                backlog.records > 0 && self.first_by_key.contains_key(key),
                "a backlog has a first record"
            );
            assert!(
                self.ranges_of(*key).is_sorted_by(|one, next| one.end <= next.start),
                "a key's records ascend"
            );
            assert_eq!(backlog.records, backlog.ranges.iter().map(count).sum::<u64>());
            blocked.extend(backlog.ranges.iter().map(|range| (range.clone(), *key)));
        }
        assert_eq!(self.blocked, blocked, "the backlogs have exactly the blocked records");
    }

    /// Every record that has a key.
    pub(super) fn all(&self) -> impl Iterator<Item = Range<Offset>> {
        let blocked = self.blocked.iter().map(|(offsets, _)| offsets.clone());
        self.first.keys().map(|first| *first..first.plus(1)).chain(blocked)
    }
}

fn as_text(name: &[u8]) -> String {
    let text = String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES)]);
    if name.len() > NAME_BYTES { format!("{text}…") } else { text.into_owned() }
}
