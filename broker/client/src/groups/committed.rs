//! Reads, writes and deletes the offsets of a group.

use std::collections::BTreeMap;

use broker_core::service::group::GroupType;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, GroupId, OffsetCommitRequest, OffsetCommitResponse,
    OffsetDeleteRequest, OffsetFetchRequest,
};

use super::positions::Position;
use super::share;
use crate::api::{TopicPartition, text};
use crate::client::Client;
use crate::cluster::CoordinatorType::Group;
use crate::error::Error;

/// The topics that a group reads, each with the committed offsets of its partitions. A negative offset, such as clients commit to
/// reset a partition, is no position.
pub type Committed = BTreeMap<String, BTreeMap<i32, i64>>;

/// How far a group has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupOffsets {
    /// Those of a consumer group.
    Committed(Committed),
    /// The partitions of a share group.
    Shared(share::Progress),
}

impl GroupOffsets {
    /// Its partitions, each with the offset at which the group continues, if there is one.
    pub fn positions(&self) -> BTreeMap<TopicPartition, Option<i64>> {
        match self {
            Self::Committed(topics) => {
                flat(topics).map(|(at, offset)| (at, (offset >= 0).then_some(offset))).collect()
            }
            Self::Shared(partitions) => {
                partitions.iter().map(|(at, it)| (at.clone(), it.and_then(|it| it.start_offset))).collect()
            }
        }
    }

    /// Whether the group reads this topic.
    pub fn reads(&self, topic: &str) -> bool {
        match self {
            Self::Committed(topics) => topics.contains_key(topic),
            Self::Shared(partitions) => partitions.keys().any(|(name, _)| name == topic),
        }
    }

    /// Leaves out the other topics.
    pub fn retain_topics(&mut self, keep: impl Fn(&str) -> bool) {
        match self {
            Self::Committed(topics) => topics.retain(|topic, _| keep(topic)),
            Self::Shared(partitions) => partitions.retain(|(topic, _), _| keep(topic)),
        }
    }
}

fn flat(topics: &Committed) -> impl Iterator<Item = (TopicPartition, i64)> {
    topics.iter().flat_map(|(topic, offsets)| {
        offsets.iter().map(|(number, offset)| ((topic.clone(), *number), *offset))
    })
}

impl Client {
    /// All committed offsets of a consumer group.
    ///
    /// # Errors
    /// See [`Client::call_coordinator`], as for all methods about one group.
    pub async fn committed(&self, group: &str) -> Result<Committed, Error> {
        let request = fetch_request([text(group).into()]);
        let response = self
            .call_coordinator(Group, group, &request, |it| first_error(it.groups.iter().map(fetch_error)));
        Ok(response.await?.groups.first().map(committed).unwrap_or_default())
    }

    /// The offsets of a group of this type.
    ///
    /// # Errors
    /// See [`Client::committed`].
    pub async fn group_offsets(&self, group: &str, group_type: GroupType) -> Result<GroupOffsets, Error> {
        if group_type != GroupType::Share {
            return self.committed(group).await.map(GroupOffsets::Committed);
        }
        let request = share::progress_request([text(group).into()]);
        let response = self.call_coordinator(Group, group, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        Ok(GroupOffsets::Shared(response.await?.groups.first().map(share::progress).unwrap_or_default()))
    }

    /// Commits offsets from outside of a consumer group, or sets the start offsets of a share group. The group must have no
    /// members. The coordinator creates it if there is none.
    ///
    /// # Errors
    /// See [`Client::committed`].
    pub async fn set_offsets(
        &self,
        group: &str,
        group_type: GroupType,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), Error> {
        if group_type == GroupType::Share {
            let request = share::reset_request(text(group).into(), offsets);
            return self.call_coordinator(Group, group, &request, share::reset_error).await.map(drop);
        }
        let positions = offsets.iter().map(|(partition, offset)| (partition.clone(), Position::at(*offset)));
        self.alter_consumer_group_offsets(group, &positions.collect()).await
    }

    /// Deletes the offsets of a group in these partitions of a topic. A share group loses those of the whole topic.
    ///
    /// # Errors
    /// See [`Client::committed`].
    pub async fn delete_offsets(
        &self,
        group: &str,
        group_type: GroupType,
        topic: &str,
        partitions: &[i32],
    ) -> Result<(), Error> {
        let (id, name) = (GroupId(text(group)), text(topic).into());
        if group_type == GroupType::Share {
            let topics = vec![DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(name)];
            let request = DeleteShareGroupOffsetsRequest::default().with_group_id(id).with_topics(topics);
            let deleting = self.call_coordinator(Group, group, &request, |response| {
                first_error(
                    [response.error_code]
                        .into_iter()
                        .chain(response.responses.iter().map(|it| it.error_code)),
                )
            });
            return deleting.await.map(drop);
        }
        let partitions =
            partitions.iter().map(|it| OffsetDeleteRequestPartition::default().with_partition_index(*it));
        let topic = OffsetDeleteRequestTopic::default().with_name(name).with_partitions(partitions.collect());
        let request = OffsetDeleteRequest::default().with_group_id(id).with_topics(vec![topic]);
        let deleting = self.call_coordinator(Group, group, &request, |response| {
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            first_error([response.error_code].into_iter().chain(partitions.map(|it| it.error_code)))
        });
        deleting.await.map(drop)
    }

    /// Deletes a group and its offsets.
    ///
    /// # Errors
    /// See [`Client::committed`].
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![text(group).into()]);
        let deleting = self.call_coordinator(Group, group, &request, |it| {
            first_error(it.results.iter().map(|it| it.error_code))
        });
        deleting.await.map(drop)
    }
}

/// Asks for all topics. For named partitions, the response would not tell a committed -1 from no offset.
pub(super) fn fetch_request(groups: impl IntoIterator<Item = GroupId>) -> OffsetFetchRequest {
    let all_topics = |group| OffsetFetchRequestGroup::default().with_group_id(group).with_topics(None);
    OffsetFetchRequest::default().with_groups(groups.into_iter().map(all_topics).collect())
}

pub(super) fn fetch_error(group: &OffsetFetchResponseGroup) -> i16 {
    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    first_error([group.error_code].into_iter().chain(partitions.map(|partition| partition.error_code)))
}

pub(super) fn committed(group: &OffsetFetchResponseGroup) -> Committed {
    let topics = group.topics.iter().map(|topic| {
        let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
        (topic.name.to_string(), offsets.collect())
    });
    topics.collect()
}

/// A commit of a client that is no member.
pub(super) fn commit_request(group: &str, offsets: &BTreeMap<TopicPartition, i64>) -> OffsetCommitRequest {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for ((topic, number), offset) in offsets {
        let partition = OffsetCommitRequestPartition::default().with_partition_index(*number);
        topics.entry(topic).or_default().push(partition.with_committed_offset(*offset));
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetCommitRequestTopic::default().with_name(text(name).into()).with_partitions(partitions)
    });
    OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics.collect())
}

pub(super) fn commit_error(response: &OffsetCommitResponse) -> i16 {
    first_error(
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code),
    )
}

fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}
