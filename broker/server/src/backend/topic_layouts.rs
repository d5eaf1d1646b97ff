//! Tells the group coordinators of added and recovered partitions, so that the stores adapt their offsets: see
//! [`TopicLayout`].
//!
//! A request checks only its own partitions. A background task checks all partitions, because backups read the stores
//! directly.

use core::convert::Infallible;
use core::future::pending;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_coordinators::calls::{self, Call, RecoveryQuestion, Response};
use broker_coordinators::group::store::{PartitionEpoch, TopicLayout};
use broker_coordinators::group::{GroupPartition, GroupStore, Request};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::PartitionRead;
use broker_core::service::group::{GroupError, GroupName, GroupOffsets, TopicOffsets, TopicPartitions};
use manager_metadata::{FeatureLevel, PartitionId, TopicId};
use raft_core::GroupId;
use tokio::time::{Instant, timeout_at};

use super::ClusterBackend;
use crate::leaders;

/// How long the managers, or another broker, may take to answer.
const ANSWER_TIME: Duration = Duration::from_secs(1);
/// How often the background task looks for recovered partitions, and repeats a command that has failed.
const SEARCH_INTERVAL: Duration = Duration::from_secs(30);
/// The most topics in one command of the background task.
const TOPICS_AT_ONCE: usize = 100;
/// The most partitions in one call, so that the call fits into a frame.
const QUESTIONS_AT_ONCE: usize = 1_000;

/// Partitions by their topics.
type Positions = Vec<(TopicId, Vec<PartitionId>)>;

impl ClusterBackend {
    /// Reads the offsets of a group, after the store has applied the changes of their topics.
    pub(super) async fn current_offsets(
        &self,
        group: &GroupName,
        topics: Option<&[TopicPartitions]>,
    ) -> Result<GroupOffsets, GroupError> {
        let coordinator = self.coordinator_partition(group)?;
        coordinator.runtime()?;

        let positions = match topics {
            Some(topics) => topics.iter().map(|it| (it.topic.id, it.partitions.clone())).collect(),
            None => coordinator.read_local(|store| positions_of(&store.offsets(group))),
        };
        let names_new_partition = coordinator.read_local(|store| names_new_partition(store, &positions));
        if names_new_partition && !self.knows_all(&positions) {
            // The client may have learned of the partition before this broker.
            self.client.with_timeout(ANSWER_TIME).read_current().await.map_err(|_| GroupError::Loading)?;
        }

        let news = self.layout_news(&coordinator, &positions);
        let has_growth = coordinator.read_local(|store| news.iter().any(|it| has_grown(store, it)));
        let has_recovery = coordinator.read_local(|store| news.iter().any(|it| was_recovered(store, it)));
        if has_growth || has_recovery {
            let followed = Box::pin(self.follow_layouts(&coordinator, news)).await;
            // A full store must not hide the offsets that are right.
            if has_recovery || names_new_partition {
                followed?;
            }
        }

        Ok(coordinator.read(|store| store.fetch(group, topics)).await?)
    }

    /// Call this before a commit. If it fails, the commit counts as older than a change, which at worst repeats
    /// records.
    pub(crate) async fn follow_before_commit(&self, coordinator: &GroupPartition, topics: &[TopicOffsets]) {
        let news = self.layout_news(coordinator, &positions_of(topics));
        if !news.is_empty() {
            let _ = Box::pin(self.follow_layouts(coordinator, news)).await;
        }
    }

    /// The answers to [`Call::ResumedAt`].
    pub(crate) fn resumed_at(&self, questions: &[RecoveryQuestion]) -> Vec<Option<Offset>> {
        let answer = |question: &RecoveryQuestion| {
            let reader = self.registry().get(question.group)?;
            reader.end_of_epoch(question.current)?;

            let (_, end) = reader.end_of_epoch(question.recovery)?;
            let log_start = reader.watch().borrow().log_start;
            Some(end.max(log_start))
        };

        questions.iter().map(answer).collect()
    }

    fn knows_all(&self, positions: &Positions) -> bool {
        let metadata = self.metadata();
        positions.iter().all(|(topic, partitions)| {
            metadata
                .topic_by_id(*topic)
                .is_none_or(|it| partitions.iter().all(|id| it.partition(*id).is_some()))
        })
    }

    /// What this broker knows of these partitions and their topics, and the store does not.
    fn layout_news(
        &self,
        coordinator: &GroupPartition,
        positions: &[(TopicId, Vec<PartitionId>)],
    ) -> Vec<TopicLayout> {
        let metadata = self.metadata();
        if metadata.level() < FeatureLevel::TOPIC_CHANGES {
            return Vec::new();
        }

        let news = |(id, partitions): &(TopicId, Vec<PartitionId>)| {
            let topic = metadata.topic_by_id(*id).filter(|topic| !topic.kind.is_internal())?;
            let epoch = |partition: &PartitionId| {
                let leader = self.handle().leader(topic.partition(*partition)?.group);
                let epoch = leader.map(|(term, _)| LeaderEpoch::from_term(term))?;
                Some(PartitionEpoch { partition: *partition, epoch, resumed_at: None })
            };

            let layout = TopicLayout {
                topic: *id,
                partitions: topic.partitions.len() as u32,
                is_linked: metadata.topic_configs(topic).link_source().is_some(),
                epochs: partitions.iter().filter_map(epoch).collect(),
            };
            coordinator.read_local(|store| store.news(layout))
        };

        positions.iter().filter_map(news).collect()
    }

