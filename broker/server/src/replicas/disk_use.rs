//! Measures the disk and the replicas of this broker, so that the managers begin only copies that fit.

use manager_metadata::alerts::Alerts;
use manager_metadata::disks::{DiskReport, NEARLY_FULL, UnfinishedCopy};
use manager_metadata::{ManagerClient, Metadata};
use raft_core::GroupId;
use raft_net::NodeStatus;
use raft_wal::frame::FRAME_HEADER_LEN;

use super::registry::Registry;

/// The report for the managers. `None` if the system does not tell the size of the disk.
///
/// Any broker may place a new topic. So if the disk is nearly full, this also informs all brokers.
pub(crate) async fn report(client: &ManagerClient, registry: &Registry) -> Option<DiskReport> {
    let handle = client.handle();
    let metadata = client.view().current();

    // The sizes come before the free space. So a growing copy is counted twice rather than not at all.
    let mut sizes = registry.sizes();
    let copies = handle.read_status(|status| {
        for (group, bytes) in &mut sizes {
            let entries = status.groups.get(group).map_or(0, |log| log.last.since(log.start));
            *bytes += entries * FRAME_HEADER_LEN as u64;
        }

        let led = status.groups.iter().filter(|(_, group)| group.serving);
        led.filter_map(|(group, _)| unfinished_copy(&metadata, status, *group)).collect()
    });
    let report = DiskReport::new(handle.space_left().await?, sizes, copies);

    if report.usage.exceeds(NEARLY_FULL) {
        let disk = Some(DiskReport { usage: report.usage, ..DiskReport::default() });
        let brokers = metadata.brokers().map(|broker| broker.id()).collect();
        handle.report_to(brokers, Alerts { disk, ..Alerts::default() }.encode()).await;
    }
    Some(report.with_incoming(handle.incoming_snapshots().await))
}

/// The move of a partition, if the managers began it. A user's reassignment is for the user to cancel.
fn unfinished_copy(metadata: &Metadata, status: &NodeStatus, group: GroupId) -> Option<UnfinishedCopy> {
    let learners = status.memberships.get(&group)?.learners();
    learners.iter().find_map(|learner| {
        let from = learner.replaces?.node;
        let to = learner.replica.node;
        (from != to && metadata.reassignment(group).is_none()).then_some(UnfinishedCopy { group, from, to })
    })
}
