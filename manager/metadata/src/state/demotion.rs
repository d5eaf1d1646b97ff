//! Demoted brokers, which keep their replicas but lead only the partitions that no other broker can lead.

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
    /// The broker reports slow syncs.
    SlowDisk,
    /// The broker reports that its certificate has expired, so it accepts no new client.
    ExpiredCertificate,
}

/// Continues "is demoted ".
impl fmt::Display for Demotion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Maintenance { .. } => "for maintenance",
            Self::SlowDisk => "because its disk is slow",
            Self::ExpiredCertificate => "because its certificate has expired",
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
