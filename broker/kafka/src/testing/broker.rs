//! A broker in memory for tests. It is alone, has no Raft, and commits batches when the test says so.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::share::ShareCoordinator;
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::*;
use manager_metadata::access::{Access, AccessChange};
use manager_metadata::{
    Command, FeatureLevel, Metadata, PlacementRefused, Response, Setting, SettingChange, TopicId, TopicName,
    TopicRef, TopicSettings,
};
use parking_lot::Mutex;
use raft_core::{LogIndex, NodeId};
use tokio::sync::{oneshot, watch};

use super::groups::FakeGroups;
use super::share_partitions::FakeShareRuntimes;
use super::transactions::FakeTransactions;

pub(crate) use super::partitions::FakePartition;

/// When batches are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commits {
    /// As soon as they are appended.
    AtOnce,
    /// When the test calls [`FakeBroker::commit_one`].
    Held,
    /// Never: each batch waits for room until its timeout is over.
    Overloaded,
}

pub(super) type Waiting =
    (Result<Produced, PartitionError>, FakePartition, oneshot::Sender<Result<Produced, PartitionError>>);

type Topics = BTreeMap<Arc<str>, (Arc<TopicInfo>, Vec<FakePartition>)>;

/// The broker in memory.
pub struct FakeBroker {
    pub(super) topics: Mutex<Topics>,
    /// Batches that are appended and not committed, in their order.
    pub(super) waiting: Mutex<Vec<Waiting>>,
    /// Number of batches that were appended.
    pub(crate) started: watch::Sender<usize>,
    pub(super) commits: Commits,
    pub(crate) creates_topics: bool,
    pub is_cut_off: bool,
    /// Whether a look at the cluster panics.
    pub(crate) panics: bool,
    /// Whether the first look at an id finds no topic, as if its creation arrived a moment later.
    pub(crate) is_behind: bool,
    /// How often a topic was looked up by its name.
    pub(crate) lookups: AtomicUsize,
    /// `None` if the managers cannot be reached.
    next_producer: Mutex<Option<i64>>,
    /// The settings that were chosen for every topic.
    pub(super) settings: Mutex<TopicSettings>,
    /// Only for users, their rights, share groups, and the configs of brokers and groups.
    pub(crate) metadata: Mutex<Metadata>,
    /// A change that is committed, and that this broker knows only once it catches up.
    pub(crate) unseen: Mutex<Option<AccessChange>>,
    /// A change that another client makes just before the next one of this broker.
    pub(crate) meanwhile: Mutex<Option<AccessChange>>,
    pub(super) share_coordinator: OnceLock<ShareCoordinator>,
    pub(crate) groups: OnceLock<FakeGroups>,
    pub(super) transactions: OnceLock<FakeTransactions>,
    pub(super) share_runtimes: Mutex<FakeShareRuntimes>,
}

pub(crate) fn epoch(number: i32) -> LeaderEpoch {
    LeaderEpoch::from_wire(number).expect("not negative")
}

/// The broker with this id. The one in memory is 1.
pub const fn broker(id: u64) -> NodeId {
    NodeId::new(id)
}

impl FakeBroker {
    pub fn new(commits: Commits) -> Self {
        Self {
            topics: Mutex::default(),
            waiting: Mutex::default(),
            started: watch::Sender::new(0),
            commits,
            creates_topics: false,
            is_cut_off: false,
            panics: false,
            is_behind: false,
            unseen: Mutex::default(),
            meanwhile: Mutex::default(),
            lookups: AtomicUsize::new(0),
            next_producer: Mutex::new(Some(1000)),
            settings: Mutex::new(TopicSettings::new([Setting::RetentionMs(Some(5000))]).expect("valid")),
            metadata: Mutex::new(Self::metadata()),
            share_coordinator: OnceLock::new(),
            groups: OnceLock::new(),
            transactions: OnceLock::new(),
            share_runtimes: Mutex::default(),
        }
    }

