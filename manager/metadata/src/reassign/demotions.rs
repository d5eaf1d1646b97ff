//! Decides when a sick broker is demoted, and when a demotion ends. No I/O, no clock.
//!
//! A broker decides by itself when it is sick and when it is well again, slowly enough that its leaderships do not
//! flap.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::alerts::Alerts;
use crate::state::{BrokerId, Demotion, FeatureLevel, Metadata};

/// A sync is slow from this time on. A node stops sending appends after 500 ms.
const SLOW_SYNC: Duration = Duration::from_millis(300);
/// A disk is slow once its slow syncs have taken this long. Each interval with fast syncs is deducted.
const SLOW_AFTER: Duration = Duration::from_secs(8);
/// A slow disk is well again after this time without a slow sync, and after so many fast syncs.
const WELL_AFTER: Duration = Duration::from_secs(60);
const WELL_AFTER_SYNCS: u64 = 10;

/// The brokers whose demotions should change, each with its new demotion. `alerts` are the reports of the live brokers.
pub fn due(
    metadata: &Metadata,
    alerts: &BTreeMap<BrokerId, Alerts>,
    now_ms: i64,
) -> Vec<(BrokerId, Option<Demotion>)> {
    if metadata.level() < FeatureLevel::MOVES {
        return Vec::new();
    }

    // If half of the disks are slow, the cause is the load or shared storage, and the other brokers would only get
    // slower.
    let slow = alerts.values().filter(|alerts| alerts.has_slow_disk).count();
    let are_few_slow = 2 * slow < metadata.brokers().len();

    let wanted = |broker: BrokerId| match (metadata.demotion(broker), alerts.get(&broker)) {
        (Some(own @ Demotion::Maintenance { until_ms }), _) if now_ms < until_ms => Some(own),
        (_, Some(alerts)) if alerts.has_expired_certificate => Some(Demotion::ExpiredCertificate),
        (present, Some(alerts)) if alerts.has_slow_disk && (are_few_slow || present.is_some()) => {
            Some(Demotion::SlowDisk)
        }
        (Some(Demotion::Maintenance { .. }), _) | (_, Some(_)) => None,
        (present, None) => present,
    };

    let brokers = metadata.brokers().map(|broker| (broker.id(), wanted(broker.id())));
    brokers.filter(|(broker, wanted)| *wanted != metadata.demotion(*broker)).collect()
}

/// Whether a broker's own disk is slow.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskHealth {
    is_slow: bool,
    slow_time: Duration,
    /// The time and the syncs since the last slow sync.
    well_time: Duration,
    well_syncs: u64,
}

impl DiskHealth {
    /// Takes the syncs that have ended in an interval, and the time that they took together.
    pub fn observe(&mut self, interval: Duration, syncs: u64, time: Duration) {
        if syncs > 0 && time.as_micros() / u128::from(syncs) >= SLOW_SYNC.as_micros() {
            // One stall is no slow disk, however long it lasts.
            self.slow_time = SLOW_AFTER.min(self.slow_time + time.min(SLOW_AFTER / 4));
            self.is_slow |= self.slow_time == SLOW_AFTER;
            self.well_time = Duration::ZERO;
            self.well_syncs = 0;
            return;
        }

        if syncs > 0 {
            self.slow_time = self.slow_time.saturating_sub(interval);
        }
        self.well_time = self.well_time.saturating_add(interval);
        self.well_syncs = self.well_syncs.saturating_add(syncs);
        if self.well_time >= WELL_AFTER && self.well_syncs >= WELL_AFTER_SYNCS {
            *self = Self::default();
        }
    }

    /// See [`Alerts::has_slow_disk`].
    pub fn is_slow(&self) -> bool {
        self.is_slow
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;
    use crate::state::Command;
    use crate::testing::newest_cluster;

    const ONE: BrokerId = NodeId::new(1);
    const SECOND: Duration = Duration::from_secs(1);

    fn due_with(present: Option<Demotion>, reports: &[(u64, bool)]) -> Vec<(BrokerId, Option<Demotion>)> {
        let metadata = newest_cluster(3, &[Command::Demote { broker: ONE, before: None, after: present }]);
        let report = |&(id, has_slow_disk)| (NodeId::new(id), Alerts { has_slow_disk, ..Alerts::default() });
        due(&metadata, &reports.iter().map(report).collect(), 1_000)
    }

    #[test]
    fn a_broker_is_demoted_until_it_reports_that_it_is_well() {
        let slow = Some(Demotion::SlowDisk);
        assert_eq!(due_with(None, &[(1, true), (2, false)]), [(ONE, slow)]);
        assert_eq!(due_with(slow, &[]), [], "a slow broker's report may be late");
        assert_eq!(due_with(slow, &[(1, false)]), [(ONE, None)]);
    }

    #[test]
    fn no_further_broker_is_demoted_if_most_disks_are_slow() {
        assert_eq!(due_with(None, &[(1, true), (2, true)]), []);
        assert_eq!(due_with(Some(Demotion::SlowDisk), &[(1, true), (2, true)]), []);
    }

    #[test]
    fn maintenance_ends_at_its_time_even_if_the_broker_is_down() {
        let until = |until_ms| Some(Demotion::Maintenance { until_ms });
        assert_eq!(due_with(until(1_001), &[(1, true)]), []);
        assert_eq!(due_with(until(1_000), &[]), [(ONE, None)]);
    }

    /// The seconds in which the disk counts as slow, if `syncs` gives the number and the total milliseconds for each
    /// second.
    fn slow_seconds(syncs: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut health = DiskHealth::default();
        let is_slow = |second: &u64| {
            let (count, millis) = syncs(*second);
            health.observe(SECOND, count, Duration::from_millis(millis));
            health.is_slow()
        };
        (1..300).filter(is_slow).collect()
    }

    #[test]
    fn a_disk_is_slow_from_8_seconds_of_slow_syncs_until_a_minute_after_the_last() {
        let slow = slow_seconds(|second| if second <= 20 { (2, 1_000) } else { (50, 100) });
        assert_eq!(slow, Vec::from_iter(8..80));
    }

    #[test]
    fn a_quiet_disk_does_not_prove_that_it_is_well() {
        let slow = slow_seconds(|second| if second <= 20 { (1, 1_000) } else { (0, 0) });
        assert_eq!(slow, Vec::from_iter(8..300));
    }

    #[test]
    fn occasional_stalls_are_no_slow_disk() {
        assert_eq!(slow_seconds(|second| if second % 18 == 0 { (1, 30_000) } else { (50, 100) }), [0; 0]);
    }
}
