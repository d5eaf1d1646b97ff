//! The services of one broker, answered from its metadata, the managers and the partitions that it hosts.

mod admin;
mod assignment;
mod catalog;
mod configs;
pub(crate) mod coordinators;
mod deduplication;
mod first_use;
mod followers;
mod groups;
mod history;
pub(crate) mod name_reuse;
pub(crate) mod partitions;
mod placement;
mod produce;
mod producer_ages;
mod producer_ids;
mod quorum;
pub(crate) mod reassignments;
mod reconnection;
pub(crate) mod remote_leaders;
mod replication_factor;
mod topic_changes;
pub(crate) mod topic_defaults;
mod topic_deletion;
mod topic_errors;
pub(crate) mod topic_layouts;
mod topic_rules;
mod unknown_producer;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::transaction::cut::Attempts;
use broker_core::record::LeaderEpoch;
use broker_core::service::{
    BrokerSettings, Catalog, ClusterInfo, Security, SecurityError, TopicInfo, TopicKey,
};
use flotilla_ops::rounds;
use manager_metadata::access::{Access, AccessChange};
use manager_metadata::client::RequestError;
use manager_metadata::{ManagerClient, Metadata, PartitionId, Topic, TopicId};
use parking_lot::Mutex;
use raft_core::{GroupId, NodeId};
use raft_net::monitoring::{GroupStatus, Queue};
use raft_net::{Founders, HostPort, NodeHandle};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use self::history::History;
use self::name_reuse::Lease;
use self::produce::Producing;
use self::producer_ids::ProducerIdPool;
use self::remote_leaders::RemoteLeaders;
use self::topic_changes::TopicChanges;
use self::topic_defaults::TopicDefaults;
use crate::calls::peers::PeerCalls;
use crate::calls::transfers::Transfers;
use crate::config::Exposure;
use crate::leaders;
use crate::listeners::Listeners;
use crate::pace::Pace;
use crate::replicas::registry::Registry;
use crate::share::state::Shares;

/// How long clients of a broker that has just started wait for its first answers, at most.
const CATCH_UP: Duration = Duration::from_secs(1);
/// The pause before the managers are asked again.
const PAUSE: Duration = Duration::from_millis(100);

/// The broker behind the Kafka edge.
pub struct ClusterBackend {
    /// For the parts that it owns, and that call it from tasks of their own.
    pub(crate) this: Weak<Self>,
    pub(crate) client: ManagerClient,
    registry: Arc<Registry>,
    pub(crate) peer_calls: PeerCalls,
    pub(crate) transfers: Transfers,
    /// The cuts in which this broker takes part, and when it may take its own next cut.
    pub(crate) cut_attempts: Mutex<Attempts>,
    pub(crate) next_cut_at: tokio::sync::Mutex<Option<Instant>>,
    remote_leaders: RemoteLeaders,
    history: Mutex<History>,
    producing: Producing,
    lease: watch::Sender<Lease>,
    pub(crate) producer_ids: ProducerIdPool,
    pub(crate) topic_changes: TopicChanges,
    pub(crate) shares: Arc<Shares>,
    /// The advertised addresses that this broker cannot reach. Each text continues "broker 1 ".
    pub(crate) address_notices: watch::Sender<Vec<String>>,
    settings: BrokerSettings,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) managers: Vec<(NodeId, HostPort)>,
    /// Whether untrusted clients may reach this broker, so that the cluster may require authentication.
    may_require_authentication: bool,
    pub(crate) exposure: Exposure,
}

/// How clients and other brokers reach a broker.
pub(crate) struct Reach {
    pub(crate) listeners: Arc<Listeners>,
    /// Whether any port uses TLS.
    pub(crate) is_protected: bool,
    pub(crate) exposure: Exposure,
}

