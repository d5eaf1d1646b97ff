//! The offset of a record, and the leader epoch under which it was appended.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The position of a record in its partition, from 0. Not to be confused with the log index: a Raft entry holds many
/// records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Offset(i64);

impl Offset {
    /// The first offset of a partition.
    pub const ZERO: Offset = Offset(0);

    /// Converts a number from the wire or from a batch. Negative numbers become 0.
    pub const fn new(offset: i64) -> Self {
        Self(if offset < 0 { 0 } else { offset })
    }

    /// Converts the number in an OffsetCommit request, and keeps its sign. Some clients commit -1 or -2 to note that
    /// they continue at the end or at the start of the partition.
    pub const fn committed(offset: i64) -> Self {
        Self(offset)
    }

    /// Returns the number for the wire.
    pub const fn as_i64(self) -> i64 {
        self.0
    }

    /// Returns the offset `count` records later, at most `i64::MAX`.
    pub const fn plus(self, count: u32) -> Self {
        Self(self.0.saturating_add(count as i64))
    }

    /// Returns the number of offsets in `[earlier, self)`; 0 if `earlier` is not smaller.
    pub const fn since(self, earlier: Offset) -> u64 {
        if self.0 > earlier.0 { self.0.abs_diff(earlier.0) } else { 0 }
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "o{}", self.0)
    }
}

/// The leader epoch of Kafka's protocol, which is the Raft term of the leader. Never negative: where the protocol has
/// -1 for "unknown", there is a `None` here.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct LeaderEpoch(i32);

impl LeaderEpoch {
    /// Converts a number from the wire or from a batch; `None` if it is negative.
    pub const fn from_wire(epoch: i32) -> Option<Self> {
        if epoch < 0 { None } else { Some(Self(epoch)) }
    }

    /// Converts a Raft term. No other place does that. Terms above `i32::MAX` stay at `i32::MAX`; a cluster gets there
    /// after 68 years with an election every second.
    pub const fn from_term(term: raft_core::Term) -> Self {
        let raw = term.as_u64();
        Self(if raw > i32::MAX as u64 { i32::MAX } else { raw as i32 })
    }

    /// Returns the number for the wire.
    pub const fn as_i32(self) -> i32 {
        self.0
    }
}

impl fmt::Display for LeaderEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Debug for LeaderEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "e{}", self.0)
    }
}
