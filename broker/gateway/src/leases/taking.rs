//! Waits for messages, and locks them for a worker. Every protocol of the HTTP port leases through this module.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use broker_core::service::TopicInfo;
use broker_core::service::share::Remarks;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::acknowledgements::AcknowledgeType;
use super::acquired::{Acquired, Job};
use super::acquiring::{Queue, Round};
use super::coalescing::{Leases, give_back};
use super::receipt::Receipt;
use crate::auth::Principal;
use crate::consuming::FETCH_BYTES;
use crate::error::HttpError;
use crate::failed::{Failed, RETRY_BACKOFF, RETRY_TIMEOUT, unavailable};
use crate::gateway::{DISPLAY_TIMEOUT, Gateway};
use crate::permits::Permit;

/// A worker that waits looks at all partitions this often, because the topic may have got more.
const WATCH: Duration = Duration::from_secs(5);
/// The same while a partition has no leader that answers.
const WATCH_FAILED: Duration = Duration::from_millis(100);
/// The shortest time between two visits of a waiting worker that find nothing, because other brokers' workers were faster.
const BETWEEN_ROUNDS: Duration = Duration::from_millis(10);
/// The shortest pause of a message that cannot be read, after a lease with a duration of its own.
const UNREADABLE_PAUSE: Duration = Duration::from_secs(1);

/// What a worker asks for.
#[derive(Clone, Copy, Debug)]
pub struct LeaseRequest<'a> {
    /// The name of the topic.
    pub topic: &'a str,
    /// The name of the share group.
    pub consumer: &'a str,
    /// The largest number of messages.
    pub most: usize,
    /// How long to wait for the first message.
    pub wait: Duration,
    /// How long the locks last, in place of the group's duration.
    pub lock: Option<Duration>,
    /// Whether an ordered group may return several messages of one key.
    pub with_followers: bool,
}

/// Messages that are locked for a worker. Pass them to [`Leases::hand_out`].
pub struct Taken {
    /// Their topic.
    pub topic: Arc<TopicInfo>,
    /// Not empty.
    pub jobs: Vec<Job>,
    /// While this is kept, the messages count as being read.
    pub turn: Option<Arc<Permit>>,
    pub(super) lock_ms: Option<i32>,
    bytes: usize,
    unused: BTreeMap<Receipt, AcknowledgeType>,
}

impl Gateway {
    /// How many messages a worker may get within its group's limit.
    pub(super) fn most_of(&self, wanted: LeaseRequest<'_>) -> usize {
        let group_limit = self.backend.max_fetch_records(wanted.consumer);
        group_limit.map_or(wanted.most, |limit| wanted.most.min(limit as usize))
    }
}

impl Leases {
    /// Locks messages. `None` if no message has become available in time, or if the broker stops first.
    ///
    /// # Errors
    /// If the principal may not read the queue, if the queue does not exist, or if no leader responds.
    pub async fn take(
        &self,
        principal: &Principal,
        wanted: LeaseRequest<'_>,
    ) -> Result<Option<Taken>, HttpError> {
        self.take_after(principal, wanted, None).await
    }