    /// Returns once the store has applied all of the `news`.
    async fn follow_layouts(
        &self,
        coordinator: &GroupPartition,
        mut news: Vec<TopicLayout>,
    ) -> Result<(), GroupError> {
        let runtime = coordinator.runtime()?;
        let metadata = self.metadata();

        let mut recovered = Vec::new();
        for TopicLayout { topic, epochs, .. } in &mut news {
            for seen in epochs {
                let recovery = coordinator.read_local(|store| store.epoch_of_recovery(*topic, seen));
                let partition = metadata.topic_by_id(*topic).and_then(|it| it.partition(seen.partition));
                if let Some((recovery, partition)) = recovery.zip(partition) {
                    let question = RecoveryQuestion { group: partition.group, recovery, current: seen.epoch };
                    recovered.push((question, &mut seen.resumed_at));
                }
            }
        }

        let mut is_complete = true;
        for part in recovered.chunks_mut(QUESTIONS_AT_ONCE) {
            let ends = self.ask_replicas(part.iter().map(|(question, _)| *question).collect()).await;
            for (question, resumed_at) in part {
                **resumed_at = ends.get(&question.group).copied();
                is_complete &= resumed_at.is_some();
            }
        }

        runtime.committed(Request::FollowTopics(news)).await?;
        if is_complete { Ok(()) } else { Err(GroupError::Loading) }
    }

    /// Where recovered partitions have resumed. Any replica can answer, so a broken link to the leader does no harm.
    async fn ask_replicas(&self, mut questions: Vec<RecoveryQuestion>) -> BTreeMap<GroupId, Offset> {
        let metadata = self.metadata();
        let mut ends = BTreeMap::new();

        for broker in leaders::live(self.handle()) {
            let is_stored = |group| {
                metadata.partition(group).is_some_and(|it| it.replicas.contains(broker))
                    || self.handle().leader(group).is_some_and(|(_, leader)| leader == broker)
            };
            let asked: Vec<_> = questions.iter().copied().filter(|it| is_stored(it.group)).collect();

            let answers = if asked.is_empty() || broker == self.handle().id() {
                self.resumed_at(&asked)
            } else {
                let call = Call::ResumedAt(asked.clone());
                let response = calls::ask(&self.peer_calls, broker, &call, ANSWER_TIME).await;
                let Some(Response::ResumedAt(answers)) = response else { continue };
                answers
            };

            ends.extend(asked.iter().zip(answers).filter_map(|(question, end)| Some((question.group, end?))));
            questions.retain(|question| !ends.contains_key(&question.group));
        }
        ends
    }
}

/// Keeps the store of the coordinator `group` up to date, as long as it is polled.
pub(crate) async fn run(backend: Arc<ClusterBackend>, group: GroupId) -> Infallible {
    let mut view = backend.client.view().clone();
    let mut search_at = Instant::now();

    loop {
        let is_search = Instant::now() >= search_at;
        if is_search {
            search_at = Instant::now() + SEARCH_INTERVAL;
        }

        if let Some(coordinator) = backend.registry().group_partition(group) {
            let positions: Positions = coordinator.read_local(|store| {
                let mut positions = if is_search { store.partitions_in_use() } else { BTreeMap::new() };
                for topic in store.followed_topics() {
                    positions.entry(topic).or_default();
                }
                positions.into_iter().map(|(topic, it)| (topic, Vec::from_iter(it))).collect()
            });

            for part in positions.chunks(TOPICS_AT_ONCE) {
                let news = backend.layout_news(&coordinator, part);
                if !news.is_empty() {
                    let _ = backend.follow_layouts(&coordinator, news).await;
                }
            }
        }

        if let Ok(Err(_)) = timeout_at(search_at, view.changed()).await {
            // The node stops.
            return pending().await;
        }
    }
}

fn positions_of(topics: &[TopicOffsets]) -> Positions {
    let partitions = |offsets: &TopicOffsets| offsets.partitions.iter().map(|(id, _)| *id).collect();
    topics.iter().map(|offsets| (offsets.topic.id, partitions(offsets))).collect()
}

fn names_new_partition(store: &GroupStore, positions: &Positions) -> bool {
    positions.iter().any(|(topic, partitions)| {
        store.partition_count(*topic).is_some_and(|count| partitions.iter().any(|it| it.as_u32() >= count))
    })
}

fn has_grown(store: &GroupStore, layout: &TopicLayout) -> bool {
    store.partition_count(layout.topic).is_some_and(|count| count < layout.partitions)
}

fn was_recovered(store: &GroupStore, layout: &TopicLayout) -> bool {
    layout.epochs.iter().any(|seen| store.epoch_of_recovery(layout.topic, seen).is_some())
}
