//! The state that all connections of the Kafka port share.

use std::sync::Arc;

use manager::login::Audit;
use raft_net::Queue;
use tokio::sync::Semaphore;

use super::answer_budget::AnswerBudget;
use super::limits::Limits;
use super::sasl::Logins;
use super::throttle::Throttle;
use super::traffic::Traffic;
use super::wire::Api;

/// The broker behind the Kafka port, and the limits of its clients.
#[derive(Debug)]
pub(crate) struct Edge<B> {
    /// The broker.
    pub(crate) backend: Arc<B>,
    /// The APIs that clients may call.
    pub(crate) served: &'static [&'static Api],
    /// How much clients may request.
    pub(crate) limits: Limits,
    /// One permit for each byte that requests in flight may still take, over all connections.
    pub(crate) request_budget: Arc<Semaphore>,
    /// Memory for responses.
    pub(crate) answers: AnswerBudget,
    /// One permit for each batch that may be decompressed at the same time: as many as the machine has cores.
    pub(crate) decompressing: Arc<Semaphore>,
    /// Checks who clients are.
    pub(crate) logins: Logins,
    /// What clients have requested so far.
    pub(crate) traffic: Traffic,
    /// Logs what clients may not do.
    pub(crate) audit: Audit,
    /// Slows down clients that write or read too much.
    pub(crate) throttle: Throttle,
}

impl<B> Edge<B> {
    pub(crate) fn new(backend: Arc<B>, served: &'static [&'static Api], limits: Limits) -> Self {
        let request_bytes =
            limits.all_in_flight_bytes.max(limits.max_request_bytes).min(Semaphore::MAX_PERMITS);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            backend,
            served,
            request_budget: Arc::new(Semaphore::new(request_bytes)),
            answers: AnswerBudget::new(&limits),
            decompressing: Arc::new(Semaphore::new(cores)),
            logins: Logins::default(),
            traffic: Traffic::new(served),
            audit: Audit::default(),
            throttle: Throttle::default(),
            limits,
        }
    }

    /// Whether the memory for requests is nearly full, and `bytes` are more than half the share of one connection. If it is full, at
    /// least one connection has that much.
    pub(crate) fn is_crowded_by(&self, bytes: usize) -> bool {
        let Limits { all_in_flight_bytes: all, connections, .. } = self.limits;
        self.request_budget.available_permits() < all / 16 && bytes > all / (2 * connections.max(1))
    }

    /// The memory that requests and responses take, with its limits.
    pub(crate) fn queues(&self) -> Vec<Queue> {
        let limit = self.limits.all_in_flight_bytes.max(self.limits.max_request_bytes);
        let taken = limit.saturating_sub(self.request_budget.available_permits());
        let mut queues = vec![Queue::bytes("kafka_requests", taken, limit)];
        queues.extend(self.answers.queues());
        queues
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log named a user for a slow upload while the memory was empty, and no one while finished requests had filled it.
    #[test]
    fn a_client_crowds_others_only_if_memory_is_short_and_it_has_much() {
        let edge = Edge::new(Arc::new(()), &[], Limits::default());
        assert!(!edge.is_crowded_by(32 << 20));
        let _taken = edge.request_budget.try_acquire_many(1000 << 20).unwrap();
        let share = (1000 << 20) / edge.limits.connections;
        assert!(edge.is_crowded_by(share), "also if all connections have filled it together");
        assert!(!edge.is_crowded_by(128 << 10));
    }
}
