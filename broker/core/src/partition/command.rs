//! The commands in the log of a partition, beside its batches.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::record::Offset;
use crate::share::Settle;

/// A command to all replicas of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The partition starts at this offset, or at its high watermark if that is lower. The records before it are gone
    /// for good. Changes nothing if it starts later already. The answer is the offset at which it starts now, as a
    /// decimal number.
    StartAt(Offset),
}

impl Command {
    /// Encodes the command.
    pub fn to_bytes(self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&self).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes a command. `None` if this version does not know it.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

/// A command that ends the partition's last block of records, so that retention can delete it by itself. Blocks without
/// timestamps count as having arrived at `time_ms`. The answer is empty.
///
/// Propose it only from feature level 5 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: i64,
}

impl Seal {
    /// Encodes the command.
    pub fn to_bytes(self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&AnyCommand::Seal(self)).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes the command. `None` if the bytes are anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match AnyCommand::from_bytes(bytes)? {
            AnyCommand::Seal(seal) => Some(seal),
            _ => None,
        }
    }
}

/// A command that begins a pass of the cleaner, if no other one is running and this one has the next number. The answer is
/// empty.
///
/// Propose it only from feature level 6 on. It precedes a partition's first [`Keep`](super::Keep) step. An older program would
/// skip the steps and serve a log with gaps, but it stops at this command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginPass {
    /// Its number, from 1.
    pub number: u64,
    /// It cleans the records before this offset, which is the end of a batch.
    pub limit: Offset,
    /// It removes the tombstones before this offset.
    pub horizon: Offset,
}

impl BeginPass {
    /// Encodes the command.
    pub fn to_bytes(self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&AnyCommand::BeginPass(self)).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes the command. `None` if the bytes are anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match AnyCommand::from_bytes(bytes)? {
            AnyCommand::BeginPass(pass) => Some(pass),
            _ => None,
        }
    }
}

/// A command that lets a partition take part in transactions. Repeating it changes nothing. The answer is empty.
///
/// Propose it only from feature level 7 on. It precedes a partition's first [`Step`](super::Step) of a transaction. An older
/// program would skip those and the control batches, but it stops at this command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UseTransactions {
    /// Of how many producers the partition remembers the last marker.
    pub closed_max: usize,
}

impl UseTransactions {
    /// Encodes the command.
    pub fn to_bytes(self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&AnyCommand::UseTransactions(self)).map(Bytes::from).unwrap_or_default()
    }
}

/// A command that notes when batches have arrived, and forgets idle producers. It also forgets their last markers, and the
/// leader epochs that have no record left. The answer is empty.
///
/// Propose it only from feature level 10 on. All times are in milliseconds, by the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgeProducers {
    /// The batches before this offset had arrived at `time_ms`.
    pub end: Offset,
    /// The time since 1970.
    pub time_ms: i64,
    /// A later batch arrives at most this long after `time_ms`, or after its own largest timestamp.
    pub slack_ms: i64,
    /// Producers that have not written after this time are forgotten, unless they have an open transaction.
    pub idle_since_ms: Option<i64>,
    /// How many producers the partition remembers from now on.
    pub producers_max: usize,
}

impl AgeProducers {
    /// Encodes the command.
    pub fn to_bytes(self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&AnyCommand::AgeProducers(self)).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes the command. `None` if the bytes are anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match AnyCommand::from_bytes(bytes)? {
            AnyCommand::AgeProducers(command) => Some(command),
            _ => None,
        }
    }
}

impl Settle {
    /// The answer of the state machine if it has applied the changes. Otherwise the answer is empty.
    pub const APPLIED: &[u8] = b"applied";

    /// Encodes the command.
    pub fn to_bytes(&self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(&AnyCommand::Settle(self.clone())).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes the command. `None` if the bytes are anything else.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match AnyCommand::from_bytes(bytes)? {
            AnyCommand::Settle(settle) => Some(settle),
            _ => None,
        }
    }
}

/// All commands, as they are encoded in the log. [`Command`] is exhaustive, so later ones are added only here.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum AnyCommand {
    StartAt(Offset),
    Seal(Seal),
    BeginPass(BeginPass),
    UseTransactions(UseTransactions),
    Settle(Settle),
    AgeProducers(AgeProducers),
}

impl AnyCommand {
    /// Decodes a command. `None` if this version does not know it.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}
