//! AlterClientQuotas: limits how much users and clients may write and read (KIP-546). Any broker can do it.
//!
//! The valid entries of a request are changed together, or none of them.

use broker_core::service::{Backend, SecurityError};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::alter_client_quotas_request::{AlterClientQuotasRequest, EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response::{
    AlterClientQuotasResponse, EntityData, EntryData as Altered,
};
use manager_metadata::access::{AccessChange, MAX_CHANGES, Operation, QuotaChange};

use super::call::{ADMIN_TIMEOUT, Call, CallError};
use crate::client_quota::{self, ClientQuotaError};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::AlterClientQuotas,
    versions: 0..=1,
    needs: &[Need::cluster(Operation::AlterConfigs), Need::cluster(Operation::Alter)],
    fields: &[Field::new("entries", Shape::Structs(ENTRY)), Field::new("validate only", Shape::Fixed(1))],
};
const ENTRY: &[Field] = &[
    Field::new("entity", Shape::Structs(ENTITY)),
    Field::new(
        "ops",
        Shape::Structs(&[
            Field::new("key", Shape::Text),
            Field::new("value", Shape::Fixed(8)),
            Field::new("remove", Shape::Fixed(1)),
        ]),
    ),
];
const ENTITY: &[Field] = &[Field::new("entity type", Shape::Text), Field::new("entity name", Shape::Text)];

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: AlterClientQuotasRequest = call.decode().await?;
    let allowed = call.may_change_quotas().await;
    let changes: Vec<Result<Vec<QuotaChange>, ClientQuotaError>> =
        request.entries.iter().map(changes).collect();
    let valid: Vec<QuotaChange> = changes.iter().flatten().flatten().cloned().collect();
    let changed = match &allowed {
        Err(why) => Err((error_code::of_security(why), why.to_string())),
        Ok(()) if request.validate_only => Ok(()),
        Ok(()) => {
            change(call.backend(), valid).await.map_err(|it| (error_code::of_security(&it), it.to_string()))
        }
    };
    let results = request.entries.into_iter().zip(changes).map(|(entry, changes)| {
        let invalid = |error: ClientQuotaError| (ResponseError::InvalidRequest, error.to_string());
        // A client without the right hears only that.
        let outcome = if allowed.is_ok() { changes.map_err(invalid).map(drop) } else { Ok(()) };
        let error = outcome.and_then(|()| changed.clone()).err();
        let entity = entry.entity.into_iter().map(|it| {
            EntityData::default().with_entity_type(it.entity_type).with_entity_name(it.entity_name)
        });
        Altered::default()
            .with_error_code(error.as_ref().map_or(0, |(code, _)| code.code()))
            .with_error_message(error.map(|(_, why)| text(why)))
            .with_entity(entity.collect())
    });
    let results = results.collect();
    call.answer(&AlterClientQuotasResponse::default().with_entries(results))
}

/// The changes of one entity. One that is invalid spoils all of them.
fn changes(entry: &EntryData) -> Result<Vec<QuotaChange>, ClientQuotaError> {
    let parts = entry.entity.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
    let entity = client_quota::entity(parts)?;
    let change = |op: &OpData| {
        let kind = client_quota::kind(&op.key)?;
        let rate = if op.remove { None } else { Some(client_quota::rate(kind, op.value)?) };
        Ok(QuotaChange { entity: entity.clone(), kind, rate })
    };
    // Tools remove all of Kafka's quotas at once. One that we do not have is not set, so its removal succeeds.
    let has_effect = |op: &&OpData| !op.remove || client_quota::kind(&op.key).is_ok();
    entry.ops.iter().filter(has_effect).map(change).collect()
}

async fn change(backend: &dyn Backend, mut changes: Vec<QuotaChange>) -> Result<(), SecurityError> {
    // The removal of a quota that does not exist must not need the feature level of that quota.
    let access = backend.access();
    let is_stored = access.quotas().any(|(_, kind, _)| !kind.has_effect());
    changes.retain(|change| change.kind.has_effect() || change.rate.is_some() || is_stored);

    if let Some(change) = changes.iter().find(|change| !change.kind.has_effect() && change.rate.is_some()) {
        tracing::warn!(key = change.kind.name(), "change quotas: this quota is stored, but has no effect");
    }
    for part in changes.chunks(MAX_CHANGES) {
        backend.change_access(AccessChange::Quotas(part.to_vec()), ADMIN_TIMEOUT).await?;
    }
    Ok(())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> AlterClientQuotasRequest {
    use kafka_protocol::messages::alter_client_quotas_request::EntityData;
    let part = |kind, name: Option<&str>| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    };
    let set = OpData::default().with_key(text("producer_byte_rate")).with_value(1048576.0);
    let remove = OpData::default().with_key(text("consumer_byte_rate")).with_remove(true);
    let entry = EntryData::default()
        .with_entity(vec![part("user", Some("ann")), part("client-id", None)])
        .with_ops(vec![set, remove]);
    AlterClientQuotasRequest::default().with_entries(vec![entry; 2])
}
