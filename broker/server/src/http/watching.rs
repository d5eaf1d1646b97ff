//! Waits at the leaders for the next message of a GET.
//!
//! Consumers that have read all of a topic wait at the same positions, so they share one watch. It takes one request to each
//! leader, however many they are.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use broker_core::record::Isolation;
use broker_kafka::gather;
use flotilla_ops::task;
use kafka_protocol::messages::FetchResponse;
use manager_metadata::TopicId;
use raft_core::NodeId;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::fetch::{self, FETCH};
use super::gateway::{Gateway, PATIENCE, PAUSE};
use super::offsets::Positions;

/// The watches that have a consumer.
#[derive(Default)]
pub(super) struct Watches(Mutex<HashMap<Key, Weak<Watch>>>);

/// A topic, an isolation level and positions.
type Key = (TopicId, i8, Positions);

struct Watch {
    /// The last deadline of its consumers.
    until: Arc<Mutex<Instant>>,
    ended: CancellationToken,
    _task: AbortOnDropHandle<()>,
}

/// What a watch waits for.
pub(super) struct Watched {
    pub(super) topic: Arc<str>,
    pub(super) topic_id: TopicId,
    pub(super) isolation: Isolation,
    pub(super) positions: Positions,
}

impl Watches {
    /// Ends when a partition has messages or may have them, or at `deadline`.
    pub(super) async fn wait(&self, gateway: &Arc<Gateway>, watched: Watched, deadline: Instant) {
        let watch = self.join(gateway, watched, deadline);
        let _ = timeout_at(deadline, watch.ended.cancelled()).await;
    }

    fn join(&self, gateway: &Arc<Gateway>, watched: Watched, deadline: Instant) -> Arc<Watch> {
        let key = (watched.topic_id, watched.isolation as i8, watched.positions.clone());
        let mut watches = lock(&self.0);
        if let Some(watch) = watches.get(&key).and_then(Weak::upgrade).filter(|it| !it.ended.is_cancelled()) {
            let mut until = lock(&watch.until);
            *until = deadline.max(*until);
            return watch.clone();
        }
        watches.retain(|_, watch| watch.strong_count() > 0);
        let (until, ended) = (Arc::new(Mutex::new(deadline)), CancellationToken::new());
        let task = tokio::spawn(task::isolated({
            let (gateway, until, ending) = (gateway.clone(), until.clone(), ended.clone().drop_guard());
            async move {
                watched.at_leaders(&gateway, &until).await;
                drop(ending);
            }
        }));
        let watch = Arc::new(Watch { until, ended, _task: AbortOnDropHandle::new(task) });
        watches.insert(key, Arc::downgrade(&watch));
        watch
    }
}

impl Watched {
    async fn at_leaders(&self, gateway: &Gateway, until: &Mutex<Instant>) {
        let Ok(leaders) = gateway.leaders(&self.topic, self.positions.keys().copied()) else {
            return sleep(PAUSE).await;
        };
        let waits =
            leaders.iter().map(|(leader, partitions)| self.at_leader(gateway, *leader, partitions, until));
        gather::any(waits.collect::<Vec<_>>()).await;
    }

    async fn at_leader(&self, gateway: &Gateway, leader: NodeId, partitions: &[i32], until: &Mutex<Instant>) {
        let left = || lock(until).saturating_duration_since(Instant::now());
        loop {
            let wait = left() + Duration::from_millis(1);
            // One byte asks for a single batch.
            let request = fetch::request(&self.topic, self.isolation, partitions, &self.positions, 1, wait);
            match gateway.wait_at(leader, &request, FETCH, wait + PATIENCE).await {
                Ok(Some(response)) if has_failed(&response) => return sleep(PAUSE).await,
                Ok(Some(response)) if !has_records(&response) && !left().is_zero() => {}
                Ok(_) => return,
                Err(_) => return sleep(PAUSE).await,
            }
        }
    }
}

fn has_failed(response: &FetchResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    response.error_code != 0 || partitions.any(|partition| partition.error_code != 0)
}

fn has_records(response: &FetchResponse) -> bool {
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.flat_map(|partition| &partition.records).any(|run| !run.is_empty())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