    /// The metadata of a cluster that can have users.
    fn metadata() -> Metadata {
        let knows = FeatureLevel::NEWEST;
        let (mut metadata, manager) = (Metadata::default(), broker(101));
        metadata.apply(LogIndex::new(1), Command::RegisterManager { manager, knows });
        metadata.apply(LogIndex::new(2), Command::RaiseLevel { to: knows, managers: vec![manager] });
        metadata
    }

    pub(crate) fn find<'a>(
        &self,
        topic: impl Into<TopicKey<'a>>,
        partition: i32,
    ) -> Result<FakePartition, PartitionError> {
        let topics = self.topics.lock();
        let (_, partitions) = match topic.into() {
            TopicKey::Name(name) => topics.get(name).ok_or(PartitionError::Absent)?,
            TopicKey::Id(id) => {
                topics.values().find(|(info, _)| info.id == id).ok_or(PartitionError::AbsentId)?
            }
        };
        let index = usize::try_from(partition).map_err(|_| PartitionError::Absent)?;
        partitions.get(index).cloned().ok_or(PartitionError::Absent)
    }

    /// A broker with the topic `lines`. It leads both partitions in epoch 3.
    pub fn with_lines(commits: Commits) -> Arc<Self> {
        let broker = Self::new(commits);
        broker.add_topic("lines", 2);
        Arc::new(broker)
    }

    pub fn add_topic(&self, name: &str, partitions: u32) -> Arc<TopicInfo> {
        let leader = Some((broker(1), epoch(3)));
        let info = PartitionInfo {
            leader,
            replicas: vec![broker(1), broker(2)],
            in_sync: vec![broker(1)],
            offline: vec![broker(2)],
        };
        let partitions: Vec<_> = (0..partitions).map(|_| FakePartition::new()).collect();
        let info = TopicInfo {
            name: name.into(),
            id: TopicId::random(),
            partitions: vec![info; partitions.len()],
            is_internal: name == manager_metadata::CONSUMER_OFFSETS,
        };
        let info = Arc::new(info);
        self.topics.lock().insert(name.into(), (info.clone(), partitions));
        info
    }

    /// Chooses a setting for every topic.
    pub async fn choose(&self, setting: Setting) {
        self.settings.lock().change(SettingChange::Set(setting)).expect("a good setting");
    }

    /// Makes the managers unreachable.
    pub fn lose_managers(&self) {
        self.next_producer.lock().take();
    }

    pub fn lines(&self, partition: i32) -> FakePartition {
        self.find("lines", partition).expect("topic lines is there")
    }

    /// Commits the oldest uncommitted batch.
    pub fn commit_one(&self) {
        let (end, partition, answer) = self.waiting.lock().remove(0);
        if end.is_ok() {
            partition.commit();
        }
        let _ = answer.send(end);
    }

    /// Answers the oldest uncommitted batch with an error. The batch stays in the log, uncommitted.
    pub fn fail_one(&self, error: PartitionError) {
        let (_, _, answer) = self.waiting.lock().remove(0);
        let _ = answer.send(Err(error));
    }

    pub async fn until_started(&self, count: usize) {
        self.started.subscribe().wait_for(|started| *started >= count).await.expect("the broker lives");
    }
}

impl Catalog for FakeBroker {
    fn cluster(&self) -> ClusterInfo {
        assert!(!self.panics, "on purpose");
        let address = |id: u64, rack| BrokerAddress {
            id: broker(id),
            host: format!("b{id}"),
            port: 9091 + id as u16,
            rack,
            listeners: [("public".to_owned(), format!("p{id}:443").parse().expect("an address"))].into(),
        };
        let brokers = vec![address(1, None), address(2, Some("r2".parse().expect("a rack")))];
        ClusterInfo { cluster_id: "fake".to_owned(), controller: broker(2), brokers }
    }

    fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    fn topics(&self) -> BTreeMap<Arc<str>, Arc<TopicInfo>> {
        self.topics.lock().iter().map(|(name, (info, _))| (name.clone(), info.clone())).collect()
    }

    fn topic(&self, name: &str) -> Option<Arc<TopicInfo>> {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        self.topics.lock().get(name).map(|(info, _)| info.clone())
    }

