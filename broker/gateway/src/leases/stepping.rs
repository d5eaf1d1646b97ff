//! A worker's step: acknowledges its messages and leases the next ones, with one request to the leader.
//!
//! The acknowledgements must not wait for anything that only the lease needs, because their locks are running. Whenever
//! that could happen, they go alone, and the worker leases afterwards.

use std::sync::Arc;

use broker_core::service::TopicInfo;
use broker_core::service::share::Remarks;
use kafka_protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition};
use kafka_protocol::messages::share_fetch_response::ShareFetchResponse;
use manager_metadata::FeatureLevel;
use raft_core::NodeId;
use tokio::time::timeout;
use uuid::Uuid;

use super::acknowledgements::Answer;
use super::acquiring::{LEADER_TIMEOUT, Queue, Round, leaders_from};
use super::coalescing::{NextLease, give_back};
use super::settling::{OfHolder, answer, incomplete, runs, tags};
use super::taking::LeaseRequest;
use crate::auth::Principal;
use crate::consuming::FETCH_BYTES;
use crate::failed::Failed;
use crate::gateway::{DISPLAY_TIMEOUT, Gateway};
use crate::permits::ClientKey;

/// The answer to each holder, and the next messages if the leader has taken all acknowledgements.
type Stepped = (Vec<Result<Answer, Failed>>, Option<Round>);

impl Gateway {
    /// The lease that may travel with a worker's acknowledgements.
    pub(super) fn next_lease(
        &self,
        principal: &Principal,
        topic: &TopicInfo,
        wanted: LeaseRequest<'_>,
    ) -> Option<NextLease> {
        // Without encryption, the leader applies a quota to leases by delaying them.
        let may_be_delayed = !self.is_encrypted && self.backend.access().has_quotas();
        let may_travel = self.backend.feature_level() >= FeatureLevel::SAFE_QUEUES
            && has_one_leader(topic)
            && !may_be_delayed
            && self.count_read(principal, 0).is_zero()
            && self.backend.has_isolation_level(wanted.consumer);

        may_travel.then(|| NextLease {
            client: principal.client(),
            most: self.most_of(wanted),
            lock: wanted.lock,
        })
    }

    /// Sends the acknowledgements of different holders in one partition, and leases if there is memory for that.
    pub(super) async fn step(
        self: &Arc<Self>,
        queue: Queue<'_>,
        holders: &[OfHolder<'_>],
        remarks: &Remarks,
        next: NextLease,
    ) -> Stepped {
        let owner = self.lock_owners.draw();
        let leaders = <[_; 1]>::try_from(leaders_from(queue.topic, owner.as_fields().0 as usize));
        // A turn would be held during the commit, and a client has only a few. So the response counts as unsent.
        let memory = self.unsent.try_acquire_spare(&next.client, FETCH_BYTES);
        let (Ok([(leader, partitions)]), Some(_memory)) = (leaders, memory) else {
            return (Box::pin(self.send_acks(queue.topic, queue.consumer, holders, remarks)).await, None);
        };

        let mut request = queue.lease(&partitions, owner, next.most, next.lock);
        request.topics[0].partitions.extend(holders.iter().map(|of_holder| entry(*of_holder, remarks)));

        let sent = self.share_fetch_once(queue, leader, &request, LEADER_TIMEOUT).await;
        let (answers, response) =
            match sent.and_then(|response| split_answers(response, partitions.len(), holders.len())) {
                Ok(split) => split,
                Err(failed) => return (vec![Err(failed); holders.len()], None),
            };
        let round = self.round_of(&next.client, queue, owner, response).await;

        if answers.iter().all(|answer| *answer == Ok(Answer::Taken)) {
            return (answers, round);
        }
        if let Some(Round { acquired, .. }) = round {
            give_back(self, (queue.topic.id, queue.consumer), &acquired.jobs, acquired.unused);
        }
        (answers, None)
    }

    async fn round_of(
        &self,
        client: &ClientKey,
        queue: Queue<'_>,
        owner: Uuid,
        response: ShareFetchResponse,
    ) -> Option<Round> {
        let mut round = Round::default();
        let mut locked = round.note_response(response);
        if locked.is_empty() {
            return Some(round);
        }

        // The locks are running. Without their records, they count as unused and go back.
        match timeout(DISPLAY_TIMEOUT, self.reading.acquire(client, 1)).await {
            Ok(turn) => round.turn = Some(Arc::new(turn)),
            Err(_) => locked.iter_mut().for_each(|partition| partition.records = None),
        }
        round.read(queue.topic.id, owner, locked).await.ok()
    }
}

/// A worker that always leased where it acknowledges would starve the partitions of other leaders.
fn has_one_leader(topic: &TopicInfo) -> bool {
    let mut leaders = topic.partitions.iter().map(|partition| partition.leader.map(|(leader, _)| leader));
    let first: Option<NodeId> = leaders.next().flatten();
    first.is_some() && leaders.all(|leader| leader == first)
}

fn entry((holder, acks): OfHolder<'_>, remarks: &Remarks) -> FetchPartition {
    let batches = runs(acks).map(|(first, last, ack_type)| {
        AcknowledgementBatch::default()
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(vec![ack_type])
    });
    FetchPartition::default()
        .with_partition_index(holder.partition)
        .with_acknowledgement_batches(batches.collect())
        .with_unknown_tagged_fields(tags(holder, remarks))
}

/// Takes the answers to the holders out of a response, where they follow the partitions.
fn split_answers(
    mut response: ShareFetchResponse,
    partitions: usize,
    holders: usize,
) -> Result<(Vec<Result<Answer, Failed>>, ShareFetchResponse), Failed> {
    let [topic] = &mut response.responses[..] else { return Err(incomplete()) };
    if topic.partitions.len() != partitions + holders {
        return Err(incomplete());
    }

    let results = topic.partitions.drain(partitions..);
    let answers = results
        .map(|it| answer(it.acknowledge_error_code, it.acknowledge_error_message.as_deref()))
        .collect();
    Ok((answers, response))
}
