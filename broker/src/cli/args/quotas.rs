//! The commands of `flotilla quota`.

use clap::{Args, Subcommand};
use flotilla_ops::input::units::{self, UnitError};
use manager_metadata::access::{
    ByteRate, ClientId, ClientIdError, EntityName, QuotaEntity, UserName, UserNameError,
};

use super::Bootstrap;

/// The commands of `flotilla quota`.
#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// List the quotas.
    List {
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Limit how many bytes a second a user may write to each broker, or read from it.
    Set {
        /// Whom it limits.
        #[command(flatten)]
        whose: WhoseArgs,
        /// The most bytes a second to write, such as 500k, 10M or 1G.
        #[arg(long, value_name = "BYTES", value_parser = rate, required_unless_present = "read")]
        write: Option<ByteRate>,
        /// The most bytes a second to read.
        #[arg(long, value_name = "BYTES", value_parser = rate)]
        read: Option<ByteRate>,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Remove the limits of a user.
    Remove {
        /// Whom they limit.
        #[command(flatten)]
        whose: WhoseArgs,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
}

/// Whom a quota limits.
#[derive(Clone, Debug, Args)]
pub struct WhoseArgs {
    /// The user, as NAME or User:NAME, or '*' for each one without a quota of its own.
    #[arg(value_name = "USER", value_parser = user, required_unless_present = "client_id")]
    limited: Option<EntityName<UserName>>,
    /// Only clients that give themselves this id, or '*' for each id without a quota of its own. Without USER, their user does
    /// not matter.
    #[arg(long, value_name = "NAME", value_parser = client_id)]
    client_id: Option<EntityName<ClientId>>,
    /// Take the names exactly as typed, even if they look like lists or patterns.
    #[arg(long)]
    pub(in crate::cli) literal: bool,
}

impl WhoseArgs {
    /// `None` if nothing is named, which the command line refuses.
    pub(in crate::cli) fn entity(self) -> Option<QuotaEntity> {
        Some(match (self.limited, self.client_id) {
            (Some(user), Some(client)) => QuotaEntity::UserAndClient(user, client),
            (Some(user), None) => QuotaEntity::User(user),
            (None, client) => QuotaEntity::Client(client?),
        })
    }
}

fn user(text: &str) -> Result<EntityName<UserName>, UserNameError> {
    let text = text.trim_matches(char::is_control);
    if text == "*" { Ok(EntityName::Default) } else { UserName::new(text).map(EntityName::Exactly) }
}

fn client_id(text: &str) -> Result<EntityName<ClientId>, ClientIdError> {
    if text == "*" { Ok(EntityName::Default) } else { ClientId::new(text).map(EntityName::Exactly) }
}

fn rate(text: &str) -> Result<ByteRate, UnitError> {
    let bytes = Some(units::rate(text, 1)?).filter(|bytes| *bytes <= 1 << 62);
    bytes.and_then(ByteRate::new).ok_or(UnitError::Range("a rate above zero, such as 500k, 10M or 1G"))
}
