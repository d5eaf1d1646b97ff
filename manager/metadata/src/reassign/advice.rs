//! Why partitions cannot move, and what an operator can do about it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Serialize, Serializer};

use super::plan::Plan;
use crate::disks::COPY_LIMIT;
use crate::state::{BrokerId, count_partitions};

/// Some partitions of one broker cannot move. In JSON, it is its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The broker that should lose its replicas.
    pub broker: BrokerId,
    /// How many partitions cannot move.
    pub partitions: usize,
    /// The reason.
    pub obstacle: Obstacle,
}

/// What keeps partitions from moving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The broker is lost, and each other broker has a replica already.
    NoBrokerToReplace,
    /// The broker is draining, and each other broker has a replica already.
    NoBrokerToDrainTo,
    /// The replicas do not fit on the other brokers' disks.
    NoSpace {
        /// The free space that those disks lack.
        missing_bytes: u64,
    },
    /// Too few replicas are live.
    TooFewLive,
    /// The copies to this broker do not grow.
    StuckCopy,
}

impl Plan {
    /// What an operator has to do, so that all partitions can move. `away` lists the brokers that are not connected.
    pub fn advice(&self, away: &BTreeMap<BrokerId, Duration>) -> Vec<Advice> {
        let mut advice = Vec::new();
        for (&broker, &partitions) in &self.homeless {
            let is_lost = away.contains_key(&broker);
            let obstacle = if is_lost { Obstacle::NoBrokerToReplace } else { Obstacle::NoBrokerToDrainTo };
            advice.push(Advice { broker, partitions, obstacle });
        }
        for (&broker, &(partitions, missing_bytes)) in &self.too_large {
            advice.push(Advice { broker, partitions, obstacle: Obstacle::NoSpace { missing_bytes } });
        }
        for (counts, obstacle) in [(&self.stopped, Obstacle::TooFewLive), (&self.stuck, Obstacle::StuckCopy)]
        {
            advice.extend(counts.iter().map(|(&broker, &partitions)| Advice {
                broker,
                partitions,
                obstacle,
            }));
        }
        advice
    }
}

impl Advice {
    /// The text of [`Obstacle::NoBrokerToReplace`] after "broker 3 is unavailable".
    pub fn without_replacement(&self) -> String {
        let Self { broker, partitions, .. } = self;
        format!(
            ", and no other broker can take {partitions} of its partitions: start a broker with a new id, or restart \
             broker {broker}. If its disk is lost, start the broker with an empty disk, and run: flotilla cluster \
             replace {broker}"
        )
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { broker, partitions: count, obstacle } = *self;
        let partitions = count_partitions(count as u64);

        match obstacle {
            Obstacle::NoBrokerToReplace => {
                write!(f, "broker {broker} is unavailable{}", self.without_replacement())
            }
            Obstacle::NoBrokerToDrainTo => write!(
                f,
                "broker {broker} is draining, and no other broker can take {count} of its partitions: start a broker \
                 with a new id"
            ),
            Obstacle::NoSpace { missing_bytes } => write!(
                f,
                "{partitions} of broker {broker} cannot move, because the other brokers' disks would be more than \
                 {COPY_LIMIT} % full: {missing_bytes} bytes are missing ({} MiB). Start a broker with a new id, \
                 enlarge the disks, or shorten the retention of large topics",
                missing_bytes.div_ceil(1 << 20)
            ),
            Obstacle::TooFewLive => write!(
                f,
                "{partitions} of broker {broker} cannot move, because too few replicas are live: restart the brokers \
                 that are down"
            ),
            Obstacle::StuckCopy => write!(
                f,
                "copying {partitions} to broker {broker} is stuck: free up space on the broker's disk, or check its log"
            ),
        }
    }
}

impl Serialize for Advice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
