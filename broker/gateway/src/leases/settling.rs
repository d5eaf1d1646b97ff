//! Sends acknowledgements to the leaders of their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_client::text;
use broker_core::protocol::extensions::{LEASE_EPOCH, LOCK_OWNER, Tags};
use broker_core::service::TopicInfo;
use broker_core::service::share::{NO_SESSION, Remarks};
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use kafka_protocol::messages::share_acknowledge_response::PartitionData;
use tokio::time::{Instant, sleep};

use super::acknowledgements::{AckBatch, AcknowledgeType, Acknowledgements, Answer, Outcome, Outcomes};
use super::acquiring::Round;
use super::coalescing::{Leases, NextLease};
use super::receipt::{Holder, Receipt, name_of};
use super::registering::CATCH_UP_WITHIN;
use crate::auth::Principal;
use crate::error::HttpError;
use crate::failed::{Failed, RETRY_BACKOFF, RETRY_TIMEOUT};
use crate::gateway::{Gateway, REQUEST_TIMEOUT};

/// How many batches of one request are on their way at the same time. Each may take a connection.
const BATCHES_AT_ONCE: usize = 8;

impl Leases {
    /// Applies a worker's acknowledgements. Returns the outcome of each, and the last reason why one has failed.
    ///
    /// # Errors
    /// If the principal may not read the queue, or the queue does not exist. Nothing has changed then.
    pub async fn acknowledge(
        &self,
        principal: &Principal,
        queue: (&Arc<TopicInfo>, &str),
        acks: BTreeMap<Receipt, AcknowledgeType>,
        remarks: &Remarks,
    ) -> Result<(Outcomes, Option<HttpError>), HttpError> {
        let (outcomes, trouble, _) =
            self.acknowledge_and_lease(principal, queue, Vec::from_iter(acks), remarks, None).await?;
        Ok((outcomes, trouble))
    }

    /// The same, and tries to lease with the same request to the leader. There is a round only if all outcomes are
    /// done. Pass the round on without a wait, because nothing gives its messages back. `acks` are sorted.
    pub(super) async fn acknowledge_and_lease(
        &self,
        principal: &Principal,
        (topic, consumer): (&Arc<TopicInfo>, &str),
        mut acks: Vec<(Receipt, AcknowledgeType)>,
        remarks: &Remarks,
        next: Option<NextLease>,
    ) -> Result<(Outcomes, Option<HttpError>, Option<Round>), HttpError> {
        self.check_reader(principal, &topic.name, consumer)?;
        self.check_registered(topic, consumer).await?;

        let mut topic = topic.clone();
        if acks.iter().any(|(receipt, _)| receipt.is_of(topic.id) && !has_partition(&topic, receipt)) {
            // Another broker may have leased from a partition that is too new for this broker.
            self.backend.catch_up(CATCH_UP_WITHIN).await?;
            topic = self.topic(&topic.name).await?;
        }

        let is_known = |receipt: &Receipt| receipt.is_of(topic.id) && has_partition(&topic, receipt);
        let foreign: Vec<_> = acks.extract_if(.., |(receipt, _)| !is_known(receipt)).collect();

        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut acks = Acknowledgements::new(acks);
        let mut round = None;
        if next.is_some()
            && foreign.is_empty()
            && let Some(batch) = acks.take_only()
        {
            let (answer, leased) = self.send_shared(&topic, consumer, &batch, remarks, next).await;
            acks.answered(batch, answer);
            round = leased;
        }

        let (mut outcomes, trouble) = self.send_until(deadline, &topic, consumer, acks, remarks).await;
        outcomes.extend(foreign.into_iter().map(|(receipt, _)| (receipt, Outcome::Lost)));
        Ok((outcomes, trouble, round))
    }

    /// Returns the outcome of each acknowledgement, and the last reason why one has failed.
    pub(super) async fn settle(
        &self,
        topic: &Arc<TopicInfo>,
        consumer: &str,
        acks: BTreeMap<Receipt, AcknowledgeType>,
        remarks: &Remarks,
    ) -> (Outcomes, Option<HttpError>) {
        let acks = Acknowledgements::new(Vec::from_iter(acks));
        self.send_until(Instant::now() + RETRY_TIMEOUT, topic, consumer, acks, remarks).await
    }

    async fn send_until(
        &self,
        deadline: Instant,
        topic: &Arc<TopicInfo>,
        consumer: &str,
        mut acks: Acknowledgements,
        remarks: &Remarks,
    ) -> (Outcomes, Option<HttpError>) {
        while Instant::now() < deadline {
            let attempt = |batch: AckBatch| async move {
                let answer = if Instant::now() < deadline {
                    self.send_shared(topic, consumer, &batch, remarks, None).await.0
                } else {
                    Err(Failed::Again("the leaders did not respond in time".to_owned()))
                };
                (batch, answer)
            };
            let answers = match <[_; 1]>::try_from(acks.take_unsent()) {
                Ok([only]) => vec![attempt(only).await],
                Err(none) if none.is_empty() => break,
                Err(several) => {
                    stream::iter(several).map(attempt).buffer_unordered(BATCHES_AT_ONCE).collect().await
                }
            };

            let has_failed = answers.iter().any(|(_, answer)| answer.is_err());
            answers.into_iter().for_each(|(batch, answer)| acks.answered(batch, answer));
            if has_failed {
                sleep(RETRY_BACKOFF).await;
            }
        }
        acks.finish()
    }
}

