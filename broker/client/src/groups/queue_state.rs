//! Reads the state of a share group from a partition's leader, and installs such a state in another cluster.

use broker_core::protocol::extensions::{INSTALL_STATE, READ_STATE, STATE_PAGES, Tags};
use broker_core::share::{QueueDownload, QueueState};
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use uuid::Uuid;

use crate::api::{TopicPartition, text};
use crate::client::Client;
use crate::cluster::IfAbsent;
use crate::error::{Error, ErrorKind};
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
    /// Reads which jobs a share group has settled in a partition. That does not count as a use of the group. If this
    /// client has read the state before, only the changed pages travel.
    ///
    /// # Errors
    /// If the partition has no leader, or the user may not describe the group and the topic.
    pub async fn queue_state(&self, group: &str, partition: &TopicPartition) -> Result<ReportedState, Error> {
        let download = self.queue_states.download(group, partition);
        let reported = self.read_queue(group, partition, download).await?;
        if let ReportedState::Known(state) = &reported {
            self.queue_states.note(group, partition, state);
        }
        Ok(reported)
    }

    /// Like [`Client::queue_state`], without remembering the state.
    ///
    /// # Errors
    /// The same.
    pub async fn queue_state_once(
        &self,
        group: &str,
        partition: &TopicPartition,
    ) -> Result<ReportedState, Error> {
        self.read_queue(group, partition, QueueDownload::default()).await
    }

    async fn read_queue(
        &self,
        group: &str,
        (name, number): &TopicPartition,
        mut download: QueueDownload,
    ) -> Result<ReportedState, Error> {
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
            .with_unknown_tagged_fields([READ_STATE.flag()].into());

        let mut failing = None;
        loop {
            let mut request = request.clone();
            request.unknown_tagged_fields.extend([STATE_PAGES.request(&download.request().into())]);
            let leader = topic.by_leader([(*number, ())]).into_keys().map(|leader| (leader, request.clone()));

            if let Some(response) = topic.exchange(&leader.collect::<Vec<_>>()).await.into_iter().next() {
                let tags = &response.unknown_tagged_fields;
                if let Some(pages) = STATE_PAGES.response_in(tags) {
                    match download.take(&pages).map_err(|why| ErrorKind::InvalidRequest(why.to_string()))? {
                        Some(state) => return Ok(ReportedState::Known(state)),
                        None => continue,
                    }
                }
                if let Some(state) = state_in_json(tags)? {
                    return Ok(state);
                }
            }
            topic.find_leader(&mut failing, *number, true).await?;
        }
    }

    /// Moves a share group that has a start offset in the partition forward to `state`. Only the differences travel, so
    /// a repetition changes nothing, and continues an installation that has failed.
    ///
    /// Returns how many offsets are settled in `state`, but still not in the partition: they lie beyond its end, a
    /// worker holds them, or the leader cannot install a state.
    ///
    /// # Errors
    /// If the partition has no leader or no room for the state, or the user may not read the group and the topic.
    pub async fn install_queue_state(
        &self,
        group: &str,
        partition: &TopicPartition,
        state: &QueueState,
    ) -> Result<u64, Error> {
        let (name, number) = partition;
        let topic_id = self.topic(name, IfAbsent::Fail).await?.id();
        let present = self.present_state(group, partition).await?;

        let install = async |part: QueueState| {
            let topic = Topic::found(self, name, topic_id);
            topic.change_jobs(group, *number, &INSTALL_STATE, &part).await.outcome.map(drop)
        };

        // A part must not overtake an earlier part, whose scheduled jobs would count as due.
        for part in state.parts_beyond(&present) {
            install(part).await?;
        }

        let installed = self.present_state(group, partition).await?;
        if let Some(endings) = state.endings_beyond(&installed) {
            install(endings).await?;
        }
        Ok(state.settled_beyond(&installed))
    }

    /// The state as far as the cluster can report it.
    async fn present_state(&self, group: &str, partition: &TopicPartition) -> Result<QueueState, Error> {
        if let ReportedState::Known(state) = self.queue_state(group, partition).await? {
            return Ok(state);
        }

        let start = self.list_share_group_offsets(group).await?.remove(partition).transpose()?;
        Ok(QueueState::at(start.map_or(0, |start| start.offset)))
    }
}

/// Decodes an answer without pages. `None` if another attempt may succeed.
fn state_in_json(tags: &Tags) -> Result<Option<ReportedState>, Error> {
    let answer = READ_STATE.response_in(tags);
    let Some((code, state)) = answer else { return Ok(Some(ReportedState::Unsupported)) };
    Ok(is_answered(code, None)?.then(|| state.map_or(ReportedState::NotStarted, ReportedState::Known)))
}
