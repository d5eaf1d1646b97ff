//! Acknowledges locked records, independently of the consumer that has acquired them.

use std::ops::RangeInclusive;
use std::time::Duration;

use broker_core::protocol::extensions::{LEASE_EPOCH, RENEWAL_FORBIDDEN};
use broker_core::record::Content;
use broker_core::service::share::{NO_SESSION, POSTPONE_TYPE, RETURN_TYPE, Remarks};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareAcknowledgeRequest;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::error::Error;
use crate::topic::Topic;

/// What a worker says about a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is done.
    Accept,
    /// It has failed for this reason, and may run again.
    Release(String),
    /// It has failed for this reason, and must not run again.
    Reject(String),
    /// It should run again after this time, and this attempt does not count.
    Postpone(Duration),
    /// It is still running.
    Renew,
    /// It has not run, so this attempt does not count.
    Return,
}

impl Verdict {
    pub(super) fn to_wire(&self) -> (i8, Remarks) {
        let because = |reason: &String| Remarks::new(None, Some(reason.clone()));
        match self {
            Self::Accept => (1, Remarks::default()),
            Self::Release(reason) => (2, because(reason)),
            Self::Reject(reason) => (3, because(reason)),
            Self::Renew => (4, Remarks::default()),
            Self::Return => (RETURN_TYPE, Remarks::default()),
            Self::Postpone(delay) => (POSTPONE_TYPE, Remarks::new(Some(*delay), None)),
        }
    }
}

/// The owner of locks in one topic.
#[derive(Clone)]
pub(super) struct Holder {
    pub(super) topic: Topic,
    pub(super) topic_id: Uuid,
    pub(super) group: StrBytes,
    pub(super) member: StrBytes,
}

/// The end of an acknowledgement.
pub struct Answer<T = ()> {
    /// What the last attempt has returned.
    pub outcome: Result<T, Error>,
    /// Whether an attempt may have taken effect without an answer.
    pub is_in_doubt: bool,
}

/// One locked record.
#[derive(Clone)]
pub struct LockedJob {
    pub(super) holder: Holder,
    pub(super) leader_epoch: i32,
    /// Its partition.
    pub partition: i32,
    /// The record.
    pub record: Content,
    /// The number of this delivery, from 1.
    pub attempt: i16,
    /// How long the lock lasts unless it is renewed.
    pub lock: Duration,
}

impl LockedJob {
    /// The job's id, as `PARTITION:OFFSET`.
    pub fn id(&self) -> String {
        format!("{}:{}", self.partition, self.record.offset)
    }

    /// The topic from which the job has come.
    pub fn topic(&self) -> Topic {
        Topic::found(self.holder.topic.client(), self.holder.topic.name(), self.holder.topic_id)
    }

    /// The share group that has delivered the job.
    pub fn group(&self) -> &str {
        &self.holder.group
    }

    /// Ends or renews the lock. Returns once that is committed.
    ///
    /// # Errors
    /// `INVALID_RECORD_STATE` if the lock is lost, `POLICY_VIOLATION` if the group forbids renewals, or any error after
    /// which the client gives up.
    pub async fn acknowledge(&self, verdict: &Verdict) -> Result<(), Error> {
        let (kind, remarks) = verdict.to_wire();
        let offset = self.record.offset.as_i64();
        let mut request = self.holder.request(self.partition, &[offset..=offset], kind, &remarks);

        request.topics[0].partitions[0]
            .unknown_tagged_fields
            .extend([LEASE_EPOCH.request(&self.leader_epoch)]);
        self.holder.repeat(self.partition, request).await.outcome
    }
}

impl Holder {
    pub(super) fn request(
        &self,
        partition: i32,
        offsets: &[RangeInclusive<i64>],
        kind: i8,
        remarks: &Remarks,
    ) -> ShareAcknowledgeRequest {
        let batches = offsets.iter().map(|offsets| {
            AcknowledgementBatch::default()
                .with_first_offset(*offsets.start())
                .with_last_offset(*offsets.end())
                .with_acknowledge_types(vec![kind])
        });
        let partition = AcknowledgePartition::default()
            .with_partition_index(partition)
            .with_acknowledgement_batches(batches.collect())
            .with_unknown_tagged_fields(remarks.tags().collect());

        ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.group.clone().into()))
            .with_member_id(Some(self.member.clone()))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![
                AcknowledgeTopic::default().with_topic_id(self.topic_id).with_partitions(vec![partition]),
            ])
    }

    /// Sends acknowledgements to the leader, until it answers or the client gives up.
    pub(super) async fn repeat(&self, partition: i32, request: ShareAcknowledgeRequest) -> Answer {
        let answer = self.topic.call_leader(partition, request, |response| {
            match response.responses.iter().flat_map(|it| &it.partitions).next() {
                Some(answer) if RENEWAL_FORBIDDEN.is_in(&answer.unknown_tagged_fields) => {
                    (ResponseError::PolicyViolation.code(), answer.error_message.as_deref())
                }
                Some(answer) => (answer.error_code, answer.error_message.as_deref()),
                None => (response.error_code, response.error_message.as_deref()),
            }
        });
        let Answer { outcome, is_in_doubt } = answer.await;
        Answer { outcome: outcome.map(drop), is_in_doubt }
    }
}
