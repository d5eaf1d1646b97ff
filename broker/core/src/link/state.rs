//! What a link tells a partition, and what that remembers. Logs and snapshots have the postcard encodings, so never reorder
//! variants or fields.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::record::{LeaderEpoch, MAX_BATCH_BYTES, Offset};

/// Copies the offsets `from..to` of the source. Its chunk has their committed records, and ends at `to`. That is empty only if
/// `to` is `from`, or at most `start`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyStep {
    /// The end of the partition before the step.
    pub from: Offset,
    /// Its end after the step.
    pub to: Offset,
    /// The log start offset of the source. The records before it are deleted here too.
    pub start: Offset,
    /// The leader epoch that the offset before `to` has at the source. `None` if it was deleted before it was copied.
    pub source_epoch: Option<LeaderEpoch>,
    /// The CRC that the batch with that offset has there. `None` if a cleaner may have rewritten it since.
    pub source_crc: Option<u32>,
    /// In a restore, the lowest version of the partition among the objects so far.
    pub source_version: Option<u64>,
    /// The high watermark of the source.
    pub source_end: Offset,
    /// The copy has all records that the source had at this time, or else it began then, in milliseconds since 1970.
    pub caught_up_ms: Option<i64>,
    /// Why the link cannot go on after `to`.
    pub stop: Option<LinkStop>,
}

/// A valid step from a link.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CheckedCopy {
    /// The step.
    pub step: CopyStep,
    /// Its encoding, with the chunk.
    pub bytes: Bytes,
    /// The number of its records and markers.
    pub records: u64,
}

/// How far a link has come in a partition: the fields of its last [`CopyStep`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the step describes them")]
pub struct LinkState {
    pub start: Offset,
    /// The offset after the last one that was copied.
    pub end: Offset,
    pub source_epoch: Option<LeaderEpoch>,
    pub source_crc: Option<u32>,
    pub source_version: Option<u64>,
    pub source_end: Offset,
    pub caught_up_ms: Option<i64>,
    pub stop: Option<LinkStop>,
    /// How many offsets the source has deleted before they were copied.
    pub missed: u64,
}

/// Why a link does not copy a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what its fields are")]
pub enum LinkStop {
    #[error(
        "the source cluster lost or replaced records that were already copied, at or before offset {from}"
    )]
    Diverged { from: Offset },
    #[error(
        "the link was behind for longer than delete.retention.ms, so the source cluster may have removed tombstones"
    )]
    MissedTombstones,
    #[error("the source cluster does not have the last records that were copied: it may have lost records")]
    SourceBehind,
    #[error("the topic was deleted or recreated in the source cluster")]
    TopicGone,
    #[error("the link's user is not authorized to read the topic in the source cluster")]
    Denied,
    #[error("the records at offset {at} use a format from before Kafka 0.11")]
    OldFormat { at: Offset },
    #[error("the batch at offset {at} is larger than {MAX_BATCH_BYTES} bytes")]
    TooLarge { at: Offset },
    #[error("a batch at offset {at} or shortly after it is damaged, or decompresses to more than 64 MiB")]
    Unreadable { at: Offset },
}

impl LinkStop {
    /// Whether the partition takes no more steps. The source can lose the evidence of such a cause. Any other stop ends with its
    /// cause.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Diverged { .. } | Self::MissedTombstones)
    }

    /// Whether the link cannot copy a certain batch, and could continue after it.
    pub fn is_about_batch(self) -> bool {
        matches!(self, Self::OldFormat { .. } | Self::TooLarge { .. } | Self::Unreadable { .. })
    }
}

impl LinkState {
    /// The state after a step.
    #[must_use]
    pub fn after(self, step: &CopyStep) -> Self {
        let is_overtaken =
            self.caught_up_ms.is_some() && step.source_epoch.is_none() && step.to <= step.start;
        Self {
            start: self.start.max(step.start.min(step.to)),
            end: step.to,
            source_epoch: step.source_epoch,
            source_crc: step.source_crc,
            source_version: step.source_version,
            source_end: step.source_end,
            caught_up_ms: step.caught_up_ms,
            stop: self.stop.filter(|stop| stop.is_final()).or(step.stop),
            missed: self.missed.saturating_add(if is_overtaken { step.to.since(step.from) } else { 0 }),
        }
    }

    /// Whether it has stopped for good.
    pub fn is_final(&self) -> bool {
        self.stop.is_some_and(LinkStop::is_final)
    }

    /// The offsets that were left to copy when the link last asked the source.
    pub fn lag_records(&self) -> u64 {
        self.source_end.since(self.end)
    }

    /// For how long the copy may have lacked committed records, at this time in milliseconds since 1970.
    pub fn lag_ms(&self, now_ms: i64) -> Option<u64> {
        Some(now_ms.saturating_sub(self.caught_up_ms?).max(0).unsigned_abs())
    }
}

/// The sum of several linked partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkTotals {
    /// The offsets that the copy has.
    pub records: u64,
    /// See [`LinkState::lag_records`].
    pub lag_records: u64,
    /// The greatest [`LinkState::lag_ms`].
    pub lag_ms: Option<u64>,
    /// See [`LinkState::missed`].
    pub missed_records: u64,
    /// The partitions that have stopped.
    pub stopped: u64,
}

impl LinkTotals {
    /// The totals at this time in milliseconds since 1970.
    pub fn of<'a>(states: impl IntoIterator<Item = &'a LinkState>, now_ms: i64) -> Self {
        states.into_iter().fold(Self::default(), |sum, state| Self {
            records: sum.records.saturating_add(state.end.since(state.start)),
            lag_records: sum.lag_records.saturating_add(state.lag_records()),
            lag_ms: sum.lag_ms.max(state.lag_ms(now_ms)),
            missed_records: sum.missed_records.saturating_add(state.missed),
            stopped: sum.stopped + u64::from(state.stop.is_some()),
        })
    }
}
