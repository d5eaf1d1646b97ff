//! ACLs: which principal may do which operation on which resource.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::users::UserName;

/// The longest name in a [`Pattern`]: longer than any topic or group.
pub const MAX_RESOURCE_BYTES: usize = 255;

/// Allows or denies something. The order of the fields keeps the rules of a user together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AclBinding {
    /// For whom it counts.
    pub who: Who,
    /// What it is about.
    pub resource: Resource<Pattern>,
    /// What the user does.
    pub operation: Operation,
    /// Where the user must be connected from. `None`: anywhere.
    pub from: Option<IpAddr>,
    /// Whether it allows or denies it.
    pub effect: Effect,
}

/// For whom a rule counts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Who {
    /// All users, also `ANONYMOUS`.
    Everyone,
    /// One user.
    User(UserName),
}

/// Something to have rights for. `N` is a name, or a [`Pattern`] for names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Resource<N> {
    /// The cluster itself.
    Cluster,
    /// Topics.
    Topic(N),
    /// Consumer groups.
    Group(N),
    /// Transactional ids. From feature level 7 on.
    TransactionalId(N),
}

/// Which names a rule is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Pattern {
    /// All of them.
    Any,
    /// This one.
    Exactly(PatternName),
    /// Those that begin like this.
    Prefix(PatternName),
}

/// A name in a [`Pattern`]: 1 to [`MAX_RESOURCE_BYTES`] bytes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PatternName(String);

/// The name in a pattern is too long, or empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the resource name of an ACL must be 1 to {MAX_RESOURCE_BYTES} bytes long")]
pub struct PatternError;

/// What a user does. The order is that of the log: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// Everything.
    All,
    /// Reads records, or belongs to a group.
    Read,
    /// Writes records.
    Write,
    /// Creates topics.
    Create,
    /// Deletes topics, records or groups.
    Delete,
    /// Changes partitions, users or rules.
    Alter,
    /// Sees that something exists, and how it is.
    Describe,
    /// Sees settings.
    DescribeConfigs,
    /// Changes settings.
    AlterConfigs,
    /// What only brokers do in Kafka.
    ClusterAction,
    /// Writes with an idempotent producer. Who may write to any topic may do this, too (KIP-679).
    IdempotentWrite,
}

/// Whether a rule allows or denies something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Effect {
    /// It allows it.
    Allow,
    /// It denies it, whatever other rules allow.
    Deny,
}

impl AclBinding {
    /// The lowest rule for someone about a resource. The lowest resource is the cluster.
    pub(super) fn first_of(who: Who, resource: Resource<Pattern>) -> Self {
        Self { who, resource, operation: Operation::All, from: None, effect: Effect::Allow }
    }

    pub(super) fn is_from(&self, address: IpAddr) -> bool {
        self.from.is_none_or(|from| from == address.to_canonical())
    }
}

impl Pattern {
    /// The name itself.
    ///
    /// # Errors
    /// See [`PatternError`].
    pub fn exactly(name: impl Into<String>) -> Result<Self, PatternError> {
        PatternName::try_from(name.into()).map(Self::Exactly)
    }

    /// All names that begin like this.
    ///
    /// # Errors
    /// See [`PatternError`].
    pub fn prefix(start: impl Into<String>) -> Result<Self, PatternError> {
        PatternName::try_from(start.into()).map(Self::Prefix)
    }
}

impl PatternName {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for PatternName {
    type Error = PatternError;

    fn try_from(name: String) -> Result<Self, PatternError> {
        if (1..=MAX_RESOURCE_BYTES).contains(&name.len()) { Ok(Self(name)) } else { Err(PatternError) }
    }
}

impl From<PatternName> for String {
    fn from(name: PatternName) -> String {
        name.0
    }
}

impl Operation {
    /// Every operation.
    pub const ALL: [Self; 11] = [
        Self::All,
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::ClusterAction,
        Self::IdempotentWrite,
    ];

    /// Whether a rule about this operation is one about the `other`.
    pub(super) fn includes(self, other: Self) -> bool {
        self == Self::All || self == other
    }

    /// Whether a user that may do this may also do the `other`.
    pub(super) fn implies(self, other: Self) -> bool {
        self.includes(other)
            || match other {
                Self::Describe => matches!(self, Self::Read | Self::Write | Self::Delete | Self::Alter),
                Self::DescribeConfigs => self == Self::AlterConfigs,
                _ => false,
            }
    }
}

impl fmt::Display for Who {
    /// As in Kafka: `User:ann`, and `User:*` for everyone.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Everyone => f.write_str("User:*"),
            Self::User(name) => write!(f, "User:{name}"),
        }
    }
}
