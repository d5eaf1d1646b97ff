//! Sends a request to one broker, to any broker, or to a coordinator.

use std::sync::Arc;
use std::time::Duration;

use broker_core::protocol::extensions::INTERNAL_TOPICS;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse};

use crate::api::{Api, TopicPartition, text};
use crate::cluster::bootstrap::Bootstrapped;
use crate::cluster::peers::{OwnBroker, Peers};
use crate::cluster::{Cluster, CoordinatorType, IfAbsent, Leaders};
use crate::error::{Error, ErrorKind};
use crate::groups::RecentStates;
use crate::large_requests::extra_time;
use crate::pool::Call;
use crate::retry::{Retriable, Retry, RetryPolicy};
use crate::security::{CLIENT_ID, Security};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_TEXT_BYTES: usize = i16::MAX as usize;

/// A client of one cluster. Its clones share the connections and the metadata, and each has its own settings.
#[derive(Clone)]
pub struct Client {
    pub(crate) cluster: Arc<dyn Cluster>,
    pub(crate) retry: RetryPolicy,
    pub(crate) timeout: Duration,
    pub(crate) allows_stale_offsets: bool,
    controller: Option<BrokerId>,
    pub(crate) queue_states: Arc<RecentStates>,
}

impl Client {
    /// A client of the cluster that has brokers at these addresses, each as `HOST:PORT`. It connects when it must, and knows
    /// brokers and leaders after [`Client::metadata`].
    pub fn new(bootstrap: impl IntoIterator<Item = String>, security: Security) -> Self {
        Self::named(CLIENT_ID, bootstrap, security)
    }

    /// Like [`Client::new`], with another client id. Quotas and the brokers' logs refer to that id.
    pub fn named(id: &'static str, bootstrap: impl IntoIterator<Item = String>, security: Security) -> Self {
        Self::of(Arc::new(Bootstrapped::new(id, bootstrap.into_iter().collect(), security)))
    }

    /// A client of the cluster to which this process belongs. It always knows what that broker knows.
    pub fn within(broker: OwnBroker) -> Self {
        Self::of(Arc::new(Peers::new(broker)))
    }

    fn of(cluster: Arc<dyn Cluster>) -> Self {
        let retry = RetryPolicy::within(DEFAULT_TIMEOUT);
        Self {
            cluster,
            retry,
            timeout: DEFAULT_TIMEOUT,
            allows_stale_offsets: false,
            controller: None,
            queue_states: Arc::default(),
        }
    }

    /// A clone that looks for leaders and coordinators as `retry` says. The default is for 30 seconds.
    #[must_use]
    pub fn with_retry(&self, retry: RetryPolicy) -> Self {
        Self { retry, ..self.clone() }
    }

    /// A clone that gives up an attempt if the broker is silent for this long. The default is 30 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// A clone for display. A leader tells it offsets without asking its followers, so also one that is deposed.
    #[must_use]
    pub fn with_stale_offsets(&self) -> Self {
        Self { allows_stale_offsets: true, ..self.clone() }
    }

    /// A clone that sends changes of topics to this broker, and not to any broker.
    #[must_use]
    pub fn with_controller(&self, controller: BrokerId) -> Self {
        Self { controller: Some(controller), ..self.clone() }
    }

    /// Sends a request to a broker, once.
    ///
    /// # Errors
    /// If there is no response. The caller checks the error codes in one.
    pub async fn call<R: Api>(&self, broker: BrokerId, request: &R) -> Result<R::Response, Error> {
        let pool = self.cluster.pool(broker)?;
        pool.response::<R>(pool.send(&self.call_of(request)).await?)
    }

    /// Sends a request that any broker can answer, to the first one that is reachable.
    ///
    /// # Errors
    /// As in [`Client::call`].
    pub async fn call_any<R: Api>(&self, request: &R) -> Result<R::Response, Error> {
        let (pool, reply) = self.cluster.send_to_any(&self.call_of(request)).await?;
        pool.response::<R>(reply)
    }

    /// Sends a request that changes topics. Apache Kafka with ZooKeeper accepts these only at its controller.
    pub(crate) async fn call_controller<R: Api>(&self, request: &R) -> Result<R::Response, Error> {
        match self.controller {
            Some(controller) => self.call(controller, request).await,
            None => self.call_any(request).await,
        }
    }

