//! The partitions that this broker hosts, as a service: appending, reading and deleting records.

use std::time::Duration;

use async_trait::async_trait;
use broker_core::link::{CheckedCopy, CutCommand};
use broker_core::partition::{Aging, Command, PartitionReader, producers_of};
use broker_core::record::named::{BatchIds, Repeats};
use broker_core::record::{
    CheckedBatch, Compression, LeaderEpoch, MAX_BATCH_BYTES, Offset, RecordRules, now_ms,
};
use broker_core::service::{
    ActiveProducer, BatchRules, KeyRule, Leadership, PartitionError, PartitionRead, PartitionView,
    Partitions, Pending, Produced, RackBrokers, TopicKey,
};
use bytes::Bytes;
use manager_metadata::configs::table;
use manager_metadata::{
    Broker, FeatureLevel, Metadata, Partition, PartitionId, Setting, Topic, TopicKind, TopicSettings,
};
use raft_core::{GroupId, NodeId};
use raft_net::log_machine::{Consistency, Outcome, ProposeOptions};
use tokio::time::Instant;

use super::{ClusterBackend, catalog, followers, produce};
use crate::leaders;

/// How long the state machine of a partition may take to answer.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a deletion waits for the upload of its records. A slow store must not keep users from freeing their disks.
const MAX_UPLOAD_WAIT: Duration = Duration::from_secs(5);
/// The end of a request's timeout, in which its remaining partitions are trimmed without that wait.
const DELETION_RESERVE: Duration = Duration::from_secs(3);
/// A query that a partition answers with nothing.
const BARRIER: Bytes = Bytes::from_static(b"barrier");

/// What a request does to a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Read,
    /// A share group reads it, and keeps its delivery state there.
    Share,
    Write,
    /// A link writes to it.
    Copy,
}

impl ClusterBackend {
    pub(super) fn not_leader(&self, group: GroupId) -> PartitionError {
        let metadata = self.metadata();
        let partition = metadata.partition(group);
        let live = leaders::live(self.handle());
        let leader = partition.and_then(|partition| leaders::leader(self.handle(), partition, &live));
        PartitionError::NotLeader { leader: leader.map(|(node, _)| node) }
    }

    /// The group of a partition, and its reader if this broker hosts it. To ListOffsets, a partition of an internal
    /// topic is one without records.
    pub(crate) fn hosted(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        usage: Usage,
    ) -> Result<(GroupId, PartitionReader), PartitionError> {
        self.hosted_of(
            catalog::find(&self.metadata(), topic).map(|topic| &**topic).ok_or(topic),
            partition,
            usage,
        )
    }

    /// The same for a topic that is looked up already, or was not found under this key.
    fn hosted_of(
        &self,
        topic: Result<&Topic, TopicKey<'_>>,
        partition: i32,
        usage: Usage,
    ) -> Result<(GroupId, PartitionReader), PartitionError> {
        let number = PartitionId::from_kafka(partition).ok_or(PartitionError::Absent)?;
        let topic = topic.map_err(|key| match key {
            TopicKey::Name(_) => PartitionError::Absent,
            TopicKey::Id(_) => PartitionError::AbsentId,
        })?;
        let group = topic.partition(number).ok_or(PartitionError::Absent)?.group;
        let reader = match (&topic.kind, usage) {
            (TopicKind::Records(configs), Usage::Write) if configs.link_source().is_some() => {
                return Err(PartitionError::Linked);
            }
            (TopicKind::Records(configs), Usage::Copy) if configs.link_source().is_none() => {
                return Err(PartitionError::NotLinked);
            }
            (TopicKind::Records(_), _) => self.registry.get(group),
            (_, Usage::Read) => self.registry.internal(group),
            (_, Usage::Share | Usage::Write | Usage::Copy) => return Err(PartitionError::Internal),
        };
        if usage != Usage::Read && self.registry.backups.is_closed(self.client.view(), group) {
            return Err(PartitionError::NotLeader { leader: None });
        }
        Ok((group, reader.ok_or_else(|| self.not_leader(group))?))
    }

