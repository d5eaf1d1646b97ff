//! Whether a broker is fit. Everything that chooses a broker asks [`Metadata::fitness`].
//!
//! The answer is the same on every node. It does not say whether the broker is up, which only the connections tell.

use super::demotion::Demotion;
use super::metadata::Metadata;
use super::model::BrokerState;
use super::names::BrokerId;

/// What a broker is fit for. The best comes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    /// It can take any work.
    #[default]
    Fit,
    /// It keeps what it leads, but gets no further work that another broker can do.
    UnfitToReceive,
    /// It also hands its leaderships over, because it is demoted, is draining or has left the cluster.
    UnfitToLead,
    /// Its disk hangs, so its replicas are of no more use than those of a broker that is down.
    Hanging,
}

impl Fitness {
    /// Whether the broker may get a planned handover, and serve consumers as a follower. Any other broker is the last
    /// choice for a new replica.
    pub fn is_fit(self) -> bool {
        self == Self::Fit
    }

    /// Whether the broker should give what it leads to fit brokers.
    pub fn hands_over(self) -> bool {
        self >= Self::UnfitToLead
    }

    /// Whether the broker counts as down, even while it is connected.
    pub fn counts_as_away(self) -> bool {
        self == Self::Hanging
    }
}

impl Metadata {
    /// What this broker is fit for.
    pub fn fitness(&self, broker: BrokerId) -> Fitness {
        let of_state = match self.broker(broker).map(|known| known.state) {
            Some(BrokerState::InService) => Fitness::Fit,
            Some(BrokerState::Draining) | None => Fitness::UnfitToLead,
        };
        let of_demotion = match self.demotion(broker) {
            None if self.has_slow_disk(broker) => Fitness::UnfitToReceive,
            None => Fitness::Fit,
            Some(Demotion::HangingDisk) => Fitness::Hanging,
            Some(Demotion::Maintenance { .. } | Demotion::SlowDisk | Demotion::ExpiredCertificate) => {
                Fitness::UnfitToLead
            }
        };

        of_state.max(of_demotion)
    }
}
