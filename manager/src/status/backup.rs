//! The recovery point of the cluster, from those that its brokers report.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use flotilla_ops::input::{time, units};
use manager_metadata::alerts::{Alerts, Coverage};
use manager_metadata::clock;
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use super::is_there;
use super::view::ClusterView;

/// What the bucket contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStatus {
    /// A restore has every record that was acknowledged before this time, in milliseconds since 1970. `None` while a partition has
    /// no leader that can tell.
    pub recovery_point_ms: Option<i64>,
    /// How long ago that is.
    pub age_seconds: Option<u64>,
    /// The timeline that the brokers write: `first`, or 16 hexadecimal digits.
    #[serde(default)]
    pub timeline: String,
    /// The size of the other timelines and of the backups of other clusters in the bucket. `None` until a broker has measured it.
    #[serde(default)]
    pub other_bytes: Option<u64>,
}

impl BackupStatus {
    /// `is_led` says that every partition has a leader.
    pub(super) fn of(view: &ClusterView, alerts: &BTreeMap<NodeId, Alerts>, is_led: bool) -> Option<Self> {
        view.metadata.bucket_id()?;
        let live = view.metadata.brokers().filter(|broker| is_there(view, broker.id()));
        let reports: Vec<Option<&Alerts>> = live.map(|broker| alerts.get(&broker.id())).collect();

        // The reports are from different moments. Around an election, a partition can be in none of them.
        let coverage: Option<Coverage> = reports.iter().map(|report| (*report)?.backup_coverage).sum();
        let is_covered = coverage.is_none_or(|coverage| coverage == Coverage::of_cluster(&view.metadata));
        let point = reports.iter().map(|report| (*report)?.recovery_point_ms).min().flatten();
        let point = point.filter(|_| is_led && is_covered);

        let now = Duration::from_millis(clock::now_ms().unsigned_abs());
        let timeline = view.metadata.timeline().id;
        Some(Self {
            recovery_point_ms: point,
            age_seconds: point
                .map(|ms| now.saturating_sub(Duration::from_millis(ms.unsigned_abs())).as_secs()),
            timeline: if timeline == 0 { "first".to_owned() } else { format!("{timeline:016x}") },
            other_bytes: reports.iter().filter_map(|report| (*report)?.other_backup_bytes).max(),
        })
    }
}

impl fmt::Display for BackupStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.recovery_point_ms.zip(self.age_seconds) {
            Some((ms, age)) => write!(f, "Backed up to {} ({age} s ago)", time::show(ms - ms % 1_000))?,
            None => f.write_str("The recovery point is not known yet")?,
        }

        if !matches!(self.timeline.as_str(), "" | "first") {
            write!(f, ", in timeline {}", self.timeline)?;
        }
        match self.other_bytes.filter(|bytes| *bytes > 0) {
            Some(bytes) => {
                write!(f, ". Other backups use {}: see `flotilla backup list`", units::show_size(bytes))
            }
            None => Ok(()),
        }
    }
}
