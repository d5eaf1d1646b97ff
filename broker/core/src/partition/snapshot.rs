//! The state of a partition in a snapshot: everything but the records, which stay in the log.

use std::io;
use std::ops::Range;

use postcard::ser_flavors::Size;
use raft_core::LogId;
use serde::{Deserialize, Serialize};

use super::compaction::base::Base;
use super::deduplication::stored::{DatedIds, FollowingIds};
use super::deduplication::table::DeduplicationIds;
use super::epochs::EpochTable;
use super::index::StoredIndex;
use super::producers::ages::Ages;
use super::producers::table::{self, ProducerId, Window};
use super::remote::table::{Remote, RowTimelines};
use super::retention::seals::Seals;
use super::section::Section;
use super::share::deliveries::Deliveries;
use super::transactions::open::Transactions;
use crate::link::{CopyCuts, LinkState};
use crate::record::Offset;
use crate::share::{DeadlinesByGroup, DropsByGroup, LocksByGroup};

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
type Tagged<'a> = (u8, &'a [u8]);

/// The sections that feature level 9 reads.
type OfLevel9<'a> = (&'a Option<Seals>, &'a Option<Base>, &'a Option<Transactions>, &'a Option<Deliveries>);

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
    pub(super) sections: Sections,
    /// This section is apart, because a running partition keeps it under the lock of its producers.
    #[serde(skip)]
    pub(super) ages: Option<Ages>,
}

/// The state of each feature that a partition uses. Every function that handles all sections destructures this struct, so that
/// the compiler finds a new section that is not written, read or checked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sections {
    pub(crate) seals: Option<Seals>,
    pub(crate) base: Option<Base>,
    pub(crate) transactions: Option<Transactions>,
    pub(crate) deliveries: Option<Deliveries>,
    pub(crate) link: Option<LinkState>,
    pub(crate) cuts: Option<CopyCuts>,
    pub(crate) remote: Option<Remote>,
    pub(crate) deduplication: Option<DeduplicationIds>,
}

