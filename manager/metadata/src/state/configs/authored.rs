//! Changes of configs that record who made them.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{ConfigChange, ConfigResource, ConfigValues};
use crate::state::access::UserName;
use crate::state::groups::GroupChange;
use crate::state::{BrokerId, Command};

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

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(user) => write!(f, "user {user}"),
            Self::Anonymous(address) => write!(f, "an anonymous client at {}", address.to_canonical()),
            Self::AdminToken(address) => {
                write!(f, "a client with the admin token at {}", address.to_canonical())
            }
            Self::Node => f.write_str("a client with the rights of a node"),
        }
    }
}

/// The commands that can have an [`Author`]. A nested [`Command`] would let a damaged entry recurse without a limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigEdit {
    /// [`Command::AlterConfigs`]
    Resource(ConfigResource, Vec<ConfigChange>),
    /// [`Command::ChangeGroup`] with [`GroupChange::Configs`].
    Group(String, Vec<ConfigChange>),
    /// [`Command::ReportConfigFile`]
    File(BrokerId, ConfigValues),
}

impl From<ConfigEdit> for Command {
    fn from(edit: ConfigEdit) -> Self {
        match edit {
            ConfigEdit::Resource(resource, changes) => Self::AlterConfigs { resource, changes },
            ConfigEdit::Group(name, changes) => {
                Self::ChangeGroup { name, change: GroupChange::Configs(changes) }
            }
            ConfigEdit::File(broker, values) => Self::ReportConfigFile { broker, values },
        }
    }
}

impl Command {
    /// The change of configs that this command makes, if it is such a command.
    pub fn config_edit(&self) -> Option<ConfigEdit> {
        match self {
            Self::AlterConfigs { resource, changes } => {
                Some(ConfigEdit::Resource(*resource, changes.clone()))
            }
            Self::ChangeGroup { name, change: GroupChange::Configs(changes) } => {
                Some(ConfigEdit::Group(name.clone(), changes.clone()))
            }
            Self::ReportConfigFile { broker, values } => Some(ConfigEdit::File(*broker, values.clone())),
            Self::Authored { edit, .. } => Some(edit.clone()),
            _ => None,
        }
    }
}
