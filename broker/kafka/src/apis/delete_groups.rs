//! DeleteGroups: deletes groups that have no members, and their offsets.

use std::collections::HashSet;

use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use kafka_protocol::messages::delete_groups_response::{DeletableGroupResult, DeleteGroupsResponse};
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::group_names::{GROUPS_AT_ONCE, group};
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::DeleteGroups,
    versions: 0..=2,
    needs: &[Need::group(Operation::Delete)],
    fields: &[Field::new("groups names", Shape::Texts)],
};

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: DeleteGroupsRequest = call.decode().await?;
    let mut seen = HashSet::new();
    request.groups_names.retain(|name| seen.insert(name.clone()));
    let (backend, authorizer) = (call.backend(), call.authorizer());
    let results = gather::each(&request.groups_names, GROUPS_AT_ONCE, |name| async move {
        let deleted = match authorizer.group(Operation::Delete, name) {
            Ok(()) => backend.delete_group(group(name)).await,
            Err(denied) => Err(denied.into()),
        };
        DeletableGroupResult::default()
            .with_group_id(name.clone())
            .with_error_code(error_code::of_group_result(&deleted))
    });
    let results = results.await;
    call.answer(&DeleteGroupsResponse::default().with_results(results))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DeleteGroupsRequest {
    use crate::wire::text;
    DeleteGroupsRequest::default().with_groups_names(vec![text("a").into(), text("b").into()])
}
