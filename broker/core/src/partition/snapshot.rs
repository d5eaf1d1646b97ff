//! The state of a partition in a snapshot: everything but the records, which stay in the log.

use std::io;

use bytes::Bytes;
use raft_core::LogId;
use serde::{Deserialize, Serialize};

use super::compaction::base::Base;
use super::epochs::EpochTable;
use super::index::StoredIndex;
use super::producers::ages::Ages;
use super::producers::table::{self, ProducerId, Window};
use super::remote::table::{Remote, RowTimelines};
use super::retention::seals::Seals;
use super::section::Section;
use super::share::deliveries::Deliveries;
use super::transactions::open::Transactions;
use crate::link::LinkState;
use crate::record::Offset;

/// The first byte of a snapshot is its format. Only the log chooses it, never the feature level, which replicas learn at different
/// times. In this one, a list of tagged [`Section`]s follows the other fields. A new feature adds a tag, and no format.
const FORMAT_WITH_SECTIONS: u8 = 6;
/// The formats that feature level 9 reads. Each adds one section to those before it, which become optional.
const FORMAT: u8 = 1;
const FORMAT_WITH_SEALS: u8 = 2;
const FORMAT_WITH_BASE: u8 = 3;
const FORMAT_WITH_TRANSACTIONS: u8 = 4;
const FORMAT_WITH_DELIVERIES: u8 = 5;

/// The tag and the encoding of a section.
type Tagged<B> = (u8, B);

/// The state after the entry `applied`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) applied: LogId,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) epochs: EpochTable,
    /// Sorted by their last batches.
    pub(super) producers: Vec<(ProducerId, Window)>,
    pub(super) index: StoredIndex,
    #[serde(skip)]
    pub(super) seals: Option<Seals>,
    #[serde(skip)]
    pub(super) base: Option<Base>,
    #[serde(skip)]
    pub(super) transactions: Option<Transactions>,
    #[serde(skip)]
    pub(super) deliveries: Option<Deliveries>,
    #[serde(skip)]
    pub(super) ages: Option<Ages>,
    #[serde(skip)]
    pub(super) link: Option<LinkState>,
    #[serde(skip)]
    pub(super) remote: Option<Remote>,
}

impl Stored {
    pub(super) fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let needs_sections = self.ages.is_some() || self.link.is_some() || self.remote.is_some();
        let written = if needs_sections { self.write_sections(out) } else { self.write_for_level_9(out) };
        written.map_err(io::Error::other)
    }

    /// Reads a snapshot. `Ok(None)` if a newer version wrote it.
    ///
    /// # Errors
    /// If it cannot be read, or if no partition has such a state.
    pub(super) fn read(state: &mut dyn io::Read) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes)?;
        let stored = match bytes.split_first() {
            Some((&FORMAT_WITH_SECTIONS, content)) => Self::read_sections(content),
            Some((&format, content)) => Self::read_of_level_9(format, content),
            None => None,
        };
        if stored.as_ref().is_some_and(|stored| !stored.is_sound()) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the partition's state contradicts itself",
            ));
        }
        Ok(stored)
    }

    fn write_sections(&self, out: &mut dyn io::Write) -> postcard::Result<()> {
        let sections = [
            tagged(&self.seals),
            tagged(&self.base),
            tagged(&self.transactions),
            tagged(&self.deliveries),
            tagged(&self.ages),
            tagged(&self.link),
            tagged(&self.remote),
            tagged(&self.remote.as_ref().and_then(Remote::timelines)),
        ];
        let sections: Vec<_> = sections.into_iter().flatten().collect::<postcard::Result<_>>()?;
        postcard::to_io(&(FORMAT_WITH_SECTIONS, self, sections), out).map(drop)
    }

    /// Stops at a section that it does not know: a replica without that state would differ from the others.
    fn read_sections(content: &[u8]) -> Option<Self> {
        let (mut stored, sections): (Self, Vec<Tagged<&[u8]>>) = decode(content)?;
        for (tag, bytes) in sections {
            match tag {
                Seals::TAG => stored.seals = Some(decode(bytes)?),
                Base::TAG => stored.base = Some(decode(bytes)?),
                Transactions::TAG => stored.transactions = Some(decode(bytes)?),
                Deliveries::TAG => stored.deliveries = Some(decode(bytes)?),
                Ages::TAG => stored.ages = Some(decode(bytes)?),
                LinkState::TAG => stored.link = Some(decode(bytes)?),
                Remote::TAG => stored.remote = Some(decode(bytes)?),
                RowTimelines::TAG => {
                    stored.remote = Some(stored.remote.take()?.with_timelines(decode(bytes)?)?)
                }
                _ => return None,
            }
        }
        Some(stored)
    }

    fn write_for_level_9(&self, out: &mut dyn io::Write) -> postcard::Result<()> {
        let written = match (&self.seals, &self.base, &self.transactions, &self.deliveries) {
            (None, None, None, None) => postcard::to_io(&(FORMAT, self), out),
            (Some(seals), None, None, None) => postcard::to_io(&(FORMAT_WITH_SEALS, self, seals), out),
            (seals, Some(base), None, None) => postcard::to_io(&(FORMAT_WITH_BASE, self, seals, base), out),
            (seals, base, Some(transactions), None) => {
                postcard::to_io(&(FORMAT_WITH_TRANSACTIONS, self, seals, base, transactions), out)
            }
            (seals, base, transactions, deliveries) => {
                postcard::to_io(&(FORMAT_WITH_DELIVERIES, self, seals, base, transactions, deliveries), out)
            }
        };
        written.map(drop)
    }

    fn read_of_level_9(format: u8, content: &[u8]) -> Option<Self> {
        match format {
            FORMAT => decode(content),
            FORMAT_WITH_SEALS => decode(content).map(|(stored, seals)| Self { seals: Some(seals), ..stored }),
            FORMAT_WITH_BASE => {
                decode(content).map(|(stored, seals, base)| Self { seals, base: Some(base), ..stored })
            }
            FORMAT_WITH_TRANSACTIONS => decode(content).map(|(stored, seals, base, it)| Self {
                seals,
                base,
                transactions: Some(it),
                ..stored
            }),
            FORMAT_WITH_DELIVERIES => {
                decode(content).map(|(stored, seals, base, transactions, deliveries)| Self {
                    seals,
                    base,
                    transactions,
                    deliveries,
                    ..stored
                })
            }
            _ => None,
        }
    }

    fn is_sound(&self) -> bool {
        self.start <= self.end
            && self.epochs.is_sound()
            && table::are_sound(&self.producers)
            && self.index.is_sound()
            && self.agrees_with(&self.seals)
            && self.agrees_with(&self.base)
            && self.agrees_with(&self.transactions)
            && self.agrees_with(&self.deliveries)
            && self.agrees_with(&self.ages)
            && self.agrees_with(&self.link)
            && self.agrees_with(&self.remote)
    }

    fn agrees_with(&self, section: &Option<impl Section>) -> bool {
        section.as_ref().is_none_or(|section| section.fits(&(self.start..self.end)))
    }
}

fn tagged<S: Section>(section: &Option<S>) -> Option<postcard::Result<Tagged<Bytes>>> {
    Some(postcard::to_allocvec(section.as_ref()?).map(|bytes| (S::TAG, bytes.into())))
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}
