//! The options of a run, and the workload and plan that follow from them.

use crate::full::app::App;
use crate::full::mutant::Mutant;
use crate::full::plan::Plan;
use crate::full::workload::{BucketUse, Feature, Workload};
use crate::rng::mix;

/// A run of the full tier.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The number that decides everything.
    pub seed: u64,
    /// The number of hosts, from 1 to [`raft_core::MAX_VOTERS`]. Seeds that change members may add more.
    pub nodes: usize,
    /// A known bug to add.
    pub mutant: Option<Mutant>,
    /// What the cluster runs. The default is the workload of the mutant, or else of the seed.
    pub workload: Option<Workload>,
}

impl RunOptions {
    /// Three hosts and no bug.
    pub fn new(seed: u64) -> Self {
        Self { seed, nodes: 3, mutant: None, workload: None }
    }

    pub(super) fn chosen_workload(&self) -> Workload {
        let requested = self.workload.or(self.mutant.map(Mutant::workload));
        let workload = requested.unwrap_or_else(|| Workload::of_seed(self.seed));

        if self.hosts() < workload.min_nodes() { Workload::Applications } else { workload }
    }

    pub(super) fn plan(&self) -> Plan {
        let seed = self.seed;
        let plan = Plan::draw(seed, self.hosts());

        match self.chosen_workload() {
            Workload::Applications | Workload::Compaction | Workload::Leaders => plan,
            Workload::Lanes => plan.with_lanes(),
            Workload::SlowLinks => plan.with_slow_links(seed),
            Workload::Copies => plan.with_copies(seed),
            Workload::Moves => plan.with_managers(seed),
            Workload::Transactions => plan.with_transactions(seed),
            Workload::ConsumerProtocol => plan.with_subscribers(),
            Workload::JobIds => plan.with_only(App::NamedJobs),
            Workload::Links => plan.with_only(App::Linked),
            Workload::Shares if mix(seed) % 4 == 3 => plan.with_transactions(seed),
            Workload::Buckets if self.bucket_use() == Some(BucketUse::Transactional) => {
                plan.with_transactions(seed)
            }
            Workload::Shares | Workload::Buckets => plan.with_only(App::Partition),
        }
    }

    /// Whether the partitions of a plan without transactions are compacted.
    pub(super) fn has_cleaners(&self) -> bool {
        match self.chosen_workload() {
            // The checks of a bucket need the ledger of a compacted partition.
            Workload::Compaction | Workload::Buckets => true,
            Workload::Shares => mix(self.seed) % 4 == 2,
            Workload::ConsumerProtocol => self.mutant.is_none() && self.seed.is_multiple_of(2),
            _ => false,
        }
    }

    pub(super) fn has_idle_shares(&self) -> bool {
        self.chosen_workload() == Workload::ConsumerProtocol
            && self.mutant.map_or(mix(self.seed) & 1 == 0, |it| it.needs(Feature::IdleShares))
    }

    pub(super) fn has_layouts(&self) -> bool {
        self.mutant.map_or(mix(self.seed) & 12 == 0, |it| it.needs(Feature::Layouts))
    }

    pub(super) fn has_parts(&self) -> bool {
        self.mutant.map_or(mix(self.seed) & 2 == 0, |it| it.needs(Feature::Parts))
    }

    pub(super) fn has_cuts(&self) -> bool {
        self.chosen_workload() == Workload::Transactions
            && self.mutant.map_or(mix(self.seed) & 48 != 0, |it| it.needs(Feature::Cuts))
    }

    pub(super) fn bucket_use(&self) -> Option<BucketUse> {
        use BucketUse::{Compacted, Tiered, Transactional};

        let usage = match self.mutant {
            Some(mutant) if mutant.needs(Feature::Tiering) => Tiered,
            Some(mutant) if mutant.needs(Feature::TransactionalBackup) => Transactional,
            Some(_) => Compacted,
            None => [Transactional, Tiered, Compacted][(self.seed % 3) as usize],
        };
        (self.chosen_workload() == Workload::Buckets).then_some(usage)
    }

    pub(super) fn hosts(&self) -> usize {
        self.nodes.clamp(1, raft_core::MAX_VOTERS)
    }
}
