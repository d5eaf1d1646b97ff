//! The brokers that hold a partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::MAX_REPLICAS;
use super::names::BrokerId;

/// The brokers that hold a partition, the preferred leader first: 1 to [`MAX_REPLICAS`], each once. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<BrokerId>", into = "Vec<BrokerId>")]
pub struct Replicas(Arc<[BrokerId]>);

/// Why brokers cannot hold a partition together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplicasError {
    /// There are none, or too many.
    #[error("invalid number of replicas {0}: use 1 to {MAX_REPLICAS}")]
    Count(usize),
    /// A broker would hold two replicas.
    #[error("broker {0} is listed twice: a broker can hold only one replica of a partition")]
    Repeated(BrokerId),
}

impl Replicas {
    /// Checks a list of brokers, the preferred leader first.
    ///
    /// # Errors
    /// See [`ReplicasError`].
    pub fn new(brokers: Vec<BrokerId>) -> Result<Self, ReplicasError> {
        if !(1..=MAX_REPLICAS).contains(&brokers.len()) {
            return Err(ReplicasError::Count(brokers.len()));
        }
        let mut seen = BTreeSet::new();
        match brokers.iter().find(|broker| !seen.insert(**broker)) {
            Some(repeated) => Err(ReplicasError::Repeated(*repeated)),
            None => Ok(Self(brokers.into())),
        }
    }

    /// The broker that should lead, if it can.
    pub fn preferred_leader(&self) -> BrokerId {
        self.0[0]
    }

    /// The brokers, the preferred leader first. Never empty.
    pub fn as_slice(&self) -> &[BrokerId] {
        &self.0
    }

    /// Whether this broker is one of them.
    pub fn contains(&self, broker: BrokerId) -> bool {
        self.0.contains(&broker)
    }

    /// Those of them that are not in `others`, in their order.
    pub(super) fn without(&self, others: &Self) -> impl Iterator<Item = BrokerId> {
        self.0.iter().copied().filter(|broker| !others.contains(*broker))
    }

    /// The same brokers with this one first.
    pub(crate) fn led_by(&self, leader: BrokerId) -> Self {
        let mut brokers = self.0.to_vec();
        brokers.sort_by_key(|broker| *broker != leader);
        Self(brokers.into())
    }

    /// Whether both have the same brokers, in any order.
    pub(super) fn is_permutation_of(&self, others: &Self) -> bool {
        self.0.len() == others.0.len() && self.without(others).next().is_none()
    }

    /// How many of them must have a record before it is acknowledged: more than half.
    pub fn majority(&self) -> usize {
        self.0.len() / 2 + 1
    }
}

impl TryFrom<Vec<BrokerId>> for Replicas {
    type Error = ReplicasError;

    fn try_from(brokers: Vec<BrokerId>) -> Result<Self, ReplicasError> {
        Self::new(brokers)
    }
}

impl From<Replicas> for Vec<BrokerId> {
    fn from(replicas: Replicas) -> Self {
        replicas.0.to_vec()
    }
}