impl Stored {
    pub(super) fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let written = match (&self.sections, &self.ages) {
            (
                Sections {
                    seals,
                    base,
                    transactions,
                    deliveries,
                    link: None,
                    cuts: None,
                    remote: None,
                    deduplication: None,
                },
                None,
            ) if drops(deliveries).is_none() && locks(deliveries).is_none() => {
                self.write_for_level_9((seals, base, transactions, deliveries), out)
            }
            _ => self.write_with_sections(out),
        };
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
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the partition's state is inconsistent"));
        }
        Ok(stored)
    }

    fn read_sections(content: &[u8]) -> Option<Self> {
        let (stored, tagged): (Self, Vec<Tagged<'_>>) = decode(content)?;
        stored.with_sections(tagged)
    }

    fn write_for_level_9(&self, sections: OfLevel9<'_>, out: &mut dyn io::Write) -> postcard::Result<()> {
        let written = match sections {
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
        let (stored, seals, base, transactions, deliveries): (Self, _, _, _, _) = match format {
            FORMAT => (decode(content)?, None, None, None, None),
            FORMAT_WITH_SEALS => decode(content).map(|(it, seals)| (it, Some(seals), None, None, None))?,
            FORMAT_WITH_BASE => {
                decode(content).map(|(it, seals, base)| (it, seals, Some(base), None, None))?
            }
            FORMAT_WITH_TRANSACTIONS => decode(content)
                .map(|(it, seals, base, transactions)| (it, seals, base, Some(transactions), None))?,
            FORMAT_WITH_DELIVERIES => decode(content)?,
            _ => return None,
        };

        let sections = Sections { seals, base, transactions, deliveries, ..Sections::default() };
        Some(Self { sections, ..stored })
    }

    fn is_sound(&self) -> bool {
        self.start <= self.end
            && self.epochs.is_sound()
            && table::are_sound(&self.producers)
            && self.index.is_sound()
            && self.sections_fit()
    }

    fn write_with_sections(&self, out: &mut dyn io::Write) -> postcard::Result<()> {
        let Sections { seals, base, transactions, deliveries, link, cuts, remote, deduplication } =
            &self.sections;
        let timelines = remote.as_ref().and_then(Remote::timelines);
        let drops = drops(deliveries);
        let locks = locks(deliveries);
        let deadlines = deadlines(deliveries);
        let dated_ids = deduplication.as_ref().and_then(DatedIds::of);
        let following_ids = deduplication.as_ref().and_then(FollowingIds::of);
        let sections = [
            tagged(seals),
            tagged(base),
            tagged(transactions),
            tagged(deliveries),
            tagged(&self.ages),
            tagged(link),
            tagged(remote),
            tagged(&timelines),
            tagged(&drops),
            tagged(&locks),
            tagged(&dated_ids),
            tagged(&following_ids),
            tagged(&deadlines),
            tagged(cuts),
        ];

        let count = sections.iter().flatten().count();
        postcard::to_io(&(FORMAT_WITH_SECTIONS, self, count), &mut *out)?;
        sections.into_iter().flatten().try_for_each(|section| section.write_tagged(out))
    }

    /// Fails at an unknown section: a replica without that state would differ from the others.
    fn with_sections(mut self, tagged: Vec<Tagged<'_>>) -> Option<Self> {
        let Sections { seals, base, transactions, deliveries, link, cuts, remote, deduplication } =
            &mut self.sections;

        for (tag, bytes) in tagged {
            match tag {
                Seals::TAG => *seals = Some(decode(bytes)?),
                Base::TAG => *base = Some(decode(bytes)?),
                Transactions::TAG => *transactions = Some(decode(bytes)?),
                Deliveries::TAG => *deliveries = Some(decode(bytes)?),
                Ages::TAG => self.ages = Some(decode(bytes)?),
                LinkState::TAG => *link = Some(decode(bytes)?),
                CopyCuts::TAG => *cuts = Some(decode(bytes)?),
                Remote::TAG => *remote = Some(decode(bytes)?),
                RowTimelines::TAG => *remote = Some(remote.take()?.with_timelines(decode(bytes)?)?),
                DropsByGroup::TAG => deliveries.as_mut()?.ledger.restore_drops(decode(bytes)?)?,
                LocksByGroup::TAG => deliveries.as_mut()?.ledger.restore_locks(decode(bytes)?)?,
                DeadlinesByGroup::TAG => deliveries.as_mut()?.ledger.restore_deadlines(decode(bytes)?)?,
                DatedIds::TAG => *deduplication = Some(decode::<DatedIds>(bytes)?.into_table()?),
                FollowingIds::TAG => *deduplication = Some(decode::<FollowingIds>(bytes)?.into_table()?),
                _ => return None,
            }
        }
        Some(self)
    }

    fn sections_fit(&self) -> bool {
        let Sections { seals, base, transactions, deliveries, link, cuts, remote, deduplication: _ } =
            &self.sections;
        let offsets = &(self.start..self.end);

        fits(seals, offsets)
            && fits(base, offsets)
            && fits(transactions, offsets)
            && fits(deliveries, offsets)
            && fits(&self.ages, offsets)
            && fits(link, offsets)
            && fits(cuts, offsets)
            && fits(remote, offsets)
    }
}

fn drops(deliveries: &Option<Deliveries>) -> Option<DropsByGroup> {
    Some(deliveries.as_ref()?.ledger.drops()).filter(|drops| !drops.is_empty())
}

fn locks(deliveries: &Option<Deliveries>) -> Option<LocksByGroup> {
    Some(deliveries.as_ref()?.ledger.locks()).filter(|locks| !locks.is_empty())
}

fn deadlines(deliveries: &Option<Deliveries>) -> Option<DeadlinesByGroup> {
    Some(deliveries.as_ref()?.ledger.deadlines()).filter(|deadlines| !deadlines.is_empty())
}

fn fits(section: &Option<impl Section>, offsets: &Range<Offset>) -> bool {
    section.as_ref().is_none_or(|section| section.fits(offsets))
}

fn tagged(section: &Option<impl Section>) -> Option<&dyn WriteTagged> {
    Some(section.as_ref()?)
}

/// Writes a section as a [`Tagged`].
trait WriteTagged {
    fn write_tagged(&self, out: &mut dyn io::Write) -> postcard::Result<()>;
}

impl<S: Section> WriteTagged for S {
    /// A section can have hundreds of megabytes, so a first pass measures it, and no buffer holds it.
    fn write_tagged(&self, out: &mut dyn io::Write) -> postcard::Result<()> {
        let bytes: usize = postcard::serialize_with_flavor(self, Size::default())?;
        postcard::to_io(&(S::TAG, bytes, self), out).map(drop)
    }
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}
