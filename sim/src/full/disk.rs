//! The disk of a simulated host: raft-wal's disk in memory.

pub(crate) use raft_wal::memory_disk::{MemoryDisk as SimDisk, Survival};

/// The log directory on each host.
pub(crate) const WAL_DIR: &str = "/wal";
