//! What all endpoints use: the Kafka client, topics, leaders and limits.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use axum::http::StatusCode;
use broker_client::api::{Api, decode, encode_for_own_broker};
use broker_client::retry::RetryPolicy;
use broker_client::{Client, OwnBroker, broker_id};
use broker_core::service::{Backend, TopicError, TopicInfo};
use broker_kafka::{LocalPort, Port};
use broker_queues::Queues;
use broker_schemas::Registry;
use manager_metadata::usage::Usage;
use manager_metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE, TopicName};
use parking_lot::Mutex;
use raft_core::NodeId;
use raft_net::Certificates;
use raft_net::monitoring::Queue;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::appending::Append;
use crate::auth::{HttpAuth, Principal};
use crate::coalescing::Coalescer;
use crate::error::HttpError;
use crate::failed::{Failed, RETRY, RETRY_TIMEOUT, retry};
use crate::limits::HttpLimits;
use crate::lock_owners::LockOwners;
use crate::long_polls::LongPolls;
use crate::named_appending::NamedAppend;
use crate::permits::{ClientKey, Permit, Pool};
use crate::waiters::Waiters;

/// How long a broker may take to look up or commit offsets.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a description waits for a broker. It is most needed when one does not answer.
pub(crate) const DISPLAY_TIMEOUT: Duration = Duration::from_millis(1500);
/// How often a request that waits for a leader checks that it still leads.
const LEADER_CHECK: Duration = Duration::from_millis(200);
/// Bodies and responses up to this size never wait for memory. The number of connections bounds them.
pub(crate) const SMALL_BYTES: usize = 32 << 10;

/// The queue, as the HTTP endpoints see it.
pub struct Gateway {
    /// The rest of the broker.
    pub backend: Arc<dyn Backend>,
    /// This broker.
    pub id: NodeId,
    /// Follows leaders and coordinators while they change.
    pub client: Client,
    /// The same with a single attempt, for callers that check something before each.
    pub once: Client,
    /// The same for descriptions, which leave out what they do not get at once.
    pub display: Client,
    /// The queues, through `client`.
    pub queues: Queues,
    /// Whether the broker stands in for SQS in tests. It then accepts policies and encryption without effect.
    pub is_emulator: bool,
    /// Whether the Kafka ports are encrypted. Then the client has the rights of a node.
    pub(crate) is_encrypted: bool,
    /// This broker's Kafka port, which keeps the quotas.
    pub port: Port,
    /// The same port for sends, leases and acknowledgements that this broker leads.
    local: LocalPort,
    /// Without encryption, the leaders apply a quota to leases. They would hold a lease until this time.
    throttled_until: Mutex<Instant>,
    /// Lets a search decode records.
    pub(crate) schemas: Option<Arc<Registry>>,
    /// Holds true once the backend knows the cluster.
    is_serving: watch::Receiver<bool>,
    /// Cancel this before the HTTP server drains. It ends the waits of idle workers, so that each gets a response.
    pub stopping: CancellationToken,
    /// Chooses the partition of the next message whose producer does not care.
    pub(crate) turn: AtomicUsize,
    pub(crate) lock_owners: LockOwners,
    pub(crate) auth: HttpAuth,
    pub(crate) limits: HttpLimits,
    /// The messages that wait for a batch.
    pub(crate) appends: Arc<Coalescer<Append>>,
    /// The same for messages with a deduplication id.
    pub(crate) named_appends: Arc<Coalescer<NamedAppend>>,
    /// Requests of authenticated clients.
    pub(crate) requests: Pool,
    /// Requests that wait for messages.
    pub(crate) waiting: Pool,
    /// Those of them that wait for a permit.
    pub(crate) waiters: Waiters,
    /// What they wait for at the leaders.
    pub(crate) long_polls: LongPolls,
    /// Requests that read messages or list groups.
    pub reading: Pool,
    /// Bytes of responses that their clients have not read yet.
    pub(crate) unsent: Pool,
    /// The same for lists and metrics, so that slow consumers do not hold up a scrape.
    pub(crate) listed: Pool,
    /// Bytes of request bodies.
    pub(crate) bodies: Pool,
    /// The same for sends that will wait for a write quota, so that they delay no client within its quota.
    pub(crate) throttled_bodies: Pool,
}

