//! The recovery point of the cluster, from those that its brokers report.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use flotilla_ops::input::time;
use manager_metadata::alerts::Alerts;
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use super::view::ClusterView;

/// What the bucket has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStatus {
    /// A restore has every record that was acknowledged before this time, in milliseconds since 1970. `None` while a partition has
    /// no leader that can tell.
    pub recovery_point_ms: Option<i64>,
    /// How long ago that is.
    pub age_seconds: Option<u64>,
}

impl BackupStatus {
    /// `is_led` says that every partition has a leader.
    pub(super) fn of(view: &ClusterView, alerts: &BTreeMap<NodeId, Alerts>, is_led: bool) -> Option<Self> {
        view.metadata.bucket_id()?;
        let live = view.metadata.brokers().filter(|broker| view.live.contains(&broker.id()));
        let point =
            live.map(|broker| alerts.get(&broker.id())?.recovery_point_ms).min().flatten().filter(|_| is_led);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let age = point.map(|ms| now.saturating_sub(Duration::from_millis(ms.unsigned_abs())).as_secs());
        Some(Self { recovery_point_ms: point, age_seconds: age })
    }
}

impl fmt::Display for BackupStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.recovery_point_ms.zip(self.age_seconds) {
            Some((ms, age)) => write!(f, "Backed up to {} ({age} s ago)", time::show(ms - ms % 1_000)),
            None => f.write_str("The recovery point is not known yet"),
        }
    }
}
