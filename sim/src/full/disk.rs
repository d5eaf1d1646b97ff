//! The disk of a simulated host: raft-wal's disk in memory, with the randomness of the seed.

use raft_wal::memory_disk::RandomSource;
pub(crate) use raft_wal::memory_disk::{MemoryDisk as SimDisk, Survival};

use crate::rng::Rng;

/// The log directory on each host.
pub(crate) const WAL_DIR: &str = "/wal";

impl RandomSource for Rng {
    fn below(&mut self, bound: u64) -> u64 {
        Rng::below(self, bound)
    }
}
