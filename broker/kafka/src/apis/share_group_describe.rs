//! ShareGroupDescribe: the members of share groups, and their partitions (KIP-932).

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use broker_core::service::Backend;
use broker_core::service::group::GroupError;
use broker_core::service::share::ShareMemberDescription;
use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ApiKey, GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kafka_protocol::protocol::Encodable;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{check_named, group};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::{Reserved, Response};
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::ShareGroupDescribe,
    versions: 1..=1,
    needs: &[Need::group(Operation::Describe), Need::topic(Operation::Describe)],
    fields: &[
        Field::new("group ids", Shape::Texts),
        Field::new("include authorized operations", Shape::Fixed(1)),
    ],
};

/// The name of Kafka's only assignor for share groups.
const ASSIGNOR: &str = "simple";
/// How long to wait for groups that another broker has just created.
const CATCH_UP: Duration = Duration::from_millis(500);

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: ShareGroupDescribeRequest = call.decode().await?;
    // Each group is described once. Otherwise a small request could cause a huge response.
    let mut seen = HashSet::new();
    request.group_ids.retain(|name| seen.insert(name.clone()));
    if request.group_ids.iter().any(|name| call.backend().share_group(name).is_none()) {
        let _ = call.backend().catch_up(CATCH_UP).await;
    }
    let (mut groups, mut held) = (Vec::new(), Vec::new());
    for name in &request.group_ids {
        let described = match describe(&call, name, request.group_ids.len() == 1).await {
            Ok((mut described, memory)) => {
                held.push(memory);
                if request.include_authorized_operations {
                    described.authorized_operations = call.authorizer().authorized_on_group(name);
                }
                described
            }
            Err(error) => DescribedGroup::default()
                .with_error_code(error_code::of_group(&error).code())
                .with_error_message(Some(text(error))),
        };
        groups.push(described.with_group_id(name.clone()));
    }
    drop(held);
    call.answer_of_any_size(&ShareGroupDescribeResponse::default().with_groups(groups)).await
}

async fn describe(
    call: &Call<'_>,
    name: &GroupId,
    is_alone: bool,
) -> Result<(DescribedGroup, Reserved), GroupError> {
    check_named(call.authorizer(), Operation::Describe, name)?;
    let found = call.backend().describe_share_group(group(name)).await?;
    let topics: BTreeSet<&String> = found.members.iter().flat_map(|member| &*member.topics).collect();
    topics.into_iter().try_for_each(|topic| call.authorizer().topic(Operation::Describe, topic))?;
    let described = DescribedGroup::default()
        .with_group_state(text(found.state()))
        .with_group_epoch(found.epoch)
        .with_assignment_epoch(found.epoch)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(found.members.into_iter().map(|it| member(call.backend(), it)).collect());
    // This group waits for the others. Without room, the client asks again.
    let bytes = if is_alone { 0 } else { described.compute_size(call.request.version).unwrap_or(0) };
    Ok((described, call.context.responses.hold(bytes).ok_or(GroupError::Loading)?))
}

fn member(backend: &dyn Backend, member: ShareMemberDescription) -> Member {
    let assigned = member.assignment.iter().filter_map(|(topic, partitions)| {
        let shown = TopicPartitions::default()
            .with_topic_id(topic.as_uuid())
            .with_topic_name(text(backend.topic_name(*topic)?).into());
        Some(shown.with_partitions(partitions.iter().map(|partition| partition.to_kafka()).collect()))
    });
    Member::default()
        .with_member_id(text(member.member))
        .with_rack_id(member.rack.map(text))
        .with_member_epoch(member.epoch)
        .with_client_id(text(member.client.id))
        .with_client_host(text(member.client.host))
        .with_subscribed_topic_names(member.topics.iter().map(|topic| text(topic).into()).collect())
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> ShareGroupDescribeRequest {
    ShareGroupDescribeRequest::default().with_group_ids(vec![text("a").into(), text("b").into()])
}
