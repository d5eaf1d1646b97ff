//! The unfinished records of an ordered group, by key. The first record of a key may be delivered, and the others are
//! blocked.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hasher;
use std::ops::Range;

use rangemap::RangeMap;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::ledger::{count, overlap};
use crate::record::Offset;
use crate::service::share::{KeyBacklog, LISTED_KEYS};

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
    /// The start of the key, with one byte more than is shown. Empty if only the hash is known.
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

impl From<KeyHash> for Key {
    fn from(hash: KeyHash) -> Self {
        Self { hash, name: Box::default() }
    }
}

/// Each record is in either `first` or `blocked`. A key is in `backlogs` exactly while it has a record in `first`.
#[derive(Debug, Default)]
pub(super) struct Keys {
    first: BTreeMap<Offset, KeyHash>,
    blocked: RangeMap<Offset, KeyHash>,
    backlogs: HashMap<KeyHash, Backlog>,
    blocked_records: u64,
}

/// The blocked records of one key.
#[derive(Debug, Default)]
struct Backlog {
    /// The same ranges as in [`Keys::blocked`], in ascending order.
    ranges: VecDeque<Range<Offset>>,
    records: u64,
    name: Box<[u8]>,
}

impl Keys {
    /// The number of keys with an unfinished record.
    pub(super) fn len(&self) -> usize {
        self.first.len()
    }

    pub(super) fn blocked(&self) -> &RangeMap<Offset, KeyHash> {
        &self.blocked
    }

    pub(super) fn blocked_records(&self) -> u64 {
        self.blocked_records
    }

    /// The key of a record that is not blocked. `None` if the record has no key.
    pub(super) fn key_at(&self, offset: Offset) -> Option<KeyHash> {
        self.first.get(&offset).copied()
    }

    /// Adds a record after all others. Returns the length of its blocked range, which is 0 if the record is not
    /// blocked.
    pub(super) fn add(&mut self, offset: Offset, key: Key) -> u64 {
        let backlog = match self.backlogs.entry(key.hash) {
            Entry::Occupied(busy) => busy.into_mut(),
            Entry::Vacant(free) => {
                free.insert(Backlog::default());
                self.first.insert(offset, key.hash);
                return 0;
            }
        };

        let mut range = offset..offset.plus(1);
        if let Some(last) = backlog.ranges.back().filter(|last| last.end == offset) {
            range.start = last.start;
            backlog.ranges.pop_back();
        }
        backlog.ranges.push_back(range.clone());
        backlog.records += 1;
        backlog.name = key.name;

        self.blocked.insert(offset..range.end, key.hash);
        self.blocked_records += 1;
        count(&range)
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

    /// The keys with the most blocked records, in descending order.
    pub(super) fn largest_backlogs(&self) -> Vec<KeyBacklog> {
        let backlogs = self.backlogs.values().filter(|backlog| backlog.records > 0);
        let mut backlogs: Vec<_> =
            backlogs.map(|backlog| (Reverse(backlog.records), &backlog.name)).collect();
        if backlogs.len() > LISTED_KEYS {
            backlogs.select_nth_unstable(LISTED_KEYS);
            backlogs.truncate(LISTED_KEYS);
        }
        backlogs.sort_unstable();

        backlogs
            .into_iter()
            .map(|(Reverse(blocked), name)| KeyBacklog { key: as_text(name), blocked, first: None })
            .collect()
    }

    /// Removes the first record of a key. Returns the key's next record.
    fn replace_first(&mut self, offset: Offset, key: KeyHash) -> Option<Offset> {
        self.first.remove(&offset);
        let Some(next) = self.backlogs[&key].ranges.front().map(|range| range.start) else {
            self.backlogs.remove(&key);
            return None;
        };

        self.unblock(next..next.plus(1), key);
        self.first.insert(next, key);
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
        self.blocked_records -= count(&offsets);
        self.blocked.remove(offsets);
    }
}

fn as_text(name: &[u8]) -> String {
    let text = String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES)]);
    if name.len() > NAME_BYTES { format!("{text}…") } else { text.into_owned() }
}
