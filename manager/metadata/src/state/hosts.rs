//! Which brokers run on the same machine. No I/O.

use std::collections::BTreeMap;

use super::{Broker, BrokerId};

/// A machine with several brokers, within one [`Hosts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostNumber(pub(crate) usize);

/// The machines that run several brokers. Brokers share a machine if their addresses for other nodes have the same host.
///
/// If all brokers run on one machine, as in a development cluster, no placement is better than another. Then no host is listed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hosts(BTreeMap<BrokerId, HostNumber>);

impl Hosts {
    /// Numbers the hosts that these brokers share.
    pub fn new<'a>(brokers: impl Iterator<Item = &'a Broker>) -> Self {
        let mut by_name: BTreeMap<String, Vec<BrokerId>> = BTreeMap::new();
        for broker in brokers {
            by_name.entry(broker.peer.host().to_ascii_lowercase()).or_default().push(broker.id());
        }
        if by_name.len() < 2 {
            return Self::default();
        }

        let mut hosts = BTreeMap::new();
        for (number, brokers) in by_name.values().filter(|brokers| brokers.len() > 1).enumerate() {
            hosts.extend(brokers.iter().map(|broker| (*broker, HostNumber(number))));
        }
        Self(hosts)
    }

    /// Whether placement can ignore the hosts.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The host of a broker, if it is listed.
    pub fn of(&self, broker: BrokerId) -> Option<HostNumber> {
        self.0.get(&broker).copied()
    }

    /// How many of `others` run on the host of `broker`.
    pub fn count(&self, broker: BrokerId, others: impl Iterator<Item = BrokerId>) -> usize {
        self.of(broker).map_or(0, |host| others.filter(|other| self.of(*other) == Some(host)).count())
    }
}
