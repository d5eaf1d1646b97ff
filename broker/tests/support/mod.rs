//! A cluster in this process, and a small Kafka client for it.
//!
//! Tests wait for conditions, with a deadline. They never sleep for a fixed time.

#![allow(unreachable_pub)]

mod shell;

use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use broker::dev::{DevCluster, DevConfig, DevError, DevPorts};
use broker_client::security::Security;
use broker_client::{Connection, Error};
use broker_server::{Broker, BrokerConfig, TopicDefaults};
use bytes::{Bytes, BytesMut};
use kafka_protocol::indexmap::IndexMap;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest,
    InitProducerIdRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse, ProduceRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use parking_lot::{RwLock, RwLockReadGuard};

pub use self::shell::{Shell, text};

/// The longest time that a test waits for a condition.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// How long a client waits for an answer.
pub const TIMEOUT: Duration = Duration::from_secs(35);

/// Kafka's error numbers.
pub const OFFSET_OUT_OF_RANGE: i16 = 1;
pub const LEADER_NOT_AVAILABLE: i16 = 5;
pub const INVALID_REPLICATION_FACTOR: i16 = 38;
pub const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
pub const TOPIC_ALREADY_EXISTS: i16 = 36;
pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

/// A new child process has its parent's open sockets and file locks for a moment. So none starts while a node does, which
/// would find its port or its directory taken.
static STARTS: RwLock<()> = RwLock::new(());

/// Hold this while nodes start.
fn starting() -> RwLockReadGuard<'static, ()> {
    STARTS.read()
}

pub fn spawn(command: &mut Command) -> Child {
    let _no_start = STARTS.write();
    command.spawn().expect("the program starts")
}

/// Runs a program to its end, and captures what it prints.
pub fn output(command: &mut Command) -> Output {
    spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped())).wait_with_output().expect("the program ends")
}

/// A running cluster, for tests that are not async.
pub struct Cluster {
    runtime: tokio::runtime::Runtime,
    running: Option<DevCluster>,
    config: DevConfig,
    dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts three managers and three brokers on free ports.
    pub fn start() -> Self {
        Self::start_with(3, DevCluster::start)
    }

    /// Starts three managers on free ports. [`Cluster::start_broker`] starts a broker.
    pub fn start_without_brokers() -> Self {
        Self::start_with(3, DevCluster::start_managers)
    }

    /// Starts three managers and one broker.
    pub fn start_with_one_broker() -> Self {
        Self::start_with(1, DevCluster::start)
    }

    fn start_with(brokers: u16, start: impl AsyncFnOnce(DevConfig) -> Result<DevCluster, DevError>) -> Self {
        let _starting = starting();
        let dir = tempfile::tempdir().expect("a temporary directory");
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
        let ports = runtime.block_on(DevPorts::free(brokers)).expect("free ports");
        let config = DevConfig { ports, data: dir.path().to_path_buf(), default_partitions: 2 };
        let running = runtime.block_on(start(config.clone())).expect("a cluster");
        Self { runtime, running: Some(running), config, dir }
    }

    fn running(&mut self) -> &mut DevCluster {
        self.running.as_mut().expect("the cluster runs")
    }

    /// Kafka address of the broker with this id, 1 to 3.
    pub fn kafka(&self, id: i32) -> String {
        format!("127.0.0.1:{}", self.config.ports.brokers[id as usize - 1].kafka)
    }

