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
    /// The URL of the bucket or the directory, as it was configured on the brokers.
    #[arg(long, value_name = "URL")]
    pub bucket: BucketUrl,
    /// The file with the credentials for the bucket, in the same format as on the brokers. Default: the cloud provider's
    /// environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
    #[arg(long, value_name = "FILE")]
    pub bucket_keys: Option<PathBuf>,
}

/// The flags of `flotilla restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The bucket.
    #[command(flatten)]
    pub location: BackupLocation,
    /// The id of the cluster whose backup to read, if the bucket contains backups of several clusters.
    #[arg(long, value_name = "ID")]
    pub cluster: Option<String>,
    /// The timeline to read, if the cluster was rolled back or cloned. Default: the timeline that has replaced all others.
    #[arg(long, value_name = "ID")]
    pub timeline: Option<TimelineId>,
    /// Restore only this topic, even if it was deleted, together with the offsets and configs of its groups.
    #[arg(long, value_name = "NAME")]
    pub topic: Option<String>,
    /// Restore the topic given by --topic under this name. A queue keeps its settings and its settled jobs. Other
    /// groups are not restored.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    pub new_name: Option<String>,
    /// Restore the topics, configs and group offsets as they were at this time, such as 2026-03-01T14:30 (UTC) or 1h for an
    /// hour ago. If the time is within the undo window, records that were deleted since then are recovered. Records that
    /// were written later are restored too.
    #[arg(long = "at", value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub at_ms: Option<i64>,
    /// Like --at, but leave out the records that were written after this time. Both flags wait until the recovery
    /// point has passed the time, and fail if it does not.
    #[arg(long = "until", value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    pub until_ms: Option<i64>,
    /// A config for every restored topic, such as retention.ms=-1. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting, conflicts_with = "check")]
    pub config: Vec<(String, String)>,
    /// Continue past missing or damaged files, report each gap, and exit with 0.
    #[arg(long)]
    pub allow_gaps: bool,
    /// Restore the transactions after the newest cut too, although some may lack a part of their records.
    #[arg(long)]
    pub allow_partial_transactions: bool,
    /// Restore topics that anonymous clients could not read, even if they can read them in the target cluster.
    #[arg(long, conflicts_with = "check")]
    pub allow_anonymous: bool,
    /// Apply the ACLs, quotas, cluster configs and group configs from the backup, even if an earlier restore already
    /// applied them or the backup is this cluster's own.
    #[arg(long, conflicts_with_all = ["topic", "check"])]
    pub with_settings: bool,
    /// Verify the backup without restoring it. Needs no running cluster.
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
        /// List only the backup of the cluster with this id.
        #[arg(long, value_name = "ID")]
        cluster: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Permanently delete the backup of a cluster, or one of its timelines. The command fails while a broker still writes
    /// to the backup, and keeps the objects that another timeline needs. Asks for confirmation.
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