impl Gateway {
    /// The queue behind the broker `me`, which listens for Kafka clients on `kafka`, with TLS if
    /// there are `certificates`.
    pub fn new(
        backend: Arc<dyn Backend>,
        me: NodeId,
        kafka: SocketAddr,
        certificates: Option<Arc<Certificates>>,
        port: Port,
        is_serving: watch::Receiver<bool>,
        limits: HttpLimits,
    ) -> Self {
        let ip = if kafka.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { kafka.ip() };
        let kafka = SocketAddr::new(ip, kafka.port());
        let (is_encrypted, own_port) = (certificates.is_some(), port.clone());
        let client = Client::within(OwnBroker {
            id: me,
            backend: Arc::downgrade(&backend),
            certificates,
            connect: Some(Box::new(move || own_port.connect_locally(kafka, is_encrypted))),
            max_connections: limits.calls,
        });
        let once = client.with_timeout(REQUEST_TIMEOUT).with_retry(RetryPolicy::ONCE);
        Self {
            backend,
            id: me,
            client: once.with_retry(RETRY),
            queues: Queues::new(once.with_retry(RETRY)),
            display: once.with_timeout(DISPLAY_TIMEOUT).with_stale_offsets(),
            once,
            is_emulator: false,
            is_encrypted,
            auth: HttpAuth::new(port.authenticator()),
            local: port.local(kafka, is_encrypted),
            port,
            throttled_until: Mutex::new(Instant::now()),
            schemas: None,
            waiters: Waiters::default(),
            is_serving,
            stopping: CancellationToken::new(),
            turn: AtomicUsize::default(),
            lock_owners: LockOwners::new(),
            limits,
            appends: Arc::default(),
            named_appends: Arc::default(),
            requests: limits.requests(),
            waiting: limits.waiting(),
            long_polls: LongPolls::new(limits.watches),
            reading: limits.reading(),
            unsent: limits.unsent(),
            listed: limits.listed(),
            bodies: limits.bodies(),
            throttled_bodies: limits.throttled_bodies(),
        }
    }

    /// The same, with a schema registry through which a search decodes records.
    #[must_use]
    pub fn with_schemas(self, schemas: Option<Arc<Registry>>) -> Self {
        Self { schemas, ..self }
    }

    /// Whether [`Gateway::ready`] returns at once.
    pub fn is_ready(&self) -> bool {
        *self.is_serving.borrow()
    }

