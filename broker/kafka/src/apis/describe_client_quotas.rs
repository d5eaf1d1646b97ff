//! DescribeClientQuotas: how much users and clients may write and read (KIP-546). Any broker knows it.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use kafka_protocol::messages::describe_client_quotas_response::{
    DescribeClientQuotasResponse, EntityData, EntryData, ValueData,
};
use manager_metadata::access::{Access, Operation, QuotaEntity};

use super::call::{Call, CallError};
use crate::client_quota::{CLIENT, EntityFilter, NameFilter, USER, parts, to_wire};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeClientQuotas,
    versions: 0..=1,
    needs: &[Need::cluster(Operation::DescribeConfigs), Need::cluster(Operation::Describe)],
    fields: &[Field::new("components", Shape::Structs(COMPONENT)), Field::new("strict", Shape::Fixed(1))],
};
const COMPONENT: &[Field] = &[
    Field::new("entity type", Shape::Text),
    Field::new("match type", Shape::Fixed(1)),
    Field::new("match", Shape::Text),
];

const TWO_TYPES: &str = "invalid filter: specify at most one user and one client id";

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: DescribeClientQuotasRequest = call.decode().await?;
    let refused = |code: ResponseError, why: String| {
        DescribeClientQuotasResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(text(why)))
            .with_entries(None)
    };

    if let Err(denied) = call.may_see_quotas().await {
        return call.answer(&refused(error_code::of_denied(denied), denied.to_string()));
    }
    if request.components.len() > 2 {
        return call.answer(&refused(ResponseError::InvalidRequest, TWO_TYPES.to_owned()));
    }

    let component = |asked: kafka_protocol::messages::describe_client_quotas_request::ComponentData| {
        NameFilter::new(asked.match_type, asked._match).map(|name| (asked.entity_type, name))
    };
    let Some(components) = request.components.into_iter().map(component).collect() else {
        let why = "invalid filter: match a name, the default, or any".to_owned();
        return call.answer(&refused(ResponseError::InvalidRequest, why));
    };
    let filter = EntityFilter { components, is_strict: request.strict };
    if let Err((code, why)) = check_types(&filter) {
        return call.answer(&refused(code, why));
    }

    let entries = entries(&call.backend().access(), &filter);
    call.answer_of_any_size(
        &DescribeClientQuotasResponse::default().with_error_message(None).with_entries(Some(entries)),
    )
    .await
}

/// Refuses the entity types that Kafka refuses. A filter for IP addresses is valid, and matches nothing here.
fn check_types(filter: &EntityFilter) -> Result<(), (ResponseError, String)> {
    let types: Vec<&str> = filter.components.iter().map(|(entity_type, _)| entity_type.as_str()).collect();
    if let Some(unknown) = types.iter().find(|name| ![USER, CLIENT, "ip", ""].contains(name)) {
        let why = format!("unknown entity type '{unknown}': use {USER} or {CLIENT}");
        return Err((ResponseError::UnsupportedVersion, why));
    }
    match types[..] {
        [] | [USER | CLIENT | "ip"] | [USER, CLIENT] | [CLIENT, USER] => Ok(()),
        _ => Err((ResponseError::InvalidRequest, TWO_TYPES.to_owned())),
    }
}

/// The quotas that match, with an entry for each entity.
fn entries(access: &Access, filter: &EntityFilter) -> Vec<EntryData> {
    let mut entries: Vec<(&QuotaEntity, Vec<ValueData>)> = Vec::new();
    for (entity, kind, rate) in access.quotas().filter(|(entity, ..)| filter.matches(entity)) {
        let value = ValueData::default().with_key(text(kind.name())).with_value(kind.number(rate));
        match entries.last_mut() {
            Some((last, values)) if *last == entity => values.push(value),
            _ => entries.push((entity, vec![value])),
        }
    }
    let entry = |(entity, values)| {
        let parts = parts(entity).into_iter().map(to_wire);
        let parts =
            parts.map(|(kind, name)| EntityData::default().with_entity_type(kind).with_entity_name(name));
        EntryData::default().with_entity(parts.collect()).with_values(values)
    };
    entries.into_iter().map(entry).collect()
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeClientQuotasRequest {
    use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
    let user = ComponentData::default()
        .with_entity_type(text("user"))
        .with_match_type(0)
        .with_match(Some(text("ann")));
    let client =
        ComponentData::default().with_entity_type(text("client-id")).with_match_type(2).with_match(None);
    DescribeClientQuotasRequest::default().with_components(vec![user, client]).with_strict(true)
}
