//! Asks the leader of a partition about the records of a share group, or changes them, without joining the group.

use broker_core::protocol::extensions::{Codec, Extension, FIND_LETTERS, JOB_QUERY, LIST_JOBS};
use broker_core::service::share::{JobQuery, NO_SESSION, Remarks, UnfinishedJobs};
use broker_core::share::{FoundLetters, LetterQuery};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ListOffsetsRequest, ShareFetchRequest};

use super::is_answered;
use super::locks::{Answer, Holder};
use crate::api::{Api, text};
use crate::error::{Error, ErrorKind};
use crate::offsets::DEBUGGING;
use crate::topic::Topic;

const MEMBER: &str = "operator";

impl Topic {
    /// The unfinished records of a share group from an offset on. `None` if the leader has not listed them.
    ///
    /// # Errors
    /// If the partition has no leader, or the user may not read the group and the topic.
    pub async fn unfinished(
        &self,
        group: &str,
        partition: i32,
        from: i64,
        query: &JobQuery,
    ) -> Result<Option<UnfinishedJobs>, Error> {
        let partitions = vec![FetchPartition::default().with_partition_index(partition)];
        let request = ShareFetchRequest::default()
            .with_group_id(Some(text(group).into()))
            .with_member_id(Some(text(MEMBER)))
            .with_share_session_epoch(NO_SESSION)
            .with_topics(vec![FetchTopic::default().with_topic_id(self.id()).with_partitions(partitions)])
            .with_unknown_tagged_fields([LIST_JOBS.request(&from), JOB_QUERY.request(query)].into());

        let response = self.call_leader(partition, request, |response| {
            match response.responses.iter().flat_map(|topic| &topic.partitions).next() {
                Some(fetched) => (fetched.error_code, fetched.error_message.as_deref()),
                None => (response.error_code, response.error_message.as_deref()),
            }
        });
        Ok(LIST_JOBS.response_in(&response.await.outcome?.unknown_tagged_fields))
    }

    /// Asks the leader's index about the dead letters in this topic. `None` if the leader has no such index.
    ///
    /// # Errors
    /// If the partition has no leader, or the user may not read the topic.
    pub async fn find_letters(
        &self,
        partition: i32,
        query: &LetterQuery,
    ) -> Result<Option<FoundLetters>, Error> {
        let asked = ListOffsetsPartition::default()
            .with_partition_index(partition)
            .with_timestamp(-1)
            .with_unknown_tagged_fields([FIND_LETTERS.request(query)].into());
        let topic = ListOffsetsTopic::default().with_name(self.wire_name()).with_partitions(vec![asked]);
        // Committed records never change, so the leader need not confirm its leadership.
        let request = ListOffsetsRequest::default().with_replica_id(DEBUGGING).with_topics(vec![topic]);

        let response = self.call_leader(partition, request, |response| {
            (
                response
                    .topics
                    .iter()
                    .flat_map(|topic| &topic.partitions)
                    .next()
                    .map_or(0, |it| it.error_code),
                None,
            )
        });
        let response =
            response.await.outcome.map_err(|why| match why.code().filter(|_| why.is_denied()) {
                Some(error) => ErrorKind::TopicRefused { topic: self.name().to_owned(), error }.into(),
                None => why,
            })?;
        let answer = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        Ok(answer.and_then(|answer| FIND_LETTERS.response_in(&answer.unknown_tagged_fields)))
    }

    /// Sends the leader a ShareAcknowledge that consists of an extension. `None` if the response lacks the extension.
    pub async fn change_jobs<Request: Codec, Response: Codec>(
        &self,
        group: &str,
        partition: i32,
        extension: &Extension<Request, Response>,
        value: &Request::Value,
    ) -> Answer<Option<Response::Value>> {
        let request = self.operator(group).request(partition, &[], 0, &Remarks::default());
        let request = request.with_unknown_tagged_fields([extension.request(value)].into());

        let Answer { outcome, is_in_doubt } =
            self.call_leader(partition, request, |it| (it.error_code, it.error_message.as_deref())).await;
        Answer { outcome: outcome.map(|it| extension.response_in(&it.unknown_tagged_fields)), is_in_doubt }
    }

    /// Sends an acknowledgement that needs no lock, until the leader answers or the client gives up.
    pub async fn acknowledge_for(
        &self,
        group: &str,
        partition: i32,
        offset: i64,
        kind: i8,
        remarks: &Remarks,
    ) -> Answer {
        let operator = self.operator(group);
        operator.repeat(partition, operator.request(partition, &[offset..=offset], kind, remarks)).await
    }

    fn operator(&self, group: &str) -> Holder {
        Holder { topic: self.clone(), topic_id: self.id(), group: text(group), member: text(MEMBER) }
    }

    /// Repeats a request until a leader's response has no error that may pass, or the client gives up.
    pub(super) async fn call_leader<R: Api + Clone>(
        &self,
        partition: i32,
        request: R,
        error_of: fn(&R::Response) -> (i16, Option<&str>),
    ) -> Answer<R::Response> {
        let mut topic = self.clone();
        let mut failing = None;
        let mut is_in_doubt = false;

        loop {
            if let Some(leader) = topic.by_leader([(partition, ())]).into_keys().next() {
                match topic.exchange(&[(leader, request.clone())]).await.pop() {
                    Some(response) => {
                        let (code, message) = error_of(&response);
                        match is_answered(code, message) {
                            Ok(true) => return Answer { outcome: Ok(response), is_in_doubt },
                            Ok(false) => is_in_doubt |= code == ResponseError::RequestTimedOut.code(),
                            Err(error) => return Answer { outcome: Err(error), is_in_doubt },
                        }
                    }
                    None => is_in_doubt = true,
                }
            }
            if let Err(error) = topic.find_leader(&mut failing, partition, true).await {
                return Answer { outcome: Err(error), is_in_doubt };
            }
        }
    }
}
