//! Waits at all leaders of a topic at once for a message to lease.

use std::time::Duration;

use broker_kafka::gather;
use tokio::time::{Instant, timeout_at};

use super::acquiring::{LEADER_WITHIN, Queue, SHARE_FETCH, leaders_from};
use crate::http::gateway::Gateway;

impl Gateway {
    /// Ends when a message may be available, or at `until`. It acquires nothing.
    pub(super) async fn watch(&self, queue: Queue<'_>, until: Instant) {
        let wait = until.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
        let waits = leaders_from(queue.topic, 0).into_iter().map(|(leader, partitions)| async move {
            let request = queue.look(&partitions).with_max_wait_ms(wait.as_millis() as i32);
            tokio::select! {
                _ = self.wait_at(leader, &request, SHARE_FETCH, wait + LEADER_WITHIN) => {}
                // The old leader may hang.
                () = self.leader_becomes(&queue.topic.name, partitions[0], |now| now != Some(leader)) => {}
            }
        });
        let _ = timeout_at(until, gather::any(waits)).await;
    }
}
