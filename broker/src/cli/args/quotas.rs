//! The commands of `broker quota`.

use clap::{Args, Subcommand};
use manager_metadata::access::{
    ByteRate, ClientId, ClientIdError, EntityName, QuotaEntity, UserName, UserNameError,
};

use super::Bootstrap;

/// The commands of `broker quota`.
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

fn rate(text: &str) -> Result<ByteRate, String> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len()));
    let unit = match unit.strip_suffix('b').unwrap_or(unit) {
        "" => Some(1),
        "k" => Some(1_000),
        "m" => Some(1_000_000),
        "g" => Some(1_000_000_000),
        "ki" => Some(1 << 10),
        "mi" => Some(1 << 20),
        "gi" => Some(1 << 30),
        _ => None,
    };
    let bytes = number.trim_end().parse().ok().and_then(|number: u64| number.checked_mul(unit?));
    let rate = bytes.filter(|bytes| *bytes <= 1 << 62).and_then(ByteRate::new);
    rate.ok_or_else(|| "use a whole number of bytes a second, such as 500k, 10M or 1G".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_have_units() {
        let bytes = |text| rate(text).map(ByteRate::as_u64).ok();
        assert_eq!(["7", "500k", "10M", "1G"].map(bytes), [7, 500_000, 10_000_000, 1_000_000_000].map(Some));
        assert_eq!(["1MB", "1 mb", "1MiB"].map(bytes), [1_000_000, 1_000_000, 1 << 20].map(Some));
        assert_eq!(["0", "", "k", "-1", "1.5M", "5T", "99999999999999G"].map(bytes), [None; 7]);
    }
}
