//! The cluster of the broker in which the client runs. That broker knows the leaders, and is itself reached without a socket.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use broker_core::service::Backend;
use broker_core::service::group::GroupName;
use broker_core::service::transaction::TransactionalId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use parking_lot::Mutex;
use raft_core::NodeId;
use raft_net::{Certificates, HostPort};
use tokio::io::DuplexStream;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use super::resolver::Addresses;
use super::view::{Cluster, CoordinatorType, Leaders};
use crate::api::CLIENT_ID;
use crate::connection::{Connection, Stream, in_time};
use crate::error::{Endpoint, Error, ErrorKind};
use crate::pool::{Call, Connector, Pool, Reply};

/// How long a broker may take to accept a connection, at each of its addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The broker in which a client runs.
pub struct OwnBroker {
    /// Its id.
    pub id: NodeId,
    /// Knows the brokers, the leaders and the coordinators. It may own the client.
    pub backend: Weak<dyn Backend>,
    /// Set if the Kafka ports are encrypted. The client then has the rights of a node.
    pub certificates: Option<Arc<Certificates>>,
    /// Opens a connection to its Kafka port within the process. Without it, the client reaches only the others.
    pub connect: Option<Box<dyn Fn() -> DuplexStream + Send + Sync>>,
    /// The most requests in flight to each other broker, apart from long polls.
    pub max_connections: usize,
}

/// The id of a node in Kafka's protocol.
pub fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(i32::try_from(node.as_u64()).unwrap_or(i32::MAX))
}

pub(crate) struct Peers {
    own: Arc<OwnBroker>,
    pools: Mutex<BTreeMap<BrokerId, Arc<Pool>>>,
}

impl Peers {
    pub(crate) fn new(own: OwnBroker) -> Self {
        Self { own: Arc::new(own), pools: Mutex::default() }
    }
}

#[async_trait]
impl Cluster for Peers {
    fn brokers(&self) -> Vec<BrokerId> {
        let brokers = self.own.backend.upgrade().map(|backend| backend.cluster().brokers);
        brokers.into_iter().flatten().map(|broker| broker_id(broker.id)).collect()
    }

    fn leaders(&self, topic: &str) -> Option<Leaders> {
        let topic = self.own.backend.upgrade()?.topic(topic)?;
        Some(
            topic
                .partitions
                .iter()
                .map(|partition| partition.leader.map(|(node, _)| broker_id(node)))
                .collect(),
        )
    }

    fn pool(&self, broker: BrokerId) -> Result<Arc<Pool>, Error> {
        let open = || {
            let is_own = broker == broker_id(self.own.id);
            let max_connections = if is_own { Semaphore::MAX_PERMITS } else { self.own.max_connections };
            let connector = Peer { own: self.own.clone(), broker, addresses: Addresses::default() };
            Arc::new(Pool::new(connector, max_connections))
        };
        Ok(self.pools.lock().entry(broker).or_insert_with(open).clone())
    }

    async fn send_to_any(&self, call: &Call<'_>) -> Result<(Arc<Pool>, Reply), Error> {
        let pool = self.pool(broker_id(self.own.id))?;
        let reply = pool.send(call).await?;
        Ok((pool, reply))
    }

    async fn coordinator(&self, of: CoordinatorType, key: &str, _: Duration) -> Result<BrokerId, Error> {
        let backend = self.own.backend.upgrade().ok_or(ResponseError::CoordinatorNotAvailable)?;
        let found = match of {
            CoordinatorType::Group => {
                backend.coordinator(GroupName::new(key)).await.map_err(|why| why.to_string())
            }
            CoordinatorType::Transaction => backend
                .transaction_coordinator(&TransactionalId::new(key))
                .await
                .map_err(|why| why.to_string()),
        };
        let unavailable = |why| {
            ErrorKind::Response { error: ResponseError::CoordinatorNotAvailable, message: Some(why) }.into()
        };
        found.map(broker_id).map_err(unavailable)
    }

    fn close_idle(&self) {
        let brokers = self.brokers();
        self.pools.lock().retain(|broker, pool| {
            pool.close_idle();
            brokers.contains(broker)
        });
    }

    fn is_current(&self) -> bool {
        true
    }
}

struct Peer {
    own: Arc<OwnBroker>,
    broker: BrokerId,
    addresses: Addresses,
}

impl Peer {
    async fn stream(&self) -> io::Result<Box<dyn Stream>> {
        if self.broker == broker_id(self.own.id) {
            let connect =
                self.own.connect.as_ref().ok_or_else(|| io::Error::other("it is the local broker"))?;
            return Ok(Box::new(connect()));
        }
        let brokers = self.own.backend.upgrade().map(|backend| backend.cluster().brokers);
        let known = brokers.into_iter().flatten().find(|known| broker_id(known.id) == self.broker);
        let known = known.ok_or_else(|| io::Error::other("the broker is not registered"))?;
        let name = HostPort::new(known.host, known.port).map_err(io::Error::other)?;
        let mut failure = io::Error::other("the broker has no address");
        for address in self.addresses.of(name).await.map_err(io::Error::other)? {
            match in_time(CONNECT_TIMEOUT, self.stream_at(address, known.id)).await {
                Ok(stream) => return Ok(stream),
                Err(why) => failure = why,
            }
        }
        Err(failure)
    }

    async fn stream_at(&self, address: SocketAddr, node: NodeId) -> io::Result<Box<dyn Stream>> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(match &self.own.certificates {
            None => Box::new(socket),
            Some(certificates) => Box::new(certificates.call_node(node, socket).await?),
        })
    }
}

#[async_trait]
impl Connector for Peer {
    fn endpoint(&self) -> Endpoint {
        Endpoint::Broker(self.broker)
    }

    fn is_shared(&self) -> bool {
        true
    }

    async fn connect(&self, within: Duration) -> Result<Connection, Error> {
        let stream = self.stream().await.map_err(|why| self.endpoint().unreachable(why))?;
        Connection::negotiate(stream, self.endpoint(), CLIENT_ID, within).await
    }
}
