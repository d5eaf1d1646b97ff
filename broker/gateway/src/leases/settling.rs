//! Sends acknowledgements to the leaders of their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_client::text;
use broker_core::protocol::tags::LEASE_EPOCH_TAG;
use broker_core::service::TopicInfo;
use broker_core::service::share::{NO_SESSION, Remarks};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use tokio::time::{Instant, sleep};

use super::acknowledgements::{AcknowledgeType, Acknowledgements, Answer, Outcome, Outcomes};
use super::coalescing::Leases;
use super::receipt::{Holder, Receipt};
use crate::auth::Principal;
use crate::error::HttpError;
use crate::failed::{Failed, RETRY_BACKOFF, RETRY_TIMEOUT};
use crate::gateway::{Gateway, REQUEST_TIMEOUT};

/// How many batches of one request are on their way at the same time. Each takes a connection.
const BATCHES_AT_ONCE: usize = 8;

impl Leases {
    /// Applies a worker's acknowledgements. Returns the outcome of each, and the last reason why one has failed.
    ///
    /// # Errors
    /// If the principal may not read the queue, or the queue does not exist. Nothing has changed then.
    pub async fn acknowledge(
        &self,
        principal: &Principal,
        (topic, consumer): (&Arc<TopicInfo>, &str),
        mut acks: BTreeMap<Receipt, AcknowledgeType>,
        remarks: &Remarks,
    ) -> Result<(Outcomes, Option<HttpError>), HttpError> {
        self.check_reader(principal, &topic.name, consumer)?;
        self.check_lock(remarks.lock)?;
        self.check_registered(topic, consumer).await?;

        let foreign: Vec<_> = acks.keys().copied().filter(|receipt| !receipt.is_of(topic.id)).collect();
        acks.retain(|receipt, _| receipt.is_of(topic.id));
        let (mut outcomes, trouble) = self.settle(topic, consumer, acks, remarks).await;
        outcomes.extend(foreign.into_iter().map(|receipt| (receipt, Outcome::Lost)));

        Ok((outcomes, trouble))
    }

    /// Returns the outcome of each acknowledgement, and the last reason why one has failed.
    pub(super) async fn settle(
        &self,
        topic: &Arc<TopicInfo>,
        consumer: &str,
        acks: BTreeMap<Receipt, AcknowledgeType>,
        remarks: &Remarks,
    ) -> (Outcomes, Option<HttpError>) {
        let (mut acks, deadline) = (Acknowledgements::new(acks), Instant::now() + RETRY_TIMEOUT);
        while Instant::now() < deadline {
            let batches = acks.take_unsent();
            if batches.is_empty() {
                break;
            }
            let attempts = stream::iter(batches).map(|batch| async move {
                let answer = if Instant::now() < deadline {
                    self.send_shared(topic, consumer, &batch, remarks).await
                } else {
                    Err(Failed::Again("the leaders did not respond in time".to_owned()))
                };
                (batch, answer)
            });
            let answers: Vec<_> = attempts.buffer_unordered(BATCHES_AT_ONCE).collect().await;
            let has_failed = answers.iter().any(|(_, answer)| answer.is_err());
            answers.into_iter().for_each(|(batch, answer)| acks.answered(batch, answer));
            if has_failed {
                sleep(RETRY_BACKOFF).await;
            }
        }
        acks.finish()
    }
}

impl Gateway {
    /// Sends acknowledgements of one holder, in the order of their offsets. The leader takes all or none.
    pub(super) async fn send_acks(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        holder: Holder,
        acks: &[(Receipt, AcknowledgeType)],
        remarks: &Remarks,
    ) -> Result<Answer, Failed> {
        let Holder { partition, term, owner } = holder;
        let leader = self.leader(&topic.name, partition)?;
        let ranges = acks.iter().map(|(receipt, ack_type)| {
            AcknowledgementBatch::default()
                .with_first_offset(receipt.offset)
                .with_last_offset(receipt.offset)
                .with_acknowledge_types(vec![*ack_type as i8])
        });
        let acknowledged = AcknowledgePartition::default()
            .with_partition_index(partition)
            .with_acknowledgement_batches(ranges.collect())
            .with_unknown_tagged_fields(remarks.tags().collect())
            .with_unknown_tagged_field(LEASE_EPOCH_TAG, Bytes::copy_from_slice(&term.to_be_bytes()));
        let acknowledged =
            AcknowledgeTopic::default().with_topic_id(topic.id.as_uuid()).with_partitions(vec![acknowledged]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(consumer).into()))
            .with_member_id(Some(text(&owner.simple().to_string())))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![acknowledged]);
        let response = tokio::select! {
            response = self.call(leader, &request, REQUEST_TIMEOUT) => response?,
            () = self.leader_becomes(&topic.name, partition, |now| now.is_some_and(|now| now != leader)) => {
                return Err(Failed::Unknown(format!("broker {leader} no longer leads partition {partition}")));
            }
        };
        if let Some(failed) = Failed::from_code(response.error_code, response.error_message.as_deref()) {
            return Err(failed);
        }
        let answered = response.responses.iter().flat_map(|topic| &topic.partitions).next();
        let answered =
            answered.ok_or_else(|| Failed::Unknown("the leader's response is empty".to_owned()))?;
        match ResponseError::try_from_code(answered.error_code) {
            Some(ResponseError::InvalidRecordState) => Ok(Answer::LockLost),
            // It may have lost the leadership while the acknowledgement was being replicated.
            Some(error @ ResponseError::NotLeaderOrFollower) => Err(Failed::Unknown(error.to_string())),
            _ => Failed::from_code(answered.error_code, answered.error_message.as_deref())
                .map_or(Ok(Answer::Taken), Err),
        }
    }
}
