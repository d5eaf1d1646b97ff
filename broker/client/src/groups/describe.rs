//! The state and the members of a group.

use std::collections::{BTreeMap, BTreeSet};

use broker_coordinators::group::subscription;
use broker_core::service::group::{GroupState, GroupType};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest,
    consumer_group_describe_response, describe_groups_response, share_group_describe_response,
};
use manager_metadata::TopicName;
use serde::Serialize;

use crate::api::{Api, text};
use crate::client::Client;
use crate::cluster::CoordinatorType;
use crate::error::{Error, ErrorKind};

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

impl Client {
    /// The state and the members of a group, of whichever type. `None` if there is no such group.
    ///
    /// # Errors
    /// See [`Client::call_coordinator`].
    pub async fn describe_group(&self, name: &str) -> Result<Option<GroupView>, Error> {
        // Each type has its own request, which knows no group of another type.
        let mut found = self.describe_as::<DescribeGroupsRequest>(name).await?;
        if found.is_none() {
            found = self.describe_as::<ConsumerGroupDescribeRequest>(name).await?;
        }
        if found.is_none() {
            found = self.describe_as::<ShareGroupDescribeRequest>(name).await?;
        }
        Ok(found)
    }

    async fn describe_as<R: Describe>(&self, name: &str) -> Result<Option<GroupView>, Error> {
        let code = |response: &R::Response| R::groups(response).pop().and_then(Result::err).unwrap_or(0);
        match self.call_coordinator(CoordinatorType::Group, name, &R::of(vec![text(name).into()]), code).await
        {
            Ok(response) => Ok(R::groups(&response).pop().and_then(Result::ok).flatten()),
            Err(error) if is_unsupported(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Apache Kafka also lists the requests of a protocol that is switched off.
fn is_unsupported(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Unsupported { .. })
        || error.code() == Some(ResponseError::UnsupportedVersion)
}

/// A group, `None` if there is none of that name and type, or Kafka's error code.
pub(super) type Described = Result<Option<GroupView>, i16>;

/// The request that describes the groups of one type.
pub(super) trait Describe: Api {
    /// The request for these groups.
    fn of(names: Vec<GroupId>) -> Self;

    /// What a response says about each.
    fn groups(response: &Self::Response) -> Vec<Described>;
}

impl Describe for DescribeGroupsRequest {
    fn of(names: Vec<GroupId>) -> Self {
        Self::default().with_groups(names)
    }

    fn groups(response: &Self::Response) -> Vec<Described> {
        response.groups.iter().map(|group| described(group.error_code, classic(group))).collect()
    }
}

impl Describe for ConsumerGroupDescribeRequest {
    fn of(names: Vec<GroupId>) -> Self {
        Self::default().with_group_ids(names)
    }

    fn groups(response: &Self::Response) -> Vec<Described> {
        response.groups.iter().map(|group| described(group.error_code, consumer(group))).collect()
    }
}

impl Describe for ShareGroupDescribeRequest {
    fn of(names: Vec<GroupId>) -> Self {
        Self::default().with_group_ids(names)
    }

    fn groups(response: &Self::Response) -> Vec<Described> {
        response.groups.iter().map(|group| described(group.error_code, share(group))).collect()
    }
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