    /// Broker 2 leads every partition in epoch 4, if this broker does not.
    fn leader_elsewhere(&self, topic: TopicKey<'_>, partition: i32) -> Option<(NodeId, LeaderEpoch)> {
        let partition = self.find(topic, partition).ok()?;
        let leads = partition.watch().borrow().serving().is_ok();
        (!leads).then(|| (broker(2), epoch(4)))
    }

    fn broker_settings(&self) -> BrokerSettings {
        super::configs::broker_settings(self.creates_topics)
    }

    fn partition_count(&self, topic: Option<&str>) -> usize {
        let topics = self.topics();
        let wanted = topics.values().filter(|info| topic.is_none_or(|name| *info.name == *name));
        wanted.map(|info| info.partitions.len()).sum()
    }

    fn topic_name(&self, id: TopicId) -> Option<Arc<str>> {
        self.topic_by_id(id).filter(|_| !self.is_behind).map(|topic| topic.name.clone())
    }

    fn topic_by_id(&self, id: TopicId) -> Option<Arc<TopicInfo>> {
        self.topics.lock().values().find(|(info, _)| info.id == id).map(|(info, _)| info.clone())
    }
}

/// A real broker has the same bound. Without it, a fuzzer's request takes all memory here.
fn check_partitions(partitions: u32) -> Result<(), TopicError> {
    let limit = manager_metadata::MAX_PARTITIONS_PER_TOPIC as u32;
    if partitions > limit {
        Err(TopicError::InvalidPartitions { requested: partitions.into(), limit })
    } else {
        Ok(())
    }
}

#[async_trait]
impl Security for FakeBroker {
    fn access(&self) -> Arc<Access> {
        self.metadata.lock().access().clone()
    }

    async fn catch_up(&self, timeout: Duration) -> Result<(), SecurityError> {
        if self.is_cut_off {
            return Err(SecurityError::NoManagers);
        }
        let unseen = self.unseen.lock().take();
        match unseen {
            Some(change) => self.change_access(change, timeout).await,
            None => Ok(()),
        }
    }

    async fn change_access(&self, change: AccessChange, _timeout: Duration) -> Result<(), SecurityError> {
        let mut metadata = self.metadata.lock();
        if let Some(other) = self.meanwhile.lock().take() {
            let at = metadata.changed_at().next();
            metadata.apply(at, Command::ChangeAccess(other));
        }
        let at = metadata.changed_at().next();
        match metadata.apply(at, Command::ChangeAccess(change)) {
            Response::ChangeAccess(answer) => answer.map_err(SecurityError::Refused),
            other => panic!("{other:?}"),
        }
    }
}

#[async_trait]
impl Admin for FakeBroker {
    fn create_on_first_use(&self, name: TopicName) -> TopicError {
        if self.creates_topics {
            self.add_topic(name.as_str(), 1);
            TopicError::BeingCreated { name: name.to_string() }
        } else {
            TopicError::Absent { name: name.to_string() }
        }
    }

    async fn create_topic(
        &self,
        topic: NewTopic,
        intent: Intent,
        _timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        if self.topic(topic.name.as_str()).is_some() {
            return Err(TopicError::Exists { name: topic.name.to_string() });
        }
        let (partitions, replicas) = (topic.partitions.unwrap_or(1), topic.replicas.unwrap_or(2));
        check_partitions(partitions)?;
        if replicas > 2 {
            return Err(TopicError::TooFewBrokers { replicas: replicas.into(), registered: 2 });
        }
        let id = match intent {
            Intent::Do => Some(self.add_topic(topic.name.as_str(), partitions).id),
            Intent::Validate => None,
        };
        Ok(CreatedTopic { id, partitions, replicas })
    }

    async fn grow_topic(
        &self,
        name: TopicName,
        partitions: u32,
        intent: Intent,
        _timeout: Duration,
    ) -> Result<(), TopicError> {
        let topic = self.topic(name.as_str()).ok_or(TopicError::Absent { name: name.to_string() })?;
        check_partitions(partitions)?;
        if partitions as usize <= topic.partitions.len() {
            return Err(TopicError::NotMore { partitions: topic.partitions.len() });
        }
        if intent == Intent::Do {
            self.add_topic(name.as_str(), partitions);
        }
        Ok(())
    }

