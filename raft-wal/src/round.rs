//! Rounds and flushes. A round is a batch that was submitted; a flush writes one or more rounds to the disk.

use std::fmt;

use crate::disk::fs::DiskRequest;

/// The number of a submitted batch. Rounds have no gaps. When a round is durable, so are all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Round(u64);

impl Round {
    /// The round before the first batch. It stands for everything that [`crate::Wal::open`] recovered.
    pub const ZERO: Round = Round(0);

    /// The number of batches submitted so far, including this one.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    pub(crate) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The requests that make submitted rounds durable. A crash before their end may keep any part of them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "nothing is durable before these requests are executed"]
pub struct Flush {
    /// The last round that is durable once all requests have succeeded. Pass it to [`crate::Wal::completed`]. If a
    /// large round needs several flushes, only the last of them names it.
    pub round: Round,
    /// The requests, to be executed in order or in [`Lanes`](crate::Lanes).
    pub requests: Vec<DiskRequest>,
}
