//! `flotilla link`

use std::path::PathBuf;

use broker_link::Pattern;
use clap::{Args, Subcommand, ValueEnum};

use super::bootstrap::{Bootstrap, addresses};
use crate::cli::Password;

/// The commands of `flotilla link`.
#[derive(Debug, Subcommand)]
pub enum LinkCommand {
    /// Copy topics, configs, records and group offsets of another cluster at the same offsets, and follow them until Ctrl-C.
    ///
    /// The copies can be read, and not written. The link keeps no state: you can kill it, and run two.
    #[command(mut_arg("from", |from| from.required(true)))]
    Run {
        /// What to copy.
        #[command(flatten)]
        link: LinkArgs,
        /// Only say what would be copied, and what Flotilla does not support.
        #[arg(long)]
        dry_run: bool,
    },
    /// Show how far the linked topics are behind their source. Exits with 1 if a partition has stopped.
    Status {
        /// Which topics.
        #[command(flatten)]
        topics: TopicPatterns,
        /// Which cluster.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Make linked topics writable, once they have everything of the source. Stop its producers first.
    #[command(mut_arg("from", |from| from.required_unless_present("force")))]
    Promote {
        /// What must be complete.
        #[command(flatten)]
        link: LinkArgs,
        /// Do not ask the source, and lose what was not copied.
        #[arg(long)]
        force: bool,
    },
}

/// Two clusters, and what to copy.
#[derive(Debug, Args)]
pub struct LinkArgs {
    /// The source.
    #[command(flatten)]
    pub source: SourceArgs,
    /// The topics.
    #[command(flatten)]
    pub topics: TopicPatterns,
    /// Only the groups whose whole name matches. Can be repeated.
    #[arg(long, value_name = "REGEX")]
    pub groups: Vec<Pattern>,
    /// Not the groups whose whole name matches. Can be repeated.
    #[arg(long, value_name = "REGEX")]
    pub exclude_groups: Vec<Pattern>,
    /// Also add the ACLs of the source. None is ever removed.
    #[arg(long)]
    pub acls: bool,
    /// The cluster that gets the copy.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// Chooses among the topics that are not internal.
#[derive(Debug, Args)]
pub struct TopicPatterns {
    /// Only the topics whose whole name matches. Can be repeated.
    #[arg(long, value_name = "REGEX")]
    pub topics: Vec<Pattern>,
    /// Not the topics whose whole name matches. Can be repeated.
    #[arg(long, value_name = "REGEX")]
    pub exclude_topics: Vec<Pattern>,
}

/// How to reach the source.
#[derive(Debug, Args)]
pub struct SourceArgs {
    /// The cluster to copy, of Apache Kafka or Flotilla: HOST:PORT of any brokers, or for `flotilla` the name of a profile.
    #[arg(long, value_name = "SOURCE", value_parser = addresses)]
    pub from: Option<String>,
    /// Use TLS with the source, and trust the authorities of this system.
    #[arg(long)]
    pub from_tls: bool,
    /// Use TLS with the source, and trust the authority in ca.pem of this folder.
    #[arg(long, value_name = "DIR")]
    pub from_certs: Option<PathBuf>,
    /// Use TLS with the source, and show it this certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "from_key")]
    pub from_cert: Option<PathBuf>,
    /// The private key of that certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    pub from_key: Option<PathBuf>,
    /// Log in to the source as this user.
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    pub from_user: Option<String>,
    /// The file with that user's password.
    #[arg(long, value_name = "FILE", requires = "from_user", value_parser = Password::from_file)]
    pub from_password_file: Option<Password>,
    /// The SASL mechanism of that login.
    #[arg(long, value_name = "MECHANISM", value_enum, default_value = "scram", ignore_case = true)]
    pub from_sasl: SaslMechanism,
}

/// How a user logs in.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SaslMechanism {
    /// SCRAM-SHA-512, or else SCRAM-SHA-256.
    Scram,
    /// PLAIN, which sends the password itself.
    Plain,
}
