//! DescribeGroups: the members of classic groups, and who has which part of the work.

use std::collections::HashSet;

use broker_core::service::group::{GroupDescription, GroupError, GroupState, MemberDescription};
use kafka_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use kafka_protocol::messages::describe_groups_response::{
    DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use kafka_protocol::messages::{ApiKey, GroupId};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{GROUPS_AT_ONCE, group};
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeGroups,
    versions: 0..=6,
    needs: &[Need::group(Operation::Describe)],
    fields: &[
        Field::new("groups", Shape::Texts),
        Field::new("include authorized operations", Shape::Fixed(1)).since(3),
    ],
};

/// Earlier versions have no error for a group that does not exist, or is not a classic one.
const NOT_FOUND_SINCE: i16 = 6;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: DescribeGroupsRequest = call.decode().await?;

    // Each group is described once. Otherwise a small request could cause a huge response.
    let mut seen = HashSet::new();
    request.groups.retain(|name| seen.insert(name.clone()));

    let backend = call.backend();
    let authorizer = call.authorizer();
    let has_errors = call.request.version >= NOT_FOUND_SINCE;
    let wants_operations = request.include_authorized_operations;
    let groups = gather::each(&request.groups, GROUPS_AT_ONCE, |name| async move {
        let response = DescribedGroup::default().with_group_id(name.clone());
        let found = match authorizer.group(Operation::Describe, name) {
            Ok(()) => backend.describe_group(group(name)).await,
            Err(denied) => Err(denied.into()),
        };

        let response = match found.and_then(|found| found.ok_or(GroupError::NotFound)) {
            Ok(found) => described(name, found),
            Err(error) => {
                let is_absent = matches!(error, GroupError::NotFound | GroupError::OtherType(_));
                let response =
                    if is_absent { response.with_group_state(text(GroupState::Dead)) } else { response };
                if has_errors || !is_absent {
                    let code = error_code::of_group(&error).code();
                    return response
                        .with_error_code(code)
                        .with_error_message(has_errors.then(|| text(error)));
                }
                response
            }
        };

        if !wants_operations {
            return response;
        }
        response.with_authorized_operations(authorizer.authorized_on_group(name))
    });

    let groups = groups.await;
    call.answer_of_any_size(&DescribeGroupsResponse::default().with_groups(groups)).await
}

fn described(name: &GroupId, found: GroupDescription) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(name.clone())
        .with_group_state(text(found.state))
        .with_protocol_type(found.protocol_type.map(text).unwrap_or_default())
        .with_protocol_data(found.protocol.map(text).unwrap_or_default())
        .with_members(found.members.into_iter().map(member).collect())
}

fn member(member: MemberDescription) -> DescribedGroupMember {
    DescribedGroupMember::default()
        .with_member_id(text(member.member))
        .with_group_instance_id(member.instance.map(text))
        .with_client_id(text(member.client.id))
        .with_client_host(text(member.client.host))
        .with_member_metadata(member.metadata)
        .with_member_assignment(member.assignment)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeGroupsRequest {
    DescribeGroupsRequest::default().with_groups(vec![text("a").into(), text("b").into()])
}