    /// Data directory of the broker with this id.
    pub fn data(&self, id: i32) -> std::path::PathBuf {
        self.dir.path().join(format!("broker-{id}"))
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn stop_broker(&mut self, id: i32) {
        let running = self.running.as_mut().expect("the cluster runs");
        self.runtime.block_on(running.stop_broker(id as usize - 1));
    }

    pub fn start_broker(&mut self, id: i32) {
        let _starting = starting();
        let running = self.running.as_mut().expect("the cluster runs");
        self.runtime.block_on(running.start_broker(id as usize - 1)).expect("the broker starts");
    }

    /// Stops all nodes, and starts them again with their data.
    pub fn restart(&mut self) {
        let brokers = self.config.ports.brokers.len() as u16;
        self.restart_with(brokers).expect("a cluster");
    }

    /// Stops all nodes, lets `change` work on the folder with their data, and starts them again.
    pub fn restart_after(&mut self, change: impl FnOnce(&Path)) {
        if let Some(running) = self.running.take() {
            self.runtime.block_on(running.stop());
        }
        change(self.dir.path());
        self.restart();
    }

    /// Stops all nodes, and starts them again with their data and this number of brokers.
    pub fn restart_with(&mut self, brokers: u16) -> Result<(), DevError> {
        let _starting = starting();
        if let Some(running) = self.running.take() {
            self.runtime.block_on(running.stop());
        }
        if brokers as usize != self.config.ports.brokers.len() {
            self.config.ports = self.runtime.block_on(DevPorts::free(brokers)).expect("free ports");
        }
        self.running = Some(self.runtime.block_on(DevCluster::start(self.config.clone()))?);
        Ok(())
    }

    /// Calls `work` with a running broker.
    pub fn on_broker(&self, id: i32, work: impl AsyncFnOnce(&Broker)) {
        let broker = self.running.as_ref().and_then(|running| running.broker(id as usize - 1));
        self.runtime.block_on(work(broker.expect("the broker runs")));
    }

    /// A client that sends requests through a manager.
    pub fn manager(&self) -> manager_metadata::ManagerClient {
        self.running.as_ref().and_then(|running| running.manager(0)).expect("a manager").client()
    }

    /// The HTTP address of the first manager.
    pub fn manager_http(&self) -> raft_net::HostPort {
        raft_net::HostPort::new("127.0.0.1", self.config.ports.managers[0].http).expect("an address")
    }

    /// The value of `--managers`.
    pub fn manager_list(&self) -> String {
        let managers = (101..).zip(self.config.ports.managers);
        managers.map(|(id, manager)| format!("{id}=127.0.0.1:{}", manager.peer)).collect::<Vec<_>>().join(",")
    }

    /// Stops all managers. They cannot be started again.
    pub fn stop_managers(&mut self) {
        let running = self.running.as_ref().expect("the cluster runs");
        for position in 0..3 {
            let manager = running.manager(position).expect("a manager");
            self.runtime.block_on(manager.handle.stop());
        }
    }

    /// Runs a stopped broker, and calls `work` with it at once. [`Cluster::start_broker`] waits until it serves clients,
    /// which it does not do without managers.
    pub fn on_starting_broker(&self, id: i32, work: impl AsyncFnOnce(&Broker)) {
        let broker = self.start_with_config(self.broker_config(id));
        self.runtime.block_on(async {
            work(&broker).await;
            broker.stop().await;
        });
    }

    /// Runs a broker that the cluster does not stop. Drop it before the cluster.
    pub fn start_with_config(&self, config: BrokerConfig) -> Broker {
        let _starting = starting();
        self.runtime.block_on(Broker::start(config)).expect("the broker starts")
    }

    /// The configuration of the broker with this id.
    pub fn broker_config(&self, id: i32) -> BrokerConfig {
        let dev = self.config.broker(id as usize - 1).expect("a list of managers");
        BrokerConfig {
            http: None,
            defaults: TopicDefaults {
                partitions: 1,
                replicas: 3,
                create_on_first_use: false,
                ..dev.defaults
            },
            io_threads: (id % 3) as usize,
            wal: raft_wal::Options::default(),
            ..dev
        }
    }

    /// Ids of the running brokers.
    pub fn brokers(&mut self) -> Vec<i32> {
        (1..=3).filter(|id| self.running().broker(*id as usize - 1).is_some()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            self.runtime.block_on(running.stop());
        }
    }
}

/// Copies a folder with all that it contains. Skips a file that is deleted meanwhile.
pub fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a new folder");
    for entry in std::fs::read_dir(from).expect("a folder").flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &target);
        } else if let Err(why) = std::fs::copy(entry.path(), target) {
            assert_eq!(why.kind(), std::io::ErrorKind::NotFound);
        }
    }
}

