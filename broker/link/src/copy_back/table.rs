//! The last record of each key in both clusters, for as many keys as fit in memory.

use std::collections::BTreeMap;

/// The last record of a key in one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Last {
    pub(super) offset: i64,
    pub(super) content: u64,
    pub(super) is_tombstone: bool,
    /// Whether a difference in this key is expected, for example because the record has expired.
    pub(super) is_excused: bool,
}

/// The last records of one key.
#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) source: Option<Last>,
    pub(super) destination: Option<Last>,
}

impl Row {
    fn differs(&self) -> bool {
        let value = |last: Option<Last>| last.filter(|it| !it.is_tombstone).map(|it| it.content);
        let is_excused = self.source.or(self.destination).is_some_and(|it| it.is_excused);
        !is_excused && value(self.source) != value(self.destination)
    }
}

/// The rows of a range of key hashes. A full table shortens its range, and leaves the rest to the next table.
pub(super) struct Table {
    capacity: usize,
    first: u64,
    /// The first hash that did not fit.
    end: Option<u64>,
    rows: BTreeMap<u64, Row>,
}

impl Table {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, first: 0, end: None, rows: BTreeMap::new() }
    }

    /// Changes the row of a key, unless the key belongs to another table.
    pub(super) fn update(&mut self, key: u64, change: impl FnOnce(&mut Row)) {
        if key < self.first || self.end.is_some_and(|end| key >= end) {
            return;
        }

        change(self.rows.entry(key).or_default());
        if self.rows.len() > self.capacity {
            self.end = self.rows.pop_last().map(|(key, _)| key);
        }
    }

    /// An empty table for the keys that did not fit.
    pub(super) fn rest(&self) -> Option<Self> {
        Some(Self { first: self.end?, ..Self::new(self.capacity) })
    }

    pub(super) fn into_differences(self) -> impl Iterator<Item = Row> {
        self.rows.into_values().filter(Row::differs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_of_any_capacity_find_each_difference_once() {
        let hash = |offset: i64| (offset.unsigned_abs() % 50).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let last = |offset: i64| {
            Some(Last {
                offset,
                content: offset.unsigned_abs(),
                is_tombstone: offset == 60,
                is_excused: offset == 70,
            })
        };

        for capacity in [1, 7, 49, 50] {
            let mut found = Vec::new();
            let mut next = Some(Table::new(capacity));
            while let Some(mut table) = next {
                for offset in 0..100 {
                    table.update(hash(offset), |row| row.source = last(offset));
                }
                for offset in (50..102).filter(|offset| offset % 10 != 0) {
                    table.update(hash(offset), |row| row.destination = last(offset));
                }

                assert!(table.rows.len() <= capacity);
                next = table.rest();
                found.extend(table.into_differences().map(|row| row.source.unwrap().offset));
            }

            found.sort_unstable();
            assert_eq!(found, [50, 51, 80, 90]);
        }
    }
}
