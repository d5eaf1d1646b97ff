//! Waits at all leaders of a topic at once for a message to lease.

use std::time::Duration;

use broker_kafka::gather;
use tokio::time::{Instant, timeout_at};

use super::acquiring::{LEADER_WITHIN, Queue, leaders_from};
use crate::http::gateway::Gateway;

impl Gateway {
    /// Ends when a message may be available, or at `until`. It acquires nothing.
    pub(super) async fn watch(&self, queue: Queue<'_>, until: Instant) {
        let wait = until.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
        let waits = leaders_from(queue.topic, 0).into_iter().map(|(leader, partitions)| async move {
            let request = queue.look(&partitions).with_max_wait_ms(wait.as_millis() as i32);
            let _ = self.share_fetch(queue, leader, &request, wait + LEADER_WITHIN).await;
        });
        let _ = timeout_at(until, gather::any(waits)).await;
    }
}
