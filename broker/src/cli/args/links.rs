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
    /// Copy the topics, configs, records and group offsets of a source cluster with their offsets preserved, and keep them
    /// up to date until Ctrl-C.
    ///
    /// Linked topics are read-only in the destination cluster. The link process keeps no state, so you can kill it at any
    /// time or run two instances. If a cluster is down, the link waits for it.
    #[command(mut_arg("from", |from| from.required(true)))]
    Run {
        /// What to copy.
        #[command(flatten)]
        link: LinkArgs,
        /// Only report what would be copied and what cannot be copied. Reads up to 1 GiB of records from the source
        /// cluster.
        #[arg(long)]
        dry_run: bool,
        /// Read all records in the dry run, to find every batch that cannot be copied.
        #[arg(long, requires = "dry_run")]
        scan_all: bool,
    },
    /// Show how far the linked topics lag behind the source cluster. Exits with 1 if copying has stopped in a partition, or
    /// if a link has reported a problem.
    Status {
        /// Which topics.
        #[command(flatten)]
        topics: TopicPatterns,
        /// Which cluster.
        #[command(flatten)]
        at: Bootstrap,
    },
    /// Compare the topics, offsets, records and group offsets of the source and destination clusters. Exits with 1 if they
    /// differ.
    ///
    /// The command changes nothing. While a link is running, producers may keep writing during the comparison.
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
    /// Make the linked topics writable, if a comparison with the source cluster finds no difference. Stop the producers of
    /// the source cluster first.
    #[command(mut_arg("from", |from| from.required_unless_present("force")))]
    Promote {
        /// What must be complete.
        #[command(flatten)]
        link: LinkArgs,
        /// The differences to accept.
        #[command(flatten)]
        accepted: Accepted,
        /// Promote without a comparison. Records that were not copied yet are lost. With --from, promote only the topics
        /// that are linked to that source cluster.
        #[arg(long)]
        force: bool,
        /// With --force, promote only the topics that are linked to the source cluster with this id.
        #[arg(long, value_name = "ID", requires = "force", conflicts_with = "from")]
        from_cluster: Option<String>,
        /// With --force, keep the transactions after the newest cut too, although some may lack a part of their
        /// records.
        #[arg(long, requires = "force")]
        allow_partial_transactions: bool,
    },
    /// Copy the records that were written after the promotion back to the source cluster, together with the group offsets.
    ///
    /// The command accepts the same flags as `link run`, so --from is the original source cluster, which now receives the
    /// records. The command is safe to repeat.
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
    /// Accept a difference, such as missed:orders, or all differences of a kind, such as missed. May be repeated.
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
    /// Include only the groups whose entire name matches this regular expression. May be repeated.
    #[arg(long, value_name = "REGEX")]
    pub groups: Vec<Pattern>,
    /// Exclude the groups whose entire name matches this regular expression. May be repeated.
    #[arg(long, value_name = "REGEX")]
    pub exclude_groups: Vec<Pattern>,
    /// Also copy the ACLs of the source cluster, and remove the copy of an ACL that is revoked there.
    #[arg(long)]
    pub acls: bool,
    /// Copy topics that anonymous clients cannot read, even if they can read the copies.
    #[arg(long)]
    pub allow_anonymous: bool,
    /// Start copying a topic or a partition at an offset or a time, such as orders=1000, orders/3=1000 or
    /// orders=2026-03-01T14:30.
    ///
    /// Applies only to partitions that are still empty in the destination cluster, or that have stopped at a batch that
    /// cannot be copied. May be repeated.
    #[arg(long, value_name = "TOPIC=WHERE")]
    pub start: Vec<Start>,
    /// Read at most this many bytes per second from the source cluster, such as 10M.
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub rate: Option<NonZeroU64>,
    /// The cluster that gets the copy.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// Chooses among the topics that are not internal.
#[derive(Debug, Args)]
pub struct TopicPatterns {
    /// Include only the topics whose entire name matches this regular expression. May be repeated.
    #[arg(long, value_name = "REGEX")]
    pub topics: Vec<Pattern>,
    /// Exclude the topics whose entire name matches this regular expression. May be repeated.
    #[arg(long, value_name = "REGEX")]
    pub exclude_topics: Vec<Pattern>,
}

/// How to reach the source.
#[derive(Debug, Args)]
pub struct SourceArgs {
    /// The source cluster, Apache Kafka or Flotilla: the HOST:PORT of one or more brokers. The `flotilla` program also
    /// accepts the name of a profile.
    #[arg(long, value_name = "SOURCE", value_parser = addresses)]
    pub from: Option<String>,
    /// Connect to the source cluster with TLS, and trust the system's CA certificates.
    #[arg(long)]
    pub from_tls: bool,
    /// Connect to the source cluster with TLS, and trust the CA certificate ca.pem in this directory.
    #[arg(long, value_name = "DIR")]
    pub from_certs: Option<PathBuf>,
    /// Connect to the source cluster with TLS, and present this client certificate, in PEM format.
    #[arg(long, value_name = "FILE", requires = "from_key")]
    pub from_cert: Option<PathBuf>,
    /// The private key for --from-cert, in PEM format.
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    pub from_key: Option<PathBuf>,
    /// Authenticate to the source cluster as this user.
    #[arg(long, value_name = "NAME", requires = "from_password_file")]
    pub from_user: Option<String>,
    /// The file with the password for --from-user.
    #[arg(long, value_name = "FILE", requires = "from_user", value_parser = Password::from_file)]
    pub from_password_file: Option<Password>,
    /// Authenticate to the source cluster with the OAuth token in this file. The file is read again for each new
    /// connection.
    #[arg(long, value_name = "FILE", conflicts_with = "from_user", value_parser = token_file)]
    pub from_oauth_token_file: Option<PathBuf>,
    /// The SASL mechanism for --from-user.
    #[arg(long, value_name = "MECHANISM", value_enum, default_value = "scram", ignore_case = true)]
    pub from_sasl: SaslMechanism,
}

/// How a user logs in.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum SaslMechanism {
    /// SCRAM-SHA-512, with SCRAM-SHA-256 as the fallback.
    Scram,
    /// PLAIN, which sends the password itself.
    Plain,
}

fn rate(text: &str) -> Result<NonZeroU64, String> {
    let bytes = units::rate(text, 1).map_err(|why| why.to_string())?;
    NonZeroU64::new(bytes).ok_or_else(|| "the rate must be above 0".to_owned())
}
