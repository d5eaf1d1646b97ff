//! What a client needs to know of a cluster.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kafka_protocol::messages::{BrokerId, MetadataResponse};

use crate::error::Error;
use crate::pool::{Call, Pool, Reply};
use crate::security::Security;

/// What a coordinator is for, with the numbers of FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorType {
    /// A group of any type.
    Group = 0,
    /// A transactional id.
    Transaction = 1,
}

/// What to do with a topic that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfAbsent {
    /// Let the brokers create it, if they do that.
    Create,
    /// Fail.
    Fail,
}

/// The leader of each partition of a topic, by its number.
pub(crate) type Leaders = Arc<[Option<BrokerId>]>;

#[async_trait]
pub(crate) trait Cluster: Send + Sync {
    /// The brokers that are up.
    fn brokers(&self) -> Vec<BrokerId>;

    fn leaders(&self, topic: &str) -> Option<Leaders>;

    fn pool(&self, broker: BrokerId) -> Result<Arc<Pool>, Error>;

    /// Sends a request that any broker can answer. Also returns the pool that it took.
    async fn send_to_any(&self, call: &Call<'_>) -> Result<(Arc<Pool>, Reply), Error>;

    async fn coordinator(&self, of: CoordinatorType, key: &str, within: Duration) -> Result<BrokerId, Error>;

    fn close_idle(&self);

    /// Whether it knows the leaders without Metadata requests.
    fn is_current(&self) -> bool;

    /// Takes note of a response. `is_complete` says that it lists all topics.
    fn learn(&self, _metadata: &MetadataResponse, _is_complete: bool) {}

    /// Lets another broker get the next request for any broker, because this one may be cut off.
    fn rotate(&self) {}

    /// The client id, the addresses and the security with which the client was made. `None` within a broker.
    fn bootstrap(&self) -> Option<(&'static str, &[String], &Security)> {
        None
    }
}
