//! The commands about users.

use clap::Subcommand;
use manager_metadata::access::UserName;

use super::AccountArgs;
use crate::cli::Password;

/// The commands of `flotilla user`.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user, or change a user's password. The command prompts for the password in a terminal, and otherwise reads
    /// it from standard input.
    Create {
        /// The user's name.
        name: UserName,
        /// Read the new password from this file.
        #[arg(long, value_name = "FILE", value_parser = Password::from_file)]
        new_password_file: Option<Password>,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// List the users that have a password.
    List {
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// Delete a user's password and access keys. If the cluster requires authentication, sessions that used the
    /// password end within 10 seconds. Asks for confirmation in a terminal.
    Delete {
        /// The user's name.
        name: UserName,
        /// Delete without confirmation.
        #[arg(long)]
        yes: bool,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// Create, list and delete access keys, with which SQS clients authenticate as a user.
    #[command(subcommand)]
    Key(KeyCommand),
}

/// The commands of `flotilla user key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Generate an access key for a user, and print its id and its secret. No command shows the secret again.
    Create {
        /// The user whose ACLs and quotas apply to the key.
        name: UserName,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// List the access keys, without their secrets.
    List {
        /// List only the keys of this user.
        name: Option<UserName>,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
    /// Delete an access key. Brokers then refuse the requests that are signed with the key. Asks for confirmation in a
    /// terminal.
    Delete {
        /// The id of the access key.
        id: String,
        /// Delete without confirmation.
        #[arg(long)]
        yes: bool,
        /// The cluster to connect to.
        #[command(flatten)]
        at: AccountArgs,
    },
}
