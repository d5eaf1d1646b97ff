//! Changes of configs that record who made them.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{ConfigChange, ConfigResource, ConfigValues};
use crate::state::access::UserName;
use crate::state::{BrokerId, FeatureLevel};

/// Who changes a config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Author {
    /// A user who has logged in.
    User(UserName),
    /// A client at this address that did not have to log in.
    Anonymous(IpAddr),
    /// A client at this address that has sent the admin token.
    AdminToken(IpAddr),
    /// A node of the cluster, for example a manager that relays a request with the admin token.
    Node,
}

impl Author {
    /// The feature level from which a command can record this author.
    pub(crate) fn level(&self) -> FeatureLevel {
        match self {
            Self::User(user) if user.is_long() => FeatureLevel::LONG_NAMES,
            _ => FeatureLevel::TIMELINES,
        }
    }
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(user) => write!(f, "user {user}"),
            Self::Anonymous(address) => write!(f, "an anonymous client at {}", address.to_canonical()),
            Self::AdminToken(address) => {
                write!(f, "a client with the admin token at {}", address.to_canonical())
            }
            Self::Node => f.write_str("a client with the privileges of a node"),
        }
    }
}

/// The commands that can have an [`Author`]. A nested `Command` would let a damaged entry recurse without a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigEdit {
    /// `Command::AlterConfigs`
    Resource(ConfigResource, Vec<ConfigChange>),
    /// `Command::ChangeGroup` with `GroupChange::Configs`.
    Group(String, Vec<ConfigChange>),
    /// `Command::ReportConfigFile`
    File(BrokerId, ConfigValues),
}
