//! `flotilla link`

use std::num::NonZeroU64;
use std::path::PathBuf;

use broker_link::{Accept, Pattern, Start};
use clap::{Args, Subcommand, ValueEnum};
use flotilla_ops::input::units;

use super::bootstrap::{Bootstrap, addresses, token_file};
use crate::cli::Password;

/// The commands of `flotilla link`.
#[derive(Debug, Subcommand)]
pub enum LinkCommand {
    /// Copy topics, configs, records and group offsets of another cluster at the same offsets, and follow them until Ctrl-C.
    ///
    /// The copies can be read, and not written. The link keeps no state: you can kill it, and run two. It waits for a cluster
    /// that is down.
    #[command(mut_arg("from", |from| from.required(true)))]
    Run {
        /// What to copy.
        #[command(flatten)]
        link: LinkArgs,
        /// Only say what would be copied, and what cannot move. Reads up to 1 GiB of the source's records.
        #[arg(long)]
        dry_run: bool,
        /// Let the dry run read all records, to find every batch that cannot be copied.
        #[arg(long, requires = "dry_run")]
        scan_all: bool,
    },
    /// Show how far the linked topics are behind their source. Exits with 1 if a partition has stopped, or a link has reported a problem.
    Status {
        /// Which topics.
        #[command(flatten)]
        topics: TopicPatterns,
        /// Which cluster.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Compare both clusters: topics, offsets, records and the positions of groups. Exits with 1 if they differ.
    ///
    /// It changes nothing, and producers may go on writing while a link runs.
    #[command(mut_arg("from", |from| from.required(true)))]
    Verify {
        /// What to compare.
        #[command(flatten)]
        link: LinkArgs,
        /// Compare only the last batch of each partition, not all records.
        #[arg(long)]
        quick: bool,
        /// The differences to accept.
        #[command(flatten)]
        accepted: Accepted,
    },
    /// Make linked topics writable, if a comparison finds no difference. Stop the source's producers first.
    #[command(mut_arg("from", |from| from.required_unless_present("force")))]
    Promote {
        /// What must be complete.
        #[command(flatten)]
        link: LinkArgs,
        /// The differences to accept.
        #[command(flatten)]
        accepted: Accepted,
        /// Do not compare, and lose what was not copied. With --from, promote only the copies of that source.
        #[arg(long)]
        force: bool,
        /// With --force, promote only the copies of the cluster with this id.
        #[arg(long, value_name = "ID", requires = "force", conflicts_with = "from")]
        from_cluster: Option<String>,
    },
    /// Append the records that were written after the promotion to the source, and move the groups back.
    ///
    /// Takes the flags of `link run`, so --from names the cluster that receives the records. You can repeat the command.
    #[command(mut_arg("from", |from| from.required(true)))]
    CopyBack {
        /// What goes back.
        #[command(flatten)]
        link: LinkArgs,
        /// Only count the records and list the groups.
        #[arg(long)]
        dry_run: bool,
        /// The differences to accept.
        #[command(flatten)]
        accepted: Accepted,
    },
}

/// The differences that do not make a command fail.
#[derive(Debug, Args)]
pub struct Accepted {
    /// Accept a difference, such as missed:orders, or all differences of a kind, such as missed. Can be repeated.
    #[arg(long, value_name = "KIND:NAME")]
    pub accept: Vec<Accept>,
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
    /// Begin the copy of a topic at an offset or a time, as in orders=1000, orders/3=1000 or orders=2026-03-01T14:30.
    ///
    /// Applies to a partition whose copy is empty, or has stopped at a batch that cannot be copied. Can be repeated.
    #[arg(long, value_name = "TOPIC=WHERE")]
    pub start: Vec<Start>,
    /// Read at most this many bytes per second from the source, such as 10M.
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub rate: Option<NonZeroU64>,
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
    /// Log in to the source with the OAuth token in this file. Each new connection reads it again.
    #[arg(long, value_name = "FILE", conflicts_with = "from_user", value_parser = token_file)]
    pub from_oauth_token_file: Option<PathBuf>,
    /// The SASL mechanism of a login with a password.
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

fn rate(text: &str) -> Result<NonZeroU64, String> {
    let bytes = units::rate(text, 1).map_err(|why| why.to_string())?;
    NonZeroU64::new(bytes).ok_or_else(|| "the rate must be above 0".to_owned())
}
