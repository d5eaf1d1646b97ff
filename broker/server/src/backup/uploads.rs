//! Looks at the partitions that this broker leads, and runs their jobs: it reads, PUTs, lists and proposes for them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_bucket::ClusterFolder;
use broker_bucket::upload::{Job, NewObject, Policy, Schedule, Sweep, Upload, UploadError};
use broker_core::partition::ObjectId;
use broker_core::record::{CHUNK_BYTES, now_ms};
use broker_core::service::{PartitionError, PartitionRead, ReadLimit};
use bytes::Bytes;
use flotilla_ops::{rounds, task};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use manager_metadata::ManagerClient;
use raft_net::Outcome;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::backups::{Bucket, Led, Progress, lock, policy_of};
use crate::replicas::registry::Registry;

const TICK: Duration = Duration::from_secs(1);
/// How long a command may take.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The turns of all jobs. A whole object takes half of them, and the smallest job one.
const TURNS: u32 = 16;
const DELETES_AT_ONCE: usize = 8;

struct Uploader {
    client: ManagerClient,
    registry: Arc<Registry>,
    turns: Semaphore,
    /// Counts the attempts of this process. A later process leads in later epochs.
    attempts: AtomicU64,
}

/// Why a job is not done. `None` if an election, retention or the cleaner has overtaken it.
type Failure = Option<String>;

/// Runs until the node stops.
pub(crate) async fn run(client: ManagerClient, registry: Arc<Registry>) {
    let uploader =
        Arc::new(Uploader { client, registry, turns: Semaphore::new(TURNS as usize), attempts: 1.into() });
    let Some(bucket) = &uploader.registry.backups.bucket else { return };
    let (mut ticks, mut running) = (rounds::every(TICK), JoinSet::new());
    loop {
        ticks.tick().await;
        while running.try_join_next().is_some() {}
        for led in uploader.observe(bucket) {
            running.spawn(task::named("upload", uploader.clone().work(led)));
        }
        uploader.registry.backups.summarize(&uploader.client.view().current());
    }
}

impl Uploader {
    /// Returns the partitions that need a task.
    fn observe(&self, bucket: &Bucket) -> Vec<Arc<Led>> {
        let (metadata, backups) = (self.client.view().current(), &self.registry.backups);
        let (marker, known) = (bucket.marker(&metadata), lock(&backups.led).clone());
        let (mut all, mut due) = (HashMap::new(), Vec::new());
        for group in self.registry.groups() {
            let Some((reader, policy)) = self.registry.get(group).zip(policy_of(&metadata, group)) else {
                continue;
            };
            // The clock comes first: it must have led at that time.
            let (now, Ok(epoch)) = (now_ms(), reader.watch().borrow().serving()) else { continue };
            let is_current =
                |led: &&Arc<Led>| (led.marker, lock(&led.progress).schedule.epoch()) == (marker, epoch);
            let led = known.get(&group).filter(is_current).cloned().unwrap_or_else(|| {
                let schedule = Schedule::new(epoch, bucket.tuning, now);
                let progress =
                    Mutex::new(Progress { schedule, is_busy: false, failure: None, published_ms: None });
                Arc::new(Led { group, reader, marker, since_ms: now, progress })
            });
            let mut progress = lock(&led.progress);
            let is_due = led.reader.state().tiers(|tiers| {
                progress.schedule.observe(tiers, now);
                marker.is_some() && !progress.is_busy && progress.schedule.due(tiers, policy, now).is_some()
            });
            progress.is_busy |= is_due;
            drop(progress);
            due.extend(is_due.then(|| led.clone()));
            all.insert(group, led);
        }
        *lock(&backups.led) = all;
        due
    }

    /// Runs the jobs of a partition until none is due.
    async fn work(self: Arc<Self>, led: Arc<Led>) {
        while self.run_next(&led).await.is_some() {}
        lock(&led.progress).is_busy = false;
    }

