//! Quotas in the words of Kafka's protocol (KIP-546).
//!
//! There, an entity is a list of types with names, such as `user=ann, client-id=app`. A name that is null stands for the
//! default.

use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::{
    ByteRate, ClientId, ClientIdError, EntityName, QuotaEntity, QuotaKind, UserName, UserNameError,
};

use crate::wire::text;

/// A part that names a user.
pub const USER: &str = "user";
/// A part that names a client id.
pub const CLIENT: &str = "client-id";

/// A part of an entity: its type, and its name. `None` is the default.
pub type Part<N> = (N, Option<N>);

/// Why a quota is not possible.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum ClientQuotaError {
    #[error("a quota must specify a user, a client-id, or both, each at most once")]
    Entity,
    #[error("quotas for '{0}' are not supported: use user or client-id")]
    EntityType(String),
    #[error(transparent)]
    User(#[from] UserNameError),
    #[error(transparent)]
    Client(#[from] ClientIdError),
    #[error("unknown quota '{0}': use producer_byte_rate or consumer_byte_rate")]
    Key(String),
    #[error("invalid value {value} for {}: use {}", .kind.name(), valid_values(*.kind))]
    Value { kind: QuotaKind, value: f64 },
}

fn valid_values(kind: QuotaKind) -> &'static str {
    if kind.has_effect() { "a whole number of bytes per second, at least 1" } else { "a number above 0" }
}

/// Reads whom a quota is for.
///
/// # Errors
/// [`ClientQuotaError`]
pub(crate) fn entity<'a>(
    parts: impl IntoIterator<Item = Part<&'a str>>,
) -> Result<QuotaEntity, ClientQuotaError> {
    let (mut user, mut client) = (None, None);
    for (entity_type, name) in parts {
        let is_repeated = match entity_type {
            USER => user.replace(named(name, UserName::new)?).is_some(),
            CLIENT => client.replace(named(name, ClientId::new)?).is_some(),
            _ => return Err(ClientQuotaError::EntityType(entity_type.to_owned())),
        };
        if is_repeated {
            return Err(ClientQuotaError::Entity);
        }
    }
    match (user, client) {
        (Some(user), Some(client)) => Ok(QuotaEntity::UserAndClient(user, client)),
        (Some(user), None) => Ok(QuotaEntity::User(user)),
        (None, Some(client)) => Ok(QuotaEntity::Client(client)),
        (None, None) => Err(ClientQuotaError::Entity),
    }
}

fn named<N, E>(name: Option<&str>, new: fn(&str) -> Result<N, E>) -> Result<EntityName<N>, E> {
    name.map_or(Ok(EntityName::Default), |name| new(name).map(EntityName::Exactly))
}

/// The parts of an entity, as the protocol lists them.
pub fn parts(entity: &QuotaEntity) -> Vec<Part<&str>> {
    let user = |name| (USER, exactly(name, UserName::as_str));
    let client = |name| (CLIENT, exactly(name, ClientId::as_str));
    match entity {
        QuotaEntity::UserAndClient(name, id) => vec![user(name), client(id)],
        QuotaEntity::User(name) => vec![user(name)],
        QuotaEntity::Client(id) => vec![client(id)],
    }
}

fn exactly<N>(name: &EntityName<N>, as_str: fn(&N) -> &str) -> Option<&str> {
    match name {
        EntityName::Default => None,
        EntityName::Exactly(name) => Some(as_str(name)),
    }
}

/// Reads what a quota limits.
///
/// # Errors
/// [`ClientQuotaError::Key`]
pub(crate) fn kind(key: &str) -> Result<QuotaKind, ClientQuotaError> {
    QuotaKind::named(key).ok_or_else(|| ClientQuotaError::Key(key.to_owned()))
}

/// Reads a limit.
///
/// # Errors
/// [`ClientQuotaError::Value`]
pub(crate) fn rate(kind: QuotaKind, value: f64) -> Result<ByteRate, ClientQuotaError> {
    kind.stored(value).ok_or(ClientQuotaError::Value { kind, value })
}

/// Which entities a client wants to see.
#[derive(Clone, Debug)]
pub(crate) struct EntityFilter {
    /// A type of entities, and their names.
    pub(crate) components: Vec<(StrBytes, NameFilter)>,
    /// Whether an entity may have no other types.
    pub(crate) is_strict: bool,
}

/// Which names a client wants to see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NameFilter {
    /// This one.
    Exactly(StrBytes),
    /// The default.
    Default,
    /// Each, and the default.
    Any,
}

impl NameFilter {
    /// Reads it from the protocol. `None` if it is invalid.
    pub(crate) fn new(match_type: i8, name: Option<StrBytes>) -> Option<Self> {
        match (match_type, name) {
            (0, Some(name)) => Some(Self::Exactly(name)),
            (1, None) => Some(Self::Default),
            (2, None) => Some(Self::Any),
            _ => None,
        }
    }

    fn matches(&self, name: Option<&str>) -> bool {
        match self {
            Self::Exactly(exactly) => name == Some(exactly),
            Self::Default => name.is_none(),
            Self::Any => true,
        }
    }
}

impl EntityFilter {
    /// Whether the client wants to see this entity.
    pub(crate) fn matches(&self, entity: &QuotaEntity) -> bool {
        let parts = parts(entity);
        let has = |(entity_type, filter): &(StrBytes, NameFilter)| {
            parts.iter().any(|(found, name)| *found == entity_type.as_str() && filter.matches(*name))
        };
        self.components.iter().all(has) && (!self.is_strict || self.components.len() == parts.len())
    }
}

/// Copies a part of an entity into the strings of the wire format.
pub fn to_wire((entity_type, name): Part<&str>) -> Part<StrBytes> {
    (text(entity_type), name.map(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entity_has_a_user_or_a_client_id_or_both_and_is_read_as_it_is_written() {
        for parts_of_one in [
            vec![(USER, Some("ann")), (CLIENT, None)],
            vec![(USER, None), (CLIENT, Some("app"))],
            vec![(USER, Some("ann"))],
            vec![(CLIENT, None)],
        ] {
            assert_eq!(parts(&entity(parts_of_one.clone()).unwrap()), parts_of_one);
        }
        assert_eq!(entity([]), Err(ClientQuotaError::Entity));
        assert_eq!(entity([(USER, None), (USER, Some("ann"))]), Err(ClientQuotaError::Entity));
        assert_eq!(entity([(CLIENT, Some(""))]), Err(ClientQuotaError::Client(ClientIdError)));
        let by_address = entity([("ip", Some("10.0.0.1"))]).unwrap_err().to_string();
        assert_eq!(by_address, "quotas for 'ip' are not supported: use user or client-id");
    }

    #[test]
    fn a_limit_is_a_whole_number_from_1() {
        let read = |value| rate(QuotaKind::Produce, value).map(ByteRate::as_u64).ok();
        assert_eq!([1.0, 1048576.0].map(read), [Some(1), Some(1 << 20)]);
        assert_eq!(read(i64::MAX as f64), Some(1 << 63));
        for value in [0.0, -1.0, 0.5, 1.5, 1e30, f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert_eq!(read(value), None, "{value}");
        }
        assert_eq!(kind("consumer_byte_rate"), Ok(QuotaKind::Fetch));
    }
}
