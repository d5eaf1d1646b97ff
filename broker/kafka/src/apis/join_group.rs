//! JoinGroup: a client asks for a place in the next generation of its group.

use broker_core::service::group::*;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::join_group_request::JoinGroupRequest;
use kafka_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::access::Operation;
use uuid::Uuid;

use super::call::{Call, CallError};
use super::group_names::{client, duration, group, instance, member, reason};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::JoinGroup,
    versions: 0..=9,
    needs: &[Need::group(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("session timeout", Shape::Fixed(4)),
        Field::new("rebalance timeout", Shape::Fixed(4)).since(1),
        Field::new("member id", Shape::Text),
        Field::new("group instance id", Shape::Text).since(5),
        Field::new("protocol type", Shape::Text),
        Field::new("protocols", Shape::Structs(PROTOCOL)),
        Field::new("reason", Shape::Text).since(8),
    ],
};
const PROTOCOL: &[Field] = &[Field::new("name", Shape::Text), Field::new("metadata", Shape::Bytes)];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let version = call.request.version;
    let request: JoinGroupRequest = call.decode().await?;
    let client = client(&call);
    let member = text(&request.member_id);
    let has_valid_group = (1..=NAME_BYTES_MAX).contains(&request.group_id.len());
    let allowed = call.authorizer().group(Operation::Read, &request.group_id);
    let request = allowed.map(|()| join_group(request, client, version));
    call.release_request();
    let joined = match request {
        Ok(request) => call.backend().join_group(request).await,
        Err(denied) => Err(denied.into()),
    };
    let response = match joined {
        Ok(joined) => accepted(joined),
        // Another name is too long, so INVALID_GROUP_ID would point to the wrong config.
        Err(error @ GroupError::InvalidName) if has_valid_group => {
            refused(member, version, &error).with_error_code(ResponseError::InvalidRequest.code())
        }
        Err(error) => refused(member, version, &error),
    };
    call.answer_of_any_size(&response).await
}

/// Copies what the group needs, so that it does not keep the whole request in memory.
fn join_group(request: JoinGroupRequest, client: ClientInfo, version: i16) -> JoinGroup {
    let protocols = request.protocols.into_iter().map(|protocol| Protocol {
        name: ProtocolName::new(protocol.name.as_str()),
        metadata: protocol.metadata.to_vec().into(),
    });
    let rebalance_timeout_ms =
        if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms };
    JoinGroup {
        group: group(&request.group_id),
        member: member(&request.member_id),
        instance: instance(request.group_instance_id.as_ref()),
        client,
        session_timeout: duration(request.session_timeout_ms),
        rebalance_timeout: duration(rebalance_timeout_ms),
        protocol_type: ProtocolType::new(request.protocol_type.as_str()),
        protocols: protocols.collect(),
        level: match version {
            ..=3 => JoinLevel::Basic,
            4..=8 => JoinLevel::MemberIdRequired,
            9.. => JoinLevel::SkipAssignment,
        },
        reason: reason(request.reason.as_ref()),
        random: Uuid::new_v4(),
    }
}

fn accepted(joined: Joined) -> JoinGroupResponse {
    let members = joined.members.into_iter().map(|member| {
        JoinGroupResponseMember::default()
            .with_member_id(text(member.member))
            .with_group_instance_id(member.instance.map(text))
            .with_metadata(member.metadata)
    });
    JoinGroupResponse::default()
        .with_generation_id(joined.generation.as_i32())
        .with_protocol_type(Some(text(joined.protocol_type)))
        .with_protocol_name(Some(text(joined.protocol)))
        .with_leader(text(joined.leader))
        .with_skip_assignment(joined.skip_assignment)
        .with_member_id(text(joined.member))
        .with_members(members.collect())
}

fn refused(member: StrBytes, version: i16, error: &GroupError) -> JoinGroupResponse {
    let member = match error {
        GroupError::MemberIdRequired { id } => text(id),
        _ => member,
    };
    JoinGroupResponse::default()
        .with_error_code(error_code::of_group(error).code())
        .with_generation_id(-1)
        .with_protocol_name((version < 7).then(|| text("")))
        .with_member_id(member)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> JoinGroupRequest {
    use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata("topics".into());
    JoinGroupRequest::default()
        .with_group_id(text("group").into())
        .with_member_id(text("member"))
        .with_group_instance_id((version >= 5).then(|| text("instance")))
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol; 2])
        .with_reason((version >= 8).then(|| text("reason")))
}
