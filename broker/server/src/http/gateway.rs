//! What all endpoints use: topics, leaders, and retries while the cluster changes.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use broker_core::service::{Backend, TopicError, TopicInfo};
use broker_kafka::Port;
use broker_kafka::peer_client::{PeerError, Peers};
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::Request;
use manager_metadata::TopicName;
use manager_metadata::usage::Usage;
use raft_core::NodeId;
use raft_net::{Certificates, Queue};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::auth::{HttpAuth, Principal};
use super::error::HttpError;
use super::limits::HttpLimits;
use super::lines::Lines;
use super::metrics::Scraped;
use super::shares::{ClientKey, Lease, Pool};
use super::watching::Watches;

/// How long a request is repeated while its partition has no leader. An election takes less than a second.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// The pause between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(50);
/// How often a request that waits for a leader checks that it still leads.
const LEADER_CHECK: Duration = Duration::from_millis(200);
/// How often a request looks for messages if this broker has no connection left to wait for them.
const POLL: Duration = Duration::from_secs(1);
/// Bodies and responses up to this size never wait for memory. The number of connections bounds them.
pub(super) const SMALL_BYTES: usize = 32 << 10;
/// A response to a wait that is larger has messages, or very many partitions. It is not read.
const WAIT_RESPONSE_BYTES: usize = 64 << 10;

/// The queue, as the HTTP pages see it.
pub(crate) struct Gateway {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) peers: Peers,
    /// This broker's Kafka port, which keeps the quotas.
    port: Port,
    /// Holds true once the backend knows the cluster.
    is_serving: watch::Receiver<bool>,
    /// Chooses the partition of the next message whose producer does not care.
    pub(super) turn: AtomicUsize,
    pub(super) auth: HttpAuth,
    pub(super) limits: HttpLimits,
    /// Requests of authenticated clients.
    pub(super) requests: Pool,
    /// Requests that wait for messages.
    pub(super) waiting: Pool,
    /// Those of them that wait for a lease.
    pub(super) lines: Lines,
    /// Those of them that wait in a GET.
    pub(super) watches: Watches,
    /// One permit for each connection on which this broker may wait at another one.
    watch_sockets: Semaphore,
    /// The same for its other requests. Each broker has its own, so one that hangs does not delay requests to the others.
    call_sockets: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
    /// Requests that read messages or list groups.
    pub(super) reading: Pool,
    /// Bytes of responses that their clients have not read yet.
    pub(super) unsent: Pool,
    /// The same for lists and metrics, so that slow consumers do not hold up a scrape.
    pub(super) listed: Pool,
    /// Bytes of request bodies.
    pub(super) bodies: Pool,
    /// The groups that this broker coordinates, as a scrape has found them.
    pub(super) scraped_groups: tokio::sync::Mutex<Option<(Instant, Arc<Scraped>)>>,
    /// Those of them that read without committing.
    pub(crate) uncommitted: super::uncommitted::Uncommitted,
}

/// Why an attempt failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failed {
    /// Nothing has changed, and another attempt may succeed.
    Again(String),
    /// The change may have been made.
    Unknown(String),
    /// Another attempt would fail too.
    Refused(HttpError),
}

impl From<PeerError> for Failed {
    fn from(error: PeerError) -> Self {
        match error {
            PeerError::Invalid(why) => Self::Refused(HttpError::invalid(why)),
            PeerError::NotSent(why) => Self::Again(why),
            PeerError::Unanswered(why) => Self::Unknown(why),
        }
    }
}

