//! What a connection of the Kafka port works with: the state that all connections share, and the memory of its client.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_core::service::Backend;
use broker_core::share::LetterIndexes;
use manager_metadata::auth::Audit;
use parking_lot::Mutex;
use raft_net::monitoring::Queue;
use tokio::sync::Semaphore;

use crate::busy_clients::BusyClients;
use crate::clients::Shares;
use crate::late::Newest;
use crate::limits::Limits;
use crate::network_configs::RequestConfigs;
use crate::offsets_readers::OffsetsReaders;
use crate::pool::{Pool, Share};
use crate::refusals::{Harm, Refusals};
use crate::request_metrics::RequestMetrics;
use crate::response_budget::ResponseBudget;
use crate::sasl::Authenticator;
use crate::share_session::ShareSessions;
use crate::throttle::Throttle;
use crate::wire::Api;

/// The broker behind the Kafka port, and the limits of its clients.
pub(crate) struct ServerContext {
    /// The broker.
    pub(crate) backend: Arc<dyn Backend>,
    /// The APIs that clients may call.
    pub(crate) served: &'static [&'static Api],
    /// How much clients may request.
    pub(crate) limits: Limits,
    /// What the cluster configs leave of these limits.
    pub(crate) configs: Arc<RequestConfigs>,
    /// The client's memory for requests in flight.
    pub(crate) requests: Arc<Share>,
    /// The client's memory for responses.
    pub(crate) responses: ResponseBudget,
    /// One permit for each batch that may be decompressed at the same time.
    pub(crate) decompressing: Arc<Semaphore>,
    /// Where the dead letters are that clients have asked about.
    pub(crate) letters: Arc<LetterIndexes>,
    /// Checks who clients are.
    pub(crate) authenticator: Authenticator,
    /// What clients have requested so far.
    pub(crate) request_metrics: Arc<RequestMetrics>,
    /// Logs what clients may not do.
    pub(crate) audit: Arc<Audit>,
    /// Slows down clients that write or read too much.
    pub(crate) throttle: Arc<Throttle>,
    /// Finds the late requests of transactional producers.
    pub(crate) newest: Arc<Newest>,
    /// The share sessions of all connections.
    pub(crate) share_sessions: Arc<ShareSessions>,
    /// The last client that has fetched from `__consumer_offsets`.
    pub(crate) offsets_readers: Arc<OffsetsReaders>,
    /// The ports of the listeners on which a client has sent a request for records.
    pub(crate) record_ports: Arc<Mutex<BTreeSet<u16>>>,
    /// The recent traffic of each client.
    pub(crate) busy_clients: Arc<BusyClients>,
    /// The TLS handshakes with the node's certificate that clients have aborted.
    pub(crate) rejected_handshakes: Arc<Refusals>,
}

impl ServerContext {
    pub(crate) fn new(backend: Arc<dyn Backend>, served: &'static [&'static Api], limits: Limits) -> Self {
        let Shares { requests, responses } = Shares::new(&limits);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            backend,
            served,
            requests,
            responses,
            decompressing: Arc::new(Semaphore::new(limits.decompressions.clamp(1, cores))),
            configs: Arc::new(RequestConfigs::new(&limits)),
            letters: Arc::default(),
            authenticator: Authenticator::default(),
            request_metrics: Arc::new(RequestMetrics::new(served)),
            audit: Arc::default(),
            throttle: Arc::default(),
            newest: Arc::default(),
            share_sessions: Arc::default(),
            offsets_readers: Arc::default(),
            record_ports: Arc::default(),
            busy_clients: Arc::default(),
            rejected_handshakes: Arc::default(),
            limits,
        }
    }

    /// The memory of this context's client.
    pub(crate) fn shares(&self) -> Shares {
        Shares { requests: self.requests.clone(), responses: self.responses.clone() }
    }

    /// The same context for the client with these shares.
    pub(crate) fn with_shares(&self, Shares { requests, responses }: Shares) -> Self {
        Self {
            backend: self.backend.clone(),
            served: self.served,
            limits: self.limits.clone(),
            configs: self.configs.clone(),
            requests,
            responses,
            decompressing: self.decompressing.clone(),
            letters: self.letters.clone(),
            authenticator: self.authenticator.clone(),
            request_metrics: self.request_metrics.clone(),
            audit: self.audit.clone(),
            throttle: self.throttle.clone(),
            newest: self.newest.clone(),
            share_sessions: self.share_sessions.clone(),
            offsets_readers: self.offsets_readers.clone(),
            record_ports: self.record_ports.clone(),
            busy_clients: self.busy_clients.clone(),
            rejected_handshakes: self.rejected_handshakes.clone(),
        }
    }

    /// The memory that the requests and responses of all clients take, with its limits.
    pub(crate) fn queues(&self) -> Vec<Queue> {
        [&self.requests]
            .into_iter()
            .chain(self.responses.shares())
            .map(|share| share.pool().queue())
            .collect()
    }

    /// The pools that can refuse a client, and what that means for it.
    pub(crate) fn refusing(&self) -> impl Iterator<Item = (&Arc<Pool>, Harm)> {
        let requests = (self.requests.pool(), Harm::Stops("requests, so it closes connections"));
        [requests].into_iter().chain(self.responses.refusing())
    }
}
