//! Lets workers that ask at the same time share one visit to the leaders, and then one request for their
//! acknowledgements and their next leases.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use broker_core::service::TopicInfo;
use broker_core::service::share::Remarks;
use flotilla_ops::task;
use futures_util::future::BoxFuture;
use manager_metadata::TopicId;

use super::acknowledgements::{AckBatch, AcknowledgeType, Answer};
use super::acquired::{Acquired, Job};
use super::acquiring::{Queue, Round};
use super::receipt::{Holder, Receipt};
use crate::coalescing::{Coalescer, Part};
use crate::consuming::MESSAGES_MAX;
use crate::failed::Failed;
use crate::gateway::Gateway;
use crate::permits::ClientKey;

/// A request for more messages than this goes alone. It gains little, and would leave few bytes to the others.
const SHARED_MESSAGES: usize = 10;

/// The gateway, with the leases and the acknowledgements that wait for a call.
pub struct Leases {
    gateway: Arc<Gateway>,
    leases: Arc<Coalescer<Lease>>,
    acks: Arc<Coalescer<Acks>>,
}

impl Deref for Leases {
    type Target = Arc<Gateway>;

    fn deref(&self) -> &Arc<Gateway> {
        &self.gateway
    }
}

/// Leases share a round only if all of this is equal.
#[derive(Clone, PartialEq, Eq, Hash)]
struct LeaseKey {
    topic: TopicId,
    consumer: String,
    client: ClientKey,
    lock: Option<Duration>,
    with_followers: bool,
}

struct Lease {
    topic: Arc<TopicInfo>,
    most: usize,
}

/// Acknowledgements share a request only if all of this is equal.
#[derive(Clone, PartialEq, Eq, Hash)]
struct AcksKey {
    topic: TopicId,
    consumer: String,
    partition: i32,
    /// With the term in the key, no lock of a new leader waits behind a call to an earlier leader that hangs.
    term: i32,
    remarks: Remarks,
    /// The client and the lock duration of the next leases.
    next: Option<(ClientKey, Option<Duration>)>,
}

/// A lease that travels with acknowledgements.
pub(super) struct NextLease {
    pub(super) client: ClientKey,
    pub(super) most: usize,
    pub(super) lock: Option<Duration>,
}

struct Acks {
    topic: Arc<TopicInfo>,
    holder: Holder,
    acks: Vec<(Receipt, AcknowledgeType)>,
    /// How many messages the worker leases next.
    most: usize,
}

impl Part for Lease {
    type Key = LeaseKey;
    /// `None` if the others have got all that the round has brought. There may be more.
    type Outcome = Option<Round>;
    /// One commit finishes the jobs of many workers, and they all ask for their next jobs at once.
    const GATHERS: bool = true;

    fn size(&self) -> usize {
        self.most
    }

    fn room(_: &Gateway, _: &Self::Key) -> usize {
        MESSAGES_MAX
    }

    fn call<'a>(
        gateway: &'a Arc<Gateway>,
        key: &'a Self::Key,
        parts: Vec<Self>,
    ) -> BoxFuture<'a, Vec<Option<Round>>> {
        Box::pin(async move {
            let wanted = parts.iter().map(|part| part.most);
            let queue = Queue { topic: &parts[parts.len() - 1].topic, consumer: &key.consumer };
            let most = wanted.clone().sum();
            split(gateway.acquire(&key.client, queue, most, key.lock, key.with_followers).await, wanted)
        })
    }

    fn unclaimed(gateway: &Arc<Gateway>, key: &LeaseKey, round: Option<Round>) {
        if let Some(Round { acquired: Acquired { jobs, unused, .. }, .. }) = round {
            give_back(gateway, (key.topic, &key.consumer), &jobs, unused);
        }
    }
}

/// Ends the locks of a lease that no worker gets, because a lock can hide a message for hours. These deliveries do not
/// count.
pub(super) fn give_back(
    gateway: &Arc<Gateway>,
    (topic, consumer): (TopicId, &str),
    jobs: &[Job],
    mut unused: BTreeMap<Receipt, AcknowledgeType>,
) {
    unused.extend(jobs.iter().map(|job| (job.receipt, AcknowledgeType::Return)));
    if unused.is_empty() {
        return;
    }
    let Some(topic) = gateway.backend.topic_by_id(topic) else { return };

    let leases = Leases::new(gateway.clone());
    let consumer = consumer.to_owned();
    tokio::spawn(task::isolated(async move {
        leases.settle(&topic, &consumer, unused, &Remarks::default()).await;
    }));
}

