//! What the status says about disks that fill up or are slow, and about damage in a partition's only replica.

use std::collections::{BTreeMap, BTreeSet};

use flotilla_ops::input::units::show_size;
use manager_metadata::alerts::Alerts;
use manager_metadata::disks::{COPY_LIMIT, Disks, NEARLY_FULL};
use manager_metadata::{BrokerId, BrokerState, Demotion, Metadata, Topic};

use super::ReplicaHealth;
use super::problem::{Problem, ProblemKind};
use super::problems::either;
use super::view::ClusterView;

/// A sync of this many milliseconds holds up its broker's appends.
const STALLING_SYNC_MS: u64 = 500;

/// The disks that are nearly full, or will be after a user's reassignments, and harmless damage.
pub(super) fn notices(view: &ClusterView, alerts: &BTreeMap<BrokerId, Alerts>) -> Vec<String> {
    let damage = alerts.iter().flat_map(|(broker, alerts)| damaged_records(view, *broker, alerts).1);
    let mut notices: Vec<String> = damage.collect();

    let Some(reassignment) = &view.reassignment else { return notices };
    notices.extend(oversized_reassignments(&view.metadata, &reassignment.disks));
    for (broker, report) in reassignment.disks.reports() {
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

/// The connected brokers whose disks are slow or hang.
pub(super) fn slow_disks(view: &ClusterView, alerts: &BTreeMap<BrokerId, Alerts>) -> BTreeSet<BrokerId> {
    let is_slow = |broker: &BrokerId| {
        alerts.get(broker).is_some_and(|alerts| alerts.has_slow_disk || alerts.has_hanging_disk)
            || view.metadata.has_slow_disk(*broker)
            || matches!(view.metadata.demotion(*broker), Some(Demotion::SlowDisk | Demotion::HangingDisk))
    };
    view.live.iter().copied().filter(is_slow).collect()
}

/// The [`slow_disks`], and those whose syncs stall now. Such a disk costs leaders seconds before it counts as slow.
pub(super) fn stalling_disks(view: &ClusterView, alerts: &BTreeMap<BrokerId, Alerts>) -> BTreeSet<BrokerId> {
    let stalls = |broker: &BrokerId| alerts.get(broker).and_then(|it| it.sync_ms) >= Some(STALLING_SYNC_MS);

    view.live.iter().copied().filter(stalls).chain(slow_disks(view, alerts)).collect()
}

/// Explains why brokers may not stop, if only slow disks are the reason.
pub(super) fn slow_commits(
    partitions: &[(&Topic, u32, ReplicaHealth<'_>)],
    full: &BTreeSet<BrokerId>,
    slow: &BTreeSet<BrokerId>,
) -> Option<String> {
    if slow.is_empty() {
        return None;
    }

    let needed = |slow: &BTreeSet<BrokerId>| -> BTreeSet<BrokerId> {
        partitions.iter().flat_map(|(_, _, health)| health.needed(full, slow)).collect()
    };
    let for_speed = &needed(slow) - &needed(&BTreeSet::new());

    (!for_speed.is_empty()).then(|| {
        format!(
            "do not stop broker {} now, because writes would then wait for the slow disk of broker {}",
            either(&for_speed),
            either(slow)
        )
    })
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

/// One finding for each damaged partition of a broker. Damage that neither costs a record nor holds up a drain is only a notice.
pub(super) fn damaged_records(
    view: &ClusterView,
    broker: BrokerId,
    alerts: &Alerts,
) -> (Vec<Problem>, Vec<String>) {
    let metadata = &*view.metadata;
    let is_draining = metadata.broker(broker).is_some_and(|it| it.state == BrokerState::Draining);
    let mut problems = Vec::new();
    let mut notices = Vec::new();

    for damaged in alerts.damaged.chunk_by(|one, next| one.group == next.group) {
        let Some((topic, partition)) = metadata.partition_of(damaged[0].group) else { continue };
        let ranges = damaged.iter().filter_map(|it| it.offsets);
        let ranges: Vec<_> = ranges.map(|(first, last)| format!("offsets {first} to {last}")).collect();
        let effect = match ranges.is_empty() {
            true => "No other broker can copy the partition meanwhile. To repair the log".to_owned(),
            false => format!(
                "Reads of {} fail, while writes and other reads continue. To accept the loss of these records",
                ranges.join(", ")
            ),
        };

        let text = format!(
            "the only replica of {}/{partition} is damaged on broker {broker}. {effect}, stop the broker and run: \
             flotilla log recover DATA_DIR",
            view.reader.topic_name(topic.name.as_str())
        );
        if ranges.is_empty() && !is_draining {
            notices.push(text);
        } else {
            problems.push(ProblemKind::DamagedRecords.of_broker(broker, text));
        }
    }
    (problems, notices)
}
