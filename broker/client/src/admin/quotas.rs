//! Lists and changes client quotas.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::omitted;
use crate::api::text;
use crate::client::Client;
use crate::error::Error;

/// Whom a quota limits: a name for each part, such as `user` or `client-id`. `None` stands for the default.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// The quotas of one entity.
#[derive(Clone, Debug)]
pub struct ClientQuota {
    /// The entity.
    pub entity: QuotaEntity,
    /// The limits by name, such as `producer_byte_rate`.
    pub values: BTreeMap<String, f64>,
}

impl Client {
    /// All quotas.
    ///
    /// # Errors
    /// Also if the broker refuses.
    pub async fn describe_client_quotas(&self) -> Result<Vec<ClientQuota>, Error> {
        let response = self.call_any(&DescribeClientQuotasRequest::default()).await?;
        Error::check(response.error_code, response.error_message.as_deref())?;

        let mut quotas = Vec::new();
        for entry in response.entries.unwrap_or_default() {
            let parts = entry.entity.iter();
            let parts =
                parts.map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
            let values = entry.values.iter().map(|it| (it.key.to_string(), it.value));
            quotas.push(ClientQuota { entity: parts.collect(), values: values.collect() });
        }
        Ok(quotas)
    }

    /// Sets the limits of an entity, and removes those without a value.
    ///
    /// # Errors
    /// Also if the broker refuses.
    pub async fn alter_client_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), Error> {
        let parts = entity.iter().map(|(kind, name)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
        });
        let changes = changes.iter().map(|(key, value)| {
            OpData::default()
                .with_key(text(key))
                .with_value(value.unwrap_or(0.0))
                .with_remove(value.is_none())
        });
        let entry = EntryData::default().with_entity(parts.collect()).with_ops(changes.collect());
        let request =
            AlterClientQuotasRequest::default().with_entries(vec![entry]).with_validate_only(validate_only);

        let result = self.call_any(&request).await?.entries.pop().ok_or_else(|| omitted("the quota"))?;
        Error::check(result.error_code, result.error_message.as_deref())
    }
}
