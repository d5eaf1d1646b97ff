//! Waits at the leaders for the next message.
//!
//! Requests that wait for the same thing at the same leader share one long poll. It runs to its end also when they have gone,
//! because a request that is cancelled takes its connection with it. The next request that waits there takes it over.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_client::api::Api;
use broker_client::broker_id;
use flotilla_ops::task;
use manager_metadata::TopicId;
use parking_lot::Mutex;
use raft_core::NodeId;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use crate::failed::RETRY_BACKOFF;
use crate::gateway::Gateway;

/// How long a leader is asked to wait.
pub(crate) const WAIT: Duration = Duration::from_secs(5);
/// How often a request looks for messages if this broker has no connection left to wait for them.
const SHORT_POLL: Duration = Duration::from_secs(1);
/// A response that is larger has messages, or very many partitions. It is skipped.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// What a long poll waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Awaited {
    pub(crate) leader: NodeId,
    pub(crate) topic: TopicId,
    pub(crate) what: Available,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Available {
    /// A record at one of these offsets of partitions, with an isolation level.
    Record(Vec<(i32, i64)>, i8),
    /// A job for this share group in one of these partitions.
    Job(String, Vec<i32>),
}

/// How a long poll has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Polled {
    /// There may be a message.
    Maybe,
    /// There was none.
    Nothing,
    /// The leader has sent an error, or no response.
    Failed,
}

/// The long polls in flight.
pub(crate) struct LongPolls {
    running: Mutex<HashMap<Awaited, watch::Receiver<Option<Polled>>>>,
    /// One for each connection on which this broker may wait at another one.
    pub(crate) sockets: Semaphore,
}

impl LongPolls {
    pub(crate) fn new(sockets: usize) -> Self {
        Self { running: Mutex::default(), sockets: Semaphore::new(sockets) }
    }
}

impl Gateway {
    /// Waits for the end of the long poll for `awaited`. If none is in flight, it sends `request`, which waits for [`WAIT`]. The
    /// leader has `grace` more.
    pub(crate) async fn long_poll<R: Api<Response: Send> + Send + 'static>(
        self: &Arc<Self>,
        awaited: &Awaited,
        request: impl FnOnce() -> R,
        grace: Duration,
        judge: fn(&R::Response) -> Polled,
    ) -> Polled {
        let start = || {
            let (gateway, awaited, request) = (self.clone(), awaited.clone(), request());
            let (sender, ended) = watch::channel(None);
            tokio::spawn(task::isolated(async move {
                let polled = gateway.poll_at(awaited.leader, &request, grace, judge).await;
                if polled == Polled::Failed {
                    sleep(RETRY_BACKOFF).await;
                }
                gateway.long_polls.running.lock().remove(&awaited);
                sender.send_replace(Some(polled));
            }));
            ended
        };
        let mut ended = self.long_polls.running.lock().entry(awaited.clone()).or_insert_with(start).clone();
        if let Ok(polled) = ended.wait_for(Option::is_some).await {
            return polled.unwrap_or(Polled::Failed);
        }
        // Its task has panicked.
        self.long_polls.running.lock().remove(awaited);
        Polled::Failed
    }

    async fn poll_at<R: Api>(
        &self,
        leader: NodeId,
        request: &R,
        grace: Duration,
        judge: fn(&R::Response) -> Polled,
    ) -> Polled {
        let socket = (leader != self.id).then(|| self.long_polls.sockets.try_acquire());
        if matches!(socket, Some(Err(_))) {
            sleep(SHORT_POLL).await;
            return Polled::Maybe;
        }
        let client = self.client.with_timeout(WAIT + grace);
        match client.long_poll(broker_id(leader), request, MAX_RESPONSE_BYTES).await {
            Ok(response) => response.as_ref().map_or(Polled::Maybe, judge),
            Err(_) => Polled::Failed,
        }
    }
}
