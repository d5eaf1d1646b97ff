//! The answer of a partition's state machine to a record batch.
//!
//! It is encoded as bytes, because a Raft node carries the answers of all kinds of state machines. It never leaves the
//! process and is never stored.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::record::Offset;

/// The outcome of a record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The batch is committed. A retry gets the offset of the first attempt.
    Appended {
        /// Offset of its first record.
        base_offset: i64,
    },
    /// The batch was not appended.
    Refused(BatchRefusal),
    /// A step of a transaction is committed, or was not necessary.
    Stepped,
}

/// Why a record batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum BatchRefusal {
    /// An earlier batch of the producer is missing, and the producer will most likely send both again.
    #[error(
        "producer {producer} sent sequence {found} before {expected}; it should send both batches again, in order"
    )]
    Early {
        /// The producer's id.
        producer: i64,
        /// The producer's next sequence.
        expected: i32,
        /// The batch's base sequence.
        found: i32,
    },
    /// An earlier batch of the producer is lost, or this one is older than the batches that the partition remembers.
    #[error("producer {producer} sent sequence {found} instead of {expected}; a batch in between was lost")]
    OutOfOrderSequence {
        /// The producer's id.
        producer: i64,
        /// The producer's next sequence.
        expected: i32,
        /// The batch's base sequence.
        found: i32,
    },
    /// A newer instance of the producer, with a higher epoch, has taken over.
    #[error("producer {producer} sent epoch {found}, but is fenced by the newer epoch {current}")]
    StaleProducerEpoch {
        /// The producer's id.
        producer: i64,
        /// The current epoch.
        current: i16,
        /// The batch's epoch.
        found: i16,
    },
    /// The bytes are not a record batch.
    #[error("the bytes are not a record batch of format 2")]
    NoBatch,
    /// The producer's transaction is not open here. It has ended, or its beginning was lost.
    #[error("the transaction is not open in this partition")]
    NotOpen,
    /// The batch is not transactional although its producer has an open transaction, or repeats one of an earlier transaction.
    #[error("the batch does not belong to its producer's open transaction")]
    OutsideTransaction,
    /// A link's step does not begin at the end of the partition, or the link has ended.
    #[error("the link's write does not start at the end of the partition, or the link has ended")]
    StaleCopy,
    /// A named batch repeats the id of a record that the log contains, committed or not. Or a replacement
    /// has no permit.
    #[error("the log already contains a job with this deduplication id")]
    RepeatedId,
}

impl Answer {
    /// The answer for a batch that is committed at `base_offset`.
    pub const fn appended(base_offset: Offset) -> Self {
        Self::Appended { base_offset: base_offset.as_i64() }
    }

    /// Encodes the answer.
    pub fn to_bytes(self) -> Bytes {
        // The longest answer has 22 bytes.
        postcard::to_slice(&self, &mut [0; 32]).map(|bytes| Bytes::copy_from_slice(bytes)).unwrap_or_default()
    }

    /// Decodes an answer; `None` if the bytes are not one.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_survives_encoding() {
        let refusals = [
            BatchRefusal::OutOfOrderSequence { producer: 7, expected: i32::MAX, found: -1 },
            BatchRefusal::Early { producer: 7, expected: 0, found: i32::MAX },
            BatchRefusal::StaleProducerEpoch { producer: i64::MAX, current: i16::MAX, found: 0 },
            BatchRefusal::NoBatch,
        ];
        let appended = Answer::appended(Offset::ZERO.plus(u32::MAX));
        for answer in refusals.map(Answer::Refused).into_iter().chain([appended]) {
            assert_eq!(Answer::from_bytes(&answer.to_bytes()), Some(answer));
        }
        assert_eq!(Answer::from_bytes(b""), None);
    }
}
