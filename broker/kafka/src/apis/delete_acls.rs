//! DeleteAcls: removes the rules that filters choose. Any broker can do it.
//!
//! The response lists each removed rule once, for the first filter that chooses it. Otherwise a small request could cause a
//! huge response.

use std::collections::HashMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsResponse,
};
use manager_metadata::access::{AccessChange, AclBinding, MAX_CHANGES, Operation};

use super::call::{ADMIN_TIMEOUT, Call, CallError};
use super::describe_acls::FILTER;
use crate::acl::{Acl, AclFilter};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::DeleteAcls,
    versions: 1..=3,
    needs: &[Need::cluster(Operation::Alter)],
    fields: &[Field::new("filters", Shape::Structs(FILTER))],
};

/// How many filters a request may have. One without a name is compared with all rules.
const MAX_FILTERS: usize = 1000;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DeleteAclsRequest = call.decode().await?;
    let mut refused = match call.may_change_access().await {
        Err(why) => Some((error_code::of_security(&why), why.to_string())),
        Ok(()) if request.filters.len() > MAX_FILTERS => {
            Some((ResponseError::InvalidRequest, format!("too many filters: use up to {MAX_FILTERS}")))
        }
        Ok(()) => None,
    };

    let mut chosen: Vec<Vec<Acl>> = vec![Vec::new(); request.filters.len()];
    if refused.is_none() {
        let filters: Vec<AclFilter> = request.filters.iter().map(filter).collect();
        let mut by_name: HashMap<Option<&str>, Vec<usize>> = HashMap::new();
        filters
            .iter()
            .enumerate()
            .for_each(|(at, filter)| by_name.entry(filter.only_name()).or_default().push(at));

        let mut remove: Vec<AclBinding> = Vec::new();
        for rule in call.backend().access().rules() {
            let acl = Acl::from(rule);
            let first_of = |name| by_name.get(&name)?.iter().copied().find(|at| filters[*at].matches(&acl));
            if let Some(first) = first_of(None).into_iter().chain(first_of(Some(&acl.resource_name))).min() {
                chosen[first].push(filters[first].shown(acl));
                remove.push(rule.clone());
            }
        }

        for part in remove.chunks(MAX_CHANGES) {
            let change = AccessChange::Rules { add: Vec::new(), remove: part.to_vec() };
            if let Err(error) = call.backend().change_access(change, ADMIN_TIMEOUT).await {
                refused = Some((error_code::of_security(&error), error.to_string()));
                break;
            }
        }
    }

    let error = |asked| {
        let invalid =
            || filter(asked).check().err().map(|why| (ResponseError::InvalidRequest, why.to_string()));
        refused.clone().or_else(invalid)
    };
    let results = chosen.into_iter().zip(&request.filters).map(|(removed, asked)| match error(asked) {
        None => DeleteAclsFilterResult::default()
            .with_error_message(None)
            .with_matching_acls(removed.into_iter().map(matching).collect()),
        Some((code, why)) => {
            DeleteAclsFilterResult::default().with_error_code(code.code()).with_error_message(Some(text(why)))
        }
    });

    let response = DeleteAclsResponse::default().with_filter_results(results.collect());
    call.answer_of_any_size(&response).await
}

fn filter(filter: &DeleteAclsFilter) -> AclFilter {
    AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter.as_ref().map(ToString::to_string),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_ref().map(ToString::to_string),
        host: filter.host_filter.as_ref().map(ToString::to_string),
        operation: filter.operation,
        permission_type: filter.permission_type,
    }
}

fn matching(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type)
        .with_resource_name(text(acl.resource_name))
        .with_pattern_type(acl.pattern_type)
        .with_principal(text(acl.principal))
        .with_host(text(acl.host))
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DeleteAclsRequest {
    use crate::acl::ANY;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(Some(text("lines")))
        .with_pattern_type_filter(ANY)
        .with_principal_filter(Some(text("User:ann")))
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    DeleteAclsRequest::default().with_filters(vec![filter; 2])
}
