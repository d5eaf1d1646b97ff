//! The records that a Fetch sends to its client, in memory or still in their files.

use bytes::{Buf, Bytes};
use raft_wal::FileSpan;
use tokio::time::{Duration, Instant};

use super::partition::CommittedRead;
use super::transaction::AbortedTxn;
use crate::record::join_small;

/// For how long after its check a [`Part::File`] may be sent. The system is unlikely to evict pages that were read so
/// recently, and a slow client keeps no deleted file on the disk.
pub const SPAN_LIFE: Duration = Duration::from_secs(1);

/// Some bytes of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// In a [`Fetched`], one or more whole batches.
    Bytes(Bytes),
    /// One batch that was checked, and has stayed in its file.
    File(FileSpan),
}

impl Part {
    /// The number of bytes that are left.
    pub fn remaining(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(span) => span.remaining(),
        }
    }

    /// Skips so many bytes, which must be left.
    pub fn advance(&mut self, count: usize) {
        match self {
            Self::Bytes(bytes) => bytes.advance(count),
            Self::File(span) => span.advance(count),
        }
    }

    /// The bytes, if they are in memory.
    pub fn as_bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::File(_) => None,
        }
    }

    /// Bytes that begin with the header of the first batch.
    pub fn head(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::File(span) => span.head(),
        }
    }
}

/// The result of [`PartitionRead::fetch`](super::PartitionRead::fetch).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    /// Whole batches, in the order of their offsets.
    pub parts: Vec<Part>,
    /// As in [`CommittedRead`]. Empty for `read_uncommitted`.
    pub aborted: Vec<AbortedTxn>,
    /// When the parts in files must be loaded instead of sent. `None` if all parts are in memory.
    pub spans_expire_at: Option<Instant>,
}

impl Fetched {
    /// The size of all batches.
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(Part::remaining).sum()
    }

    /// The same records in fewer parts, if all are in memory.
    #[must_use]
    pub fn joined(self) -> Self {
        if self.parts.len() < 2 || self.spans_expire_at.is_some() {
            return self;
        }

        let CommittedRead { batches, aborted } = self.in_memory();
        CommittedRead { batches: join_small(batches), aborted }.into()
    }

    /// The result of a read that has asked for no spans.
    pub(crate) fn in_memory(self) -> CommittedRead {
        let into_bytes = |part| match part {
            Part::Bytes(bytes) => bytes,
            Part::File(_) => unreachable!("only a fetch that asks for spans gets any"),
        };
        CommittedRead { batches: self.parts.into_iter().map(into_bytes).collect(), aborted: self.aborted }
    }
}

impl From<CommittedRead> for Fetched {
    fn from(CommittedRead { batches, aborted }: CommittedRead) -> Self {
        Self { parts: batches.into_iter().map(Part::Bytes).collect(), aborted, spans_expire_at: None }
    }
}

impl From<Vec<Bytes>> for Fetched {
    fn from(batches: Vec<Bytes>) -> Self {
        CommittedRead { batches, aborted: Vec::new() }.into()
    }
}

/// How the connection of a Fetch sends its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sending {
    /// The connection needs all bytes in memory, for example to encrypt them.
    FromMemory,
    /// A plain socket takes large batches from their files.
    FromFiles,
}