/// Deals out the messages of a round. The first request also ends the locks that have no message.
fn split(round: Round, wanted: impl Iterator<Item = usize>) -> Vec<Option<Round>> {
    let Round { acquired: Acquired { jobs, mut unused, mut unreadable, .. }, lock_ms, failed, turn } = round;
    let (has_locked, mut jobs) = (!(jobs.is_empty() && unused.is_empty()), jobs.into_iter());
    let share = |(nth, most)| {
        let jobs: Vec<_> = jobs.by_ref().take(most).collect();
        let bytes = jobs.iter().map(|job| job.message.size()).sum();
        let is_served = nth == 0 || !has_locked || !jobs.is_empty();
        let acquired =
            Acquired { jobs, bytes, unused: std::mem::take(&mut unused), unreadable: unreadable.take() };
        is_served.then(|| Round { acquired, lock_ms, failed: failed.clone(), turn: turn.clone() })
    };
    wanted.enumerate().map(share).collect()
}

impl Part for Acks {
    type Key = AcksKey;
    /// No answer if the leader has refused all of this holder, perhaps because of another worker's. No round unless the
    /// acknowledgements are taken, and the others have left a message or the queue is empty.
    type Outcome = (Option<Result<Answer, Failed>>, Option<Round>);
    /// An acknowledgement that waits for an earlier call misses the leader's next commit. With workers on three brokers
    /// and a sync of 2 ms, a single call in flight would cost two fifths of the rate.
    const IN_FLIGHT: usize = 8;
    const GATHERS: bool = true;

    fn size(&self) -> usize {
        self.acks.len().max(self.most)
    }

    fn room(_: &Gateway, _: &Self::Key) -> usize {
        MESSAGES_MAX
    }

    fn call<'a>(
        gateway: &'a Arc<Gateway>,
        key: &'a Self::Key,
        parts: Vec<Self>,
    ) -> BoxFuture<'a, Vec<Self::Outcome>> {
        Box::pin(async move {
            let mut all: Vec<_> = parts.iter().flat_map(|part| part.acks.iter().copied()).collect();
            all.sort_unstable_by_key(|(receipt, _)| (receipt.holder, receipt.offset));
            // Two workers can finish the same record.
            if key.remarks.names_record {
                all.dedup();
            }

            let holders = all.chunk_by(|(one, _), (next, _)| one.holder == next.holder);
            let holders: Vec<_> = holders.map(|acks| (acks[0].0.holder, acks)).collect();
            let queue = Queue { topic: &parts[parts.len() - 1].topic, consumer: &key.consumer };
            let (answers, round) = match key.next.clone() {
                Some((client, lock)) => {
                    let most = parts.iter().map(|part| part.most).sum();
                    gateway.step(queue, &holders, &key.remarks, NextLease { client, most, lock }).await
                }
                None => (gateway.send_acks(queue.topic, queue.consumer, &holders, &key.remarks).await, None),
            };

            let rounds = round.map(|round| split(round, parts.iter().map(|part| part.most)));
            let mut rounds = rounds.into_iter().flatten();
            let answers: BTreeMap<_, _> = holders.iter().map(|(holder, _)| holder).zip(answers).collect();

            let is_alone = |holder| parts.iter().filter(|part| part.holder == holder).nth(1).is_none();
            let outcome = |part: &Self| {
                let answer = answers.get(&part.holder)?;
                let is_refused = matches!(answer, Ok(Answer::LockLost) | Err(Failed::Refused(_)));
                (!is_refused || is_alone(part.holder)).then(|| answer.clone())
            };
            parts.iter().map(|part| (outcome(part), rounds.next().flatten())).collect()
        })
    }

    fn unclaimed(gateway: &Arc<Gateway>, key: &AcksKey, (_, round): Self::Outcome) {
        if let Some(Round { acquired: Acquired { jobs, unused, .. }, .. }) = round {
            give_back(gateway, (key.topic, &key.consumer), &jobs, unused);
        }
    }
}

