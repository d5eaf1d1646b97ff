//! The status as numbers for Prometheus.

use raft_core::NodeId;

use super::view::ClusterView;
use super::{ReplicaHealth, is_there, there};

/// How much there is in the cluster, and how much of it is not as it should be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClusterCounts {
    pub(crate) partitions: u64,
    pub(crate) without_all_copies: u64,
    pub(crate) without_leader: u64,
    pub(crate) without_majority: u64,
    /// The copies that all partitions should have, and those that lack nothing.
    pub(crate) replicas: u64,
    pub(crate) in_sync: u64,
    pub(crate) brokers: u64,
    pub(crate) brokers_away: u64,
    pub(crate) managers: u64,
    pub(crate) managers_away: u64,
}

impl ClusterCounts {
    pub(crate) fn of(view: &ClusterView) -> Self {
        let is_manager_there = |id: &NodeId| *id == view.manager || view.live.contains(id);
        let brokers = view.metadata.brokers();
        let mut counts = Self {
            brokers: view.metadata.brokers().count() as u64,
            brokers_away: brokers.filter(|broker| !is_there(view, broker.id())).count() as u64,
            managers: view.managers.len() as u64,
            managers_away: view.managers.ids().filter(|id| !is_manager_there(id)).count() as u64,
            ..Self::default()
        };
        let there = there(view);
        for partition in view.metadata.topics().flat_map(|topic| &topic.partitions) {
            let health = ReplicaHealth::of(view, &there, partition);
            let replicas = health.voters.as_slice().len();
            let in_sync = health.in_sync().count();

            counts.partitions += 1;
            counts.without_all_copies += u64::from(in_sync < replicas);
            counts.without_leader += u64::from(health.leader.is_none());
            counts.without_majority += u64::from(health.is_stopped() || health.lacks_room());
            counts.replicas += replicas as u64;
            counts.in_sync += in_sync as u64;
        }
        counts
    }
}