    async fn run_next(&self, led: &Arc<Led>) -> Option<()> {
        let (bucket, state) = (self.registry.backups.bucket.as_ref()?, led.reader.state());
        let bytes = {
            let (policy, progress) = (self.policy(led)?, lock(&led.progress));
            state.tiers(|tiers| progress.schedule.due(tiers, policy, now_ms()))?
        };
        let share = (bytes * u64::from(TURNS / 2)).div_ceil(bucket.tuning.object_bytes).max(1);
        let _turn = self.turns.acquire_many(share as u32).await;
        let folder = bucket.folder.borrow().clone()?;
        let job = {
            let (policy, mut progress) = (self.policy(led)?, lock(&led.progress));
            state.tiers(|tiers| progress.schedule.next(tiers, policy, now_ms()))?
        };
        let done = match job {
            Job::Sweep(sweep) => self.sweep(&folder, led, sweep).await,
            Job::Upload(upload) => self.upload(&folder, led, upload).await,
            Job::Submit(command) => {
                tracing::warn!(group = %led.group, "backup: objects are missing or unwanted, so the partition forgets them");
                self.submit(led, command).await
            }
        };
        let mut progress = lock(&led.progress);
        state.tiers(|tiers| progress.schedule.ended(done.is_ok(), tiers, now_ms()));
        progress.failure = done.err().flatten();
        Some(())
    }

    /// `None` once the epoch, the marker or the topic has ended.
    fn policy(&self, led: &Arc<Led>) -> Option<Policy> {
        let is_current =
            lock(&self.registry.backups.led).get(&led.group).is_some_and(|it| Arc::ptr_eq(it, led));
        policy_of(&self.client.view().current(), led.group).filter(|_| is_current)
    }

    async fn upload(
        &self,
        folder: &ClusterFolder,
        led: &Led,
        mut upload: Box<Upload>,
    ) -> Result<(), Failure> {
        while let Some(at) = upload.wanted() {
            let read = match led.reader.read_committed(at, ReadLimit::AtLeastOneBatch(CHUNK_BYTES)).await {
                Err(PartitionError::Storage) => return Err(Some(UploadError::Missing { at }.to_string())),
                read => read.map_err(|_| None)?,
            };
            // It decompresses the batches that have gaps. The thread fails only if the runtime stops.
            let feeding = tokio::task::spawn_blocking(move || upload.feed(read).map(|()| upload));
            upload = feeding.await.map_err(|_| None)?.map_err(|why| why.to_string())?;
        }
        let epoch = lock(&led.progress).schedule.epoch();
        let id = ObjectId { epoch, counter: self.attempts.fetch_add(1, Ordering::Relaxed) };
        let NewObject { name, parts, command } =
            upload.finish(led.reader.state(), led.group, id, now_ms()).ok_or(None)?;
        let bytes: usize = parts.iter().map(Bytes::len).sum();
        folder.store.put(&folder.object(led.group, name), parts).await.map_err(|why| why.to_string())?;
        self.registry.backups.uploaded_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.submit(led, command).await
    }

    async fn sweep(&self, folder: &ClusterFolder, led: &Led, sweep: Sweep) -> Result<(), Failure> {
        let swept = sweep.classify(folder.objects(led.group).await.map_err(|why| why.to_string())?);
        let garbage = lock(&led.progress).schedule.swept(swept, now_ms());
        let deletes = garbage
            .into_iter()
            .map(|name| async move { folder.store.delete(&folder.object(led.group, name)).await });
        let deleted = stream::iter(deletes).buffer_unordered(DELETES_AT_ONCE).try_collect().await;
        deleted.map_err(|why| Some(why.to_string()))
    }

    /// A leader that is deposed must not go on: its commands change nothing.
    async fn submit(&self, led: &Led, command: Bytes) -> Result<(), Failure> {
        let outcome = self.client.handle().submit(led.group, command, TIMEOUT).await;
        let epoch = lock(&led.progress).schedule.epoch();
        let is_done =
            matches!(outcome, Outcome::Done(_)) && led.reader.watch().borrow().serving() == Ok(epoch);
        if is_done { Ok(()) } else { Err(None) }
    }
}
