//! Creates topics when a client first uses them.
//!
//! This happens in the background. The client gets an error at once and tries again until the topic exists; meanwhile
//! it can use its connection for other topics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_core::service::TopicError;
use flotilla_ops::task;
use manager_metadata::reassign::offsets::OFFSETS_REPLICAS;
use manager_metadata::{BrokerState, InternalTopic, ManagerClient, TopicKind, TopicName, TopicSettings};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::name_reuse;
use super::topic_defaults::TopicDefaults;
use super::topic_errors::creation_error;
use crate::leaders;

/// How many topics are created at the same time. Requests for more topics are ignored, since clients try again.
const AT_ONCE: usize = 32;
/// How long one attempt may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failure before the same topic is tried again. Without it, impatient clients would keep the
/// managers busy.
const PAUSE: Duration = Duration::from_millis(250);
/// The same error is logged at most once in this time.
const QUIET: Duration = Duration::from_secs(60);

/// Creates topics on first use.
#[derive(Clone)]
pub(super) struct FirstUse {
    client: ManagerClient,
    defaults: TopicDefaults,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Topics that are being created, or whose creation has just failed.
    busy: BTreeSet<TopicName>,
    /// The error that was logged last, and when.
    logged: Option<(Instant, String)>,
}

impl FirstUse {
    pub(super) fn new(client: &ManagerClient, defaults: TopicDefaults) -> Self {
        Self { client: client.with_timeout(TIMEOUT), defaults, state: Arc::default() }
    }

    /// Starts to create a topic, unless that is already in progress or there are too many others.
    pub(super) fn create(&self, name: TopicName, internal: Option<InternalTopic>) {
        if self.state.lock().begin(&name) {
            task::spawn("topic creation", self.clone().run(name, internal));
        }
    }

    /// Logs why an internal topic cannot be created.
    pub(super) fn report(&self, why: String) {
        if self.state.lock().is_news(why.clone()) {
            tracing::error!(why, "create an internal topic");
        }
    }

    async fn run(self, name: TopicName, internal: Option<InternalTopic>) {
        let (partitions, replicas, kind) = if let Some(internal) = internal {
            (self.defaults.coordinators, self.offsets_replicas().await, internal.kind())
        } else {
            let defaults = self.defaults.in_force(&self.client);
            let replicas = defaults.granted(&self.client, defaults.replicas);
            (defaults.partitions, replicas, TopicKind::Records(TopicSettings::default()))
        };
        let created = async {
            name_reuse::await_name(&self.client, &name).await?;

            let live = leaders::live(self.client.handle());
            let created =
                self.client.create_topic(name.clone(), kind, partitions as usize, replicas.into(), &live);
            created.await.map_err(|error| creation_error(name.as_str(), TIMEOUT, error))
        };
        match created.await {
            Ok(_) => tracing::info!(topic = %name, partitions, replicas, "create topic: on first use"),
            // Another broker has created it.
            Err(TopicError::Exists { .. }) => {}
            Err(why) => {
                if self.state.lock().is_news(why.to_string()) {
                    tracing::warn!(topic = %name, %why, "create topic: failed, clients will try again");
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
        self.state.lock().busy.remove(&name);
    }

    /// The replication factor of an internal topic: lower than usual if the cluster has too few brokers, live or not. The
    /// managers add replicas when brokers join.
    async fn offsets_replicas(&self) -> u16 {
        let wanted = self.defaults.in_force(&self.client).replicas.max(OFFSETS_REPLICAS as u16);
        let Ok(metadata) = self.client.read_current().await else { return wanted };
        let in_service = metadata.brokers().filter(|broker| broker.state == BrokerState::InService);
        in_service.count().clamp(1, wanted.into()) as u16
    }
}

impl State {
    /// Whether to create this topic now.
    fn begin(&mut self, name: &TopicName) -> bool {
        self.busy.len() < AT_ONCE && self.busy.insert(name.clone())
    }

    /// Whether to log this error.
    fn is_news(&mut self, why: String) -> bool {
        let now = Instant::now();
        let is_known = |(at, logged): &(Instant, String)| *logged == why && now.duration_since(*at) < QUIET;
        if self.logged.as_ref().is_some_and(is_known) {
            return false;
        }
        self.logged = Some((now, why));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_topic_is_created_once_and_only_so_many_at_the_same_time() {
        let name = |number: usize| TopicName::new(format!("t{number}")).expect("a valid name");
        let mut state = State::default();
        assert!(state.begin(&name(0)));
        assert!(!state.begin(&name(0)));
        assert!((1..AT_ONCE).all(|number| state.begin(&name(number))));
        assert!(!state.begin(&name(AT_ONCE)));
        state.busy.remove(&name(0));
        assert!(state.begin(&name(AT_ONCE)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_same_error_is_logged_once_a_minute() {
        let mut state = State::default();
        assert!(state.is_news("too few brokers".into()));
        assert!(!state.is_news("too few brokers".into()));
        tokio::time::advance(QUIET).await;
        assert!(state.is_news("too few brokers".into()));
        assert!(state.is_news("no managers".into()));
    }
}
