//! Why a partition has another leader, if the change was planned.

use std::fmt;

use manager_metadata::reassign::balance::Imbalance;
use manager_metadata::{BrokerId, BrokerState, Metadata};
use raft_core::GroupId;

use crate::status::reorders::{Reorders, evened_out};

/// The cause of a planned change of leaders.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Drain(BrokerId),
    /// The text continues "is demoted ".
    Demotion(BrokerId, String),
    Move,
    /// The text continues "to even out ".
    Balancing(&'static str),
    Return,
}

impl Cause {
    /// Why the live broker `from` has handed a partition to `to`. `None` if no plan explains the change.
    pub(super) fn of(
        metadata: &Metadata,
        reorders: &Reorders,
        group: GroupId,
        (from, to): (BrokerId, BrokerId),
    ) -> Option<Self> {
        let replicas = &metadata.partition(group)?.replicas;
        let demotion = metadata.demotion(from).filter(|_| metadata.fitness(from).hands_over());

        if metadata.broker(from)?.state == BrokerState::Draining {
            Some(Self::Drain(from))
        } else if let Some(demotion) = demotion {
            Some(Self::Demotion(from, demotion.to_string()))
        } else if !replicas.contains(from) {
            Some(Self::Move)
        } else if to == replicas.preferred_leader() && metadata.fitness(to).is_fit() {
            // A leader with a slow disk has more likely lost an election than returned the partition.
            let returned = metadata.fitness(from).is_fit().then_some(Self::Return);
            reorders.cause(group).map(Self::balancing).or(returned)
        } else {
            None
        }
    }

    /// Whether only a healthy leader hands over for this cause.
    pub(super) fn is_optional(&self) -> bool {
        matches!(self, Self::Balancing(_) | Self::Return)
    }

    fn balancing(cause: Imbalance) -> Self {
        Self::Balancing(evened_out(cause))
    }
}

/// A clause that can stand alone.
impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drain(broker) => write!(f, "broker {broker} is draining"),
            Self::Demotion(broker, why) => write!(f, "broker {broker} is demoted {why}"),
            Self::Move => f.write_str("the previous leader's replica moves to another broker"),
            Self::Balancing(what) => write!(f, "the managers even out {what}"),
            Self::Return => f.write_str("the leadership returns to the preferred leader"),
        }
    }
}
