//! Which brokers hold and lead partitions, as an operator asks for it.

use std::sync::Arc;

use raft_core::NodeId;

/// A partition that moves to other brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MovingPartition {
    /// The topic.
    pub topic: Arc<str>,
    /// Its number in the topic.
    pub partition: i32,
    /// The brokers that should hold it, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Those of them that did not hold it before.
    pub adding: Vec<NodeId>,
}