    /// See [`Partitions::confirm_leader`].
    pub(crate) async fn confirm(
        &self,
        group: GroupId,
        reader: &PartitionReader,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        let mut view = reader.watch();
        let deposed = view.wait_for(|view| matches!(view.leadership, Leadership::Elsewhere { .. }));
        let is_confirmed = tokio::select! {
            biased;
            _ = deposed => false,
            outcome = self.handle().logs().query(group, BARRIER, Consistency::Linearizable, timeout) => {
                matches!(outcome, Outcome::Done(_))
            }
        };
        if is_confirmed { view.borrow().serving().map(drop) } else { Err(self.not_leader(group)) }
    }

    /// See [`Partitions::start_produce`].
    pub(super) async fn append(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        mut timeout: Duration,
        options: ProposeOptions,
    ) -> Result<Pending, PartitionError> {
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        let view = reader.watch();
        if let Leadership::Elsewhere { .. } = view.borrow().leadership {
            return Err(self.not_leader(group));
        }
        self.check_lease(group, timeout).await?;
        if reader.state().lacks_predecessor(batch.header()) {
            let begun = Instant::now();
            // Boxed, so that this rare path does not enlarge the future of every batch.
            if Box::pin(self.may_begin(topic, partition, batch.header(), timeout / 2)).await {
                reader.state().admit(batch.header());
            }
            timeout = timeout.saturating_sub(begun.elapsed());
        }
        let aging = reader.state().aging_before(batch.header(), now_ms);
        if aging != Aging::Ready {
            let begun = Instant::now();
            Box::pin(self.age_producers(group, &reader, aging, timeout)).await?;
            timeout = timeout.saturating_sub(begun.elapsed());
        }
        self.producing.start(group, view, batch.into_bytes(), timeout, options).await
    }

    fn is_only_compacted(&self, topic: &str) -> bool {
        self.metadata().topic(topic).is_some_and(|topic| {
            let TopicKind::Records(configs) = &topic.kind else { return false };
            configs.compacts() && !configs.deletes()
        })
    }
}

#[async_trait]
impl Partitions for ClusterBackend {
    fn partition(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
    ) -> Result<Box<dyn PartitionRead>, PartitionError> {
        let (_, reader) = self.hosted(topic, partition, Usage::Read)?;
        Ok(Box::new(reader))
    }

    fn partitions(
        &self,
        topic: TopicKey<'_>,
        partitions: &[i32],
    ) -> Vec<Result<Box<dyn PartitionRead>, PartitionError>> {
        let metadata = self.metadata();
        let topic = catalog::find(&metadata, topic).map(|topic| &**topic).ok_or(topic);
        let open = |partition: &i32| Ok(Box::new(self.hosted_of(topic, *partition, Usage::Read)?.1) as _);
        partitions.iter().map(open).collect()
    }

    fn batch_rules(&self, topic: TopicKey<'_>) -> BatchRules {
        let metadata = self.metadata();
        catalog::find(&metadata, topic).map_or_else(BatchRules::default, |topic| batch_rules(topic))
    }

    fn record_rules(&self, topic: TopicKey<'_>) -> RecordRules {
        let metadata = self.metadata();
        let Some(topic) = catalog::find(&metadata, topic).filter(|topic| !topic.kind.is_internal()) else {
            return RecordRules::default();
        };
        let configs = metadata.topic_configs(topic);
        RecordRules {
            needs_key: metadata.is_compacted(topic),
            compression: compression(configs),
            before_max_ms: configs.timestamp_before_max_ms(),
            after_max_ms: configs.timestamp_after_max_ms(),
            max_decompressed_bytes: configs.max_decompressed_message_bytes(),
        }
    }

    fn key_rule(&self, topic: &str) -> Option<KeyRule> {
        self.key_rule_of(topic)
    }

    fn note_misplaced_key(&self, topic: &str, rule: KeyRule) {
        self.shares.misplaced_keys.note(topic, rule);
    }

    async fn confirm_leader(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        timeout: Duration,
    ) -> Result<(), PartitionError> {
        let (group, reader) = self.hosted(topic, partition, Usage::Read)?;
        self.confirm(group, &reader, timeout).await
    }

