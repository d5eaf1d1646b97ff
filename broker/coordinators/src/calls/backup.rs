//! The steps with which one broker has all brokers complete the backup of some partitions.

use std::collections::BTreeSet;

use manager_metadata::TopicId;
use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

/// Selects partitions. Unlike a list, a scope fits into one call however large the cluster is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupScope {
    /// The partitions that have a majority among the `live` brokers, but not among the `staying` brokers.
    Stop {
        /// The brokers that the caller is connected to, and the caller.
        live: BTreeSet<NodeId>,
        /// Those of them that have not announced a stop.
        staying: BTreeSet<NodeId>,
        /// The catalog must contain the metadata up to this index.
        changed_at: LogIndex,
    },
    /// The partitions of a topic that is about to be deleted.
    Topic(TopicId),
}

/// What a broker does with the partitions of a scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStep {
    /// Refuse the writes of clients, and upload the records.
    Upload,
    /// Write the state files.
    Publish,
    /// Move the recovery points to the present.
    Vouch,
    /// Remember that the backup is complete, because no leader will be left to say so.
    Finish,
    /// Accept writes again.
    Reopen,
}

/// The partitions of a scope that a broker leads, after a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupProgress {
    /// A checksum of their ids. The checksums of several brokers add up.
    pub partitions: u64,
    /// A checksum that changes with their leader epochs and their ends.
    pub positions: u64,
    /// Whether any of them has records.
    pub has_records: bool,
    /// Whether any of them may contain transactions, which a restore contains only up to the newest cut.
    pub has_transactions: bool,
    /// Whether any of them has no recovery point in the broker's last state file.
    pub lacks_recovery_point: bool,
    /// Whether the broker writes the catalog, and its last catalog is new enough for the scope.
    pub has_catalog: bool,
    /// Why that catalog has no cut.
    pub cut_failure: Option<String>,
    /// Why the backup of one of them cannot be completed, although the bucket works.
    pub obstacle: Option<String>,
}

/// Why a step is not done. Each text continues "broker 1 ".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupStepError {
    /// The bucket has failed.
    Bucket(String),
    /// The broker was not ready, for example because of an election.
    NotReady(String),
}
