//! Takes locks from the leaders of a topic.
//!
//! It asks one leader after the other, each for what is still missing, and never waits there. Asking all at once could lock
//! more than the worker wants, and each lock that it gives back costs a commit.

use std::sync::Arc;
use std::time::Duration;

use broker_client::text;
use broker_core::protocol::extensions::{FOLLOWERS, LOCK_DURATION, MERGED_LEASES};
use broker_core::service::TopicInfo;
use broker_core::service::share::NO_SESSION;
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic, ShareFetchRequest};
use kafka_protocol::messages::share_fetch_response::{PartitionData, ShareFetchResponse};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::TopicId;
use raft_core::NodeId;
use tokio::time::Instant;
use uuid::Uuid;

use super::acquired::Acquired;
use super::receipt::name_of;
use crate::consuming::FETCH_BYTES;
use crate::failed::{Failed, repeatable};
use crate::gateway::{DISPLAY_TIMEOUT, Gateway};
use crate::permits::{ClientKey, Permit};

/// How long a leader may take beyond the wait that it is asked for. A quota can hold a request for 30 seconds.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_secs(35);
/// A request that has messages asks no further leader after this time, because their locks are running.
const FILL_WITHIN: Duration = Duration::from_millis(250);

/// A share group and one of its topics.
#[derive(Clone, Copy)]
pub(super) struct Queue<'a> {
    pub(super) topic: &'a TopicInfo,
    pub(super) consumer: &'a str,
}

impl Queue<'_> {
    /// A request that acquires nothing. It gives the group its start offsets in these partitions if it has none.
    pub(super) fn look(&self, partitions: &[i32]) -> ShareFetchRequest {
        let partitions = partitions.iter().map(|it| FetchPartition::default().with_partition_index(*it));
        let topic = FetchTopic::default()
            .with_topic_id(self.topic.id.as_uuid())
            .with_partitions(partitions.collect());
        ShareFetchRequest::default()
            .with_group_id(Some(text(self.consumer).into()))
            .with_member_id(Some(StrBytes::from_static_str("http")))
            .with_share_session_epoch(NO_SESSION)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES as i32)
            .with_topics(vec![topic])
    }

    /// A request that locks up to `most` messages for `owner`.
    pub(super) fn lease(
        &self,
        partitions: &[i32],
        owner: Uuid,
        most: usize,
        lock: Option<Duration>,
    ) -> ShareFetchRequest {
        let mut request = self
            .look(partitions)
            .with_member_id(Some(name_of(owner)))
            .with_max_records(most as i32)
            .with_batch_size(most as i32)
            .with_unknown_tagged_fields([MERGED_LEASES.flag()].into());
        request.unknown_tagged_fields.extend(lock.map(|lock| LOCK_DURATION.request(&lock)));
        request
    }
}

/// What one visit to the leaders has brought.
#[derive(Default)]
pub(super) struct Round {
    pub(super) acquired: Acquired,
    /// How long the locks last, in milliseconds. `None` if no partition has answered.
    pub(super) lock_ms: Option<i32>,
    /// Why a partition has not answered.
    pub(super) failed: Option<Failed>,
    /// While this is kept, the messages count as being read.
    pub(super) turn: Option<Arc<Permit>>,
}

impl Round {
    fn note(&mut self, failed: Failed) {
        if !matches!(self.failed, Some(Failed::Refused(_))) {
            self.failed = Some(failed);
        }
    }

    /// Notes the failures in a leader's response, and returns the partitions that have locked messages.
    pub(super) fn note_response(&mut self, response: ShareFetchResponse) -> Vec<PartitionData> {
        let mut locked = Vec::new();
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            match Failed::from_code(partition.error_code, partition.error_message.as_deref()) {
                Some(failed) => self.note(failed),
                None => self.lock_ms = Some(response.acquisition_lock_timeout_ms),
            }
            if !partition.acquired_records.is_empty() {
                locked.push(partition);
            }
        }
        locked
    }

    /// Adds the messages of these partitions. Reading goes on if the client disconnects, so the reading thread takes
    /// the round with its turn.
    pub(super) async fn read(
        mut self,
        topic: TopicId,
        owner: Uuid,
        locked: Vec<PartitionData>,
    ) -> Result<Self, Failed> {
        let is_quick = locked.iter().all(Acquired::is_quick);
        let read = move || {
            locked.into_iter().for_each(|partition| self.acquired.add(topic, owner, partition));
            self
        };

        if is_quick {
            return Ok(read());
        }
        tokio::task::spawn_blocking(read).await.map_err(|why| Failed::Again(why.to_string()))
    }
}

