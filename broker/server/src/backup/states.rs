//! Checks that the bucket is the cluster's, and writes the state files.
//!
//! The live broker with the lowest id also writes the catalog, and removes what has expired.

use std::sync::Arc;
use std::time::Duration;

use broker_bucket::ClusterFolder;
use broker_core::record::now_ms;
use flotilla_ops::rounds;
use manager_metadata::configs::cluster::bucket::BUCKET_ID;
use manager_metadata::configs::{ConfigChange, ConfigResource};
use manager_metadata::{FeatureLevel, ManagerClient};
use tokio::time::{Instant, sleep};

use super::backups::{Bucket, lock};
use super::content;
use crate::leaders;
use crate::replicas::registry::Registry;

const TICK: Duration = Duration::from_millis(250);
/// The state files in each `backup-interval`, and the least time between two.
const FILES_PER_INTERVAL: u64 = 5;
const PERIOD_MIN: Duration = Duration::from_secs(1);
/// The time to the next file after a failure, or if a new leader has something to say.
const SOON: Duration = Duration::from_secs(5);

struct States<'a> {
    client: &'a ManagerClient,
    registry: &'a Registry,
    bucket: &'a Bucket,
    folder: ClusterFolder,
}

/// Runs until the node stops.
pub(crate) async fn run(client: ManagerClient, registry: Arc<Registry>) {
    let Some(bucket) = &registry.backups.bucket else { return };
    let cluster = loop {
        match client.handle().cluster().filter(|_| client.view().current().level() >= FeatureLevel::BUCKET) {
            Some(cluster) => break cluster.to_string(),
            None => sleep(TICK).await,
        }
    };
    let folder = ClusterFolder { store: bucket.store.clone(), cluster };
    bucket.folder.send_replace(Some(folder.clone()));
    let states = States { client: &client, registry: &registry, bucket, folder };
    tokio::join!(states.keep_writing(), states.keep_expiring());
}

impl States<'_> {
    async fn keep_writing(&self) {
        let period =
            Duration::from_millis(self.bucket.tuning.interval_ms / FILES_PER_INTERVAL).max(PERIOD_MIN);
        let (mut ticks, report) = (rounds::every(TICK), &self.registry.backups.report);
        loop {
            let (begun, id) = (Instant::now(), self.client.view().current().bucket_id());
            let failure = self.write().await.err();
            match (std::mem::replace(&mut lock(report).failure, failure.clone()), &failure) {
                (None, Some(why)) => tracing::error!(why, "backup: cannot use the bucket"),
                (Some(_), None) => tracing::info!("backup: the bucket works again"),
                _ => {}
            }
            while begun.elapsed() < period && self.client.view().current().bucket_id() == id {
                ticks.tick().await;
                let (writes_catalog, mut report) = (self.writes_catalog(), lock(report));
                report.catalog_ms = writes_catalog.then_some(report.catalog_ms.flatten());
                let is_wanted = failure.is_some() || report.has_news || report.catalog_ms == Some(None);
                if is_wanted && begun.elapsed() >= SOON {
                    break;
                }
            }
        }
    }

    async fn write(&self) -> Result<(), String> {
        if !self.find_marker().await? {
            return Ok(());
        }
        let (led, report) = (self.registry.backups.all_led(), &self.registry.backups.report);
        let read_ms = now_ms();
        let state = content::state(&self.client.view().current(), self.registry, &led);
        let (id, time_ms) = (self.client.handle().id().as_u64(), now_ms());
        self.folder.write_state(id, &state, time_ms).await.map_err(|why| why.to_string())?;
        for led in led {
            let mut progress = lock(&led.progress);
            progress.schedule.published(read_ms);
            progress.published_ms = state.partitions.get(&led.group).and_then(|it| it.complete_ms);
        }
        lock(report).written_ms = Some(time_ms);
        // Without the managers the recovery point stands still, and the status has that problem already.
        if self.writes_catalog()
            && let Ok(metadata) = self.client.read_current().await
        {
            self.folder
                .write_catalog(&content::catalog(&metadata), time_ms)
                .await
                .map_err(|why| why.to_string())?;
            lock(report).catalog_ms = Some(Some(time_ms));
        }
        Ok(())
    }

    /// Writes a marker if the cluster has none. Returns `false` until this broker has heard which one counts.
    async fn find_marker(&self) -> Result<bool, String> {
        let Some(id) = self.client.view().current().bucket_id() else {
            let id = (uuid::Uuid::new_v4().as_u64_pair().1 >> 12).max(1) as i64;
            self.folder.mark(id).await.map_err(|why| why.to_string())?;
            if self.client.read_current().await.is_ok_and(|metadata| metadata.bucket_id().is_none()) {
                let change = ConfigChange::set(BUCKET_ID.name, &id.to_string());
                // The next round repeats it.
                let _ = self.client.alter_configs(ConfigResource::Broker(None), vec![change]).await;
            }
            return Ok(false);
        };
        let is_there = self.folder.has_marker(id).await.map_err(|why| why.to_string())?;
        *lock(&self.bucket.marker) = is_there.then_some(id);
        is_there.then_some(true).ok_or_else(|| {
            format!(
                "it lacks {}, so it is not the one of the other brokers. Give all brokers the same bucket. If that is a new \
                 one, run `flotilla cluster config reset bucket.id`",
                self.folder.marker(id)
            )
        })
    }

    fn writes_catalog(&self) -> bool {
        let (metadata, handle) = (self.client.view().current(), self.client.handle());
        leaders::live(handle).into_iter().find(|node| metadata.broker(*node).is_some()) == Some(handle.id())
    }

    async fn keep_expiring(&self) {
        loop {
            sleep(Duration::from_millis(self.bucket.tuning.interval_ms)).await;
            if !self.writes_catalog() || lock(&self.registry.backups.report).failure.is_some() {
                continue;
            }
            // Managers that were restored from a backup may not know a topic. Some broker may know better.
            let Ok(metadata) = self.client.read_current().await else { continue };
            if self.bucket.marker(&metadata).is_none() || self.client.check_followers(&metadata).is_err() {
                continue;
            }
            match self.folder.expire(&|group| metadata.is_deleted(group), now_ms()).await {
                Ok(()) => sleep(Duration::from_millis(self.bucket.tuning.sweep_ms)).await,
                Err(why) => tracing::warn!(%why, "backup: cannot remove expired objects"),
            }
        }
    }
}