impl Failed {
    /// Translates an error number of a partition or a coordinator. `None` if there is no error.
    pub(super) fn from_code(code: i16, message: Option<&str>) -> Option<Self> {
        let error = ResponseError::try_from_code(code)?;
        let text = message.map_or_else(|| error.to_string(), str::to_owned);
        let refused = |status| Self::Refused(HttpError::new(status, &text));
        Some(match error {
            ResponseError::RequestTimedOut => Self::Unknown(text),
            ResponseError::MessageTooLarge => refused(StatusCode::PAYLOAD_TOO_LARGE),
            ResponseError::OutOfOrderSequenceNumber | ResponseError::InvalidProducerEpoch => {
                refused(StatusCode::CONFLICT)
            }
            ResponseError::UnknownMemberId
            | ResponseError::IllegalGeneration
            | ResponseError::StaleMemberEpoch
            | ResponseError::RebalanceInProgress => Self::Refused(HttpError::new(
                StatusCode::CONFLICT,
                "Kafka clients read as this consumer group now: stop them, or choose another consumer",
            )),
            ResponseError::GroupIdNotFound => Self::Refused(HttpError::new(
                StatusCode::CONFLICT,
                "a group of another type has this name: choose another consumer",
            )),
            ResponseError::GroupMaxSizeReached => refused(StatusCode::CONFLICT),
            // A partition that was just created, and offsets that were just deleted.
            ResponseError::UnknownTopicOrPartition | ResponseError::OffsetOutOfRange => Self::Again(text),
            error if error.is_retriable() => Self::Again(text),
            _ => refused(StatusCode::BAD_REQUEST),
        })
    }
}

/// Repeats an attempt for up to [`PATIENCE`], as long as nothing has changed.
pub(super) async fn persist<T, F: Future<Output = Result<T, Failed>>>(
    attempt: impl Fn() -> F,
) -> Result<T, HttpError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(Failed::Refused(error)) => return Err(error),
            Err(Failed::Unknown(why)) => return Err(HttpError::new(StatusCode::GATEWAY_TIMEOUT, why)),
            Err(Failed::Again(why)) if Instant::now() >= deadline => {
                return Err(unavailable(&why));
            }
            Err(Failed::Again(_)) => sleep(PAUSE).await,
        }
    }
}

/// Like [`persist`], for a change that has the same effect when made twice: also repeats it after an unknown outcome. If no
/// later attempt decides, the outcome stays unknown.
pub(super) async fn persist_change<T, F: Future<Output = Result<T, Failed>>>(
    attempt: impl Fn() -> F,
) -> Result<T, HttpError> {
    let unknown = OnceLock::new();
    let ended = persist(|| async {
        let outcome = attempt().await;
        if let Err(Failed::Unknown(why)) = &outcome {
            unknown.get_or_init(|| why.clone());
        }
        repeatable(outcome)
    })
    .await;
    ended.map_err(|error| match unknown.get() {
        Some(why) if error.status == StatusCode::SERVICE_UNAVAILABLE => {
            HttpError::new(StatusCode::GATEWAY_TIMEOUT, why)
        }
        _ => error,
    })
}

/// Nothing has changed, and another attempt may succeed later.
pub(super) fn unavailable(why: &str) -> HttpError {
    HttpError::new(StatusCode::SERVICE_UNAVAILABLE, format!("{why}; try again later"))
}

/// Makes an unknown outcome one that may be repeated, for attempts that have the same effect when made twice.
pub(super) fn repeatable<T>(outcome: Result<T, Failed>) -> Result<T, Failed> {
    outcome.map_err(|failed| match failed {
        Failed::Unknown(why) => Failed::Again(why),
        other => other,
    })
}

impl Gateway {
    /// The queue behind the broker `me`, which listens for Kafka clients on `kafka`, with TLS if
    /// there are `certificates`.
    pub(crate) fn new(
        backend: Arc<dyn Backend>,
        me: NodeId,
        kafka: SocketAddr,
        certificates: Option<Arc<Certificates>>,
        port: Port,
        is_serving: watch::Receiver<bool>,
        limits: HttpLimits,
    ) -> Self {
        Self {
            backend,
            peers: Peers::new(me, kafka, certificates).with_local(port.clone()),
            auth: HttpAuth::new(port.authenticator()),
            port,
            lines: Lines::default(),
            is_serving,
            turn: AtomicUsize::default(),
            limits,
            requests: limits.requests(),
            waiting: limits.waiting(),
            watches: Watches::default(),
            watch_sockets: Semaphore::new(limits.watches),
            call_sockets: Mutex::default(),
            reading: limits.reading(),
            unsent: limits.unsent(),
            listed: limits.listed(),
            bodies: limits.bodies(),
            scraped_groups: Default::default(),
            uncommitted: Default::default(),
        }
    }

