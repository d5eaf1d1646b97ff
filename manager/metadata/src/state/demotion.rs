//! Demoted brokers, which keep their replicas but lead only the partitions that no other broker can lead, and
//! brokers with slow disks, which keep what they lead.

use std::fmt;
use std::sync::Arc;

use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::metadata::Metadata;
use super::names::BrokerId;
use super::refused::BrokerRefused;

/// Why a broker is demoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demotion {
    /// An operator has asked for it. Until the demotion ends, the broker is not replaced even if it is down.
    Maintenance {
        /// When the demotion ends, in milliseconds since 1970.
        until_ms: i64,
    },
    /// The broker's syncs are so slow that they delay its commits.
    SlowDisk,
    /// The broker reports that its certificate has expired, so it accepts no new client.
    ExpiredCertificate,
    /// The broker reports a sync that does not end. From level 14 on.
    HangingDisk,
}

/// Continues "is demoted ".
impl fmt::Display for Demotion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Maintenance { .. } => "for maintenance",
            Self::SlowDisk => "because its disk is slow",
            Self::ExpiredCertificate => "because its certificate has expired",
            Self::HangingDisk => "because its disk hangs",
        })
    }
}

impl Metadata {
    /// Why this broker is demoted, if it is.
    pub fn demotion(&self, broker: BrokerId) -> Option<Demotion> {
        self.demotions.get(&broker).copied()
    }

    /// The demoted brokers, sorted by id.
    pub fn demotions(&self) -> impl Iterator<Item = (BrokerId, Demotion)> {
        self.demotions.iter().map(|(broker, demotion)| (*broker, *demotion))
    }

    /// Whether the managers have marked this broker's disk as slow. The broker may be demoted or not.
    pub fn has_slow_disk(&self, broker: BrokerId) -> bool {
        self.slow_disks.contains(&broker)
    }

    /// The brokers whose disks are marked as slow, sorted by id.
    pub fn slow_disks(&self) -> impl Iterator<Item = BrokerId> {
        self.slow_disks.iter().copied()
    }

    pub(super) fn mark_slow_disk(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
        is_slow: bool,
    ) -> Result<(), BrokerRefused> {
        self.broker(broker).ok_or(BrokerRefused::Unknown { broker })?;
        if self.has_slow_disk(broker) == is_slow {
            return Ok(());
        }

        let slow_disks = Arc::make_mut(&mut self.slow_disks);
        slow_disks.remove(&broker);
        slow_disks.extend(is_slow.then_some(broker));
        self.changed_at = at;
        Ok(())
    }

    /// Changes nothing unless the present demotion is `before`, so that the managers never undo an operator's command.
    pub(super) fn demote(
        &mut self,
        at: LogIndex,
        broker: BrokerId,
        before: Option<Demotion>,
        after: Option<Demotion>,
    ) -> Result<(), BrokerRefused> {
        self.broker(broker).ok_or(BrokerRefused::Unknown { broker })?;
        if self.demotion(broker) == after {
            return Ok(());
        }
        if self.demotion(broker) != before {
            return Err(BrokerRefused::OtherDemotion { broker });
        }

        let demotions = Arc::make_mut(&mut self.demotions);
        demotions.remove(&broker);
        demotions.extend(after.map(|demotion| (broker, demotion)));
        self.changed_at = at;
        Ok(())
    }
}
