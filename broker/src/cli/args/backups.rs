//! The flags of `flotilla restore` and `flotilla backup`.

use std::path::PathBuf;
use std::sync::Arc;

use broker_bucket::restore::Retrying;
use broker_bucket::store::{BucketUrl, Store};
use broker_core::partition::TimelineId;
use clap::{Args, Subcommand};
use flotilla_ops::input::time;

use super::bootstrap::Bootstrap;
use super::bucket::open;
use super::topics::setting;

/// The bucket that a command reads.
#[derive(Debug, Args)]
pub struct BackupLocation {
    /// The bucket or the directory, as the brokers had it.
    #[arg(long, value_name = "URL")]
    pub bucket: BucketUrl,
    /// The file with the keys of the bucket, as for the brokers. Default: the cloud's variables, such as AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "FILE")]
    pub bucket_keys: Option<PathBuf>,
}

/// The flags of `flotilla restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The bucket.
    #[command(flatten)]
    pub location: BackupLocation,
    /// The id of the cluster whose backup to read, if the bucket has several.
    #[arg(long, value_name = "ID")]
    pub cluster: Option<String>,
    /// The timeline to read, if the cluster was rolled back or cloned. Default: the timeline that has replaced all others.
    #[arg(long, value_name = "ID")]
    pub timeline: Option<TimelineId>,
    /// Restore only this topic, even if it was deleted, and the offsets of groups in it.
    #[arg(long, value_name = "NAME")]
    pub topic: Option<String>,
    /// Give that topic another name, and no offsets of groups.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    pub new_name: Option<String>,
    /// Restore the topics, configs and offsets of groups as they were at this time, such as 2026-03-01T14:30 (UTC) or 1h for an
    /// hour ago. Within the undo window, this brings back the records that were deleted since. Later records are restored too.
    #[arg(long = "at", value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub at_ms: Option<i64>,
    /// Like --at, but leave out the records that were written after this time.
    #[arg(long = "until", value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub until_ms: Option<i64>,
    /// A config for every restored topic, such as retention.ms=-1. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting, conflicts_with = "check")]
    pub config: Vec<(String, String)>,
    /// Continue past missing or damaged files, name each gap, and exit with 0.
    #[arg(long)]
    pub allow_gaps: bool,
    /// Apply the ACLs, quotas and configs of the backup even if this cluster has had them before.
    #[arg(long, conflicts_with_all = ["topic", "check"])]
    pub with_settings: bool,
    /// Only read the backup and verify it. This needs no cluster.
    #[arg(long, conflicts_with = "new_name")]
    pub check: bool,
    /// The cluster to fill.
    #[command(flatten)]
    pub at: Bootstrap,
}

/// The commands of `flotilla backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// List the clusters, timelines and topics in a bucket, with their sizes and recovery points.
    List {
        /// The bucket.
        #[command(flatten)]
        location: BackupLocation,
        /// Only the backup of the cluster with this id.
        #[arg(long, value_name = "ID")]
        cluster: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Delete the backup of a cluster, or one of its timelines, for good. Refuses while a broker still writes there, and keeps the
    /// objects that another timeline needs. Asks for confirmation.
    Prune {
        /// The bucket.
        #[command(flatten)]
        location: BackupLocation,
        /// The id of the cluster.
        #[arg(long, value_name = "ID")]
        cluster: String,
        /// Delete only this timeline.
        #[arg(long, value_name = "ID")]
        timeline: Option<TimelineId>,
        /// Only show how much would be deleted.
        #[arg(long)]
        dry_run: bool,
        /// Delete without confirmation.
        #[arg(long, short)]
        yes: bool,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
}

impl BackupLocation {
    /// Reads the keys. The store waits while the bucket is throttled or unreachable.
    pub(crate) fn open(&self) -> Result<Arc<dyn Store>, String> {
        Ok(Arc::new(Retrying::new(open(&self.bucket, self.bucket_keys.as_deref())?)))
    }
}
