//! The state and the members of a group.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinators::group::subscription;
use broker_core::service::group::{GroupState, GroupType};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest,
    consumer_group_describe_response, describe_groups_response, share_group_describe_response,
};
use kafka_protocol::protocol::Request;
use manager_metadata::TopicName;
use serde::Serialize;

/// A group that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupView {
    /// Its name.
    pub name: String,
    /// Its type.
    pub group_type: GroupType,
    /// As in Kafka: `Stable`, `Empty` and so on.
    pub state: String,
    /// What assigns its partitions. Empty for a classic group that is not stable.
    pub assignor: String,
    /// Its members. Workers over HTTP are none.
    pub members: Vec<MemberView>,
}

/// A member of a group. The field names are those in JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberView {
    /// Its id.
    pub member: String,
    /// The name of a static member.
    pub instance: Option<String>,
    /// Its client id.
    pub client: String,
    /// Its address.
    pub host: String,
    /// What it reads, by topic. Empty if it is no consumer.
    #[serde(skip)]
    pub partitions: BTreeMap<String, BTreeSet<i32>>,
}

impl GroupView {
    /// The id of each member with each of its topics, and its partitions there. In a share group, members share partitions.
    pub fn assignments(&self) -> impl Iterator<Item = (&str, &str, &BTreeSet<i32>)> {
        self.members
            .iter()
            .flat_map(|it| it.partitions.iter().map(|(topic, numbers)| (&*it.member, &**topic, numbers)))
    }
}

/// A group, `None` if there is none of that name and type, or Kafka's error code.
pub type Described = Result<Option<GroupView>, i16>;

/// The request that describes the groups of one type.
pub trait Describe: Request {
    /// The version to send.
    const VERSION: i16;

    /// The request for these groups.
    fn of(names: Vec<GroupId>) -> Self;

    /// What a response says about each.
    fn groups(response: &Self::Response) -> Vec<Described>;
}

impl Describe for DescribeGroupsRequest {
    const VERSION: i16 = 5;

    fn of(names: Vec<GroupId>) -> Self {
        Self::default().with_groups(names)
    }

    fn groups(response: &Self::Response) -> Vec<Described> {
        response.groups.iter().map(|group| described(group.error_code, classic(group))).collect()
    }
}

impl Describe for ConsumerGroupDescribeRequest {
    const VERSION: i16 = 0;

    fn of(names: Vec<GroupId>) -> Self {
        Self::default().with_group_ids(names)
    }

    fn groups(response: &Self::Response) -> Vec<Described> {
        response.groups.iter().map(|group| described(group.error_code, consumer(group))).collect()
    }
}

impl Describe for ShareGroupDescribeRequest {
    const VERSION: i16 = 1;

    fn of(names: Vec<GroupId>) -> Self {
        Self::default().with_group_ids(names)
    }

    fn groups(response: &Self::Response) -> Vec<Described> {
        response.groups.iter().map(|group| described(group.error_code, share(group))).collect()
    }
}

/// The type of a listed group. Before version 5, ListGroups names none.
pub fn listed_type(group: &ListedGroup) -> GroupType {
    let is_named = |it: &GroupType| group.group_type.eq_ignore_ascii_case(it.as_str());
    [GroupType::Consumer, GroupType::Share].into_iter().find(is_named).unwrap_or(GroupType::Classic)
}

fn described(code: i16, group: GroupView) -> Described {
    match ResponseError::try_from_code(code) {
        None => Ok((group.state != GroupState::Dead.as_str()).then_some(group)),
        Some(ResponseError::GroupIdNotFound) => Ok(None),
        Some(_) => Err(code),
    }
}

fn classic(group: &describe_groups_response::DescribedGroup) -> GroupView {
    let is_consumer = group.protocol_type.as_str() == "consumer";
    let members = group.members.iter().map(|member| {
        // A client wrote these bytes.
        let topics = subscription::assigned(&member.member_assignment).filter(|_| is_consumer);
        let topics = topics.iter().flatten().filter(|(topic, _)| TopicName::new(*topic).is_ok());
        MemberView {
            member: member.member_id.to_string(),
            instance: member.group_instance_id.as_deref().map(str::to_owned),
            client: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: by_topic(topics.map(|(topic, numbers)| (&**topic, &numbers[..]))),
        }
    });
    GroupView {
        name: group.group_id.to_string(),
        group_type: GroupType::Classic,
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        members: members.collect(),
    }
}

fn consumer(group: &consumer_group_describe_response::DescribedGroup) -> GroupView {
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        MemberView {
            member: member.member_id.to_string(),
            instance: member.instance_id.as_deref().map(str::to_owned),
            client: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: by_topic(topics.map(|it| (it.topic_name.as_str(), &it.partitions[..]))),
        }
    });
    GroupView {
        name: group.group_id.to_string(),
        group_type: GroupType::Consumer,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: members.collect(),
    }
}

fn share(group: &share_group_describe_response::DescribedGroup) -> GroupView {
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        MemberView {
            member: member.member_id.to_string(),
            instance: None,
            client: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: by_topic(topics.map(|it| (it.topic_name.as_str(), &it.partitions[..]))),
        }
    });
    GroupView {
        name: group.group_id.to_string(),
        group_type: GroupType::Share,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: members.collect(),
    }
}

fn by_topic<'a>(topics: impl Iterator<Item = (&'a str, &'a [i32])>) -> BTreeMap<String, BTreeSet<i32>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    topics.for_each(|(topic, numbers)| all.entry(topic.to_owned()).or_default().extend(numbers));
    all
}

#[cfg(test)]
mod tests {
    use describe_groups_response::{DescribedGroup, DescribedGroupMember};

    use super::*;

    #[test]
    fn a_partition_that_an_assignment_repeats_is_kept_once() {
        let bytes = [&b"\0\0\0\0\0\x01\0\x01t"[..], &1000i32.to_be_bytes(), &[0; 4000]].concat();
        let member = DescribedGroupMember::default().with_member_assignment(bytes.into());
        let group =
            DescribedGroup::default().with_protocol_type("consumer".into()).with_members(vec![member]);
        assert_eq!(classic(&group).assignments().collect::<Vec<_>>(), [("", "t", &[0].into())]);
    }
}
