//! Which brokers fail together. No I/O.

use std::collections::BTreeMap;

use super::{Broker, BrokerId, Rack};

/// A rack, within one [`Racks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RackNumber(pub(crate) usize);

/// The racks of brokers. A broker that names none shares its rack with no other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Racks(BTreeMap<BrokerId, RackNumber>);

impl Racks {
    /// Numbers the racks of these brokers.
    pub fn new<'a>(brokers: impl Iterator<Item = &'a Broker>) -> Self {
        let mut numbers: BTreeMap<&Rack, RackNumber> = BTreeMap::new();
        let in_racks = brokers.filter_map(|broker| Some((broker.id(), broker.rack.as_ref()?)));
        Self(
            in_racks
                .map(|(broker, rack)| {
                    let next = RackNumber(numbers.len());
                    (broker, *numbers.entry(rack).or_insert(next))
                })
                .collect(),
        )
    }

    /// The rack of a broker, if it names one.
    pub fn of(&self, broker: BrokerId) -> Option<RackNumber> {
        self.0.get(&broker).copied()
    }

    /// How many of these brokers are in a rack.
    pub fn count(&self, rack: Option<RackNumber>, brokers: impl Iterator<Item = BrokerId>) -> usize {
        if rack.is_none() { 0 } else { brokers.filter(|broker| self.of(*broker) == rack).count() }
    }

    /// Whether any two of these brokers are in the same rack.
    pub fn share(&self, brokers: &[BrokerId]) -> bool {
        let mut rest = brokers;
        while let [first, others @ ..] = rest {
            if self.count(self.of(*first), others.iter().copied()) > 0 {
                return true;
            }
            rest = others;
        }
        false
    }
}
