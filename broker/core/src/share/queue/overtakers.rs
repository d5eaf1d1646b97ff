//! The running jobs of an ordered group that may lie behind an earlier record of their key: followers, and jobs that
//! began before the group was ordered. Their keys get no turn.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use crate::record::Offset;
use crate::share::keys::KeyHash;

#[derive(Debug, Default)]
pub(super) struct Overtakers {
    by_offset: BTreeMap<Offset, KeyHash>,
    /// How many of these jobs each key has.
    counts: HashMap<KeyHash, u32>,
}

impl Overtakers {
    pub(super) fn is_empty(&self) -> bool {
        self.by_offset.is_empty()
    }

    pub(super) fn blocks(&self, key: KeyHash) -> bool {
        self.counts.contains_key(&key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Offset, KeyHash)> {
        self.by_offset.iter().map(|(offset, key)| (*offset, *key))
    }

    pub(super) fn insert(&mut self, offset: Offset, key: KeyHash) {
        if let Entry::Vacant(free) = self.by_offset.entry(offset) {
            free.insert(key);
            *self.counts.entry(key).or_default() += 1;
        }
    }

    /// Removes the first job among these offsets, and returns its key.
    pub(super) fn remove_first(&mut self, offsets: &Range<Offset>) -> Option<KeyHash> {
        let (&offset, &key) = self.by_offset.range(offsets.clone()).next()?;
        self.by_offset.remove(&offset);

        let count = self.counts.get_mut(&key).expect("each job is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&key);
        }
        Some(key)
    }

    /// # Panics
    /// If the counts differ from the jobs.
    pub(super) fn check_invariants(&self) {
        let mut counts: HashMap<KeyHash, u32> = HashMap::new();
        self.by_offset.values().for_each(|key| *counts.entry(*key).or_default() += 1);
        assert_eq!(self.counts, counts, "the overtakers of each key");
    }
}