impl ClusterBackend {
    /// The services of the node behind `client`, whose partitions are in `registry`. Their delayed records may
    /// use `delay_bytes` of memory.
    pub(crate) fn new(
        client: ManagerClient,
        registry: Arc<Registry>,
        defaults: TopicDefaults,
        settings: BrokerSettings,
        managers: &Founders,
        delay_bytes: u64,
        Reach { listeners, is_protected, exposure }: Reach,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            this: this.clone(),
            registry,
            peer_calls: PeerCalls::new(client.clone()),
            transfers: Transfers::default(),
            cut_attempts: Mutex::default(),
            next_cut_at: tokio::sync::Mutex::default(),
            remote_leaders: RemoteLeaders::default(),
            history: Mutex::default(),
            producing: Producing::new(client.handle().clone()),
            lease: watch::Sender::default(),
            producer_ids: ProducerIdPool::default(),
            topic_changes: TopicChanges::new(client.clone(), defaults),
            address_notices: watch::Sender::new(Vec::new()),
            shares: Arc::new(Shares::new(delay_bytes)),
            settings,
            managers: managers.iter().map(|(id, address)| (id, address.clone())).collect(),
            listeners,
            may_require_authentication: is_protected,
            exposure,
            client,
        })
    }

    /// Fetches a block of producer ids, so that producers can start while the managers are away. Tries until it has
    /// one.
    pub(crate) async fn prepare(&self) {
        self.producer_ids.prepare(&self.client).await;
    }

    /// Waits until this broker knows all topics and who leads their partitions. It gives up after a second.
    ///
    /// Clients believe the first answer: librdkafka can remember for minutes that a partition has no leader.
    pub(crate) async fn catch_up(&self) {
        let deadline = Instant::now() + CATCH_UP;
        // Without the managers, this broker serves what it knows.
        while self.client.with_timeout(CATCH_UP).read_current().await.is_err() {
            // Authentication may have been turned on while this broker was down. Stale metadata would admit any client.
            let knows_rules = self.handle().status(GroupId::ROOT).is_some_and(|root| is_complete(&root));
            if !self.may_require_authentication || knows_rules && self.metadata().access().is_on() {
                break;
            }
            sleep(PAUSE).await;
        }

        let metadata = self.metadata();
        let partitions = metadata.topics().flat_map(|topic| &topic.partitions);
        let groups: Vec<GroupId> = partitions.map(|partition| partition.group).collect();
        if !leaders::wait_for_leaders(&self.client, &groups, deadline).await {
            tracing::info!("accepting clients, although some partitions have no known leader yet");
        }
    }

    /// Updates the history as long as it is polled. Start it after [`Self::catch_up`]: earlier, all partitions would be new.
    pub(crate) async fn keep_history(&self) {
        let mut ticks = rounds::every(history::ROUND);
        let mut pace = Pace::default();
        loop {
            ticks.tick().await;
            let metadata = self.metadata();
            let peers = self.handle().peers(metadata.brokers().map(|broker| broker.id()).collect()).await;

            let mut terms = Vec::new();
            if pace.is_due(&self.client) {
                self.handle().read_status(|status| {
                    terms.extend(status.leaders.iter().map(|(group, (term, _))| (*group, *term)));
                });
            }

            let mut history = self.history.lock();
            history.round(&metadata, &peers);
            for (group, term) in terms {
                history.saw_leader(group, LeaderEpoch::from_term(term));
            }
        }
    }

    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Answers the requests to join a group, which can wait for minutes.
    pub(crate) fn resign(&self) {
        self.registry.resign_coordinators();
    }

    /// The batches in flight.
    pub(crate) fn queues(&self) -> [Queue; 2] {
        self.producing.queues()
    }

    pub(crate) fn handle(&self) -> &NodeHandle {
        self.client.handle()
    }

    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.client.view().current()
    }

    pub(crate) fn remote_leaders(&self) -> &RemoteLeaders {
        &self.remote_leaders
    }

    /// A topic as clients see it, also with the leaders that only other brokers reach.
    fn described(&self, topic: &Topic, live: &[NodeId]) -> Arc<TopicInfo> {
        let mut info = catalog::topic(&self.metadata(), self.handle(), topic, live);
        for (shown, partition) in info.partitions.iter_mut().zip(&topic.partitions) {
            if shown.leader.is_none()
                && let Some(heard) = self.remote_leaders.of(partition.group, self.handle(), live)
            {
                (shown.leader, shown.in_sync) = (Some((heard.leader, heard.epoch)), heard.in_sync);
            }
        }
        let mut history = self.history.lock();
        history.saw_topic(topic);
        for (shown, partition) in info.partitions.iter().zip(&topic.partitions) {
            if let Some((_, epoch)) = shown.leader {
                history.saw_leader(partition.group, epoch);
            }
        }
        Arc::new(info)
    }
}

impl Catalog for ClusterBackend {
    fn cluster(&self) -> ClusterInfo {
        catalog::cluster(&self.metadata(), self.handle())
    }

    fn history(&self) -> u64 {
        let metadata = self.metadata();
        metadata.timeline().id ^ metadata.last_recovery().term.as_u64()
    }

    fn is_fenced(&self, broker: NodeId) -> bool {
        let live = leaders::live(self.handle());
        let is_down = broker != self.handle().id() && self.history.lock().is_long_down(broker, &live);
        is_down
            && !self.remote_leaders.names(broker)
            && catalog::is_connected(&self.metadata(), self.handle(), &live)
    }