impl Leases {
    /// All endpoints of a broker share one instance, so that their workers share calls.
    pub fn new(gateway: Arc<Gateway>) -> Self {
        Self { gateway, leases: Arc::default(), acks: Arc::default() }
    }

    /// Like [`Gateway::acquire`], together with other requests of this client.
    pub(super) async fn acquire_shared(
        &self,
        client: &ClientKey,
        (topic, consumer): (&Arc<TopicInfo>, &str),
        most: usize,
        lock: Option<Duration>,
        with_followers: bool,
    ) -> Round {
        // A shared round would deal the messages of one key to several workers.
        let with_followers = with_followers && most > 1;
        let key = || LeaseKey {
            topic: topic.id,
            consumer: consumer.to_owned(),
            client: client.clone(),
            lock,
            with_followers,
        };
        let lease = || Lease { topic: topic.clone(), most };
        if most <= SHARED_MESSAGES
            && !with_followers
            && let Some(round) = self.leases.run(self, key(), lease()).await.flatten()
        {
            return round;
        }

        // In a line of its own, the request waits for no other, and its messages still go back if its client leaves.
        let round = Arc::<Coalescer<Lease>>::default().run(self, key(), lease()).await.flatten();
        let failed = || Some(Failed::Again("the request to the leaders failed".to_owned()));
        round.unwrap_or_else(|| Round { failed: failed(), ..Round::default() })
    }

    /// Sends a batch, together with others for the same partition and with the same remarks. Returns the round of
    /// `next` only if the batch is taken.
    pub(super) async fn send_shared(
        &self,
        topic: &Arc<TopicInfo>,
        consumer: &str,
        batch: &AckBatch,
        remarks: &Remarks,
        next: Option<NextLease>,
    ) -> (Result<Answer, Failed>, Option<Round>) {
        let holder = batch.holder;
        let most = next.as_ref().map_or(0, |next| next.most);
        let key = AcksKey {
            topic: topic.id,
            consumer: consumer.to_owned(),
            partition: holder.partition,
            term: holder.term,
            remarks: remarks.clone(),
            next: next.map(|next| (next.client, next.lock)),
        };
        let acks = Acks { topic: topic.clone(), holder, acks: batch.acks.clone(), most };

        let own_line: Option<Arc<Coalescer<Acks>>> = (most > SHARED_MESSAGES).then(Arc::default);
        let (answer, round) = match own_line.as_ref().unwrap_or(&self.acks).run(self, key, acks).await {
            // The box keeps this rare call out of the future of every request.
            Some((None, _)) => (
                Box::pin(self.send_acks(topic, consumer, &[(holder, &batch.acks)], remarks)).await.pop(),
                None,
            ),
            shared => shared.unwrap_or_default(),
        };

        let lost = || Err(Failed::Unknown("the request that carried the acknowledgement failed".to_owned()));
        (answer.unwrap_or_else(lost), round)
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::builder::{self, NewRecord};
    use kafka_protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData};
    use uuid::Uuid;

    use super::*;
    use crate::appending::UNNUMBERED;

    /// The offsets that each request gets of a round with so many messages.
    fn dealt(messages: usize, wanted: &[usize]) -> Vec<Option<Vec<i64>>> {
        let mut round = Round::default();
        let fetched = PartitionData::default()
            .with_records(Some(builder::encode(UNNUMBERED, &vec![NewRecord::of("job"); messages.max(1)])))
            .with_acquired_records(vec![AcquiredRecords::default().with_last_offset(messages as i64 - 1)]);
        round.acquired.add(TopicId::new(Uuid::max()), Uuid::nil(), fetched);
        let offsets = |round: Round| round.acquired.jobs.iter().map(|job| job.receipt.offset).collect();
        split(round, wanted.iter().copied()).into_iter().map(|round| round.map(offsets)).collect()
    }

    #[test]
    fn each_message_goes_to_one_request_and_only_an_empty_round_tells_a_request_that_there_is_none() {
        assert_eq!(dealt(4, &[1, 2, 2, 1]), [Some(vec![0]), Some(vec![1, 2]), Some(vec![3]), None]);
        assert_eq!(dealt(0, &[1, 1]), [Some(vec![]), Some(vec![])]);
    }
}
