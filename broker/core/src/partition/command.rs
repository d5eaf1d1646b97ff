//! The commands in the log of a partition, beside its batches. Each section defines its own.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::compaction::entries::BeginPass;
use super::deduplication::commands::{DateIds, DeduplicationPolicy, FollowJobs};
use super::producers::ages::AgeProducers;
use super::remote::entries::{ForgetUploads, TimelineId, Uploaded};
use super::retention::seals::Seal;
use super::transactions::open::UseTransactions;
use crate::link::CutCommand;
use crate::record::Offset;
use crate::share::Settle;

/// A command to all replicas of a partition. The log has its postcard encoding, so add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The partition starts at this offset, or at its high watermark if that is lower. The records before it are gone
    /// for good. Changes nothing if it starts later already. The answer is the offset at which it starts now, as a
    /// decimal number.
    StartAt(Offset),
    /// Of retention.
    Seal(Seal),
    /// Of compaction.
    BeginPass(BeginPass),
    /// Of transactions.
    UseTransactions(UseTransactions),
    /// Of share groups.
    Settle(Settle),
    /// Of producers.
    AgeProducers(AgeProducers),
    /// Of the bucket.
    Uploaded(Uploaded),
    /// Of the bucket.
    ForgetUploads(ForgetUploads),
    /// The log drops the records before this offset, as far as the bucket has them.
    LocalStartAt(Offset),
    /// An upload to another timeline than the first.
    UploadedTo(TimelineId, Uploaded),
    /// Of deduplication ids.
    DateIds(DateIds),
    /// The same, and which jobs the ids follow.
    FollowJobs(DateIds, FollowJobs),
    /// Of a link or a promotion. The answer is one byte, which is 1 if the copy has accepted the command.
    Cut(CutCommand),
}

impl Command {
    /// The command that adds an object to the table.
    pub fn uploaded(row: Uploaded) -> Self {
        match row.name.timeline {
            TimelineId::FIRST => Self::Uploaded(row),
            timeline => Self::UploadedTo(timeline, row),
        }
    }

    /// Encodes the command.
    pub fn to_bytes(&self) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        postcard::to_allocvec(self).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes a command. `None` if this version does not know it.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl DeduplicationPolicy {
    /// The command that puts the policy and the time into the log.
    pub fn command(self, time_ms: i64) -> Command {
        Command::FollowJobs(DateIds { time_ms, window: self.window }, self.follow)
    }
}

macro_rules! encoded_as_command {
    ($($name:ident),*) => {$(
        impl $name {
            /// Encodes it as a [`Command`].
            pub fn to_bytes(&self) -> Bytes {
                Command::$name(self.clone()).to_bytes()
            }

            /// Decodes a [`Command`]. `None` if it is another one.
            pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
                if let Command::$name(command) = Command::from_bytes(bytes)? { Some(command) } else { None }
            }
        }
    )*};
}

encoded_as_command!(Seal, BeginPass, UseTransactions, Settle, AgeProducers, DateIds);
