//! A cluster that the client knows from a list of addresses and from Metadata responses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, FindCoordinatorRequest, MetadataResponse};
use parking_lot::Mutex;

use super::view::{Cluster, CoordinatorType, Leaders};
use crate::api::{Api, text};
use crate::connection::Connection;
use crate::error::{Endpoint, Error};
use crate::pool::{Call, Connector, Pool, Reply};
use crate::retry::{Retriable, Retry};
use crate::security::Security;

/// How long a broker may be silent until the next one in the list is tried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// `flotilla bench` has a request in flight for each partition.
const MAX_CONNECTIONS: usize = 1024;

pub(crate) struct Bootstrapped {
    client_id: &'static str,
    bootstrap: Vec<String>,
    security: Security,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// All brokers that a response has named. One that is cut off lists only itself, and the others are the way out.
    addresses: BTreeMap<BrokerId, String>,
    /// Those of the last response.
    listed: Vec<BrokerId>,
    topics: BTreeMap<String, Leaders>,
    pools: BTreeMap<String, Arc<Pool>>,
    /// Which of the candidates gets the requests that any broker can answer.
    preferred: usize,
}

impl Bootstrapped {
    pub(crate) fn new(client_id: &'static str, bootstrap: Vec<String>, security: Security) -> Self {
        Self { client_id, bootstrap, security, known: Mutex::default() }
    }

    fn pool_at(&self, address: &str) -> Arc<Pool> {
        let open = || {
            let connector = Dialer {
                client_id: self.client_id,
                address: address.to_owned(),
                security: self.security.clone(),
            };
            Arc::new(Pool::new(connector, MAX_CONNECTIONS))
        };
        self.known.lock().pools.entry(address.to_owned()).or_insert_with(open).clone()
    }

    /// The addresses of the list and then those of the other brokers, with their positions, from the preferred one on.
    fn candidates(&self) -> Vec<(usize, String)> {
        let known = self.known.lock();
        let others = known.addresses.values().filter(|address| !self.bootstrap.contains(address));
        let mut candidates: Vec<_> = self.bootstrap.iter().chain(others).cloned().enumerate().collect();
        let first = known.preferred % candidates.len().max(1);
        candidates.rotate_left(first);
        candidates
    }
}

#[async_trait]
impl Cluster for Bootstrapped {
    fn brokers(&self) -> Vec<BrokerId> {
        self.known.lock().listed.clone()
    }

    fn leaders(&self, topic: &str) -> Option<Leaders> {
        self.known.lock().topics.get(topic).cloned()
    }

    fn pool(&self, broker: BrokerId) -> Result<Arc<Pool>, Error> {
        let address = self.known.lock().addresses.get(&broker).cloned();
        let address = address.ok_or_else(|| {
            Endpoint::Broker(broker).unreachable("the broker is not in the cluster's metadata")
        })?;
        Ok(self.pool_at(&address))
    }

    async fn send_to_any(&self, call: &Call<'_>) -> Result<(Arc<Pool>, Reply), Error> {
        let candidates = self.candidates();
        let mut failure = Endpoint::Address(String::new()).unreachable("no address is given");
        for (tried, (position, address)) in candidates.iter().enumerate() {
            let (pool, is_last) = (self.pool_at(address), tried + 1 == candidates.len());
            if !is_last && let Err(error) = pool.reach(call.timeout.min(PROBE_TIMEOUT)).await {
                failure = error;
                continue;
            }
            match pool.send(call).await {
                Ok(reply) => {
                    self.known.lock().preferred = *position;
                    return Ok((pool, reply));
                }
                Err(error) if error.retry() == Retry::Safe => failure = error,
                Err(error) => return Err(error),
            }
        }
        Err(failure)
    }

    async fn coordinator(&self, of: CoordinatorType, key: &str, within: Duration) -> Result<BrokerId, Error> {
        let request = FindCoordinatorRequest::default().with_key_type(of as i8).with_key(text(key));
        let call = Call {
            request: &request,
            versions: request.versions(),
            is_read: true,
            timeout: within,
            extra_time: Duration::ZERO,
            skip_above: None,
        };
        let (pool, reply) = self.send_to_any(&call).await?;
        let found = pool.response::<FindCoordinatorRequest>(reply)?;
        Error::check(found.error_code, None)?;
        self.known.lock().addresses.insert(found.node_id, address(&found.host, found.port));
        Ok(found.node_id)
    }

    fn close_idle(&self) {
        self.known.lock().pools.values().for_each(|pool| pool.close_idle());
    }

    fn is_current(&self) -> bool {
        false
    }

    fn learn(&self, metadata: &MetadataResponse, is_complete: bool) {
        let mut known = self.known.lock();
        known.addresses.extend(metadata.brokers.iter().map(|it| (it.node_id, address(&it.host, it.port))));
        known.listed = metadata.brokers.iter().map(|broker| broker.node_id).collect();
        known.listed.sort_unstable();
        if is_complete {
            known.topics.clear();
        }
        // A broker that is behind does not know a new topic, so an error removes nothing.
        for topic in metadata.topics.iter().filter(|topic| topic.error_code == 0) {
            known.topics.extend(topic.name.as_ref().map(|name| (name.to_string(), leaders(topic))));
        }
    }

    fn bootstrap(&self) -> Option<(&'static str, &[String], &Security)> {
        Some((self.client_id, &self.bootstrap, &self.security))
    }

    fn rotate(&self) {
        self.known.lock().preferred += 1;
    }
}

/// Kafka lists the partitions in any order.
fn leaders(topic: &MetadataResponseTopic) -> Leaders {
    let mut leaders = vec![None; topic.partitions.len()];
    for partition in topic.partitions.iter().filter(|partition| partition.leader_id.0 >= 0) {
        if let Some(leader) =
            usize::try_from(partition.partition_index).ok().and_then(|at| leaders.get_mut(at))
        {
            *leader = Some(partition.leader_id);
        }
    }
    leaders.into()
}

fn address(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

struct Dialer {
    client_id: &'static str,
    address: String,
    security: Security,
}

#[async_trait]
impl Connector for Dialer {
    fn endpoint(&self) -> Endpoint {
        Endpoint::Address(self.address.clone())
    }

    async fn connect(&self, within: Duration) -> Result<Connection, Error> {
        Connection::open_as(self.client_id, &self.address, &self.security, within).await
    }

    /// Kafka's protocol has no error for a missing login. But only a broker that wants one answers ApiVersions, and closes the
    /// connection at a request that needs no rights.
    async fn needs_login(&self, within: Duration) -> bool {
        if self.security.login.is_some() {
            return false;
        }
        let Ok(mut probe) = self.connect(within).await else { return false };
        let described = probe.call(&DescribeClusterRequest::default(), 0, within).await;
        described.is_err_and(|error| error.is_closed())
    }
}
