//! How much a node holds, and what waits in its bounded queues.

use raft_wal::{DiskRoom, Space};

/// The load of a node at one moment: see [`NodeHandle::load`](crate::NodeHandle::load).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Load {
    /// How many groups are open.
    pub groups: usize,
    /// How many of them this node leads.
    pub led: usize,
    /// The disk that holds the logs. `None` if the system does not tell.
    pub space: Option<Space>,
    /// What the disk can still take.
    pub room: DiskRoom,
    /// Whether the disk has needed longer than 500 ms for its present
    /// flush.
    pub is_disk_stalled: bool,
    /// The bounded queues, sorted by name.
    pub queues: Vec<Queue>,
}

/// A bounded queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Queue {
    /// What waits in it, in one word.
    pub name: &'static str,
    /// What it is measured in. Some queues are listed twice.
    pub unit: QueueUnit,
    /// How full it is.
    pub length: u64,
    /// Where it is full. A single large item may exceed a limit in bytes.
    pub limit: u64,
}

/// What a queue is measured in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueueUnit {
    /// The number of its items.
    Items,
    /// Their size in bytes.
    Bytes,
}

impl Queue {
    /// A queue that is measured in items.
    pub fn items(name: &'static str, length: usize, limit: usize) -> Self {
        Self { name, unit: QueueUnit::Items, length: length as u64, limit: limit as u64 }
    }

    /// A queue that is measured in bytes.
    pub fn bytes(name: &'static str, length: usize, limit: usize) -> Self {
        Self { unit: QueueUnit::Bytes, ..Self::items(name, length, limit) }
    }
}
