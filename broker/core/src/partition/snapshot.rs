//! The state of a partition in a snapshot: everything but the records, which stay in the log.

use std::io;

use raft_core::LogId;
use serde::{Deserialize, Serialize};

use super::ages::Ages;
use super::base::Base;
use super::deliveries::Deliveries;
use super::epochs::EpochTable;
use super::index::StoredIndex;
use super::producers::{self, ProducerId, Window};
use super::seals::Seals;
use super::transactions::Transactions;
use crate::record::Offset;

/// The first byte of a snapshot. A later format gets another one.
const FORMAT: u8 = 1;
/// The format of a partition that has had a seal, and so is at feature level 5: the seals follow the other fields.
const FORMAT_WITH_SEALS: u8 = 2;
/// The format of a partition that has had a [`BeginPass`](super::BeginPass): optional seals and the base follow. Only the log
/// chooses a format, never the feature level, which replicas learn at different times.
const FORMAT_WITH_BASE: u8 = 3;
/// The format after [`UseTransactions`](super::UseTransactions): optional seals, an optional base and the transactions follow.
const FORMAT_WITH_TRANSACTIONS: u8 = 4;
/// The format after a [`Settle`](crate::share::Settle): those three follow, each optional, and then the deliveries.
const FORMAT_WITH_DELIVERIES: u8 = 5;
/// The format after [`AgeProducers`](super::AgeProducers): those four follow, each optional, and then the ages.
const FORMAT_WITH_AGES: u8 = 6;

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
}

impl Stored {
    pub(super) fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let written = match (&self.seals, &self.base, &self.transactions) {
            (seals, base, transactions) if self.ages.is_some() => postcard::to_io(
                &(FORMAT_WITH_AGES, self, seals, base, transactions, &self.deliveries, &self.ages),
                out,
            ),
            (seals, base, transactions) if self.deliveries.is_some() => postcard::to_io(
                &(FORMAT_WITH_DELIVERIES, self, seals, base, transactions, &self.deliveries),
                out,
            ),
            (None, None, None) => postcard::to_io(&(FORMAT, self), out),
            (Some(seals), None, None) => postcard::to_io(&(FORMAT_WITH_SEALS, self, seals), out),
            (seals, Some(base), None) => postcard::to_io(&(FORMAT_WITH_BASE, self, seals, base), out),
            (seals, base, Some(transactions)) => {
                postcard::to_io(&(FORMAT_WITH_TRANSACTIONS, self, seals, base, transactions), out)
            }
        };
        written.map(drop).map_err(io::Error::other)
    }

    /// Reads a snapshot. `Ok(None)` if a newer version wrote it.
    ///
    /// # Errors
    /// If it cannot be read, or if no partition has such a state.
    pub(super) fn read(state: &mut dyn io::Read) -> io::Result<Option<Self>> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes)?;
        let stored: Option<Self> = match bytes.split_first() {
            Some((&FORMAT, content)) => postcard::from_bytes(content).ok(),
            Some((&FORMAT_WITH_SEALS, content)) => postcard::from_bytes::<(Self, Seals)>(content)
                .ok()
                .map(|(stored, seals)| Self { seals: Some(seals), ..stored }),
            Some((&FORMAT_WITH_BASE, content)) => {
                postcard::from_bytes::<(Self, Option<Seals>, Base)>(content)
                    .ok()
                    .map(|(stored, seals, base)| Self { seals, base: Some(base), ..stored })
            }
            Some((&FORMAT_WITH_TRANSACTIONS, content)) => {
                postcard::from_bytes::<(Self, Option<Seals>, Option<Base>, Transactions)>(content)
                    .ok()
                    .map(|(stored, seals, base, it)| Self { seals, base, transactions: Some(it), ..stored })
            }
            Some((&FORMAT_WITH_DELIVERIES, content)) => {
                postcard::from_bytes(content).ok().map(|(stored, seals, base, transactions, deliveries)| {
                    Self { seals, base, transactions, deliveries, ..stored }
                })
            }
            Some((&FORMAT_WITH_AGES, content)) => postcard::from_bytes(content).ok().map(
                |(stored, seals, base, transactions, deliveries, ages)| Self {
                    seals,
                    base,
                    transactions,
                    deliveries,
                    ages,
                    ..stored
                },
            ),
            _ => None,
        };
        if stored.as_ref().is_some_and(|stored| !stored.is_sound()) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the partition's state contradicts itself",
            ));
        }
        Ok(stored)
    }

    fn is_sound(&self) -> bool {
        self.start <= self.end
            && self.epochs.is_sound()
            && producers::are_sound(&self.producers)
            && self.index.is_sound()
            && self.seals.as_ref().is_none_or(|seals| seals.is_sound() && seals.last <= self.end)
            && self.base.as_ref().is_none_or(|base| base.is_sound(self.start, self.end))
            && self.transactions.as_ref().is_none_or(|transactions| transactions.is_sound(self.end))
            && self.deliveries.as_ref().is_none_or(|deliveries| deliveries.ledger.is_sound())
            && self.ages.as_ref().is_none_or(|ages| ages.is_sound(self.end))
    }
}
