//! What the status says about disks that fill up, and about damage in a partition's only replica.

use std::collections::{BTreeMap, BTreeSet};

use flotilla_ops::input::units::show_size;
use manager_metadata::alerts::{Alerts, DamagedRecords};
use manager_metadata::disks::{COPY_LIMIT, Disks, NEARLY_FULL};
use manager_metadata::{BrokerId, Metadata};

use super::problem::{Problem, ProblemKind};
use super::view::ClusterView;

/// The disks that are nearly full, or will be after a user's reassignments.
pub(super) fn notices(view: &ClusterView) -> Vec<String> {
    let Some(restore) = &view.restore else { return Vec::new() };
    let mut notices = oversized_reassignments(&view.metadata, &restore.disks);

    for (broker, report) in restore.disks.reports() {
        // A disk that rejects writes is a problem instead.
        if report.usage.exceeds(NEARLY_FULL) && !view.full.contains(broker) {
            notices.push(format!(
                "the disk of broker {broker} is {} % full, with {} free, and the broker rejects writes once the disk \
                 is full: shorten the retention of large topics, enlarge the disk, or add a broker",
                report.usage.percent(),
                show_size(report.usage.free_bytes)
            ));
        }
    }
    notices
}

fn oversized_reassignments(metadata: &Metadata, disks: &Disks) -> Vec<String> {
    let reassignments = metadata.reassigning().filter_map(|group| metadata.reassignment(group));
    let targets: BTreeSet<BrokerId> = reassignments.flat_map(|reassignment| reassignment.adding).collect();
    if targets.is_empty() {
        return Vec::new();
    }

    let incoming = disks.incoming(metadata, &BTreeMap::new());
    let warn = |broker| {
        let missing = incoming.get(&broker)? - disks.reports().get(&broker)?.usage.spare(COPY_LIMIT);
        (missing > 0).then(|| {
            format!(
                "a reassignment does not fit on broker {broker}, whose disk would be more than {COPY_LIMIT} % full: \
                 {missing} bytes are missing. Enlarge the disk, or cancel the reassignment"
            )
        })
    };
    targets.into_iter().filter_map(warn).collect()
}

/// One problem for each damaged partition of a broker.
pub(super) fn damaged_records(metadata: &Metadata, broker: BrokerId, alerts: &Alerts) -> Vec<Problem> {
    let describe = |damaged: &[DamagedRecords]| {
        let (topic, partition) = metadata.partition_of(damaged.first()?.group)?;
        let ranges = damaged.iter().filter_map(|it| it.offsets);
        let ranges: Vec<_> = ranges.map(|(first, last)| format!("offsets {first} to {last}")).collect();
        let effect = match ranges.is_empty() {
            true => "The partition still accepts writes. To repair the log".to_owned(),
            false => format!(
                "Reads of {} fail, while writes and other reads continue. To accept the loss of these records",
                ranges.join(", ")
            ),
        };

        let text = format!(
            "the only replica of {}/{partition} is damaged on broker {broker}. {effect}, stop the broker and run: \
             flotilla log recover DATA_DIR",
            topic.name
        );
        Some(ProblemKind::DamagedRecords.of_broker(broker, text))
    };
    alerts.damaged.chunk_by(|one, next| one.group == next.group).filter_map(describe).collect()
}
