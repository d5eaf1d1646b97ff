//! What the managers need to choose leaders: whether this broker's disk is slow, and the traffic of its partitions.

use std::sync::atomic::Ordering;
use std::time::Instant;

use manager_metadata::Metadata;
use manager_metadata::alerts::Alerts;
use manager_metadata::reassign::demotions::DiskHealth;
use manager_metadata::reassign::traffic::{SAMPLE_INTERVAL, TrafficMeter};
use raft_core::{GroupId, NodeId};
use raft_net::{NodeHandle, NodeStatus, Times};

use super::registry::Registry;

pub(crate) struct Vitals {
    disk: DiskHealth,
    syncs: Times,
    observed_at: Instant,
    meter: TrafficMeter,
    traffic: Vec<(GroupId, u64)>,
    sampled_at: Instant,
    reached: Vec<NodeId>,
}

impl Vitals {
    pub(crate) fn new(handle: &NodeHandle) -> Self {
        Self {
            disk: DiskHealth::default(),
            syncs: handle.counts().sync_times,
            observed_at: Instant::now(),
            meter: TrafficMeter::default(),
            traffic: Vec::new(),
            sampled_at: Instant::now(),
            reached: Vec::new(),
        }
    }

    /// Call this each second.
    pub(crate) fn observe(&mut self, handle: &NodeHandle, registry: &Registry) {
        let now = Instant::now();
        let before = std::mem::replace(&mut self.syncs, handle.counts().sync_times);
        let syncs = self.syncs.count().saturating_sub(before.count());
        self.disk.observe(now - self.observed_at, syncs, self.syncs.sum().saturating_sub(before.sum()));
        self.observed_at = now;

        if now - self.sampled_at >= SAMPLE_INTERVAL {
            let led: Vec<GroupId> = handle.read_status(|status| {
                status.groups.iter().filter(|(_, it)| it.serving).map(|(group, _)| *group).collect()
            });
            let total = |group| Some((group, registry.get(group)?.state().traffic.load(Ordering::Relaxed)));
            self.traffic = self.meter.sample(led.into_iter().filter_map(total), now - self.sampled_at);
            self.sampled_at = now;
        }
    }

    /// Continues "broker 1 ".
    pub(crate) fn notice(&self) -> Option<String> {
        let text =
            "has a slow disk, whose syncs take 300 ms or more: check the disk, and the limits of its volume";
        self.disk.is_slow().then(|| text.to_owned())
    }

    /// Call this after each change of the metadata or the status.
    pub(crate) fn observe_reach(&mut self, handle: &NodeHandle, metadata: &Metadata) {
        self.reached = handle.read_status(|status| reached(status, metadata, handle.id()));
    }

    pub(crate) fn add_to(&self, alerts: Alerts) -> Alerts {
        let alerts = Alerts { has_slow_disk: self.disk.is_slow(), traffic: self.traffic.clone(), ..alerts };
        alerts.with_reached(self.reached.iter().copied())
    }
}

/// See [`Alerts::reached`].
fn reached(status: &NodeStatus, metadata: &Metadata, me: NodeId) -> Vec<NodeId> {
    let is_assigned = |group: &GroupId| metadata.partition(*group).is_some_and(|it| it.replicas.contains(me));
    if status.groups.iter().any(|(group, replica)| replica.leader.is_none() && is_assigned(group)) {
        return Vec::new();
    }

    status.live.iter().copied().filter(|node| metadata.broker(*node).is_some()).collect()
}
