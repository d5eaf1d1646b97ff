//! What the status, the dry run and the drain say about moves, pins and demotions.

use flotilla_ops::input::units::show_size;
use flotilla_ops::table::count;
use manager_metadata::reassign::progress::MoveProgress;
use manager_metadata::{BrokerId, Demotion};

use super::notices::names;
use super::view::ClusterView;
use crate::events::now_ms;

/// How many pinned topics a text names.
const MAX_PINNED: usize = 20;

pub(super) fn notices(view: &ClusterView) -> impl Iterator<Item = String> {
    let demotions = view.metadata.demotions().map(|(broker, demotion)| demoted(broker, demotion, now_ms()));
    demotions.chain(moving(view)).chain(pins(view))
}

pub(super) fn progress(view: &ClusterView) -> Option<MoveProgress> {
    view.reassignment.as_ref()?.progress
}

/// The progress of the moves, if there are any.
fn moving(view: &ClusterView) -> Option<String> {
    let progress = progress(view)?;
    let verb = if progress.partitions == 1 { "is" } else { "are" };
    let remedy = if progress.is_paused {
        ". To continue: flotilla cluster config reset replica.copy.rate"
    } else {
        ""
    };
    Some(format!(
        "{} {verb} moving: {}{remedy}",
        count(progress.partitions, "partition"),
        remaining(&progress)
    ))
}

/// For example `1.2 GB left at 30.0 MB/s, about 40 s`.
pub(crate) fn remaining(progress: &MoveProgress) -> String {
    let limit = if progress.is_estimate { "at most " } else { "" };
    let bytes = format!("{limit}{} left", show_size(progress.remaining_bytes));

    match progress.remaining_seconds {
        _ if progress.is_paused => format!("{bytes}, paused"),
        Some(seconds) => {
            format!("{bytes} at {}/s, about {}", show_size(progress.bytes_per_second), roughly(seconds))
        }
        None => bytes,
    }
}

/// The topics whose pins prevent a move, if there are any.
fn pins(view: &ClusterView) -> Option<String> {
    let pinned = view.reassignment.iter().flat_map(|reassignment| &reassignment.pinned);
    let topics = pinned.filter_map(|name| view.metadata.topic(name.as_str())).map(|topic| &**topic);

    Some(format!(
        "these topics are not balanced, because their partitions are pinned to brokers: {}. To let the managers move \
         them: flotilla topic alter NAME --unpin",
        names(topics, MAX_PINNED)?
    ))
}

fn demoted(broker: BrokerId, demotion: Demotion, now_ms: i64) -> String {
    let remedy = match demotion {
        Demotion::Maintenance { until_ms } => format!(
            ", and is not replaced during the next {}. To end the demotion: flotilla cluster demote {broker} --undo",
            roughly(until_ms.saturating_sub(now_ms).max(0).unsigned_abs() / 1_000)
        ),
        Demotion::SlowDisk => ". The demotion ends after a minute of fast syncs".to_owned(),
        Demotion::ExpiredCertificate => ". The demotion ends when you renew the certificate".to_owned(),
    };
    format!("broker {broker} is demoted {demotion}, so it leads only what no other broker can lead{remedy}")
}

fn roughly(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", (seconds + 30) / 60),
        _ => format!("{:.1} h", seconds as f64 / 3_600.0),
    }
}