    fn rack_brokers(&self, rack: &str) -> RackBrokers {
        let metadata = self.metadata();
        if metadata.broker(self.handle().id()).is_some_and(|me| is_in(me, rack)) {
            RackBrokers::This
        } else if metadata.brokers().any(|broker| is_in(broker, rack)) {
            RackBrokers::Others
        } else {
            RackBrokers::None
        }
    }

    fn read_replica(&self, topic: TopicKey<'_>, partition: i32, rack: &str) -> Option<NodeId> {
        let metadata = self.metadata();
        let Partition { group, replicas, .. } = with_records(&metadata, topic, partition)?;
        let is_near = |node: &NodeId| metadata.broker(*node).is_some_and(|broker| is_in(broker, rack));
        let near = replicas.as_slice().iter().copied().filter(is_near);
        self.handle().read_status(|status| followers::choose(status, &metadata, *group, near))
    }

    fn serve_as_follower(&self, topic: TopicKey<'_>, partition: i32) -> Option<LeaderEpoch> {
        let (metadata, me) = (self.metadata(), self.handle().id());
        let Partition { group, replicas, .. } = with_records(&metadata, topic, partition)?;
        let epoch = self
            .handle()
            .read_status(|status| followers::epoch(status, &metadata, *group, replicas.as_slice(), me))?;
        self.registry.get(*group)?.state().followed.note_reader();
        Some(epoch)
    }

    fn last_leader(&self, topic: TopicKey<'_>, partition: i32) -> Option<NodeId> {
        let (_, leader) = self.handle().leader(with_records(&self.metadata(), topic, partition)?.group)?;
        (leader != self.handle().id()).then_some(leader)
    }

    fn producer_history(&self, topic: &str, partition: i32, producer: i64) -> Vec<ActiveProducer> {
        self.registry.producers.find(topic, partition, producer)
    }

    async fn start_produce(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        self.append(topic, partition, batch, timeout, ProposeOptions::default()).await
    }

    async fn start_produce_alone(
        &self,
        topic: &str,
        partition: i32,
        batch: CheckedBatch,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        self.append(topic, partition, batch, timeout, ProposeOptions::default().inline(true)).await
    }

    async fn start_named(
        &self,
        topic: &str,
        partition: i32,
        batch: (CheckedBatch, BatchIds),
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        self.append_named(topic, partition, batch, timeout).await
    }

    async fn replace_job(
        &self,
        topic: &str,
        partition: i32,
        batch: (CheckedBatch, BatchIds),
        timeout: Duration,
    ) -> Result<(Produced, Option<Repeats>), PartitionError> {
        self.append_replacement(topic, partition, batch, timeout).await
    }

    async fn start_copy(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        step: CheckedCopy,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        let (group, reader) = self.hosted(topic, partition, Usage::Copy)?;
        let view = reader.watch();
        let PartitionView { leadership, log_start, .. } = *view.borrow();
        match leadership {
            Leadership::Elsewhere { .. } => Err(self.not_leader(group)),
            Leadership::Serving(_) if reader.state().hear(&step.step) => {
                Ok(Box::pin(std::future::ready(Ok(Produced { base_offset: step.step.from, log_start }))))
            }
            _ => {
                let begun = Instant::now();
                self.date_copied_ids(group, &reader, &step, timeout).await?;

                let timeout = timeout.saturating_sub(begun.elapsed());
                self.producing.start(group, view, step.bytes, timeout, ProposeOptions::default()).await
            }
        }
    }

    fn start_cut_command(
        &self,
        topic: TopicKey<'_>,
        partition: i32,
        command: CutCommand,
        timeout: Duration,
    ) -> Result<Pending, PartitionError> {
        let (group, reader) = self.hosted(topic, partition, Usage::Copy)?;
        if self.metadata().level() < FeatureLevel::CUTS {
            return Err(PartitionError::NotReady);
        }

        let handle = self.handle().clone();
        let PartitionView { log_start, high_watermark, .. } = *reader.watch().borrow();
        let submitted = tokio::spawn(async move {
            handle.logs().submit(group, Command::Cut(command).to_bytes(), timeout).await
        });
        Ok(Box::pin(async move {
            let answer = produce::done(submitted.await.map_err(|_| PartitionError::Stopping)?)?;
            let produced = Produced { base_offset: high_watermark, log_start };
            if answer[..] == [1] { Ok(produced) } else { Err(PartitionError::StaleCopy) }
        }))
    }

