//! This broker, as a cut sees it, and the cuts that it takes for its backup and for links.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use broker_coordinators::calls::Network;
use broker_coordinators::transaction::Request;
use broker_coordinators::transaction::cut::{
    self, Attempts, Cut, CutHost, GroupOffset, Led, PartitionReading,
};
use broker_core::cut::CutOffset;
use broker_core::link::{SourceCut, TopicCut};
use broker_core::record::LeaderEpoch;
use broker_core::service::PartitionRead;
use futures_util::future::join_all;
use manager_metadata::{FeatureLevel, InternalTopic, Topic};
use parking_lot::Mutex;
use raft_core::GroupId;
use tokio::time::{Instant, sleep_until};

use super::host::Host;
use crate::backend::ClusterBackend;

/// After a cut, a broker takes no other for so many times its duration. So cuts delay commits for at most a tenth of
/// the time, however slow the cluster is and however many links ask.
const REST_FACTOR: u32 = 9;
const REST_MIN: Duration = Duration::from_millis(50);
const REST_MAX: Duration = Duration::from_secs(5);

impl ClusterBackend {
    /// Takes a cut in which every partition is known to this broker's metadata, or is deleted.
    pub(crate) async fn cut(&self) -> Result<Cut, String> {
        if self.metadata().level() < FeatureLevel::CUTS {
            return Err("cuts need feature level 15: upgrade all managers and brokers".to_owned());
        }

        let mut next_at = self.next_cut_at.lock().await;
        sleep_until(next_at.unwrap_or_else(Instant::now)).await;
        let begun = Instant::now();
        // The caller may give up meanwhile.
        *next_at = Some(begun + REST_MAX);
        let cut = cut::take(&Host(self), uuid::Uuid::new_v4().as_u64_pair().1).await;
        *next_at = Some(Instant::now() + (begun.elapsed() * REST_FACTOR).clamp(REST_MIN, REST_MAX));

        let cut = cut.map_err(|why| why.to_string())?;
        let metadata = self.metadata();
        match cut
            .partitions
            .keys()
            .all(|group| metadata.partition(*group).is_some() || metadata.is_deleted(*group))
        {
            true => Ok(cut),
            false => Err(format!("broker {} has not yet learned of a new topic", self.handle().id())),
        }
    }

    /// Takes a cut for a link.
    pub(super) async fn source_cut(&self) -> Result<SourceCut, String> {
        let Cut { id, mut partitions, offsets } = self.cut().await?;
        let mut offsets_of: HashMap<_, Vec<CutOffset>> = HashMap::new();
        for (topic, number, offset) in offsets {
            offsets_of.entry((topic, number.as_usize())).or_default().push(offset);
        }

        let of_topic = |topic: &Arc<Topic>| {
            let parts = topic.partitions.iter().enumerate().map(|(number, partition)| {
                let records = partitions.remove(&partition.group)?.cut;
                Some((records, offsets_of.remove(&(topic.id, number)).unwrap_or_default()))
            });
            TopicCut { name: topic.name.to_string(), id: topic.id.as_uuid(), partitions: parts.collect() }
        };
        let metadata = self.metadata();
        let topics = metadata.topics().filter(|topic| !topic.kind.is_internal());
        Ok(SourceCut { id, topics: topics.map(of_topic).collect() })
    }
}

impl Host<'_> {
    fn groups_of(&self, topic: InternalTopic) -> Vec<GroupId> {
        let metadata = self.0.metadata();
        let topic = metadata.internal_topic(topic);
        topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.group).collect()
    }
}

#[async_trait]
impl CutHost for Host<'_> {
    fn network(&self) -> &dyn Network {
        &self.0.peer_calls
    }

    fn attempts(&self) -> &Mutex<Attempts> {
        &self.0.cut_attempts
    }

    fn transaction_coordinators(&self) -> Vec<GroupId> {
        self.groups_of(InternalTopic::TransactionState)
    }

    fn group_coordinators(&self) -> Vec<GroupId> {
        self.groups_of(InternalTopic::ConsumerOffsets)
    }

    async fn pause(&self) -> Vec<Led<Option<u64>>> {
        let pause = |group: GroupId| async move {
            let runtime = self.0.registry().transaction_partition(group)?.runtime().ok()?;
            runtime.handle(Request::Pause).await.ok()?;
            let value = runtime.with(|coordinator, _| coordinator.settled_commits()).ok()?;
            Some(Led { group, epoch: runtime.epoch(), value })
        };
        join_all(self.transaction_coordinators().into_iter().map(pause)).await.into_iter().flatten().collect()
    }

    fn resume(&self, group: GroupId, epoch: LeaderEpoch) -> Option<u64> {
        let runtime = self.0.registry().transaction_partition(group)?.runtime().ok();
        runtime
            .filter(|runtime| runtime.epoch() == epoch)?
            .with(|coordinator, now| coordinator.resume(now))
            .ok()?
    }

    fn read_offsets(&self) -> Vec<Led<Vec<GroupOffset>>> {
        let read = |group: GroupId| {
            let partition = self.0.registry().group_partition(group)?;
            let epoch = partition.runtime().ok()?.epoch();
            Some(Led { group, epoch, value: partition.read_local(|store| store.transactional_offsets()) })
        };
        self.group_coordinators().into_iter().filter_map(read).collect()
    }

    fn read_partitions(&self) -> Vec<Led<PartitionReading>> {
        let registry = self.0.registry();
        let read = |group: GroupId| {
            let reader = registry.get(group)?;
            let epoch = reader.watch().borrow().serving().ok()?;
            let backed_up_end = registry.backups.published_end(group);
            Some(Led { group, epoch, value: PartitionReading { cut: reader.state().cut(), backed_up_end } })
        };
        registry.groups().into_iter().filter_map(read).collect()
    }

    async fn confirm(&self, group: GroupId, epoch: LeaderEpoch, timeout: Duration) -> bool {
        let registry = self.0.registry();
        let Some(reader) = registry.get(group).or_else(|| registry.internal(group)) else { return false };
        self.0.confirm(group, &reader, timeout).await.is_ok()
            && reader.watch().borrow().serving() == Ok(epoch)
    }
}
