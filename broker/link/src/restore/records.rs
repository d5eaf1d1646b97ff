//! Copies the records of a backup, or only reads them, in several partitions at a time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_bucket::ReadError;
use broker_bucket::restore::{Backup, Replay, ReplayError};
use broker_bucket::store::StoreError;
use broker_client::Client;
use broker_client::retry::{Retriable, Retry};
use broker_core::link::{CheckedCopy, CopyStep, LinkState};
use broker_core::record::{BatchError, Offset};
use futures_util::stream::{self, StreamExt};
use kafka_protocol::ResponseError;
use raft_core::GroupId;
use tokio::time::{Instant, sleep};

use super::topics::Copies;
use crate::requests::{self, Followed, Partition};

const AT_ONCE: usize = 16;
/// How long a partition may make no progress while the store or the cluster is away, and the pause between its attempts.
const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(250);

/// How far a restore has come.
#[derive(Debug, Default)]
pub struct Progress {
    /// The offsets up to the ends that the state files name.
    pub total: AtomicU64,
    /// Those of them that are done.
    pub offsets: AtomicU64,
    /// The bytes that this run has read.
    pub bytes: AtomicU64,
}

/// Why a partition is not complete.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Bucket(#[from] ReplayError),
    #[error(transparent)]
    Here(#[from] broker_client::Error),
    #[error("the records from offset {0} on are invalid: {1}")]
    Invalid(Offset, BatchError),
}

impl Failure {
    fn may_pass(&self) -> bool {
        match self {
            Self::Bucket(ReplayError::Read(ReadError::Store { why, .. })) => {
                matches!(why, StoreError::Unavailable(_))
            }
            // The step was applied already.
            Self::Here(error) => {
                error.retry() != Retry::Useless || error.code() == Some(ResponseError::OffsetOutOfRange)
            }
            Self::Bucket(_) | Self::Invalid(..) => false,
        }
    }
}

/// The offsets of each partition, by topic.
type Outcomes = BTreeMap<String, BTreeMap<i32, Result<Range<i64>, Failure>>>;

/// One partition.
struct Job<'a> {
    backup: &'a Backup,
    group: GroupId,
    progress: &'a Progress,
    /// The copy, as far as it is known and counted.
    copy: LinkState,
    moved_at: Instant,
}

impl<'a> Job<'a> {
    fn new(backup: &'a Backup, group: GroupId, progress: &'a Progress) -> Self {
        let entry = backup.entry(group);
        progress.total.fetch_add(entry.end.since(entry.start), Ordering::Relaxed);
        Self { backup, group, progress, copy: LinkState::default(), moved_at: Instant::now() }
    }

    fn replay(&self) -> Replay {
        Replay::new(self.backup.folder.clone(), self.group, self.backup.entry(self.group), self.copy)
    }

    fn note(&mut self, copy: LinkState, bytes: usize) {
        let entry = self.backup.entry(self.group);
        let gained = copy.end.min(entry.end).since(self.copy.end.max(entry.start));
        self.progress.offsets.fetch_add(gained, Ordering::Relaxed);
        self.progress.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if copy.end > self.copy.end {
            self.moved_at = Instant::now();
        }
        self.copy = copy;
    }

    fn stepped(&mut self, step: &CopyStep, bytes: usize) {
        self.note(self.copy.after(step), bytes);
    }

    /// Copies into a partition, or without one only checks.
    async fn run(mut self, target: Option<(&Client, &Partition)>) -> Result<Range<i64>, Failure> {
        self.moved_at = Instant::now();
        loop {
            let attempt = match target {
                Some((here, partition)) => self.copy(here, partition).await,
                None => self.check().await,
            };
            match attempt {
                Err(failure) if failure.may_pass() && self.moved_at.elapsed() < PATIENCE => {
                    sleep(PAUSE).await
                }
                done => return done.map(|()| self.copy.start.as_i64()..self.copy.end.as_i64()),
            }
        }
    }

    async fn copy(&mut self, here: &Client, partition: &Partition) -> Result<(), Failure> {
        here.metadata(Some(&[&partition.topic.name])).await?;
        let state = here.link_states(&[partition.key()]).await.complete()?.into_values().flatten().next();
        self.note(state.unwrap_or_default(), 0);
        let mut replay = self.replay();
        let mut next = replay.next().await;
        while let Some((step, bytes)) = next? {
            let (size, sent) = (bytes.len(), requests::produce(here, vec![(partition, bytes)]));
            let answers;
            (answers, next) = tokio::join!(sent, replay.next());
            answers.into_iter().collect::<Result<(), _>>()?;
            self.stepped(&step, size);
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<(), Failure> {
        let mut replay = self.replay();
        while let Some((step, bytes)) = replay.next().await? {
            let size = bytes.len();
            let checked = tokio::task::spawn_blocking(move || CheckedCopy::parse(bytes)).await;
            checked.expect("a check does not panic").map_err(|why| Failure::Invalid(step.from, why))?;
            self.stepped(&step, size);
        }
        Ok(())
    }
}

pub(super) async fn copy(
    here: &Client,
    backup: &Backup,
    copies: &Copies<'_>,
    progress: &Progress,
) -> Outcomes {
    let mut jobs = Vec::new();
    for (name, copy) in copies {
        let (id, partitions) = (copy.id, copy.topic.partitions.len() as i32);
        let topic = Arc::new(Followed {
            name: name.clone(),
            source_id: id,
            id,
            partitions,
            delete_retention_ms: None,
        });
        for (number, group) in (0..).zip(&copy.topic.partitions) {
            let (job, partition) = (
                Job::new(backup, *group, progress),
                Partition { topic: topic.clone(), number, leader_epoch: -1 },
            );
            jobs.push(async move { (name.as_str(), number, job.run(Some((here, &partition))).await) });
        }
    }
    gather(jobs).await
}

pub(super) async fn check(backup: &Backup, progress: &Progress) -> Outcomes {
    let mut jobs = Vec::new();
    for topic in &backup.catalog.topics {
        for (number, group) in (0..).zip(&topic.partitions) {
            let job = Job::new(backup, *group, progress);
            jobs.push(async move { (topic.name.as_str(), number, job.run(None).await) });
        }
    }
    gather(jobs).await
}

async fn gather<'a>(
    jobs: Vec<impl Future<Output = (&'a str, i32, Result<Range<i64>, Failure>)>>,
) -> Outcomes {
    let (mut running, mut outcomes) = (stream::iter(jobs).buffer_unordered(AT_ONCE), Outcomes::new());
    while let Some((topic, number, outcome)) = running.next().await {
        outcomes.entry(topic.to_owned()).or_default().insert(number, outcome);
    }
    outcomes
}
