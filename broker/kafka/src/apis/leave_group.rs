//! LeaveGroup: a member leaves its group, or an operator removes members.

use broker_core::service::group::Leaving;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use kafka_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{check_named, group, instance, member, reason};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::LeaveGroup,
    versions: 0..=5,
    needs: &[Need::group(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("member id", Shape::Text).until(2),
        Field::new("members", Shape::Structs(MEMBER)).since(3),
    ],
};
const MEMBER: &[Field] = &[
    Field::new("member id", Shape::Text),
    Field::new("group instance id", Shape::Text),
    Field::new("reason", Shape::Text).since(5),
];

/// From this version on, several members can leave at once.
const BATCH_SINCE: i16 = 3;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: LeaveGroupRequest = call.decode().await?;
    let members = if call.request.version >= BATCH_SINCE {
        request.members
    } else {
        vec![MemberIdentity::default().with_member_id(request.member_id)]
    };
    let leaving = members.iter().map(|identity| Leaving {
        member: member(&identity.member_id),
        instance: instance(identity.group_instance_id.as_ref()),
        reason: reason(identity.reason.as_ref()),
    });

    let response = LeaveGroupResponse::default();
    let left = match check_named(call.authorizer(), Operation::Read, &request.group_id) {
        Ok(()) => call.backend().leave_group(group(&request.group_id), leaving.collect()).await,
        Err(error) => Err(error),
    };
    let left = match left {
        Ok(left) => left,
        Err(error) => return call.answer(&response.with_error_code(error_code::of_group(&error).code())),
    };

    let codes = left.iter().map(error_code::of_group_result);
    if call.request.version < BATCH_SINCE {
        return call.answer(&response.with_error_code(codes.max_by_key(|code| *code != 0).unwrap_or(0)));
    }

    let members = members.into_iter().zip(codes).map(|(identity, code)| {
        MemberResponse::default()
            .with_member_id(identity.member_id)
            .with_group_instance_id(identity.group_instance_id)
            .with_error_code(code)
    });
    call.answer(&response.with_members(members.collect()))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> LeaveGroupRequest {
    use crate::wire::text;
    let request = LeaveGroupRequest::default().with_group_id(text("group").into());
    if version < BATCH_SINCE {
        return request.with_member_id(text("member"));
    }
    let member = MemberIdentity::default()
        .with_member_id(text("member"))
        .with_group_instance_id(Some(text("instance")))
        .with_reason((version >= 5).then(|| text("reason")));
    request.with_members(vec![member; 2])
}
