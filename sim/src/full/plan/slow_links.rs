//! The plan of a seed whose links are slow. The rates are low, so that the payloads can stay small.

use raft_core::GroupId;
use raft_net::simulation::network::Uplink;

use super::{GroupPlan, MS, Micros, Plan};
use crate::full::app::App;
use crate::rng::{Rng, Stream, mix};

/// How slow the links become.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SlowLinksPlan {
    /// For each host.
    pub(crate) uplinks: Vec<Uplink>,
    /// The bytes per second that each connection gets at least.
    pub(crate) rate: u64,
    pub(crate) round_trip: Micros,
    /// The size of the largest command and of each snapshot. At `rate`, that takes 0.1 to 5 election timeouts.
    pub(crate) largest: usize,
}

impl Plan {
    /// Gives all hosts the same groups and the default timeouts. The first group gets only small commands. The second group catches
    /// up by a snapshot, and the next ones by their logs.
    pub(crate) fn with_slow_links(mut self, seed: u64) -> Self {
        let rng = &mut Rng::new(mix(seed), Stream::Plan);
        let nodes = self.groups[0].members.len();
        let rate = rng.between(64_000, 96_000);
        let largest = (rate * rng.between(50, 2_500) / 1_000) as usize;

        let uplink = |_| Uplink {
            rate: rate * (nodes as u64 - 1) * if rng.chance(750) { 1 } else { 10 },
            queue_bytes: if rng.chance(500) { 32 << 20 } else { 100_000 + 8 * largest },
            buffer_bytes: if rng.chance(500) { 0 } else { rng.below(2 * rate) as usize },
        };
        let uplinks = (0..nodes).map(uplink).collect();
        let round_trip = if rng.chance(500) { rng.between(0, 200) * MS } else { 0 };

        // With eight groups, a node also measures the delays of its peers.
        let count = if rng.chance(250) { 9 } else { 4 };
        let group = |number: u32| GroupPlan {
            group: if number == 1 { GroupId::ROOT } else { GroupId::new(number + 1, 1) },
            app: if number == 1 { App::Metadata } else { App::Partition },
            members: (0..nodes).map(|at| (at + number as usize / 3) % nodes).collect(),
        };

        self.nodes = nodes;
        self.groups = (0..count).map(group).collect();
        self.raft = raft_core::Options { max_append_bytes: largest as u64, ..raft_core::Options::default() };
        self.wal.tail_cache_bytes = 32 << 20;
        self.network.window = None;
        self.network.has_tail = false;
        self.disk.has_tail = false;
        self.snapshot_interval = u64::MAX;
        self.membership_requests.clear();
        self.slow_links = Some(SlowLinksPlan { uplinks, rate, round_trip, largest });
        self
    }
}
