//! What the status, the dry run and the drain say about moves, new preferred leaders and demotions.

use flotilla_ops::input::units::{show_estimate, show_size};
use flotilla_ops::table::count;
use manager_metadata::clock::now_ms;
use manager_metadata::reassign::balance::Imbalance;
use manager_metadata::reassign::progress::MoveProgress;
use manager_metadata::{BrokerId, Demotion};
use raft_net::log_machine::CopyRate;

use super::pins;
use super::reorders::evened_out;
use super::view::ClusterView;

/// What the status and a waiting drain say while `replica.copy.rate` is 0.
pub(crate) const PAUSED: &str = "all copies are paused, because replica.copy.rate is 0, so no lost replica is \
    replaced and no drain ends. To continue: flotilla cluster config reset replica.copy.rate";

pub(super) fn notices(view: &ClusterView) -> impl Iterator<Item = String> {
    let demotions = view.metadata.demotions().map(|(broker, demotion)| demoted(broker, demotion, now_ms()));
    let pause = is_paused(view).then(|| PAUSED.to_owned());
    let reorders = [Imbalance::Counts, Imbalance::Traffic].map(|cause| reordered(view, cause));

    demotions
        .chain(pause)
        .chain(moving(view))
        .chain(reorders.into_iter().flatten())
        .chain(pins::notices(view))
}

pub(super) fn is_paused(view: &ClusterView) -> bool {
    view.metadata.cluster_configs().copy_rate() == CopyRate::Fixed(0)
}

/// `None` only if no partition moves. The metadata records a move before this manager has measured it, for example
/// after a restart and while the managers have no leader.
pub(super) fn progress(view: &ClusterView) -> Option<MoveProgress> {
    measured(view).or_else(|| {
        let partitions = view.metadata.in_transition().count();
        let unmeasured =
            MoveProgress { partitions, is_estimate: true, is_paused: is_paused(view), ..Default::default() };
        (partitions > 0).then_some(unmeasured)
    })
}

fn measured(view: &ClusterView) -> Option<MoveProgress> {
    view.reassignment.as_ref()?.progress
}

/// The progress of the moves, if there are any.
fn moving(view: &ClusterView) -> Option<String> {
    let progress = progress(view)?;
    let verb = if progress.partitions == 1 { "is" } else { "are" };

    Some(format!("{} {verb} moving: {}", count(progress.partitions, "partition"), remaining(&progress)))
}

/// The partitions that have just got another preferred leader for this cause, if there are any.
fn reordered(view: &ClusterView, cause: Imbalance) -> Option<String> {
    let decisions = view.reassignment.as_ref()?.reorders.recent().filter(|it| it.cause == cause);
    let mut partitions = decisions.filter_map(|it| view.metadata.partition_of(it.group));
    let (topic, id) = partitions.next()?;
    let others = match partitions.count() {
        0 => String::new(),
        others => format!(" and {}", count(others, "other partition")),
    };

    Some(format!(
        "the managers have chosen another preferred leader for {}/{id}{others}, to even out {}",
        view.reader.topic_name(topic.name.as_str()),
        evened_out(cause)
    ))
}

/// For example `1.2 GB left at 30.0 MB/s, about 40 s`.
pub(crate) fn remaining(progress: &MoveProgress) -> String {
    let bytes = match (progress.is_estimate, progress.remaining_bytes) {
        (true, 0) => "size not measured yet".to_owned(),
        (true, bytes) => format!("at most {} left", show_size(bytes)),
        (false, bytes) => format!("{} left", show_size(bytes)),
    };

    match progress.remaining_seconds {
        _ if progress.is_paused => format!("{bytes}, paused"),
        Some(seconds) => {
            format!("{bytes} at {}/s, about {}", show_size(progress.bytes_per_second), show_estimate(seconds))
        }
        None => bytes,
    }
}

fn demoted(broker: BrokerId, demotion: Demotion, now_ms: i64) -> String {
    let remedy = match demotion {
        Demotion::Maintenance { until_ms } => format!(
            ", and is not replaced during the next {}. To end the demotion: flotilla cluster demote {broker} --undo",
            show_estimate(until_ms.saturating_sub(now_ms).max(0).unsigned_abs() / 1_000)
        ),
        Demotion::SlowDisk => {
            ". The demotion ends after a minute of fast syncs, or later if it has recurred".to_owned()
        }
        Demotion::HangingDisk => ". Until the disk responds, the broker counts as down".to_owned(),
        Demotion::ExpiredCertificate => ". The demotion ends when you renew the certificate".to_owned(),
    };
    format!(
        "broker {broker} is demoted {demotion}, so it leads only what no fit broker can take over{remedy}"
    )
}
