//! What a broker knows about its bucket, and about the backup of the partitions that it leads.

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_bucket::store::Store;
use broker_bucket::upload::{Policy, Schedule, Tuning};
use broker_bucket::{Cache, ClusterFolder};
use broker_core::partition::{PartitionReader, RemoteTier, Retention};
use broker_core::record::{Offset, now_ms};
use bytes::Bytes;
use manager_metadata::{Metadata, Topic};
use raft_core::GroupId;
use tokio::sync::watch;

use super::report::Report;

/// The default of `backup-interval`.
pub const DEFAULT_BACKUP_INTERVAL: Duration = Duration::from_secs(300);

/// Where a broker keeps its backups.
#[derive(Clone, Debug)]
pub struct BackupConfig {
    /// The bucket.
    pub store: Arc<dyn Store>,
    /// How long a record waits for its upload.
    pub interval: Duration,
}

/// Empty on a broker without a bucket.
#[derive(Default)]
pub(crate) struct Backups {
    pub(super) bucket: Option<Bucket>,
    pub(super) led: Mutex<HashMap<GroupId, Arc<Led>>>,
    pub(super) report: Mutex<Report>,
    pub(super) uploaded_bytes: AtomicU64,
}

pub(super) struct Bucket {
    pub(super) store: Arc<dyn Store>,
    /// `None` until the broker knows its cluster.
    pub(super) folder: watch::Sender<Option<ClusterFolder>>,
    pub(super) cache: Cache,
    pub(super) tuning: Tuning,
    /// The number of the marker that it has last found there.
    pub(super) marker: Mutex<Option<i64>>,
}

/// A partition that this broker leads, within one epoch and for one marker.
pub(super) struct Led {
    pub(super) group: GroupId,
    pub(super) reader: PartitionReader,
    pub(super) marker: Option<i64>,
    pub(super) since_ms: i64,
    pub(super) progress: Mutex<Progress>,
}

pub(super) struct Progress {
    pub(super) schedule: Schedule,
    /// Whether a task runs its jobs.
    pub(super) is_busy: bool,
    /// Why the last job has failed.
    pub(super) failure: Option<String>,
    /// The time for which the last state file vouches.
    pub(super) published_ms: Option<i64>,
}

impl Backups {
    pub(crate) fn new(config: Option<BackupConfig>, object_bytes: usize, cache_bytes: usize) -> Self {
        let bucket = config.map(|BackupConfig { store, interval }| {
            let (folder, known) = watch::channel(None);
            let tuning =
                Tuning::new(interval.as_millis().try_into().unwrap_or(u64::MAX), object_bytes as u64);
            Bucket { store, folder, cache: Cache::new(known, cache_bytes), tuning, marker: Mutex::default() }
        });
        Self { bucket, ..Self::default() }
    }

    /// What readers use below the local start.
    pub(crate) fn tier(&self) -> Option<Arc<dyn RemoteTier>> {
        Some(Arc::new(self.bucket.as_ref()?.cache.clone()))
    }

    /// See [`Schedule::observe_backup`](broker_core::partition::cleaner::Schedule::observe_backup).
    pub(crate) fn cleanable_end(
        &self,
        metadata: &Metadata,
        topic: &Topic,
        reader: &PartitionReader,
    ) -> Option<Offset> {
        let is_backed_up = metadata.bucket_id().is_some() && metadata.topic_configs(topic).is_backed_up();
        let tuning = self.bucket.as_ref().filter(|_| is_backed_up)?.tuning;
        Some(reader.state().tiers(|tiers| tuning.cleanable_end(tiers)))
    }

    /// The commands with which tiered partitions drop old records from their disks.
    pub(crate) fn drops_due(&self, metadata: &Metadata) -> Vec<(GroupId, Bytes)> {
        let due = |led: &Arc<Led>| {
            let (policy, progress) = (policy_of(metadata, led.group)?, lock(&led.progress));
            let command =
                led.reader.state().tiers(|tiers| progress.schedule.drop_due(tiers, policy, now_ms()));
            command.filter(|_| led.marker.is_some()).map(|command| (led.group, command))
        };
        self.all_led().iter().filter_map(due).collect()
    }

    pub(super) fn all_led(&self) -> Vec<Arc<Led>> {
        lock(&self.led).values().cloned().collect()
    }
}

impl Bucket {
    /// The number of the marker, if it is the one that the cluster has now.
    pub(super) fn marker(&self, metadata: &Metadata) -> Option<i64> {
        lock(&self.marker).filter(|id| metadata.bucket_id() == Some(*id))
    }
}

/// `None` if the topic is deleted.
pub(super) fn policy_of(metadata: &Metadata, group: GroupId) -> Option<Policy> {
    let configs = metadata.topic_configs(metadata.partition_of(group)?.0);
    let local = Retention { bytes: configs.local_retention_bytes(), ms: configs.local_retention_ms() };
    let is_tiered = configs.is_tiered() && !configs.compacts();
    Some(Policy { is_backed_up: configs.is_backed_up(), local_retention: is_tiered.then_some(local) })
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code panics while it holds a lock.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