    fn published(&self, info: Arc<TopicInfo>) -> Option<Arc<TopicInfo>> {
        if info.partitions.iter().all(|partition| partition.leader.is_some()) {
            return Some(info);
        }
        let metadata = self.metadata();
        let topic = metadata.topic_by_id(info.id)?;
        let count = Some(self.history.lock().published(topic)).filter(|count| *count > 0)?;
        // The history may know leaders that were elected after `info` was made.
        let mut info = self.described(topic, &leaders::live(self.handle()));
        Arc::make_mut(&mut info).partitions.truncate(count);
        Some(info)
    }

    fn last_leader_epoch(&self, topic: TopicId, partition: i32) -> Option<LeaderEpoch> {
        let group = self.metadata().topic_by_id(topic)?.partition(PartitionId::from_kafka(partition)?)?.group;
        let announced = self.handle().leader(group).map(|(term, _)| LeaderEpoch::from_term(term));
        self.history.lock().last_epoch(group).max(announced)
    }

    fn is_cut_off(&self) -> bool {
        catalog::is_cut_off(&self.metadata(), self.handle())
    }

    fn topics(&self) -> BTreeMap<Arc<str>, Arc<TopicInfo>> {
        let live = leaders::live(self.handle());
        let info = |topic: &Arc<Topic>| {
            let info = self.described(topic, &live);
            (info.name.clone(), info)
        };
        self.metadata().topics().map(info).collect()
    }

    fn topic(&self, name: &str) -> Option<Arc<TopicInfo>> {
        self.metadata().topic(name).map(|topic| self.described(topic, &leaders::live(self.handle())))
    }

    fn topic_id(&self, name: &str) -> Option<(TopicId, usize)> {
        self.metadata().topic(name).map(|topic| (topic.id, topic.partitions.len()))
    }

    fn is_internal(&self, name: &str) -> bool {
        self.metadata().topic(name).is_some_and(|topic| topic.kind.is_internal())
    }

    fn topic_name(&self, id: TopicId) -> Option<Arc<str>> {
        self.metadata().topic_by_id(id).map(|topic| topic.name.as_str().into())
    }

    fn topic_by_id(&self, id: TopicId) -> Option<Arc<TopicInfo>> {
        self.metadata().topic_by_id(id).map(|topic| self.described(topic, &leaders::live(self.handle())))
    }

    fn leader_elsewhere(&self, topic: TopicKey<'_>, partition: i32) -> Option<(NodeId, LeaderEpoch)> {
        let metadata = self.metadata();
        let partition = catalog::find(&metadata, topic)?.partition(PartitionId::from_kafka(partition)?)?;
        let leader = leaders::leader(self.handle(), partition, &leaders::live(self.handle()));
        leader.filter(|(node, _)| *node != self.handle().id())
    }

    fn broker_settings(&self) -> BrokerSettings {
        self.settings.clone()
    }

    fn partition_count(&self, topic: Option<&str>) -> usize {
        let metadata = self.metadata();
        match topic {
            Some(name) => metadata.topic(name).map_or(0, |topic| topic.partitions.len()),
            None => metadata.partition_count() as usize,
        }
    }
}

#[async_trait]
impl Security for ClusterBackend {
    fn access(&self) -> Arc<Access> {
        self.metadata().access().clone()
    }

    async fn catch_up(&self, timeout: Duration) -> Result<(), SecurityError> {
        let current = self.client.with_timeout(timeout).read_current().await;
        current.map(drop).map_err(|_| SecurityError::NoManagers)
    }

    async fn change_access(&self, change: AccessChange, timeout: Duration) -> Result<(), SecurityError> {
        self.client.with_timeout(timeout).change_access(change).await.map_err(|error| match error {
            RequestError::Refused(refused) => refused.into(),
            RequestError::TooNew { .. } => SecurityError::TooNew(error.to_string()),
            RequestError::NotDone(_) => SecurityError::NoManagers,
            _ => SecurityError::Unknown { waited: timeout },
        })
    }
}

/// Whether a copy of the metadata has all that it had before the start.
fn is_complete(root: &GroupStatus) -> bool {
    !root.in_doubt && root.applied >= root.commit
}

#[cfg(test)]
mod tests {
    use raft_core::LogIndex;

    use super::*;

    /// Damage had cost a broker the last rule, which denied a right. It served clients by the rules before that.
    #[test]
    fn damaged_or_half_applied_metadata_is_not_complete() {
        let whole =
            GroupStatus { applied: LogIndex::new(9), commit: LogIndex::new(9), ..GroupStatus::default() };
        assert!(is_complete(&whole));
        assert!(!is_complete(&GroupStatus { in_doubt: true, ..whole }));
        assert!(!is_complete(&GroupStatus { applied: LogIndex::new(8), ..whole }));
    }
}
