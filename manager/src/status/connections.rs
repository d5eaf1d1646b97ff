//! The brokers that are up, but cannot reach each other. No leader notices that of its followers.

use std::collections::{BTreeMap, BTreeSet};

use manager_metadata::BrokerId;
use manager_metadata::alerts::Alerts;

/// A report lists at most this many of the brokers that are reached.
const MAX_REACHED: usize = 256;

/// The pairs of brokers that have in-sync replicas of one partition, and both report no connection to the other. The
/// lower id comes first.
pub(super) struct BrokenConnections(BTreeSet<(BrokerId, BrokerId)>);

impl BrokenConnections {
    /// `in_sync` are the brokers of each partition.
    pub(super) fn of(
        alerts: &BTreeMap<BrokerId, Alerts>,
        in_sync: impl Iterator<Item = Vec<BrokerId>>,
    ) -> Self {
        let misses = |broker: &BrokerId, other: &BrokerId| {
            let reached = alerts.get(broker).map(|alerts| &alerts.reached);
            reached.is_some_and(|all| (1..MAX_REACHED).contains(&all.len()) && !all.contains(other))
        };

        let mut pairs = BTreeSet::new();
        for brokers in in_sync {
            for one in &brokers {
                let others =
                    brokers.iter().filter(|other| one < *other && misses(one, other) && misses(other, one));
                pairs.extend(others.map(|other| (*one, *other)));
            }
        }
        Self(pairs)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn separates(&self, one: BrokerId, other: BrokerId) -> bool {
        self.0.contains(&(one.min(other), one.max(other)))
    }

    pub(super) fn notice(&self) -> Option<String> {
        let (one, other) = self.0.first()?;
        let more = match self.0.len() - 1 {
            0 => String::new(),
            1 => ", and neither can 1 other pair of brokers".to_owned(),
            count => format!(", and neither can {count} other pairs of brokers"),
        };

        Some(format!(
            "brokers {one} and {other} cannot reach each other{more}, so the partitions that they share depend on \
             their other brokers: check the network between these brokers, and their advertised peer addresses"
        ))
    }
}
