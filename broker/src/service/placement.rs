//! Which brokers hold and lead partitions, as an operator asks for it.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;

use super::TopicError;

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

/// Moves partitions to brokers of the operator's choice. Each broker forwards these requests to the managers.
pub trait Placement: Send + Sync + 'static {
    /// Says which brokers should hold a partition from now on, the preferred leader first. Returns once that is committed.
    /// Then the partition's leader replaces one replica after another, and a majority has every record all the time.
    ///
    /// # Errors
    /// See [`TopicError`].
    fn move_partition(
        &self,
        topic: &str,
        partition: i32,
        brokers: Vec<NodeId>,
        timeout: Duration,
    ) -> impl Future<Output = Result<(), TopicError>> + Send;

    /// Cancels the reassignment of a partition, which returns to the brokers that it had before.
    ///
    /// # Errors
    /// See [`TopicError`].
    fn cancel_move(
        &self,
        _topic: &str,
        _partition: i32,
        _timeout: Duration,
    ) -> impl Future<Output = Result<(), TopicError>> + Send {
        async { Err(TopicError::Unsupported { feature: "cancelling a reassignment" }) }
    }

    /// The partitions that users are reassigning, sorted by topic and number. The managers' own moves are not among them.
    fn moving(&self) -> impl Future<Output = Vec<MovingPartition>> + Send;

    /// The brokers that lose their replicas in the reassignment of this partition. Empty if there is none.
    fn removing(&self, _topic: &str, _partition: i32) -> Vec<NodeId> {
        Vec::new()
    }

    /// Waits until the preferred broker leads each of these partitions, but at most `timeout`. Leaders hand partitions over
    /// by themselves, some seconds after the preferred broker is ready. Does not wait for one that is away or draining.
    fn wait_for_preferred_leaders(
        &self,
        partitions: &[(Arc<str>, i32)],
        timeout: Duration,
    ) -> impl Future<Output = ()> + Send;
}