/// Repeats `attempt` until it returns a value.
pub fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + DEADLINE;
    loop {
        if let Some(answer) = attempt() {
            return answer;
        }
        assert!(Instant::now() < deadline, "not within {DEADLINE:?}: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// One connection, with the version of each request as the test says.
pub struct Client(Connection);

fn wait<T>(work: impl Future<Output = T>) -> T {
    static RUNTIME: std::sync::LazyLock<tokio::runtime::Runtime> = std::sync::LazyLock::new(|| {
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads")
    });
    RUNTIME.block_on(work)
}

impl Client {
    pub fn connect(address: &str) -> Result<Self, Error> {
        wait(Connection::open(address, &Security::default(), TIMEOUT)).map(Self)
    }

    pub fn call<R: kafka_protocol::protocol::Request + Sync>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Error> {
        wait(self.0.call(request, version, TIMEOUT))
    }
}

/// The number of brokers that a broker lists for this client.
pub fn brokers_seen(address: &str, security: Security) -> Result<usize, Error> {
    Ok(wait(broker_client::Client::new([address.to_owned()], security).metadata(None))?.brokers.len())
}

pub fn client(address: &str) -> Client {
    Client::connect(address).expect("a broker answers")
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

pub fn metadata(address: &str, topics: Option<&[&str]>, may_create: bool) -> MetadataResponse {
    let wanted = |topic: &&str| MetadataRequestTopic::default().with_name(Some(name(topic)));
    let request = MetadataRequest::default()
        .with_topics(topics.map(|topics| topics.iter().map(wanted).collect()))
        .with_allow_auto_topic_creation(may_create);
    client(address).call(&request, 9).expect("metadata")
}

/// Waits until each partition of a topic has a leader. Returns the topic as this broker describes it.
pub fn led_topic(address: &str, topic: &str) -> MetadataResponseTopic {
    until(&format!("a leader for each partition of {topic}"), || {
        let shown = metadata(address, Some(&[topic]), false).topics.into_iter().next()?;
        let led = shown.error_code == 0 && shown.partitions.iter().all(|partition| partition.leader_id.0 > 0);
        led.then_some(shown)
    })
}

/// Waits until each partition has a leader, and returns the id of the broker that leads this one.
pub fn leader(address: &str, topic: &str, partition: i32) -> i32 {
    let shown = led_topic(address, topic);
    let partition = shown.partitions.iter().find(|shown| shown.partition_index == partition);
    partition.expect("the partition is shown").leader_id.0
}

/// Creates a topic. Returns Kafka's error number, 0 for success.
pub fn create_topic(address: &str, topic: &str, partitions: i32, replicas: i16) -> i16 {
    let new = CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas);
    let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(30_000);
    let response = client(address).call(&request, 5).expect("an answer");
    response.topics[0].error_code
}

/// Creates the topic `lines` on these brokers. Returns Kafka's error number, 0 for success.
pub fn create_assigned(address: &str, partitions: &[&[i32]]) -> i16 {
    let assignments = (0..).zip(partitions).map(|(index, ids)| {
        let brokers = ids.iter().copied().map(Into::into).collect();
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers)
    });
    let topic = CreatableTopic::default()
        .with_name(name("lines"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    client(address).call(&request, 5).expect("an answer").topics[0].error_code
}

/// Deletes a topic. Returns Kafka's error number, 0 for success.
pub fn delete_topic(address: &str, topic: &str) -> i16 {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![name(topic)]).with_timeout_ms(30_000);
    client(address).call(&request, 4).expect("an answer").responses[0].error_code
}

/// An idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    /// Gets a producer id from this broker.
    pub fn new(address: &str) -> Self {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(0);
        let response = until("a producer id", || {
            let response = client(address).call(&request, 4).expect("an answer");
            (response.error_code == 0).then_some(response)
        });
        Self { id: response.producer_id.0, epoch: response.producer_epoch }
    }

    /// A batch with these lines. The first one has this sequence.
    pub fn batch(self, sequence: i32, lines: &[&str]) -> Bytes {
        let records: Vec<Record> =
            (0..).zip(lines).map(|(at, line)| self.record(sequence, at, line)).collect();
        let mut bytes = BytesMut::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut bytes, records.iter(), &options).expect("records are encoded");
        bytes.freeze()
    }

    fn record(self, sequence: i32, at: i32, line: &str) -> Record {
        Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: self.id,
            producer_epoch: self.epoch,
            timestamp_type: TimestampType::Creation,
            offset: i64::from(at),
            sequence: sequence.wrapping_add(at),
            timestamp: SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64,
            key: None,
            value: Some(Bytes::copy_from_slice(line.as_bytes())),
            headers: IndexMap::new(),
        }
    }
}

/// Sends a batch to this broker with acks=all. Returns its base offset or Kafka's error number.
pub fn produce(address: &str, topic: &str, partition: i32, batch: Bytes) -> Result<i64, i16> {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let data = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![data]);
    let Ok(response) = client(address).call(&request, 9) else { return Err(-1) };
    let answer = &response.responses[0].partition_responses[0];
    if answer.error_code == 0 { Ok(answer.base_offset) } else { Err(answer.error_code) }
}

/// Sends a batch to the leader until it is acknowledged or refused for good, like a Kafka client.
pub fn produce_to_leader(bootstrap: &str, topic: &str, partition: i32, batch: &Bytes) -> Result<i64, i16> {
    until("an acknowledged batch", || {
        let leader = leader(bootstrap, topic, partition);
        let shown = metadata(bootstrap, Some(&[topic]), false);
        let leader = shown.brokers.iter().find(|broker| broker.node_id.0 == leader)?;
        let address = format!("{}:{}", leader.host, leader.port);
        if Client::connect(&address).is_err() {
            return None;
        }
        match produce(&address, topic, partition, batch.clone()) {
            Err(error) if error != OUT_OF_ORDER_SEQUENCE_NUMBER => None,
            ended => Some(ended),
        }
    })
}

