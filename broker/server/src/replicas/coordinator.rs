//! Runs the coordinator of one partition of the internal topic, while this broker leads that partition.

use core::convert::Infallible;
use core::future::pending;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_core::group::classic::{RETENTION, Settings};
use broker_core::group::store::{Entry, LogTime};
use broker_core::group::{
    Coordinator, GroupHost, GroupLog, GroupMachine, GroupReader, GroupStore, Replicating,
};
use broker_core::partition::PartitionReader;
use broker_core::record::LeaderEpoch;
use broker_core::service::Leadership;
use broker_core::service::group::GroupError;
use bytes::Bytes;
use manager_metadata::{FeatureLevel, ManagerClient, TopicId};
use raft_core::GroupId;
use raft_net::{Consistency, NodeHandle, Outcome};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// How long a change or a read of the store may take. Kafka's default for a commit.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two searches for old offsets, and before the first one. Kafka's default.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// The pause before the next search if there was more to clean up.
const NEXT_PART: Duration = Duration::from_secs(1);
/// The most groups, or topics, that one command cleans up. The next search finds the others.
const CLEANED_AT_ONCE: usize = 1_000;

/// A partition of the internal topic on this broker. Cheap to clone.
#[derive(Clone)]
pub(crate) struct CoordinatorPartition {
    log: RaftLog,
    reader: GroupReader,
    /// What consumers see of it: a partition without records.
    pub(crate) records: Arc<PartitionReader>,
    running: Arc<Mutex<Option<(LeaderEpoch, GroupHost)>>>,
}

/// The Raft log of the partition.
#[derive(Clone)]
struct RaftLog {
    handle: NodeHandle,
    group: GroupId,
}

impl CoordinatorPartition {
    /// Starts a coordinator whenever this replica becomes the leader, until the partition is closed.
    pub(crate) fn start(
        group: GroupId,
        reader: GroupReader,
        client: ManagerClient,
        settings: Settings,
    ) -> Self {
        let log = RaftLog { handle: client.handle().clone(), group };
        let records = Arc::new(PartitionReader::without_records(reader.leadership()));
        let partition = Self { log, reader, records, running: Arc::default() };
        tokio::spawn(partition.clone().run(client, settings));
        partition
    }

    /// The coordinator, if this broker leads the partition.
    ///
    /// # Errors
    /// [`GroupError::NotCoordinator`], and [`GroupError::Loading`] for a moment after an election.
    pub(crate) fn host(&self) -> Result<GroupHost, GroupError> {
        // A fenced replica takes no part in its group, and does not notice that another one leads.
        if self.log.handle.status(self.log.group).is_none_or(|status| status.fenced.is_some()) {
            return Err(GroupError::NotCoordinator);
        }
        let epoch = match *self.reader.leadership().borrow() {
            Leadership::Serving(epoch) => epoch,
            Leadership::Elected(_) => return Err(GroupError::Loading),
            Leadership::Elsewhere { .. } => return Err(GroupError::NotCoordinator),
        };
        match &*self.running.lock().unwrap_or_else(PoisonError::into_inner) {
            Some((of, host)) if *of == epoch => Ok(host.clone()),
            _ => Err(GroupError::Loading),
        }
    }

    /// Reads the store, with every change that was answered before this call.
    ///
    /// # Errors
    /// Those of [`host`](Self::host), and [`GroupError::NotCoordinator`] if no majority confirms in time that this broker
    /// still leads. The client then looks for the coordinator again. Java's gives up after other errors.
    pub(crate) async fn read<T>(&self, read: impl FnOnce(&GroupStore) -> T) -> Result<T, GroupError> {
        self.host()?;
        let RaftLog { handle, group } = &self.log;
        match handle.query(*group, Bytes::new(), Consistency::Linearizable, TIMEOUT).await {
            Outcome::Done(_) => Ok(self.reader.read(read)),
            Outcome::Refused(_) | Outcome::Unknown(_) => Err(GroupError::NotCoordinator),
        }
    }

    /// Answers all requests that wait, so that their clients look for another broker.
    pub(crate) fn resign(&self) {
        if let Some((_, host)) = &*self.running.lock().unwrap_or_else(PoisonError::into_inner) {
            host.resign();
        }
    }

    async fn run(self, client: ManagerClient, settings: Settings) {
        let mut leadership = self.reader.leadership();
        loop {
            let now = *leadership.borrow_and_update();
            if let Leadership::Serving(epoch) = now {
                let host = self.reader.read(|store| {
                    let start = |time| Coordinator::new(settings.clone(), epoch, time, store.generations());
                    GroupHost::start(epoch, self.log.clone(), start)
                });
                self.set_running(Some((epoch, host.clone())));
                let is_closed = tokio::select! {
                    later = leadership.wait_for(|later| *later != now) => later.is_err(),
                    never = self.clean_up(&host, &client) => match never {},
                };
                self.set_running(None);
                host.resign();
                if is_closed {
                    return;
                }
            } else if leadership.changed().await.is_err() {
                return;
            }
        }
    }

    fn set_running(&self, running: Option<(LeaderEpoch, GroupHost)>) {
        *self.running.lock().unwrap_or_else(PoisonError::into_inner) = running;
    }

    /// Deletes the offsets of deleted topics, and old ones, as long as it is polled.
    async fn clean_up(&self, host: &GroupHost, client: &ManagerClient) -> Infallible {
        let mut metadata = client.view().clone();
        let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            if client.view().current().level() >= FeatureLevel::KAFKA_PARITY
                && self.reader.read(|store| store.needs_clock(LogTime::now()))
            {
                let _ = host.with(|coordinator, _| coordinator.follow_clock());
            }
            let deleted = self.deleted_topics(client).await;
            if !deleted.is_empty() {
                let _ = host.with(|coordinator, _| coordinator.forget_topics(deleted));
            }
            tokio::select! {
                news = metadata.changed() => if news.is_err() {
                    // The node stops.
                    pending::<()>().await;
                },
                _ = checks.tick() => {
                    let now = LogTime::now();
                    let old = self.reader.read(|store| store.expirable(now, RETENTION, CLEANED_AT_ONCE));
                    if old.len() == CLEANED_AT_ONCE {
                        checks.reset_after(NEXT_PART);
                    }
                    let _ = host.with(|coordinator, _| coordinator.expire(old, RETENTION));
                }
            }
        }
    }

    /// The topics in the store that were deleted.
    ///
    /// This node may not have heard of a new topic yet, so a topic counts as deleted only after a linearizable read of
    /// the metadata that began after the topic was in the store.
    async fn deleted_topics(&self, client: &ManagerClient) -> Vec<TopicId> {
        let known = client.view().current();
        let missing: BTreeSet<TopicId> = self
            .reader
            .read(|store| store.topics().filter(|topic| known.topic_by_id(*topic).is_none()).collect());
        if missing.is_empty() {
            return Vec::new();
        }
        let Ok(current) = client.read_current().await else { return Vec::new() };
        let deleted = missing.into_iter().filter(|topic| current.topic_by_id(*topic).is_none());
        deleted.take(CLEANED_AT_ONCE).collect()
    }
}

impl GroupLog for RaftLog {
    async fn replicate(&self, entry: Entry) -> Replicating {
        let proposal = self.handle.start_propose(self.group, entry.to_bytes(), TIMEOUT).await;
        Box::pin(async move { GroupMachine::outcome(proposal.outcome().await) })
    }
}
