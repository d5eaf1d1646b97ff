//! Heartbeat: a member shows that it is alive, and learns whether it should join again.

use broker_core::service::group::{Generation, Heartbeat, MemberId};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::heartbeat_request::HeartbeatRequest;
use kafka_protocol::messages::heartbeat_response::HeartbeatResponse;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{check_named, group, instance};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};

pub(super) const API: Api = Api {
    key: ApiKey::Heartbeat,
    versions: 0..=4,
    needs: &[Need::group(Operation::Read)],
    fields: &[
        Field::new("group id", Shape::Text),
        Field::new("generation id", Shape::Fixed(4)),
        Field::new("member id", Shape::Text),
        Field::new("group instance id", Shape::Text).since(3),
    ],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: HeartbeatRequest = call.decode().await?;
    let heartbeat = Heartbeat {
        group: group(&request.group_id),
        generation: Generation::from_wire(request.generation_id),
        member: MemberId::new(request.member_id.as_str()),
        instance: instance(request.group_instance_id.as_ref()),
    };
    let taken = match check_named(call.authorizer(), Operation::Read, &request.group_id) {
        Ok(()) => call.backend().heartbeat(heartbeat).await,
        Err(error) => Err(error),
    };
    call.answer(&HeartbeatResponse::default().with_error_code(error_code::of_group_result(&taken)))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> HeartbeatRequest {
    use crate::wire::text;
    HeartbeatRequest::default()
        .with_group_id(text("group").into())
        .with_member_id(text("member"))
        .with_group_instance_id((version >= 3).then(|| text("instance")))
}
