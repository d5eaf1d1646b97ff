//! Estimates the memory of the delayed records of each replica on this broker, for `delay_memory`.

use broker_core::share::Ledger;
use manager_metadata::Metadata;
use manager_metadata::configs::group_table::SHARE_DELIVERY_ORDER;
use raft_core::GroupId;

use super::delay_memory::{ORDERED_RANGE_BYTES, RANGE_BYTES};
use crate::backend::ClusterBackend;

/// A replica with at least so many bytes is counted each second, even while the broker walks its partitions less often.
const LARGE_BYTES: u64 = 100_000;

impl ClusterBackend {
    /// Counts the replicas with many delayed records, or with `walks_all` every replica.
    pub(super) fn count_delays(&self, walks_all: bool) {
        let mut replicas = self.shares.delays.replicas_from(if walks_all { 0 } else { LARGE_BYTES });
        if walks_all {
            let has_delays = |ledger: &Ledger| ledger.groups().any(|(_, group)| group.delay_ranges() > 0);
            replicas.extend(self.registry().groups_where(|reader| reader.state().ledger(has_delays)));
            replicas.sort_unstable();
            replicas.dedup();
        }

        for replica in replicas {
            self.count_delays_of(replica);
        }
    }

    /// Counts one replica, which may have been removed.
    pub(super) fn count_delays_of(&self, replica: GroupId) {
        let metadata = self.metadata();
        let reader = self.registry().get(replica);
        let bytes = reader.map_or(0, |reader| reader.state().ledger(|ledger| weigh(ledger, &metadata)));

        self.shares.delays.set(replica, bytes);
    }
}

fn weigh(ledger: &Ledger, metadata: &Metadata) -> u64 {
    let range_bytes = |number| {
        let settings =
            metadata.share_group_by_number(number).and_then(|it| metadata.group_settings(&it.name));
        let is_ordered = settings.is_some_and(|it| it.get(&SHARE_DELIVERY_ORDER) == Some("key"));
        if is_ordered { ORDERED_RANGE_BYTES } else { RANGE_BYTES }
    };

    let delaying = ledger.groups().filter(|(_, group)| group.delay_ranges() > 0);
    delaying.map(|(of, group)| group.delay_ranges() * range_bytes(of.group)).sum()
}
