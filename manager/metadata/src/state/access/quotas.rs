//! How many bytes a second clients may write and read, as in Kafka (KIP-13, KIP-55).

use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Access;
use super::users::UserName;

/// The longest client id that can have a quota of its own.
pub const MAX_CLIENT_ID_BYTES: usize = 255;

/// What a quota limits. The order is that of the log: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaKind {
    /// The requests with which a client writes records.
    Produce,
    /// The records that a client reads.
    Fetch,
    /// A share of Kafka's threads. It is stored, and has no effect. From feature level 13 on.
    RequestPercentage,
    /// Created and deleted partitions per second. It is stored, and has no effect. From feature level 13 on.
    ControllerMutations,
}

/// Bytes per second, at least 1. A quota without effect holds the bits of its number instead: see
/// [`QuotaKind::number`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ByteRate(NonZeroU64);

/// Whom a quota is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaEntity {
    /// Each pair of a user and a client id.
    UserAndClient(EntityName<UserName>, EntityName<ClientId>),
    /// Each user. All its clients share the quota.
    User(EntityName<UserName>),
    /// Each client id. All its users share the quota.
    Client(EntityName<ClientId>),
}

/// One user or client id, or those without a quota of their own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EntityName<N> {
    /// Each one that has no quota of its own.
    Default,
    /// This one.
    Exactly(N),
}

/// The name that a client gives itself in each request: 1 to [`MAX_CLIENT_ID_BYTES`] bytes. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ClientId(Arc<str>);

/// A client id can have no quota of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid client id: use 1 to {MAX_CLIENT_ID_BYTES} bytes")]
pub struct ClientIdError;

/// A new quota, or the end of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    /// Whom it is for.
    pub entity: QuotaEntity,
    /// What it limits.
    pub kind: QuotaKind,
    /// The new limit. `None` takes the quota away.
    pub rate: Option<ByteRate>,
}

impl QuotaKind {
    /// Every kind.
    pub const ALL: [Self; 4] =
        [Self::Produce, Self::Fetch, Self::RequestPercentage, Self::ControllerMutations];

    /// Its name in Kafka.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutations => "controller_mutation_rate",
        }
    }

    /// The kind with this name in Kafka.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether brokers enforce such a quota.
    pub const fn has_effect(self) -> bool {
        matches!(self, Self::Produce | Self::Fetch)
    }

    /// The stored form of a number in Kafka's protocol. `None` if the number is invalid for this kind.
    pub fn stored(self, number: f64) -> Option<ByteRate> {
        if !self.has_effect() {
            return ByteRate::new(number.to_bits()).filter(|_| number.is_finite() && number > 0.0);
        }

        // Kafka's own default is the highest number with 63 bits, which becomes 2^63 here.
        let is_valid = (1.0..=2f64.powi(63)).contains(&number) && number.fract() == 0.0;
        ByteRate::new(number as u64).filter(|_| is_valid)
    }

    /// The opposite of [`Self::stored`].
    pub fn number(self, stored: ByteRate) -> f64 {
        if self.has_effect() { stored.as_u64() as f64 } else { f64::from_bits(stored.as_u64()) }
    }
}

impl ByteRate {
    /// This many bytes per second. `None` for zero.
    pub const fn new(bytes: u64) -> Option<Self> {
        match NonZeroU64::new(bytes) {
            Some(bytes) => Some(Self(bytes)),
            None => None,
        }
    }

    /// The number of bytes per second.
    pub const fn as_u64(self) -> u64 {
        self.0.get()
    }
}

impl ClientId {
    /// Checks a client id.
    ///
    /// # Errors
    /// See [`ClientIdError`].
    pub fn new(id: &str) -> Result<Self, ClientIdError> {
        if (1..=MAX_CLIENT_ID_BYTES).contains(&id.len()) { Ok(Self(id.into())) } else { Err(ClientIdError) }
    }

    /// The client id.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for ClientId {
    type Error = ClientIdError;

    fn try_from(id: String) -> Result<Self, ClientIdError> {
        Self::new(&id)
    }
}

impl From<ClientId> for String {
    fn from(id: ClientId) -> String {
        id.0.as_ref().to_owned()
    }
}

impl fmt::Debug for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl Access {
    /// Whether there is any quota.
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// All quotas. Those of the same users and clients are next to each other.
    pub fn quotas(&self) -> impl ExactSizeIterator<Item = (&QuotaEntity, QuotaKind, ByteRate)> {
        self.quotas.iter().map(|((entity, kind), rate)| (entity, *kind, *rate))
    }

    /// The quota that counts for a client, and whom it is for: the first one in Kafka's order of precedence. `client` is
    /// `None` if it has no valid client id.
    pub fn quota(
        &self,
        kind: QuotaKind,
        user: &UserName,
        client: Option<&ClientId>,
    ) -> Option<(&QuotaEntity, ByteRate)> {
        use EntityName::{Default, Exactly};
        use QuotaEntity::{Client, User, UserAndClient};
        let user = || Exactly(user.clone());
        let client = || client.cloned().map_or(Default, Exactly);
        let candidates: [&dyn Fn() -> QuotaEntity; 8] = [
            &|| UserAndClient(user(), client()),
            &|| UserAndClient(user(), Default),
            &|| User(user()),
            &|| UserAndClient(Default, client()),
            &|| UserAndClient(Default, Default),
            &|| User(Default),
            &|| Client(client()),
            &|| Client(Default),
        ];
        let found = candidates.iter().find_map(|entity| self.quotas.get_key_value(&(entity(), kind)));
        found.map(|((entity, _), rate)| (entity, *rate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_quota_counts_in_the_order_of_kafka() {
        use EntityName::{Default, Exactly};
        use QuotaEntity::{Client, User, UserAndClient};
        let (ann, app) = (UserName::new("ann").unwrap(), ClientId::new("app").unwrap());
        let (user, client) = (Exactly(ann.clone()), Exactly(app.clone()));
        let order = [
            UserAndClient(user.clone(), client.clone()),
            UserAndClient(user.clone(), Default),
            User(user),
            UserAndClient(Default, client.clone()),
            UserAndClient(Default, Default),
            User(Default),
            Client(client),
            Client(Default),
        ];
        let mut access = Access::default();
        assert_eq!(access.quota(QuotaKind::Produce, &ann, Some(&app)), None);
        for (entity, bytes) in order.iter().rev().zip(1..) {
            let rate = ByteRate::new(bytes).unwrap();
            access.quotas.insert_mut((entity.clone(), QuotaKind::Produce), rate);
            assert_eq!(access.quota(QuotaKind::Produce, &ann, Some(&app)), Some((entity, rate)));
            assert_eq!(
                access.quota(QuotaKind::Fetch, &ann, Some(&app)),
                None,
                "the other kind is not limited"
            );
        }
        let bob = UserName::new("bob").unwrap();
        assert_eq!(access.quota(QuotaKind::Produce, &bob, Some(&app)).unwrap().0, &order[3]);
        assert_eq!(access.quota(QuotaKind::Produce, &bob, None).unwrap().0, &order[4]);
    }
}