    async fn create_assigned_topic(
        &self,
        topic: NewTopic,
        assignment: Vec<Vec<NodeId>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<CreatedTopic, TopicError> {
        let (count, factor) = (assignment.len(), assignment.first().map_or(0, Vec::len));
        parse_assignment(assignment, count, factor)?;
        let topic = NewTopic { partitions: Some(count as u32), replicas: Some(factor as u16), ..topic };
        self.create_topic(topic, intent, timeout).await
    }

    async fn grow_assigned_topic(
        &self,
        name: TopicName,
        partitions: u32,
        assignment: Vec<Vec<NodeId>>,
        intent: Intent,
        timeout: Duration,
    ) -> Result<(), TopicError> {
        self.grow_topic(name.clone(), partitions, Intent::Validate, timeout).await?;
        parse_assignment(assignment, partitions as usize - self.partition_count(Some(name.as_str())), 2)?;
        self.grow_topic(name, partitions, intent, timeout).await
    }

    async fn delete_topic(&self, topic: TopicRef, _timeout: Duration) -> Result<Arc<TopicInfo>, TopicError> {
        let found = match &topic {
            TopicRef::Name(name) => {
                self.topic(name.as_str()).ok_or(TopicError::Absent { name: name.to_string() })?
            }
            TopicRef::Id(id) => self.topic_by_id(*id).ok_or(TopicError::AbsentId { id: *id })?,
        };
        self.topics.lock().remove(&found.name);
        Ok(found)
    }

    async fn move_partition(
        &self,
        topic: &str,
        partition: i32,
        brokers: Vec<NodeId>,
        _timeout: Duration,
    ) -> Result<(), TopicError> {
        self.find(topic, partition).map_err(|_| TopicError::Absent { name: topic.to_owned() })?;
        let unknown = brokers.into_iter().find(|id| ![broker(1), broker(2)].contains(id));
        unknown.map_or(Ok(()), |broker| Err(PlacementRefused::UnknownBroker { broker }.into()))
    }

    async fn cancel_move(&self, topic: &str, partition: i32, _timeout: Duration) -> Result<(), TopicError> {
        self.find(topic, partition).map_err(|_| TopicError::Absent { name: topic.to_owned() })?;
        if partition == 0 { Ok(()) } else { Err(TopicError::NoReassignment) }
    }

    fn removing(&self, _topic: &str, partition: i32) -> Vec<NodeId> {
        if partition == 0 { vec![broker(3)] } else { Vec::new() }
    }

    async fn moving(&self) -> Vec<MovingPartition> {
        let moving = |topic| MovingPartition {
            topic,
            partition: 0,
            replicas: vec![broker(2), broker(1)],
            adding: vec![broker(2)],
        };
        self.topics().into_keys().map(moving).collect()
    }

    async fn wait_for_preferred_leaders(&self, _partitions: &[(Arc<str>, i32)], _timeout: Duration) {}

    async fn data_dir(&self, topics: Option<&[&str]>) -> DataDir {
        let sizes = |(name, (_, partitions)): (&Arc<str>, &(_, Vec<FakePartition>))| {
            let sizes = partitions.iter().map(|partition| partition.bytes_from(Offset::ZERO));
            (name.clone(), (0..).zip(sizes).collect())
        };
        let partitions = self
            .topics
            .lock()
            .iter()
            .filter(|(name, _)| topics.is_none_or(|it| it.contains(&&***name)))
            .map(sizes)
            .collect();
        DataDir { path: "/data".to_owned(), space: Some((1000, 300)), partitions }
    }

    async fn allocate_producer_id(&self) -> Result<ProducerIdentity, ProducerIdError> {
        let mut next = self.next_producer.lock();
        let id = next.as_mut().ok_or(ProducerIdError::NoManagers)?;
        *id += 1;
        Ok(ProducerIdentity { id: *id, epoch: 0 })
    }
}
