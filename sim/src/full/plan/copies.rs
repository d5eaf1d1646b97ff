//! Limited links or disks, on which a move competes with the clients.

use raft_core::GroupId;

use super::{GroupPlan, MANAGERS, MS, Plan};
use crate::full::app::App;
use crate::rng::{Rng, Stream, mix};

const PARTITIONS: u32 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopiesPlan {
    /// The bytes per second that each broker can send, or else write.
    pub(crate) capacity: u64,
    pub(crate) limits_disks: bool,
    /// Whether the broker whose replicas move is dead, or else draining.
    pub(crate) is_repair: bool,
}

impl Plan {
    /// Gives a cluster with managers eight partitions, the default timeouts, and a network and disks without long
    /// tails.
    pub(crate) fn with_copies(self, seed: u64) -> Self {
        let rng = &mut Rng::new(mix(seed), Stream::Plan);
        let mut plan = self.with_managers(seed);
        let brokers = plan.nodes - MANAGERS;

        plan.groups =
            vec![GroupPlan { group: GroupId::ROOT, app: App::Metadata, members: (0..MANAGERS).collect() }];
        plan.groups.extend((1..=PARTITIONS).map(|number| GroupPlan {
            group: GroupId::new(number, 1),
            app: App::Partition,
            members: (0..3).map(|at| MANAGERS + (at + number as usize) % brokers).collect(),
        }));

        plan.raft = raft_core::Options::default();
        plan.wal = raft_wal::Options {
            segment_bytes: 256 << 10,
            journal_bytes: 1 << 20,
            ..raft_wal::Options::default()
        };
        plan.network.window = None;
        plan.network.has_tail = false;
        plan.network.latency = plan.network.latency.min(2 * MS);
        plan.network.spread = plan.network.spread.min(MS);
        plan.disk.has_tail = false;
        plan.disk.latency = plan.disk.latency.min(5 * MS);
        plan.disk.spread = plan.disk.spread.min(2 * MS);
        plan.snapshot_interval = u64::MAX;
        plan.copies = Some(CopiesPlan {
            capacity: rng.between(1_000_000, 1_500_000),
            limits_disks: rng.chance(400),
            is_repair: rng.chance(500),
        });
        plan
    }
}
