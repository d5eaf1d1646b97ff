//! SyncGroup: a member asks for its part of the work. The leader brings the assignment for all.

use broker_core::service::group::*;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::sync_group_request::SyncGroupRequest;
use kafka_protocol::messages::sync_group_response::SyncGroupResponse;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{check_named, group, instance};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::SyncGroup,
    versions: 0..=5,
    needs: &[Need::group(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("generation id", Shape::Fixed(4)),
        Field::new("member id", Shape::Text),
        Field::new("group instance id", Shape::Text).since(3),
        Field::new("protocol type", Shape::Text).since(5),
        Field::new("protocol name", Shape::Text).since(5),
        Field::new("assignments", Shape::Structs(ASSIGNMENT)),
    ],
};
const ASSIGNMENT: &[Field] = &[Field::new("member id", Shape::Text), Field::new("assignment", Shape::Bytes)];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: SyncGroupRequest = call.decode().await?;
    let allowed = check_named(call.authorizer(), Operation::Read, &request.group_id);
    let request = allowed.map(|()| sync_group(request));
    call.release_request();
    let response = SyncGroupResponse::default();
    let synced = match request {
        Ok(request) => call.backend().sync_group(request).await,
        Err(error) => Err(error),
    };
    let response = match synced {
        Ok(synced) => response
            .with_protocol_type(Some(text(synced.protocol_type)))
            .with_protocol_name(Some(text(synced.protocol)))
            .with_assignment(synced.assignment),
        Err(error) => response.with_error_code(error_code::of_group(&error).code()),
    };
    call.answer_of_any_size(&response).await
}

/// Copies what the group needs, so that it does not keep the whole request in memory.
fn sync_group(request: SyncGroupRequest) -> SyncGroup {
    let assignments = request
        .assignments
        .into_iter()
        .map(|assigned| (MemberId::new(assigned.member_id.as_str()), assigned.assignment.to_vec().into()));
    SyncGroup {
        group: group(&request.group_id),
        generation: Generation::from_wire(request.generation_id),
        member: MemberId::new(request.member_id.as_str()),
        instance: instance(request.group_instance_id.as_ref()),
        protocol_type: request.protocol_type.as_ref().map(|name| ProtocolType::new(name.as_str())),
        protocol: request.protocol_name.as_ref().map(|name| ProtocolName::new(name.as_str())),
        assignments: assignments.collect(),
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> SyncGroupRequest {
    use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(text("member"))
        .with_assignment("partitions".into());
    SyncGroupRequest::default()
        .with_group_id(text("group").into())
        .with_member_id(text("member"))
        .with_group_instance_id((version >= 3).then(|| text("instance")))
        .with_protocol_type((version >= 5).then(|| text("consumer")))
        .with_protocol_name((version >= 5).then(|| text("range")))
        .with_assignments(vec![assignment; 2])
}