    /// Whether [`Gateway::ready`] returns at once.
    pub(super) fn is_ready(&self) -> bool {
        *self.is_serving.borrow()
    }

    /// Waits until this broker knows the topics. Otherwise it would deny that they exist.
    pub(super) async fn ready(&self) -> Result<(), HttpError> {
        let mut is_serving = self.is_serving.clone();
        match timeout_at(Instant::now() + PATIENCE, is_serving.wait_for(|serving| *serving)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(HttpError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "this broker has not joined the cluster yet: try again, or use another broker",
            )),
        }
    }

    /// The topic with this name.
    pub(super) async fn topic(&self, name: &str) -> Result<Arc<TopicInfo>, HttpError> {
        self.ready().await?;
        let topic = self.backend.topic(name).filter(|topic| !topic.is_internal);
        topic.ok_or_else(|| {
            let message = format!("topic '{name}' does not exist: create it with POST /topics");
            HttpError::new(StatusCode::NOT_FOUND, message)
        })
    }

    /// The topic with this name. Creates it if it does not exist and this broker creates topics on first use.
    pub(super) async fn topic_for_messages(&self, name: &str) -> Result<Arc<TopicInfo>, HttpError> {
        self.ready().await?;
        persist(async || {
            if self.backend.topic_id(name).is_none() {
                let new = TopicName::new(name).map_err(|why| Failed::Refused(HttpError::invalid(why)))?;
                if let error @ TopicError::BeingCreated { .. } = self.backend.create_on_first_use(new) {
                    return Err(Failed::Again(error.to_string()));
                }
            }
            self.topic(name).await.map_err(Failed::Refused)
        })
        .await
    }

    /// Sends a request to a broker; see [`Peers::call`]. `within` includes the wait for a connection.
    pub(super) async fn call<R: Request>(
        &self,
        broker: NodeId,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<R::Response, Failed> {
        let deadline = Instant::now() + within;
        let _socket = self.call_socket(broker, deadline).await?;
        let within = deadline.saturating_duration_since(Instant::now());
        Ok(self.peers.call(&*self.backend, broker, request, version, within).await?)
    }

    async fn call_socket(
        &self,
        broker: NodeId,
        deadline: Instant,
    ) -> Result<Option<OwnedSemaphorePermit>, Failed> {
        if !self.peers.is_remote(broker) {
            return Ok(None);
        }
        let sockets = {
            let mut all = self.call_sockets.lock().unwrap_or_else(PoisonError::into_inner);
            all.entry(broker).or_insert_with(|| Arc::new(Semaphore::new(self.limits.calls))).clone()
        };
        let socket = timeout_at(deadline, sockets.acquire_owned()).await;
        socket
            .map(Result::ok)
            .map_err(|_| Failed::Again(format!("too many requests wait for broker {broker}")))
    }

    /// Sends a request that waits for messages at a leader. `None` if there may be some, although there is no response.
    pub(super) async fn wait_at<R: Request>(
        &self,
        leader: NodeId,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<Option<R::Response>, Failed> {
        let socket = self.peers.is_remote(leader).then(|| self.watch_sockets.try_acquire());
        if matches!(socket, Some(Err(_))) {
            sleep(POLL).await;
            return Ok(None);
        }
        Ok(self
            .peers
            .call_up_to(&*self.backend, leader, request, version, within, WAIT_RESPONSE_BYTES)
            .await?)
    }

    /// The use of the limits on requests.
    pub(crate) fn usage(&self) -> [Usage; 4] {
        let usage = |name, what, (used, max): (usize, usize)| {
            let remedy = "spread the clients over more brokers, or raise `ulimit -Hn` and the setting memory";
            Usage { name, what, remedy, used: used as u64, max: max as u64 }
        };
        [
            usage("http_requests", "open HTTP requests", self.requests.total_use()),
            usage(
                "http_requests_per_client",
                "open HTTP requests of one client",
                self.requests.largest_use(),
            ),
            usage("http_waiting", "waiting HTTP consumers", self.waiting.total_use()),
            usage(
                "http_waiting_per_client",
                "waiting HTTP consumers of one client",
                self.waiting.largest_use(),
            ),
        ]
    }

    /// What requests hold of the pools for which they wait.
    pub(crate) fn queues(&self) -> [Queue; 5] {
        let bytes = |name, (used, max)| Queue::bytes(name, used, max);
        let items = |name, (used, max)| Queue::items(name, used, max);
        let watches = self.limits.watches;
        [
            bytes("http_bodies", self.bodies.total_use()),
            bytes("http_lists", self.listed.total_use()),
            bytes("http_responses", self.unsent.total_use()),
            items("http_readers", self.reading.total_use()),
            items("http_watches", (watches - self.watch_sockets.available_permits(), watches)),
        ]
    }

    /// Counts bytes that a worker has leased against its quota. Returns how long its next lease waits.
    pub(super) fn count_read(&self, principal: &Principal, bytes: u64) -> Duration {
        match principal {
            // Without encryption, the leader takes this broker for an anonymous client, and counts them itself.
            Principal::Client(session) if self.peers.are_encrypted() => self.port.count_read(session, bytes),
            _ => Duration::ZERO,
        }
    }

    /// Lets a request wait for messages while it keeps the result.
    pub(super) fn place_to_wait(&self, client: &ClientKey) -> Result<Lease, HttpError> {
        self.waiting.try_acquire(client, 1).ok_or_else(|| {
            let message = "too many consumers wait on this broker: use another one, or wait_ms=0";
            HttpError::new(StatusCode::SERVICE_UNAVAILABLE, message)
        })
    }

    /// The leader of a partition.
    pub(super) fn leader(&self, topic: &str, partition: i32) -> Result<NodeId, Failed> {
        let leaders = self.leaders(topic, [partition])?;
        leaders.into_keys().next().ok_or_else(|| Failed::Again("no leader".to_owned()))
    }

    /// Ends some time after a partition's leader, or its lack of one, is as wanted. The old one has had a moment to answer by then.
    pub(super) async fn leader_becomes(
        &self,
        topic: &str,
        partition: i32,
        is_wanted: impl Fn(Option<NodeId>) -> bool,
    ) {
        sleep(LEADER_CHECK).await;
        while !is_wanted(self.leader(topic, partition).ok()) {
            sleep(LEADER_CHECK).await;
        }
        sleep(LEADER_CHECK).await;
    }

    /// Sorts partitions by their leaders.
    ///
    /// # Errors
    /// [`Failed::Again`] if one has no leader.
    pub(super) fn leaders(
        &self,
        topic: &str,
        partitions: impl IntoIterator<Item = i32>,
    ) -> Result<BTreeMap<NodeId, Vec<i32>>, Failed> {
        let info = self.backend.topic(topic);
        let info = info.ok_or_else(|| Failed::Again(format!("topic '{topic}' was deleted")))?;
        let mut leaders: BTreeMap<NodeId, Vec<i32>> = BTreeMap::new();
        for partition in partitions {
            let found = usize::try_from(partition).ok().and_then(|number| info.partitions.get(number));
            let leader = found.and_then(|partition| partition.leader);
            let (leader, _) =
                leader.ok_or_else(|| Failed::Again(format!("partition {partition} has no leader now")))?;
            leaders.entry(leader).or_default().push(partition);
        }
        Ok(leaders)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// A leader took a numbered message and then lost its majority. The answer was 503, which says that nothing has changed, and
    /// the message was committed later.
    #[tokio::test(start_paused = true)]
    async fn an_unknown_outcome_stays_unknown_if_later_attempts_find_no_leader() {
        for (is_taken, status) in [(true, 504), (false, 503)] {
            let is_taken = AtomicBool::new(is_taken);
            let attempt = || async {
                Err::<(), _>(match is_taken.swap(false, Ordering::Relaxed) {
                    true => Failed::Unknown("timed out".to_owned()),
                    false => Failed::Again("no leader".to_owned()),
                })
            };
            assert_eq!(persist_change(attempt).await.expect_err("it fails").status, status);
        }
    }
}
