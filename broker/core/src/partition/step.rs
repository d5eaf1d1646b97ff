//! Steps: the log entries with which a cleaner copies surviving records forward, transactions begin and end, and a link copies
//! the records of another cluster.
//!
//! A step has the entry kind of a record batch, so a full disk refuses it, unless it is the cleaner's and fits into the
//! reserve. Only that of a link takes offsets. Its bytes are 16 zeros, 0x80
//! where a record batch has its magic, a length of 4 bytes, that many bytes of postcard, and a chunk of record batches.

use bytes::{BufMut, Bytes};
use serde::{Deserialize, Serialize};

use super::compaction::entries::Keep;
use crate::link::CopyStep;
use crate::participant::Begin;
use crate::record::MAX_BATCH_BYTES;
use crate::service::transaction::Marker;

const MARK: [u8; 17] = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x80];

/// The largest step, in bytes: it can carry the largest batch.
pub const MAX_STEP_BYTES: usize = MAX_BATCH_BYTES + (64 << 10);

/// Any step. The log has its postcard encoding, so never reorder variants or fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Copies survivors forward, in its chunk.
    Keep(Keep),
    /// Opens a transaction. The leader appends it only if it has that effect.
    Begin(Begin),
    /// Ends a transaction. If that is open and has records here, the leader appends a control batch in its place.
    End {
        /// How it ends.
        marker: Marker,
        /// The leader's clock, in milliseconds since 1970.
        time_ms: i64,
    },
    /// Copies records of another cluster, in its chunk.
    Copy(CopyStep),
}

impl Step {
    /// Encodes a step without a chunk.
    pub fn to_bytes(self) -> Bytes {
        self.encode::<Bytes>(&[])
    }

    /// Encodes a step with the parts of its chunk.
    pub(super) fn encode<B: AsRef<[u8]>>(self, chunk: &[B]) -> Bytes {
        // Numbers are written into a growing vector, which cannot fail.
        let step = postcard::to_allocvec(&self).unwrap_or_default();
        let chunk_bytes: usize = chunk.iter().map(|part| part.as_ref().len()).sum();
        let mut bytes = Vec::with_capacity(MARK.len() + 4 + step.len() + chunk_bytes);
        bytes.put_slice(&MARK);
        bytes.put_u32(step.len() as u32);
        bytes.put_slice(&step);
        chunk.iter().for_each(|part| bytes.put_slice(part.as_ref()));
        bytes.into()
    }

    /// Decodes a step and its chunk. `None` if the entry is anything else.
    pub fn decode(entry: &[u8]) -> Option<(Self, &[u8])> {
        let (length, rest) = entry.strip_prefix(&MARK)?.split_first_chunk()?;
        let (step, chunk) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        Some((postcard::from_bytes(step).ok()?, chunk))
    }
}

impl Keep {
    /// Encodes the step with its chunk.
    pub fn encode(self, chunk: &[u8]) -> Bytes {
        Step::Keep(self).encode(&[chunk])
    }

    /// Decodes the step and its chunk. `None` if the entry is anything else.
    pub fn decode(entry: &[u8]) -> Option<(Self, &[u8])> {
        match Step::decode(entry)? {
            (Step::Keep(keep), chunk) => Some((keep, chunk)),
            _ => None,
        }
    }
}

/// Whether an entry is a step, even one that this version does not know.
pub(crate) fn is_step(entry: &[u8]) -> bool {
    entry.starts_with(&MARK)
}