/// The leaders with their partitions, in the order of the partitions from `first` on, and around. A random `first` gives each
/// partition the same chance to be served first.
pub(super) fn leaders_from(topic: &TopicInfo, first: usize) -> Vec<(NodeId, Vec<i32>)> {
    let (count, mut leaders) = (topic.partitions.len(), Vec::<(NodeId, Vec<i32>)>::new());
    for number in (0..count).map(|place| (first % count + place) % count) {
        let Some((leader, _)) = topic.partitions[number].leader else { continue };
        match leaders.iter_mut().find(|(known, _)| *known == leader) {
            Some((_, partitions)) => partitions.push(number as i32),
            None => leaders.push((leader, vec![number as i32])),
        }
    }
    leaders
}

impl Gateway {
    /// Acquires up to `most` messages that are available now. A partition without a leader does not stop the others.
    pub(super) async fn acquire(
        &self,
        client: &ClientKey,
        queue: Queue<'_>,
        most: usize,
        lock: Option<Duration>,
        with_followers: bool,
    ) -> Round {
        let (owner, topic) = (self.lock_owners.draw(), queue.topic.id);
        let mut round =
            Round { turn: Some(Arc::new(self.reading.acquire(client, 1).await)), ..Round::default() };
        if let Err(failed) = self.leaders(&queue.topic.name, 0..queue.topic.partitions.len() as i32) {
            round.note(failed);
        }
        let (mut first_locked, mut bytes_left) = (None::<Instant>, FETCH_BYTES);
        for (leader, partitions) in leaders_from(queue.topic, owner.as_fields().0 as usize) {
            let missing = most.saturating_sub(round.acquired.jobs.len());
            let is_full = missing == 0 || bytes_left == 0 || round.acquired.bytes >= FETCH_BYTES;
            if is_full || first_locked.is_some_and(|at| at.elapsed() > FILL_WITHIN) {
                break;
            }
            let mut request =
                queue.lease(&partitions, owner, missing, lock).with_max_bytes(bytes_left as i32);
            request.unknown_tagged_fields.extend(with_followers.then(|| FOLLOWERS.flag()));
            let within = if first_locked.is_some() { DISPLAY_TIMEOUT } else { LEADER_TIMEOUT };
            let response = match self.share_fetch(queue, leader, &request, within).await {
                Ok(response) => response,
                Err(failed) => {
                    round.note(failed);
                    continue;
                }
            };
            let locked = round.note_response(response);
            if locked.is_empty() {
                continue;
            }

            first_locked.get_or_insert_with(Instant::now);
            let bytes = locked.iter().flat_map(|it| &it.records).map(|run| run.len()).sum();
            bytes_left = bytes_left.saturating_sub(bytes);
            round = match round.read(topic, owner, locked).await {
                Ok(round) => round,
                Err(failed) => return Round { failed: Some(failed), ..Round::default() },
            };
        }
        round
    }

    /// Sends a ShareFetch without acknowledgements, which can always be repeated.
    pub(super) async fn share_fetch(
        &self,
        queue: Queue<'_>,
        leader: NodeId,
        request: &ShareFetchRequest,
        within: Duration,
    ) -> Result<ShareFetchResponse, Failed> {
        repeatable(self.share_fetch_once(queue, leader, request, within).await)
    }

    /// Sends a ShareFetch. Gives up once that broker no longer leads its first partition, because it may hang.
    pub(super) async fn share_fetch_once(
        &self,
        queue: Queue<'_>,
        leader: NodeId,
        request: &ShareFetchRequest,
        within: Duration,
    ) -> Result<ShareFetchResponse, Failed> {
        let first = request.topics.iter().flat_map(|topic| &topic.partitions).next();
        let first = first.map_or(0, |partition| partition.partition_index);
        let response = tokio::select! {
            response = self.call(leader, request, within) => response?,
            () = self.leader_becomes(&queue.topic.name, first, |now| now != Some(leader)) => {
                return Err(Failed::Unknown(format!("broker {leader} no longer leads partition {first}")));
            }
        };
        self.note_throttle(response.throttle_time_ms);

        let failed = Failed::from_code(response.error_code, response.error_message.as_deref());
        failed.map_or(Ok(response), Err)
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::LeaderEpoch;
    use broker_core::service::PartitionInfo;

    use super::*;

    #[test]
    fn each_partition_comes_first_once_and_one_without_a_leader_is_left_out() {
        let partition = |leader: Option<u32>| PartitionInfo {
            leader: leader.map(|id| NodeId::new(id.into())).zip(LeaderEpoch::from_wire(1)),
            replicas: vec![],
            in_sync: vec![],
            offline: vec![],
        };
        let partitions = [Some(1), Some(2), Some(1), None].map(partition).into();
        let topic = TopicInfo { name: "jobs".into(), id: TopicId::random(), partitions, is_internal: false };
        let order = |first| leaders_from(&topic, first).into_iter().map(|(_, it)| it).collect::<Vec<_>>();
        assert_eq!(order(0), [vec![0, 2], vec![1]]);
        assert_eq!(order(1), [vec![1], vec![2, 0]]);
        assert_eq!(order(6), [vec![2, 0], vec![1]]);
    }
}
