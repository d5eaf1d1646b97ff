//! Reads the state of a share group from a partition's leader, and installs such a state in another cluster.

use broker_core::protocol::tags::QUEUE_STATE_TAG;
use broker_core::share::QueueState;
use bytes::Bytes;
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use uuid::Uuid;

use crate::api::{TopicPartition, text};
use crate::client::Client;
use crate::cluster::IfAbsent;
use crate::error::Error;
use crate::share_consumer::is_answered;
use crate::topic::Topic;

/// What a partition's leader reports about a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReportedState {
    /// The committed state.
    Known(QueueState),
    /// The group has no start offset in the partition.
    NotStarted,
    /// The leader cannot report which jobs are settled: it runs Apache Kafka, or another release of Flotilla.
    Unsupported,
}

impl Client {
    /// Reads which jobs a share group has settled in a partition. That does not count as a use of the group.
    ///
    /// # Errors
    /// If the partition has no leader, or the user may not describe the group and the topic.
    pub async fn queue_state(&self, group: &str, partition: &TopicPartition) -> Result<ReportedState, Error> {
        let (name, number) = partition;
        let mut topic = Topic::found(self, name, Uuid::nil());
        if self.leaders(name).is_none() {
            topic.refresh().await;
        }

        let wanted = DescribeShareGroupOffsetsRequestTopic::default()
            .with_topic_name(topic.wire_name())
            .with_partitions(vec![*number]);
        let wanted = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(text(group).into())
            .with_topics(Some(vec![wanted]));
        let request = DescribeShareGroupOffsetsRequest::default()
            .with_groups(vec![wanted])
            .with_unknown_tagged_field(QUEUE_STATE_TAG, Bytes::new());

        let mut failing = None;
        loop {
            let leader = topic.by_leader([(*number, ())]).into_keys().map(|leader| (leader, request.clone()));
            for response in topic.exchange(&leader.collect::<Vec<_>>()).await {
                let json = response.unknown_tagged_fields.get(&QUEUE_STATE_TAG);
                let answer = json.and_then(|json| serde_json::from_slice::<(i16, Option<_>)>(json).ok());
                let Some((code, state)) = answer else { return Ok(ReportedState::Unsupported) };
                if is_answered(code, None)? {
                    return Ok(state.map_or(ReportedState::NotStarted, ReportedState::Known));
                }
            }
            topic.find_leader(&mut failing, *number, true).await?;
        }
    }

    /// Moves a share group that has a start offset in the partition forward to `state`. A repetition changes nothing.
    ///
    /// Returns how many offsets are settled in `state`, but still not in the partition: they lie beyond its end, a
    /// worker holds them, or the leader cannot install a state.
    ///
    /// # Errors
    /// If the partition has no leader, or the user may not read the group and the topic.
    pub async fn install_queue_state(
        &self,
        group: &str,
        partition: &TopicPartition,
        state: &QueueState,
    ) -> Result<u64, Error> {
        let (name, number) = partition;
        let topic = self.topic(name, IfAbsent::Fail).await?;
        let topic_id = topic.id();
        let json = serde_json::to_vec(state).expect("a state contains only numbers and lists");
        topic.change_jobs(group, (topic_id, *number), QUEUE_STATE_TAG, json.into()).await?;

        let installed = match self.queue_state(group, partition).await? {
            ReportedState::Known(installed) => installed,
            ReportedState::NotStarted | ReportedState::Unsupported => {
                let start = self.list_share_group_offsets(group).await?.remove(partition).transpose()?;
                QueueState::at(start.map_or(0, |start| start.offset))
            }
        };
        Ok(state.settled_beyond(&installed))
    }
}