    /// How long a broker may take for a change. The rest of the client's timeout is for the response to arrive.
    pub(crate) fn broker_timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis() * 6 / 7).unwrap_or(i32::MAX)
    }

    /// Asks any broker which one coordinates a group or a transactional id.
    ///
    /// # Errors
    /// Also if there is no coordinator at the moment.
    pub async fn find_coordinator(&self, of: CoordinatorType, key: &str) -> Result<BrokerId, Error> {
        // A broker closes the connection at a longer text, which would look like a reason to try again.
        if key.len() > MAX_TEXT_BYTES {
            let why = format!(
                "the name is {} bytes long, but Kafka's protocol allows at most {MAX_TEXT_BYTES}",
                key.len()
            );
            return Err(ErrorKind::InvalidRequest(why).into());
        }

        self.cluster.coordinator(of, key, self.timeout).await
    }

    /// Sends a request that waits at a broker. It does not wait for a connection, so the caller limits the number of these.
    /// `None` if the response has more than `max_bytes`.
    ///
    /// # Errors
    /// As in [`Client::call`].
    pub async fn long_poll<R: Api>(
        &self,
        broker: BrokerId,
        request: &R,
        max_bytes: usize,
    ) -> Result<Option<R::Response>, Error> {
        let pool = self.cluster.pool(broker)?;
        let reply = pool.send(&Call { skip_above: Some(max_bytes), ..self.call_of(request) }).await?;
        pool.finish::<R>(reply)
    }

    /// Sends a request to a coordinator, and follows that while it moves. `code` finds the error code in a response.
    ///
    /// # Errors
    /// Also if `code` finds an error. A change is not repeated after an unknown outcome.
    pub async fn call_coordinator<R: Api>(
        &self,
        of: CoordinatorType,
        key: &str,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let mut attempts = self.retry.begin();
        loop {
            let attempt = async {
                let coordinator = self.find_coordinator(of, key).await?;
                let response = self.call(coordinator, request).await?;
                Error::check(code(&response), None).map(|()| response)
            };
            let error = match attempt.await {
                Ok(response) => return Ok(response),
                Err(error) if R::IS_READ => error.without_effect(),
                Err(error) => error,
            };
            let may_pass = error.retry() == Retry::Safe && (R::IS_READ || error.code().is_none_or(is_moving));
            if !may_pass || !attempts.again_after(error.cause().as_deref()).await {
                return Err(error);
            }
        }
    }

    /// Asks any broker about these topics, or about all, and remembers the brokers and the leaders.
    ///
    /// # Errors
    /// As in [`Client::call`].
    pub async fn metadata(&self, topics: Option<&[&str]>) -> Result<MetadataResponse, Error> {
        self.metadata_of(topics, IfAbsent::Fail).await
    }

    pub(crate) async fn metadata_of(
        &self,
        topics: Option<&[&str]>,
        if_absent: IfAbsent,
    ) -> Result<MetadataResponse, Error> {
        let request =
            Self::metadata_request(topics).with_allow_auto_topic_creation(if_absent == IfAbsent::Create);
        let response = self.call_any(&request).await?;
        self.cluster.learn(&response, topics.is_none());
        Ok(response)
    }

    /// The request of [`Client::metadata`].
    pub fn metadata_request(topics: Option<&[&str]>) -> MetadataRequest {
        let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(text(name).into()));
        let topics = topics.map(|names| names.iter().map(named).collect());
        MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false)
    }

    /// Reads the leaders of these topics, or of all, unless the client always knows them.
    pub(crate) async fn update(&self, topics: Option<&[&str]>) -> Result<(), Error> {
        if self.cluster.is_current() { Ok(()) } else { self.metadata(topics).await.map(drop) }
    }

    /// Reads the brokers, and the leaders of the internal topics that the user may see. A request that names those
    /// topics would be logged as a denial for any other user.
    ///
    /// # Errors
    /// If no broker responds.
    pub async fn find_coordinators(&self) -> Result<(), Error> {
        if !self.cluster.is_current() {
            let request =
                Self::metadata_request(None).with_unknown_tagged_fields([INTERNAL_TOPICS.flag()].into());
            self.cluster.learn(&self.call_any(&request).await?, false);
        }
        Ok(())
    }

    /// Reads the leaders of those topics that the client does not know yet.
    ///
    /// # Errors
    /// If no broker responds.
    pub async fn find_topics(&self, mut topics: Vec<&str>) -> Result<(), Error> {
        topics.sort_unstable();
        topics.dedup();
        topics.retain(|topic| self.leaders(topic).is_none());
        if topics.is_empty() { Ok(()) } else { self.update(Some(&topics)).await }
    }

    /// Asks another broker for the leaders, after a failure. If none answers, they stay as they were.
    pub(crate) async fn refresh(&self, topics: &[&str]) {
        self.rotate();
        let _ = self.update(Some(topics)).await;
    }

    /// Lets another broker get the next request for any broker, because this one may be cut off.
    pub(crate) fn rotate(&self) {
        self.cluster.rotate();
    }

    /// The brokers that are up.
    pub fn brokers(&self) -> Vec<BrokerId> {
        self.cluster.brokers()
    }

    /// The leader of each partition of a topic. `None` if the topic is not known.
    pub fn leaders(&self, topic: &str) -> Option<Leaders> {
        self.cluster.leaders(topic)
    }

    /// The partitions of a topic. Empty if it is not known.
    pub fn partitions_of(&self, topic: &str) -> Vec<TopicPartition> {
        let count = self.leaders(topic).map_or(0, |leaders| leaders.len());
        (0..).take(count).map(|number| (topic.to_owned(), number)).collect()
    }

    /// Closes the connections that were idle for five minutes. A program that runs for long calls this now and then.
    pub fn close_idle(&self) {
        self.cluster.close_idle();
    }

    fn call_of<'a, R: Api>(&self, request: &'a R) -> Call<'a> {
        Call {
            request,
            versions: request.versions(),
            is_read: R::IS_READ,
            timeout: self.timeout,
            extra_time: extra_time(request),
            skip_above: None,
        }
    }
}

/// Whether another attempt may find the coordinator.
pub(crate) fn is_moving(error: ResponseError) -> bool {
    use ResponseError::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    matches!(error, CoordinatorNotAvailable | NotCoordinator | CoordinatorLoadInProgress)
}