    async fn delete_records(
        &self,
        topic: &str,
        partition: i32,
        before: Option<Offset>,
        timeout: Duration,
    ) -> Result<Offset, PartitionError> {
        let (group, reader) = self.hosted(topic.into(), partition, Usage::Write)?;
        let begun = Instant::now();
        self.confirm(group, &reader, timeout).await?;
        if self.is_only_compacted(topic) {
            return Err(PartitionError::Compacted);
        }
        let view = *reader.watch().borrow();
        let before = before.unwrap_or(view.high_watermark);
        if before > view.high_watermark {
            let PartitionView { log_start, high_watermark, .. } = view;
            return Err(PartitionError::OffsetOutOfRange {
                requested: before.as_i64(),
                log_start,
                high_watermark,
            });
        }

        // A program may delete input whose output is not uploaded yet. After a restore, it needs that input again.
        let metadata = self.metadata();
        let wait = timeout.saturating_sub(begun.elapsed() + DELETION_RESERVE).min(MAX_UPLOAD_WAIT);
        let _ =
            tokio::time::timeout(wait, self.registry.backups.upload_before(&metadata, group, before)).await;

        let timeout = timeout.saturating_sub(begun.elapsed());
        let command = Command::StartAt(before).to_bytes();
        let start = produce::done(self.handle().logs().submit(group, command, timeout).await)?;
        let start = std::str::from_utf8(&start).ok().and_then(|start| start.parse().ok());
        start.map(Offset::new).ok_or(PartitionError::Unknown)
    }

    async fn producers(&self, topic: &str, partition: i32) -> Result<Vec<ActiveProducer>, PartitionError> {
        let (group, _) = self.hosted(topic.into(), partition, Usage::Read)?;
        if self.registry.internal(group).is_some() {
            let of_groups =
                self.registry.group_partition(group).map(|it| it.read_local(|store| store.producers()));
            return Ok(of_groups.unwrap_or_default());
        }
        // Like a fetch, this needs no round to a majority.
        let answer = self.handle().logs().query(group, Bytes::new(), Consistency::Local, QUERY_TIMEOUT).await;
        producers_of(&produce::done(answer)?).ok_or(PartitionError::Storage)
    }
}

/// A partition of a topic that is not internal.
fn with_records<'a>(metadata: &'a Metadata, topic: TopicKey<'_>, partition: i32) -> Option<&'a Partition> {
    let topic = catalog::find(metadata, topic).filter(|topic| !topic.kind.is_internal())?;
    topic.partition(PartitionId::from_kafka(partition)?)
}

fn is_in(broker: &Broker, rack: &str) -> bool {
    broker.rack.as_ref().is_some_and(|own| own.as_str() == rack)
}

/// What a topic demands of new batches.
fn batch_rules(topic: &Topic) -> BatchRules {
    let mut rules = BatchRules::default();
    let TopicKind::Records(chosen) = &topic.kind else { return rules };
    for setting in chosen.iter() {
        match setting {
            Setting::MaxMessageBytes(bytes) => rules.max_bytes = MAX_BATCH_BYTES.min(*bytes as usize),
            Setting::TimestampType(timestamps) => rules.timestamps = *timestamps,
            _ => {}
        }
    }
    rules
}

/// The codec and the level that `compression.type` asks for.
fn compression(configs: &TopicSettings) -> Option<(Compression, Option<i32>)> {
    let level = |config| configs.get(config).and_then(|level| level.parse().ok());
    Some(match configs.get(&table::COMPRESSION_TYPE)? {
        "uncompressed" => (Compression::None, None),
        "gzip" => (Compression::Gzip, level(&table::COMPRESSION_GZIP_LEVEL)),
        "snappy" => (Compression::Snappy, None),
        "lz4" => (Compression::Lz4, None),
        "zstd" => (Compression::Zstd, level(&table::COMPRESSION_ZSTD_LEVEL)),
        _ => return None,
    })
}
