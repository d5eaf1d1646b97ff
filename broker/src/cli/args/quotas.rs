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
    /// Limit how many bytes per second a user or a client id may write to or read from each broker.
    Set {
        /// Whom it limits.
        #[command(flatten)]
        whose: WhoseArgs,
        /// The write limit in bytes per second, such as 500k, 10M or 1G.
        #[arg(long, value_name = "BYTES", value_parser = rate, required_unless_present = "read")]
        write: Option<ByteRate>,
        /// The read limit in bytes per second, such as 500k, 10M or 1G.
        #[arg(long, value_name = "BYTES", value_parser = rate)]
        read: Option<ByteRate>,
        /// The broker to connect to.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Remove the quota of a user or a client id.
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
    /// The user, as NAME or User:NAME, or '*' for the default quota, which applies to each user without a quota.
    #[arg(value_name = "USER", value_parser = user, required_unless_present = "client_id")]
    limited: Option<EntityName<UserName>>,
    /// The client.id that the quota applies to, or '*' for each client id without a quota. Without USER, the quota applies
    /// regardless of the user.
    #[arg(long, value_name = "NAME", value_parser = client_id)]
    client_id: Option<EntityName<ClientId>>,
    /// Use the names exactly as typed, even if they look like lists or patterns.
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
