//! Sends acknowledgements to the leaders of their partitions.

use std::collections::BTreeMap;

use broker_core::service::TopicInfo;
use broker_core::service::share::{LEASE_EPOCH_TAG, NO_SESSION};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use tokio::time::{Instant, sleep};

use super::receipt::{Holder, Receipt};
use super::verdicts::{Answer, Outcome, Parcel, Verdict, Verdicts};
use crate::http::error::HttpError;
use crate::http::gateway::{Failed, Gateway, PATIENCE, PAUSE};
use crate::http::offsets::{WITHIN, text};

const SHARE_ACKNOWLEDGE: i16 = 1;
/// How many parcels of one request are on their way at the same time. Each takes a connection.
const PARCELS_AT_ONCE: usize = 8;

impl Gateway {
    /// Returns the outcome of each acknowledgement, and the last reason why one has failed.
    pub(super) async fn settle(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        verdicts: BTreeMap<Receipt, Verdict>,
    ) -> (BTreeMap<Receipt, Outcome>, Option<HttpError>) {
        let (mut verdicts, deadline) = (Verdicts::new(verdicts), Instant::now() + PATIENCE);
        while Instant::now() < deadline {
            let parcels = verdicts.take_unsent();
            if parcels.is_empty() {
                break;
            }
            let attempts = stream::iter(parcels).map(|parcel| async move {
                let answer = if Instant::now() < deadline {
                    self.send_parcel(topic, consumer, &parcel).await
                } else {
                    Err(Failed::Again("the leaders did not answer in time".to_owned()))
                };
                (parcel, answer)
            });
            let answers: Vec<_> = attempts.buffer_unordered(PARCELS_AT_ONCE).collect().await;
            let has_failed = answers.iter().any(|(_, answer)| answer.is_err());
            answers.into_iter().for_each(|(parcel, answer)| verdicts.answered(parcel, answer));
            if has_failed {
                sleep(PAUSE).await;
            }
        }
        verdicts.finish()
    }

    async fn send_parcel(
        &self,
        topic: &TopicInfo,
        consumer: &str,
        parcel: &Parcel,
    ) -> Result<Answer, Failed> {
        let Holder { partition, term, owner } = parcel.holder;
        let leader = self.leader(&topic.name, partition)?;
        let batches = parcel.verdicts.iter().map(|(receipt, verdict)| {
            AcknowledgementBatch::default()
                .with_first_offset(receipt.offset)
                .with_last_offset(receipt.offset)
                .with_acknowledge_types(vec![*verdict as i8])
        });
        let acknowledged = AcknowledgePartition::default()
            .with_partition_index(partition)
            .with_acknowledgement_batches(batches.collect())
            .with_unknown_tagged_field(LEASE_EPOCH_TAG, Bytes::copy_from_slice(&term.to_be_bytes()));
        let acknowledged =
            AcknowledgeTopic::default().with_topic_id(topic.id.as_uuid()).with_partitions(vec![acknowledged]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(text(consumer).into()))
            .with_member_id(Some(text(&owner.simple().to_string())))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![acknowledged]);
        let response = tokio::select! {
            response = self.call(leader, &request, SHARE_ACKNOWLEDGE, WITHIN) => response?,
            () = self.leader_becomes(&topic.name, partition, |now| now.is_some_and(|now| now != leader)) => {
                return Err(Failed::Unknown(format!("broker {leader} leads partition {partition} no more")));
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
