//! What happens to the brokers of a cluster whose managers move partitions, one thing after the other.

use raft_core::GroupId;

use super::{Fault, GroupPlan, MS, Micros, Plan, SECOND};
use crate::full::app::App;
use crate::rng::{Rng, Stream};

/// The hosts of the managers, from 0. The others are brokers.
pub(crate) const MANAGERS: usize = 3;
/// One more than a partition has replicas.
const BROKERS: usize = 4;

/// The number chooses the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerEvent {
    /// A broker dies, and returns after `down`. Others may have its partitions by then.
    Away { broker: u64, down: Micros },
    /// A broker dies for good.
    Lost { broker: u64 },
    /// A broker loses its disk and returns after `down` with an empty one. An operator may register that disk.
    Wiped { broker: u64, down: Micros, is_registered: bool },
    /// An operator drains a broker, and decommissions it as soon as it is not needed.
    Drained { broker: u64 },
}

fn draw(rng: &mut Rng) -> BrokerEvent {
    let (broker, down) = (rng.any(), rng.between(100, 5_000) * MS);
    match rng.below(5) {
        0 | 1 => BrokerEvent::Away { broker, down },
        2 => BrokerEvent::Lost { broker },
        3 => BrokerEvent::Wiped { broker, down: down / 5, is_registered: rng.chance(500) },
        _ => BrokerEvent::Drained { broker },
    }
}

impl Plan {
    /// The same plan for a cluster of managers and brokers, in which the managers decide where partitions are.
    pub(crate) fn with_managers(mut self, seed: u64) -> Self {
        let rng = &mut Rng::new(seed, Stream::Moves);
        self.nodes = MANAGERS + BROKERS;
        self.membership_requests.clear();
        self.broker_events = (0..rng.between(1, 3)).map(|_| draw(rng)).collect();
        if self.groups.len() == 1 {
            let app = App::ALL[rng.below(App::ALL.len() as u64) as usize];
            self.groups.push(GroupPlan { group: GroupId::new(1, 1), app, members: Vec::new() });
        }
        for plan in &mut self.groups {
            let first = rng.below(BROKERS as u64) as usize;
            plan.members = match plan.group {
                GroupId::ROOT => (0..MANAGERS).collect(),
                _ => (first..first + 3).map(|at| MANAGERS + at % BROKERS).collect(),
            };
        }
        // As with membership requests: a disk may be replaced.
        self.actions.retain(|action| !matches!(action.fault, Fault::Lose { .. } | Fault::Rot { .. }));
        self.network.stragglers = 0;
        // Moves take their time.
        self.faults_until += 8 * SECOND;
        self.actions.iter_mut().for_each(|action| action.at *= 2);
        self
    }
}
