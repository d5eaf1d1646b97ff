//! Asks the leaders of partitions how far a share group has come, and answers such questions of other brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_coordinators::calls::{Call, Caller, ProgressQuestion, Response, Way};
use broker_core::service::PartitionError;
use broker_core::service::share::ShareProgress;
use futures_util::future::join_all;
use manager_metadata::{PartitionId, TopicId};
use raft_core::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use crate::backend::ClusterBackend;

/// The most partitions in one question, so that the answer fits into a frame.
const PARTITIONS_PER_CALL: usize = 1_024;
/// How long a leader may take to answer, and how long it waits for the metadata that the question names.
const CALL_TIME: Duration = Duration::from_secs(1);
const CATCH_UP_TIME: Duration = Duration::from_millis(500);
/// How long it reads records for one question.
pub(super) const READ_TIME: Duration = Duration::from_millis(300);
/// For so long, partitions without an answer are asked again. That is enough for an election.
const RETRY_TIME: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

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
            sleep(RETRY_BACKOFF).await;
        }
        let progress = |partition: Option<GroupId>| match partition {
            Some(partition) => found[&partition].ok_or(PartitionError::NotLeader { leader: None }),
            None => Ok(ShareProgress::default()),
        };
        wanted.into_iter().map(progress).collect()
    }

    /// Makes one attempt for each partition that lacks an answer.
    async fn ask_leaders(&self, group: &str, found: &mut BTreeMap<GroupId, Option<ShareProgress>>) {
        let changed_at = self.metadata().changed_at();
        let missing: Vec<_> = found.iter().filter(|(_, it)| it.is_none()).map(|(id, _)| *id).collect();
        let calls: Vec<_> = (missing.chunks(PARTITIONS_PER_CALL))
            .map(|part| ProgressQuestion { group: group.to_owned(), changed_at, partitions: part.to_vec() })
            .map(|question| self.progress_anywhere(question, Way::Any))
            .collect();
        found.extend(missing.into_iter().zip(join_all(calls).await.into_iter().flatten()));
    }

    /// Makes one call for each leader, and passes what is left to a relay. Answers in the order of the question.
    pub(crate) async fn progress_anywhere(
        &self,
        question: ProgressQuestion,
        way: Way,
    ) -> Vec<Option<ShareProgress>> {
        let caller = &Caller::new(&self.peer_calls, way);
        let about =
            |partitions: &[GroupId]| ProgressQuestion { partitions: partitions.to_vec(), ..question.clone() };
        let by_leader = caller.by_leader(&question.partitions);
        let calls: Vec<_> =
            by_leader.iter().map(|(leader, part)| self.ask(caller, *leader, about(part))).collect();
        let mut found = BTreeMap::new();
        for (part, answers) in by_leader.values().zip(join_all(calls).await) {
            found.extend(known(part, answers));
        }
        let left: Vec<_> =
            question.partitions.iter().filter(|it| !found.contains_key(*it)).copied().collect();
        if !left.is_empty() {
            let response = caller.ask_relay(&Call::ShareProgress(about(&left)), CALL_TIME).await;
            found.extend(known(&left, progress_in(response)));
        }
        question.partitions.iter().map(|partition| found.get(partition).copied()).collect()
    }

    async fn ask(
        &self,
        caller: &Caller<'_>,
        leader: NodeId,
        question: ProgressQuestion,
    ) -> Vec<Option<ShareProgress>> {
        if leader == self.handle().id() {
            return self.progress_here(question).await;
        }
        progress_in(caller.ask(leader, &Call::ShareProgress(question), CALL_TIME).await)
    }

    /// Answers for the partitions that this broker leads, once it knows every reset that the asking broker knows.
    pub(crate) async fn progress_here(&self, question: ProgressQuestion) -> Vec<Option<ShareProgress>> {
        let mut view = self.client.view().clone();
        let current = view.wait_for(|metadata| metadata.changed_at() >= question.changed_at);
        let Ok(Ok(metadata)) = timeout(CATCH_UP_TIME, current).await else { return Vec::new() };
        let (deadline, mut all) = (Instant::now() + READ_TIME, Vec::new());
        for partition in question.partitions.iter().take(PARTITIONS_PER_CALL) {
            all.push(match metadata.partition_of(*partition) {
                Some((topic, id)) => {
                    self.share_progress(&question.group, (topic.id, id), deadline).await.ok()
                }
                None => None,
            });
        }
        all
    }
}

fn progress_in(response: Option<Response>) -> Vec<Option<ShareProgress>> {
    if let Some(Response::ShareProgress(progress)) = response { progress } else { Vec::new() }
}

fn known(
    partitions: &[GroupId],
    answers: Vec<Option<ShareProgress>>,
) -> impl Iterator<Item = (GroupId, ShareProgress)> {
    partitions.iter().zip(answers).filter_map(|(partition, answer)| Some((*partition, answer?)))
}