    /// The same after a first visit to the leaders of this topic.
    pub(super) async fn take_after(
        &self,
        principal: &Principal,
        wanted: LeaseRequest<'_>,
        mut visited: Option<(Arc<TopicInfo>, Round)>,
    ) -> Result<Option<Taken>, HttpError> {
        let LeaseRequest { topic: name, consumer, lock, with_followers, .. } = wanted;
        let client = principal.client();
        let deadline = Instant::now() + wanted.wait;
        let mut retry_until = None;
        let mut place = None;
        loop {
            let (topic, begun, round) = if let Some((topic, round)) = visited.take() {
                (topic, Instant::now(), round)
            } else {
                // Whatever can make a request wait comes before its locks, and outside of the line.
                let debt = self.count_read(principal, 0);
                if !debt.is_zero() || self.unsent.try_acquire(&client, FETCH_BYTES).is_none() {
                    place = None;
                    sleep(debt).await;
                    drop(self.unsent.acquire(&client, FETCH_BYTES).await);
                }

                // The rules, the topic or the group may have changed during a wait.
                self.check_reader(principal, name, consumer)?;
                let topic = self.topic(name).await?;
                self.check_registered(&topic, consumer).await?;
                self.default_to_committed(consumer).await?;

                let begun = Instant::now();
                let most = self.most_of(wanted);
                let round =
                    self.acquire_shared(&client, (&topic, consumer), most, lock, with_followers).await;
                (topic, begun, round)
            };

            let Round { acquired, lock_ms, failed, turn } = round;
            let Acquired { jobs, bytes, unused, unreadable } = acquired;
            if !jobs.is_empty() {
                return Ok(Some(Taken { topic, jobs, turn, lock_ms, bytes, unused }));
            }

            drop(turn);
            Box::pin(self.settle(&topic, consumer, unused, &wanted.remarks_on_unused())).await;
            if let Some((partition, offset)) = unreadable {
                return Err(too_large(partition, offset));
            }

            let retry_until = *retry_until.get_or_insert(begun + RETRY_TIMEOUT);
            let watch = match failed {
                Some(Failed::Refused(error)) => return Err(error),
                Some(Failed::Again(why) | Failed::Unknown(why)) if lock_ms.is_none() => {
                    if Instant::now() >= retry_until.max(deadline) || self.stopping.is_cancelled() {
                        return Err(unavailable(&why));
                    }
                    sleep(RETRY_BACKOFF).await;
                    continue;
                }
                _ if Instant::now() >= deadline => return Ok(None),
                Some(_) => WATCH_FAILED,
                None => WATCH,
            };

            if place.is_none() {
                let waiting = self.permit_to_wait(&client)?;
                let in_line = self.stopping.run_until_cancelled(self.waiters.front(topic.id, consumer));
                let Ok(Some(front)) = timeout_at(deadline, in_line).await else { return Ok(None) };
                place = Some((waiting, front));
                // After a time in the line, the leaders may be others.
                if begun.elapsed() > WATCH_FAILED {
                    continue;
                }
            } else {
                sleep_until(begun + if watch == WATCH { BETWEEN_ROUNDS } else { RETRY_BACKOFF }).await;
            }

            let watching =
                self.watch(Queue { topic: &topic, consumer }, deadline.min(Instant::now() + watch));
            if self.stopping.run_until_cancelled(Box::pin(watching)).await.is_none() {
                return Ok(None);
            }
        }
    }

    /// Counts the messages against the worker's quota, and ends the locks for which the worker gets no message.
    pub async fn hand_out(&self, principal: &Principal, wanted: LeaseRequest<'_>, taken: &Taken) {
        self.count_read(principal, taken.bytes as u64);
        if taken.unused.is_empty() {
            return;
        }

        let undelivered = self.undelivered(wanted, taken);
        let remarks = wanted.remarks_on_unused();
        let settling = self.settle(&taken.topic, wanted.consumer, taken.unused.clone(), &remarks);
        // If this fails or takes long, the locks expire.
        let _ = timeout(DISPLAY_TIMEOUT, Box::pin(settling)).await;
        undelivered.keep();
    }

    /// Call this before any wait between [`Leases::take`] and the response, because the worker may give up meanwhile.
    pub(super) fn undelivered<'a>(&'a self, wanted: LeaseRequest<'a>, taken: &'a Taken) -> Undelivered<'a> {
        Undelivered { gateway: self, consumer: wanted.consumer, taken: Some(taken) }
    }
}

/// Gives the messages of a lease back when it is dropped.
pub(super) struct Undelivered<'a> {
    gateway: &'a Arc<Gateway>,
    consumer: &'a str,
    taken: Option<&'a Taken>,
}

impl Undelivered<'_> {
    /// The messages stay locked for the worker.
    pub(super) fn keep(mut self) {
        self.taken = None;
    }
}

impl Drop for Undelivered<'_> {
    fn drop(&mut self) {
        if let Some(Taken { topic, jobs, unused, .. }) = self.taken {
            give_back(self.gateway, (topic.id, self.consumer), jobs, unused.clone());
        }
    }
}

impl LeaseRequest<'_> {
    /// A message that cannot be read waits as if its lock expired. In a queue without backoff and without a limit on
    /// attempts, every lease would otherwise get that message first.
    fn remarks_on_unused(&self) -> Remarks {
        Remarks::new(self.lock.map(|lock| lock.max(UNREADABLE_PAUSE)), None)
    }
}

fn too_large(partition: i32, offset: i64) -> HttpError {
    let message = format!(
        "message {offset} of partition {partition} is in a batch that is too large for HTTP. It was released, which counts as \
         a failed delivery: lease again, or use a Kafka client"
    );
    HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}
