//! Asks the leaders of partitions how far a share group has come, and answers such questions of other brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_coordinators::transaction::{Call, ProgressQuestion, Response};
use broker_core::service::PartitionError;
use broker_core::service::share::ShareProgress;
use futures_util::future::join_all;
use manager_metadata::{PartitionId, TopicId};
use raft_core::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use super::ClusterBackend;
use crate::leaders;

/// The most partitions in one question, so that the answer fits into a frame.
const PARTITIONS_PER_CALL: usize = 1_024;
/// How long a leader may take to answer, and how long it waits for the metadata that the question names.
const CALL_TIME: Duration = Duration::from_secs(1);
const CATCH_UP_TIME: Duration = Duration::from_millis(500);
/// For so long, partitions without an answer are asked again. That is enough for an election.
const RETRY_TIME: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(100);

impl ClusterBackend {
    /// See [`ShareGroups::share_offsets`](broker_core::service::share::ShareGroups::share_offsets).
    pub(super) async fn gather_progress(
        &self,
        group: &str,
        partitions: &[(TopicId, PartitionId)],
    ) -> Vec<Result<ShareProgress, PartitionError>> {
        let metadata = self.metadata();
        let started = |&(topic, id): &(TopicId, PartitionId)| {
            metadata.share_group(group)?.start(topic, id)?;
            Some(metadata.topic_by_id(topic)?.partition(id)?.group)
        };
        let wanted: Vec<Option<GroupId>> = partitions.iter().map(started).collect();
        let mut found: BTreeMap<_, _> = wanted.iter().flatten().map(|partition| (*partition, None)).collect();
        let deadline = Instant::now() + RETRY_TIME;
        loop {
            self.ask_leaders(group, &mut found).await;
            if found.values().all(Option::is_some) || Instant::now() >= deadline {
                break;
            }
            sleep(PAUSE).await;
        }
        let progress = |partition: Option<GroupId>| match partition {
            Some(partition) => found[&partition].ok_or(PartitionError::NotLeader { leader: None }),
            None => Ok(ShareProgress::default()),
        };
        wanted.into_iter().map(progress).collect()
    }

    /// Makes one attempt for each partition that lacks an answer.
    async fn ask_leaders(&self, group: &str, found: &mut BTreeMap<GroupId, Option<ShareProgress>>) {
        let (metadata, live) = (self.metadata(), leaders::live(self.handle()));
        let mut by_leader = BTreeMap::<NodeId, Vec<GroupId>>::new();
        for (id, _) in found.iter().filter(|(_, progress)| progress.is_none()) {
            let leader = metadata.partition(*id).and_then(|it| leaders::leader(self.handle(), it, &live));
            if let Some((leader, _)) = leader {
                by_leader.entry(leader).or_default().push(*id);
            }
        }
        let mut calls = Vec::new();
        for (leader, all) in &by_leader {
            for part in all.chunks(PARTITIONS_PER_CALL) {
                let (group, changed_at) = (group.to_owned(), metadata.changed_at());
                let question = ProgressQuestion { group, changed_at, partitions: part.to_vec() };
                calls.push(async move { part.iter().copied().zip(self.ask(*leader, question).await) });
            }
        }
        found.extend(join_all(calls).await.into_iter().flatten());
    }

    async fn ask(&self, leader: NodeId, question: ProgressQuestion) -> Vec<Option<ShareProgress>> {
        if leader == self.handle().id() {
            return self.progress_here(question).await;
        }
        let response = self.handle().call(leader, Call::ShareProgress(question).to_bytes(), CALL_TIME).await;
        match response.ok().and_then(|bytes| Response::from_bytes(&bytes)) {
            Some(Response::ShareProgress(progress)) => progress,
            _ => Vec::new(),
        }
    }

    /// Answers for the partitions that this broker leads, once it knows every reset that the asking broker knows.
    pub(super) async fn progress_here(&self, question: ProgressQuestion) -> Vec<Option<ShareProgress>> {
        let mut view = self.client.view().clone();
        let current = view.wait_for(|metadata| metadata.changed_at() >= question.changed_at);
        let Ok(Ok(metadata)) = timeout(CATCH_UP_TIME, current).await else { return Vec::new() };
        let progress = |partition: &GroupId| {
            let (topic, id) = metadata.partition_of(*partition)?;
            self.share_progress(&question.group, topic.id, id).ok()
        };
        question.partitions.iter().take(PARTITIONS_PER_CALL).map(progress).collect()
    }
}
