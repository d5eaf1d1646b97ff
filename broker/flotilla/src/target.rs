//! Merges a profile with the variables, so that a command reaches one cluster with one identity.
//!
//! A cluster has two addresses, and an identity several keys. Taken key by key, a command could get the brokers of one cluster
//! and the managers of another, or one user's name and another user's password.

use std::collections::BTreeMap;

use clap::ArgMatches;
use clap::parser::ValueSource;
use flotilla_ops::input::address::{self, KAFKA_PORT, MANAGER_HTTP_PORT};
use flotilla_ops::note;
use raft_net::HostPort;

use crate::layers::variable;

/// Values by the keys of a profile.
pub(crate) type Values = BTreeMap<&'static str, String>;

/// The keys that say who runs a command, each with those that belong to it.
pub(crate) const LOGINS: [&[&str]; 3] =
    [&["user", "password-file"], &["client-cert", "client-key"], &["oauth-token-file"]];

/// A key that says where a command connects.
struct Address {
    key: &'static str,
    /// The id of its flag.
    id: &'static str,
    flag: &'static str,
}

const BROKERS: Address = Address { key: "bootstrap", id: "bootstrap", flag: "--bootstrap" };
const MANAGERS: Address = Address { key: "admin", id: "http", flag: "--http" };
const REGISTRY: Address =
    Address { key: "schema-registry", id: "schema_registry", flag: "--schema-registry" };

/// How the profile was chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    /// It is the table `default`, or there is none.
    Default,
    /// By `FLOTILLA_PROFILE`.
    Variable(String),
    /// By `--profile`.
    Flag(String),
}

impl Choice {
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Variable(name) | Self::Flag(name) => Some(name),
        }
    }
}

/// Objections to the defaults of flags. Each counts only if the command has that flag, and the person has not given it.
#[derive(Debug, Default)]
pub(crate) struct Doubts(Vec<Doubt>);

#[derive(Debug)]
struct Doubt {
    /// The id of the flag.
    id: &'static str,
    text: String,
    is_fatal: bool,
}

impl Doubts {
    /// Prints the warnings that concern the command with these matches.
    ///
    /// # Errors
    /// If the command must not run.
    pub(crate) fn check(self, matches: &ArgMatches) -> Result<(), String> {
        let has_default = |doubt: &Doubt| {
            matches.ids().any(|id| id == doubt.id)
                && matches.value_source(doubt.id) == Some(ValueSource::DefaultValue)
        };
        for doubt in self.0.into_iter().filter(has_default) {
            if doubt.is_fatal {
                return Err(doubt.text);
            }
            note!("Warning: {}.", doubt.text);
        }
        Ok(())
    }

    /// The doubts of a command that reads no profile, although the person has named one.
    pub(crate) fn of_unread(profile: &str) -> Self {
        let text = format!(
            "this command reads no profile, so it would not connect to '{profile}': specify the managers with --http"
        );
        Self(vec![Doubt { id: MANAGERS.id, text, is_fatal: true }])
    }
}

/// The defaults of a command's flags. `has_typed_login` says that the command line has a login.
pub(crate) fn merge(
    choice: &Choice,
    mut profile: Values,
    mut variables: Values,
    has_typed_login: bool,
) -> (Values, Doubts) {
    // A login on the command line replaces the default one whole, so that no password goes with another user's name.
    if has_typed_login {
        profile.retain(|key, _| *key != "token-file" && !is_of_login(key));
        variables.retain(|key, _| *key != "token-file" && !is_of_login(key));
    }

    let mut doubts = overridden_addresses(choice, &profile, &variables);
    doubts.extend(missing_address(choice, &profile, &variables));
    if LOGINS.iter().any(|keys| profile.contains_key(keys[0])) {
        // That variable is also a setting of the server, so it is often set on a manager's machine.
        variables.remove("token-file");

        let is_other = |key: &&str| variables.get(key).is_some_and(|value| profile.get(key) != Some(value));
        let others: Vec<&'static str> = LOGINS.iter().map(|keys| keys[0]).filter(is_other).collect();
        if !others.is_empty() {
            profile.retain(|key, _| *key != "token-file" && !is_of_login(key));
        }
        doubts.extend(others.into_iter().filter_map(|key| overridden(choice, key, login_id(key), "login")));
    }

    profile.extend(variables);
    (profile, Doubts(doubts))
}

pub(crate) fn is_of_login(key: &str) -> bool {
    LOGINS.iter().any(|keys| keys.contains(&key))
}

fn login_id(key: &str) -> &'static str {
    match key {
        "user" => "user",
        "client-cert" => "client_cert",
        _ => "oauth_token_file",
    }
}

/// The variables that would take a command away from the cluster of its profile.
fn overridden_addresses(choice: &Choice, profile: &Values, variables: &Values) -> Vec<Doubt> {
    let names_cluster = profile.contains_key(BROKERS.key) || profile.contains_key(MANAGERS.key);
    let is_overridden = |address: &Address| match (profile.get(address.key), variables.get(address.key)) {
        (Some(own), Some(other)) => own != other && !overlap(address, own, other),
        (None, Some(_)) => names_cluster && address.key != REGISTRY.key,
        (_, None) => false,
    };
    let addresses = [BROKERS, MANAGERS, REGISTRY].into_iter().filter(is_overridden);
    addresses.filter_map(|address| overridden(choice, address.key, address.id, "address")).collect()
}

fn overridden(choice: &Choice, key: &str, id: &'static str, what: &str) -> Option<Doubt> {
    let text = format!("{} overrides the {what} from the profile '{}'", variable(key), choice.name()?);
    Some(Doubt { id, text, is_fatal: false })
}

/// The address that would fall back to this machine, although the other address is that of another cluster.
fn missing_address(choice: &Choice, profile: &Values, variables: &Values) -> Option<Doubt> {
    let value = |address: &Address| variables.get(address.key).or(profile.get(address.key));
    let (given, missing) = match (value(&BROKERS), value(&MANAGERS)) {
        (Some(_), None) => (BROKERS, MANAGERS),
        (None, Some(_)) => (MANAGERS, BROKERS),
        _ => return None,
    };
    if overlap(&given, value(&given)?, "127.0.0.1,localhost") {
        return None;
    }

    let Address { key, id, flag } = missing;
    // Variables alone have always been able to name one address.
    let is_fatal = profile.contains_key(given.key);
    let text = if is_fatal {
        format!(
            "the profile '{}' has the key '{}' but not '{key}', so this command would connect to the cluster on this \
             machine: add '{key}' to the profile, or use {flag}",
            choice.name().unwrap_or("default"),
            given.key
        )
    } else {
        format!(
            "{} is set but {} is not, so this command connects to the cluster on this machine",
            variable(given.key),
            variable(key)
        )
    };
    Some(Doubt { id, text, is_fatal })
}

/// Whether two lists have a node in common.
fn overlap(kind: &Address, one: &str, other: &str) -> bool {
    let nodes = |list: &str| -> Vec<HostPort> {
        match kind.key {
            "bootstrap" => address::list::<KAFKA_PORT>(list).unwrap_or_default(),
            "admin" => address::list::<MANAGER_HTTP_PORT>(list).unwrap_or_default(),
            _ => Vec::new(),
        }
    };
    let others = nodes(other);
    nodes(one).iter().any(|node| others.contains(node))
}
