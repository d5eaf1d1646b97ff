//! Waits at all leaders of a topic at once for a message to lease.

use std::sync::Arc;

use broker_kafka::gather;
use tokio::time::{Instant, timeout_at};

use super::acquiring::{LEADER_TIMEOUT, Queue, leaders_from};
use crate::gateway::Gateway;
use crate::long_polls::{Available, Awaited, Polled, WAIT};

impl Gateway {
    /// Ends when a message may be available, or at `until`. It acquires nothing.
    pub(super) async fn watch(self: &Arc<Self>, queue: Queue<'_>, until: Instant) {
        let waits = leaders_from(queue.topic, 0).into_iter().map(|(leader, partitions)| async move {
            let what = Available::Job(queue.consumer.to_owned(), partitions.clone());
            let awaited = Awaited { leader, topic: queue.topic.id, what };
            let request = || queue.look(&partitions).with_max_wait_ms(WAIT.as_millis() as i32);
            tokio::select! {
                _ = self.long_poll(&awaited, request, LEADER_TIMEOUT, |_| Polled::Maybe) => {}
                // The old leader may hang.
                () = self.leader_becomes(&queue.topic.name, partitions[0], |now| now != Some(leader)) => {}
            }
        });
        let _ = timeout_at(until, gather::any(waits)).await;
    }
}
