//! The workers that wait for a lease.
//!
//! Those of one queue stand in a line, and only the first one watches the leaders. So a new message costs the same however many
//! are idle, and goes to the worker that has waited longest on this broker.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use manager_metadata::TopicId;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

type Line = tokio::sync::Mutex<()>;

/// The line of each queue on which a worker waits.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<HashMap<(TopicId, String), Weak<Line>>>);

impl Waiters {
    /// Waits until the caller is first in line. It stays there while it keeps the result.
    pub(crate) async fn front(&self, topic: TopicId, consumer: &str) -> OwnedMutexGuard<()> {
        self.line((topic, consumer.to_owned())).lock_owned().await
    }

    fn line(&self, queue: (TopicId, String)) -> Arc<Line> {
        let mut waiters = self.0.lock();
        if let Some(line) = waiters.get(&queue).and_then(Weak::upgrade) {
            return line;
        }
        waiters.retain(|_, line| line.strong_count() > 0);
        let line = Arc::default();
        waiters.insert(queue, Arc::downgrade(&line));
        line
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn workers_of_one_queue_come_in_their_order_and_an_empty_line_is_forgotten() {
        let (waiters, topic) = (Waiters::default(), TopicId::random());
        let first = waiters.front(topic, "workers").await;
        {
            let [mut second, mut third] =
                [pin!(waiters.front(topic, "workers")), pin!(waiters.front(topic, "workers"))];
            assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
            assert!(waiters.front(topic, "others").now_or_never().is_some());
            drop(first);
            assert!(third.now_or_never().is_none() && second.now_or_never().is_some());
        }
        drop(waiters.front(topic, "later").await);
        assert_eq!(waiters.0.lock().len(), 1);
    }
}