/// Fetches once. Returns the lines from an offset on, with their offsets, or Kafka's error number.
pub fn fetch(address: &str, topic: &str, partition: i32, from: i64) -> Result<Vec<(i64, String)>, i16> {
    let wanted = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(from)
        .with_partition_max_bytes(1 << 20);
    let wanted = FetchTopic::default().with_topic(name(topic)).with_partitions(vec![wanted]);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(100)
        .with_min_bytes(1)
        .with_max_bytes(1 << 24)
        .with_session_epoch(-1)
        .with_topics(vec![wanted]);
    let response = client(address).call(&request, 11).expect("an answer");
    let answer = &response.responses[0].partitions[0];
    if answer.error_code != 0 {
        return Err(answer.error_code);
    }
    let mut bytes = answer.records.clone().unwrap_or_default();
    let sets = RecordBatchDecoder::decode_all(&mut bytes).expect("whole batches");
    let line = |record: Record| {
        let value = record.value.unwrap_or_default();
        (record.offset, String::from_utf8_lossy(&value).into_owned())
    };
    let lines = sets.into_iter().flat_map(|set| set.records).map(line);
    Ok(lines.filter(|(offset, _)| *offset >= from).collect())
}

/// The first offset of a partition that this broker leads, or Kafka's error number.
pub fn first_offset(address: &str, topic: &str, partition: i32) -> Result<i64, i16> {
    let wanted = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(-2);
    let wanted = ListOffsetsTopic::default().with_name(name(topic)).with_partitions(vec![wanted]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![wanted]);
    let response = client(address).call(&request, 5).expect("an answer");
    let answer = &response.topics[0].partitions[0];
    if answer.error_code == 0 { Ok(answer.offset) } else { Err(answer.error_code) }
}

/// Deletes all records of a partition that this broker leads. Returns its new start, or Kafka's error number.
pub fn delete_records(address: &str, topic: &str, partition: i32) -> Result<i64, i16> {
    let wanted = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(-1);
    let wanted = DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![wanted]);
    let request = DeleteRecordsRequest::default().with_topics(vec![wanted]).with_timeout_ms(30_000);
    let response = client(address).call(&request, 2).expect("an answer");
    let answer = &response.topics[0].partitions[0];
    if answer.error_code == 0 { Ok(answer.low_watermark) } else { Err(answer.error_code) }
}

/// Reads all lines of a partition up to `end` (exclusive), with their offsets.
pub fn read_all(bootstrap: &str, topic: &str, partition: i32, end: i64) -> Vec<(i64, String)> {
    let mut all: Vec<(i64, String)> = Vec::new();
    until("all lines", || {
        let leader = leader(bootstrap, topic, partition);
        let shown = metadata(bootstrap, None, false);
        let leader = shown.brokers.iter().find(|broker| broker.node_id.0 == leader)?;
        let next = all.last().map_or(0, |(offset, _)| offset + 1);
        let address = format!("{}:{}", leader.host, leader.port);
        all.extend(fetch(&address, topic, partition, next).unwrap_or_default());
        all.last().is_some_and(|(offset, _)| offset + 1 >= end).then_some(())
    });
    all
}

/// Creates a topic with one partition. Returns the id and the address of its leader, once that serves.
pub fn create_with(
    cluster: &Cluster,
    topic: &'static str,
    replicas: i16,
    configs: &[&'static str],
) -> (i32, String) {
    let configs = configs.iter().map(|config| {
        let (name, value) = config.split_once('=').expect("a pair");
        CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into()))
    });
    let new = CreatableTopic::default()
        .with_name(StrBytes::from(topic).into())
        .with_num_partitions(1)
        .with_replication_factor(replicas)
        .with_configs(configs.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(30_000);
    let response = client(&cluster.kafka(1)).call(&request, 5).expect("an answer");
    assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
    serving(cluster, topic)
}

/// The id and the address of the leader of a topic's first partition, once that serves.
pub fn serving(cluster: &Cluster, topic: &str) -> (i32, String) {
    until("a leader that serves", || {
        let id = leader(&cluster.kafka(1), topic, 0);
        first_offset(&cluster.kafka(id), topic, 0).ok().map(|_| (id, cluster.kafka(id)))
    })
}
