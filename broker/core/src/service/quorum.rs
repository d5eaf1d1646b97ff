//! The managers' Raft group, which Kafka calls the metadata quorum.

use async_trait::async_trait;
use raft_core::{LogIndex, NodeId, ReplicaId, Term};
use raft_net::HostPort;

/// The managers' group at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// When the replicas responded, in milliseconds since 1970.
    pub time_ms: i64,
    /// The manager that leads.
    pub leader: NodeId,
    /// Its term.
    pub term: Term,
    /// The last committed entry, inclusive.
    pub commit: LogIndex,
    /// The managers, sorted.
    pub voters: Vec<QuorumReplica>,
    /// The registered brokers, which follow the group without a vote, sorted.
    pub observers: Vec<QuorumReplica>,
    /// The peer addresses of the managers.
    pub addresses: Vec<(NodeId, HostPort)>,
}

/// A replica of the managers' group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// Its node and its disk. The disk of a manager that is not connected is 0.
    pub replica: ReplicaId,
    /// The last entry of its log, inclusive. `None` if it did not respond.
    pub last: Option<LogIndex>,
}

/// Describes the managers' group.
#[async_trait]
pub trait Quorum: Send + Sync + 'static {
    /// Asks each replica how far it is, and waits a second at most. `None` if no leader responds.
    async fn quorum(&self) -> Option<QuorumState>;

    /// The feature level of the cluster, as far as this broker knows.
    fn feature_level(&self) -> manager_metadata::FeatureLevel;
}