fn has_partition(topic: &TopicInfo, receipt: &Receipt) -> bool {
    usize::try_from(receipt.holder.partition).is_ok_and(|partition| partition < topic.partitions.len())
}

/// The acknowledgements of one holder, in the order of their offsets. The leader takes all or none.
pub(super) type OfHolder<'a> = (Holder, &'a [(Receipt, AcknowledgeType)]);

impl Gateway {
    /// Sends the acknowledgements of different holders in one partition, and returns the answer to each holder.
    pub(super) async fn send_acks(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        holders: &[OfHolder<'_>],
        remarks: &Remarks,
    ) -> Vec<Result<Answer, Failed>> {
        let Some((first, _)) = holders.first() else { return Vec::new() };
        let entries = holders.iter().map(|of_holder| entry(*of_holder, remarks));
        let acknowledged =
            AcknowledgeTopic::default().with_topic_id(topic.id.as_uuid()).with_partitions(entries.collect());
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(consumer).into()))
            .with_member_id(Some(name_of(first.owner)))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![acknowledged]);

        let failed = match self.share_acknowledge(&topic.name, first.partition, &request).await {
            Ok(results) if results.len() == holders.len() => {
                return results.iter().map(|it| answer(it.error_code, it.error_message.as_deref())).collect();
            }
            Ok(_) => incomplete(),
            Err(failed) => failed,
        };
        vec![Err(failed); holders.len()]
    }

    /// Sends a ShareAcknowledge to the leader of a partition, and returns the result of each entry.
    async fn share_acknowledge(
        &self,
        topic: &str,
        partition: i32,
        request: &ShareAcknowledgeRequest,
    ) -> Result<Vec<PartitionData>, Failed> {
        let leader = self.leader(topic, partition)?;
        let response = tokio::select! {
            response = self.call(leader, request, REQUEST_TIMEOUT) => response?,
            () = self.leader_becomes(topic, partition, |now| now.is_some_and(|now| now != leader)) => {
                return Err(Failed::Unknown(format!("broker {leader} no longer leads partition {partition}")));
            }
        };

        match Failed::from_code(response.error_code, response.error_message.as_deref()) {
            Some(failed) => Err(failed),
            None => Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect()),
        }
    }
}

fn entry((holder, acks): OfHolder<'_>, remarks: &Remarks) -> AcknowledgePartition {
    let batches = runs(acks).map(|(first, last, ack_type)| {
        AcknowledgementBatch::default()
            .with_first_offset(first)
            .with_last_offset(last)
            .with_acknowledge_types(vec![ack_type])
    });
    AcknowledgePartition::default()
        .with_partition_index(holder.partition)
        .with_acknowledgement_batches(batches.collect())
        .with_unknown_tagged_fields(tags(holder, remarks))
}

/// The first offset, the last offset and the type of each range. The leader accepts consecutive offsets fastest as one.
pub(super) fn runs(acks: &[(Receipt, AcknowledgeType)]) -> impl Iterator<Item = (i64, i64, i8)> {
    let runs = acks.chunk_by(|(one, one_type), (next, next_type)| {
        [*one_type, *next_type] == [AcknowledgeType::Accept; 2]
            && one.offset.checked_add(1) == Some(next.offset)
    });
    runs.map(|run| (run[0].0.offset, run[run.len() - 1].0.offset, run[0].1 as i8))
}

/// The tagged fields of a holder's entry.
pub(super) fn tags(holder: Holder, remarks: &Remarks) -> Tags {
    let mut tags = Tags::new();
    tags.extend(remarks.tags());
    tags.extend([LEASE_EPOCH.request(&holder.term), LOCK_OWNER.request(&name_of(holder.owner).into_bytes())]);
    tags
}

/// What the error code of a holder's entry means.
pub(super) fn answer(code: i16, message: Option<&str>) -> Result<Answer, Failed> {
    match ResponseError::try_from_code(code) {
        Some(ResponseError::InvalidRecordState) => Ok(Answer::LockLost),
        // It may have lost the leadership while the acknowledgement was being replicated.
        Some(error @ ResponseError::NotLeaderOrFollower) => Err(Failed::Unknown(error.to_string())),
        _ => Failed::from_code(code, message).map_or(Ok(Answer::Taken), Err),
    }
}

pub(super) fn incomplete() -> Failed {
    Failed::Unknown("the leader's response is incomplete".to_owned())
}
