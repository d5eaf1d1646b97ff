//! The flags with which `flotilla user` and `flotilla acl` reach a cluster.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use flotilla_ops::input::address::{self, MANAGER_HTTP_PORT};
use raft_net::HostPort;

use super::Bootstrap;

/// A broker and a login, or a manager and the admin token.
#[derive(Clone, Debug, Args)]
pub struct AccountArgs {
    /// It comes first, because clap takes the values of earlier fields out of the matches.
    #[command(flatten)]
    pub(in crate::cli) typed: Typed,
    /// The broker, the login and the output format.
    #[command(flatten)]
    pub broker: Bootstrap,
    /// A copy of the managers' token file. The command then asks a manager, and needs no login. If the brokers require
    /// a login and the command has none, the command looks for the token of a manager on this machine.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// The HTTP addresses of the managers that accept the token. Default: port 8101 of each host in --bootstrap that
    /// has the port 9092.
    #[arg(long, visible_alias = "admin", value_name = "HOST:PORT,...", value_delimiter = ',',
          value_parser = address::remote::<MANAGER_HTTP_PORT>)]
    pub http: Vec<HostPort>,
}

/// Which flags are on the command line, and not defaults from a profile.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) struct Typed {
    pub(in crate::cli) bootstrap: bool,
    pub(in crate::cli) token_file: bool,
    pub(in crate::cli) http: bool,
}

impl FromArgMatches for Typed {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_typed = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        Ok(Self {
            bootstrap: is_typed("bootstrap"),
            token_file: is_typed("token_file"),
            http: is_typed("http"),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl Args for Typed {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
