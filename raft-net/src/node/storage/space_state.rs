//! What a node and its groups remember about disk space. [`super::full_disks`] and [`super::trimming`] act on it.

use std::collections::BTreeMap;

use raft_core::{NodeId, Time};

const KIB: u64 = 1 << 10;
/// With less free space than this, the share of it that open segments may take shrinks too.
const AMPLE_BYTES: u64 = 8 << 30;

/// What a node remembers about scarce disk space.
#[derive(Debug, Default)]
pub(crate) struct Rooms {
    /// The bytes that each full node can lend, less what this one has sent it since it said so.
    pub(super) lendable: BTreeMap<NodeId, u64>,
    /// See [`Node::set_aside`](crate::sans_io::Node::set_aside).
    pub(super) aside: u64,
    /// Whether this node has declined a state since its disk last had room.
    pub(super) has_declined_state: bool,
}

/// What a trimmed group remembers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trimmed {
    pub(super) segment_bytes: u64,
    /// [`Pace::written`] when its last segment ended.
    pub(super) rolled_at: u64,
}

/// When segments end before they are full. All sizes are in bytes.
#[derive(Debug)]
pub(crate) struct Pace {
    /// The entries that all groups have written.
    pub(crate) written: u64,
    /// A segment ends once all groups together have written this much since it began. So the open segments take about this
    /// much in all, and a busy log gets larger ones than a quiet log.
    pub(super) round: u64,
    /// No segment ends early before it has this size.
    pub(super) least: u64,
    pub(super) recheck_at: Time,
}

impl Default for Pace {
    fn default() -> Self {
        Self { written: 0, round: u64::MAX, least: u64::MAX, recheck_at: Time::ZERO }
    }
}

impl Pace {
    pub(super) fn adapt(&mut self, free: u64, logs: usize) {
        self.round = free / 8 / (AMPLE_BYTES / free.max(1)).max(1);
        self.least = (free / 32 / logs.max(1) as u64).clamp(64 * KIB, 1024 * KIB);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_end_early_only_where_space_is_scarce() {
        let pace = |free_mib: u64, logs| {
            let mut pace = Pace::default();
            pace.adapt(free_mib << 20, logs);
            (pace.round / KIB, pace.least / KIB)
        };
        assert_eq!(pace(80 << 10, 1_000), (10 << 20, 1_024));
        assert_eq!(pace(2 << 10, 10), (64 << 10, 1_024));
        assert_eq!(pace(256, 16), (1_024, 512));
        assert_eq!(pace(0, 0), (0, 64));
    }
}
