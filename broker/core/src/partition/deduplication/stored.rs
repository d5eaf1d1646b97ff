//! The table of ids in a snapshot. It has one of two sections, and only the log decides which.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Range;

use serde::de::{Error, SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::commands::{DateIds, FollowJobs};
use super::sorted::Sorted;
use super::table::{DeduplicationIds, Entry, NO_TIMESTAMP};
use crate::partition::section::Section;
use crate::record::Offset;
use crate::record::named::{HashedId, IdHash};
use crate::share::Ending;

/// A table that does not follow jobs, as feature level 13 reads it.
#[derive(Serialize, Deserialize)]
pub(in crate::partition) struct DatedIds {
    last: DateIds,
    evicted_ms: Option<i64>,
    entries: Rows<DatedEntry>,
}

/// A table that follows jobs.
#[derive(Serialize, Deserialize)]
pub(in crate::partition) struct FollowingIds {
    last: DateIds,
    evicted_ms: Option<i64>,
    follow: FollowJobs,
    recent_from: Offset,
    unswept: Vec<(Range<Offset>, Option<Ending>)>,
    entries: Rows<Entry>,
}

impl Section for DatedIds {
    const TAG: u8 = 11;

    fn fits(&self, _: &Range<Offset>) -> bool {
        true
    }
}

impl Section for FollowingIds {
    const TAG: u8 = 12;

    fn fits(&self, _: &Range<Offset>) -> bool {
        true
    }
}

impl DatedIds {
    /// `None` if the table follows jobs.
    pub(in crate::partition) fn of(ids: &DeduplicationIds) -> Option<Self> {
        ids.follow.is_none().then(|| Self {
            last: ids.last,
            evicted_ms: ids.evicted_ms,
            entries: Rows::of(ids),
        })
    }

    /// `None` if no log leads to this state.
    pub(in crate::partition) fn into_table(self) -> Option<DeduplicationIds> {
        let mut ids = DeduplicationIds::new(self.last);
        ids.evicted_ms = self.evicted_ms;
        ids.with_entries(self.entries.0)
    }
}

impl FollowingIds {
    /// `None` unless the table follows jobs.
    pub(in crate::partition) fn of(ids: &DeduplicationIds) -> Option<Self> {
        Some(Self {
            last: ids.last,
            evicted_ms: ids.evicted_ms,
            follow: ids.follow?,
            recent_from: ids.recent_from,
            unswept: ids.unswept.iter().map(|(offsets, ending)| (offsets.clone(), *ending)).collect(),
            entries: Rows::of(ids),
        })
    }

    /// `None` if no log leads to this state.
    pub(in crate::partition) fn into_table(self) -> Option<DeduplicationIds> {
        if self.unswept.iter().any(|(offsets, _)| offsets.is_empty()) {
            return None;
        }

        let mut ids = DeduplicationIds::new(self.last);
        ids.evicted_ms = self.evicted_ms;
        ids.follow = Some(self.follow);
        ids.recent_from = self.recent_from;
        ids.unswept = self.unswept.into_iter().collect();
        ids.with_entries(self.entries.0)
    }
}

/// The fields of an entry that feature level 13 has.
#[derive(Serialize, Deserialize)]
struct DatedEntry {
    id: IdHash,
    content: [u8; 8],
    offset: Offset,
    sent_ms: i64,
}

impl From<Entry> for DatedEntry {
    fn from(Entry { id, content, offset, sent_ms, .. }: Entry) -> Self {
        Self { id, content, offset, sent_ms }
    }
}

impl From<DatedEntry> for Entry {
    fn from(DatedEntry { id, content, offset, sent_ms }: DatedEntry) -> Self {
        let hashed =
            HashedId { id, content, offset, timestamp_ms: NO_TIMESTAMP, headers: None, copy_of: None };
        Self::new(&hashed, sent_ms)
    }
}

/// The entries as a list of `R`, which is converted row by row so that no second copy is in memory.
struct Rows<R>(Sorted<Entry>, PhantomData<R>);

impl<R> Rows<R> {
    fn of(ids: &DeduplicationIds) -> Self {
        Self(ids.entries.clone(), PhantomData)
    }
}

impl<R: From<Entry> + Serialize> Serialize for Rows<R> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let mut list = out.serialize_seq(Some(self.0.len()))?;
        self.0.iter().try_for_each(|entry| list.serialize_element(&R::from(*entry)))?;
        list.end()
    }
}

impl<'de, R: Into<Entry> + Deserialize<'de>> Deserialize<'de> for Rows<R> {
    fn deserialize<D: Deserializer<'de>>(bytes: D) -> Result<Self, D::Error> {
        bytes.deserialize_seq(Self(Sorted::default(), PhantomData))
    }
}

impl<'de, R: Into<Entry> + Deserialize<'de>> Visitor<'de> for Rows<R> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of deduplication ids")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(row) = list.next_element::<R>()? {
            let entry: Entry = row.into();
            if self.0.last_key() >= Some(entry.offset) || !(0..i64::MAX).contains(&entry.offset.as_i64()) {
                return Err(A::Error::custom("the offsets of the ids do not ascend"));
            }
            self.0.push(entry);
        }
        Ok(self)
    }
}