    /// Waits until this broker knows the topics. Otherwise it would deny that they exist.
    pub async fn ready(&self) -> Result<(), HttpError> {
        if self.is_ready() {
            return Ok(());
        }

        let mut is_serving = self.is_serving.clone();
        match timeout_at(Instant::now() + RETRY_TIMEOUT, is_serving.wait_for(|serving| *serving)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(HttpError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "this broker has not joined the cluster yet: try again, or use another broker",
            )),
        }
    }

    /// The topic with this name.
    pub async fn topic(&self, name: &str) -> Result<Arc<TopicInfo>, HttpError> {
        self.ready().await?;
        let why = match self.backend.topic(name) {
            Some(topic) if !topic.is_internal => return Ok(topic),
            _ if [CONSUMER_OFFSETS, TRANSACTION_STATE].contains(&name) => {
                "is internal, so neither the HTTP API nor the console opens it"
            }
            _ => "does not exist: check the name, or create it",
        };
        Err(HttpError::new(StatusCode::NOT_FOUND, format!("topic '{name}' {why}")))
    }

    /// The topic with this name. Creates it if it does not exist and this broker creates topics on first use.
    pub(crate) async fn topic_for_messages(&self, name: &str) -> Result<Arc<TopicInfo>, HttpError> {
        self.ready().await?;
        retry(async || {
            if self.backend.topic_id(name).is_none() {
                let new = TopicName::new(name).map_err(|why| Failed::Refused(HttpError::invalid(why)))?;
                if let error @ TopicError::BeingCreated { .. } = self.backend.create_on_first_use(new) {
                    return Err(Failed::Again(error.to_string()));
                }
            }

            self.topic(name).await.map_err(|HttpError { status, message }| {
                let message = message.replace("or create it", "or create it with POST /topics");
                Failed::Refused(HttpError::new(status, message))
            })
        })
        .await
    }

    /// Sends a request to a broker, once.
    pub(crate) async fn call<R: Api>(
        &self,
        broker: NodeId,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response, Failed> {
        if broker == self.id && self.local.serves(R::KEY, request.record_bytes()) {
            return self.call_locally(request, timeout).await;
        }

        // The box keeps the way through a connection out of the future of every request.
        Ok(Box::pin(self.once.with_timeout(timeout).call(broker_id(broker), request)).await?)
    }

    async fn call_locally<R: Api>(&self, request: &R, within: Duration) -> Result<R::Response, Failed> {
        let (frame, version) =
            encode_for_own_broker(request).map_err(|why| Failed::Refused(HttpError::invalid(why)))?;

        let answered = timeout_at(Instant::now() + within, self.local.answer(frame)).await;
        let silent = |_| Err(format!("this broker did not respond within {within:.1?}"));
        answered.unwrap_or_else(silent).and_then(|frame| decode::<R>(frame, version)).map_err(Failed::Unknown)
    }

    /// The use of the limits on requests.
    pub fn usage(&self) -> [Usage; 4] {
        let usage = |name, what, (used, max): (usize, usize)| {
            let remedy =
                "spread the clients over more brokers, or raise `ulimit -Hn` and the `memory` setting";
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
    pub fn queues(&self) -> [Queue; 7] {
        let bytes = |name, (used, max)| Queue::bytes(name, used, max);
        let items = |name, (used, max)| Queue::items(name, used, max);
        let watches = self.limits.watches;
        [
            bytes("http_bodies", self.bodies.total_use()),
            bytes("http_throttled_bodies", self.throttled_bodies.total_use()),
            bytes("http_lists", self.listed.total_use()),
            bytes("http_responses", self.unsent.total_use()),
            items("http_readers", self.reading.total_use()),
            items("http_waiting", self.waiting.total_use()),
            items("http_watches", (watches - self.long_polls.sockets.available_permits(), watches)),
        ]
    }

    /// Counts bytes that a worker has leased against its quota. Returns how long its next permit waits.
    pub(crate) fn count_read(&self, principal: &Principal, bytes: u64) -> Duration {
        match principal {
            Principal::Client(session) if self.is_encrypted => self.port.count_read(session, bytes),
            // Without encryption, the leader takes this broker for an anonymous client, and counts the bytes itself.
            _ => self.throttled_until.lock().saturating_duration_since(Instant::now()),
        }
    }

    /// Makes the next leases wait in this broker, where a worker that gives up has locked nothing yet.
    pub(crate) fn note_throttle(&self, throttle_time_ms: i32) {
        let Ok(millis @ 1..) = u64::try_from(throttle_time_ms) else { return };

        let mut until = self.throttled_until.lock();
        *until = (Instant::now() + Duration::from_millis(millis)).max(*until);
    }

    /// Lets a request wait for messages while it keeps the result.
    pub(crate) fn permit_to_wait(&self, client: &ClientKey) -> Result<Permit, HttpError> {
        self.waiting.try_acquire(client, 1).ok_or_else(|| {
            let message =
                "too many consumers are waiting on this broker: use another broker, or set wait_ms=0";
            HttpError::new(StatusCode::SERVICE_UNAVAILABLE, message)
        })
    }

    /// The leader of a partition.
    pub(crate) fn leader(&self, topic: &str, partition: i32) -> Result<NodeId, Failed> {
        let leaders = self.leaders(topic, [partition])?;
        leaders.into_keys().next().ok_or_else(|| Failed::Again("the partition has no leader".to_owned()))
    }

    /// Ends some time after a partition's leader, or its lack of one, is as wanted. The old one has had a moment to answer by then.
    pub(crate) async fn leader_becomes(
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
    pub(crate) fn leaders(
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
