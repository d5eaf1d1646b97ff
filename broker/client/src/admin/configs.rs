//! Describes and alters the configs of topics, groups and brokers.

use broker_core::protocol::{ConfigResource, OpType};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
pub use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as ConfigEntry;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::{Outcomes, by_name, only};
use crate::api::text;
use crate::client::Client;
use crate::error::Error;

/// The configs to set, by name. A config without a value gets its default again.
pub type ConfigChanges<'a> = [(&'a str, Option<&'a str>)];

/// What a description contains beside the values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Nothing.
    Values,
    /// The defaults that each value overrides.
    Synonyms,
    /// The documentation of each config.
    Documentation,
    /// Nothing, and only the configs with these names.
    Only(&'static [&'static str]),
}

impl Client {
    /// Describes all configs of several resources with one request.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn describe_configs(
        &self,
        resource: ConfigResource,
        names: &[&str],
        detail: Detail,
    ) -> Result<Outcomes<Vec<ConfigEntry>>, Error> {
        let response = self.call_any(&Self::describe_configs_request(resource, names, detail)).await?;
        Ok(Self::described_configs(names, response))
    }

    /// Describes all configs of one resource.
    ///
    /// # Errors
    /// Also if the broker refuses.
    pub async fn configs(
        &self,
        resource: ConfigResource,
        name: &str,
        detail: Detail,
    ) -> Result<Vec<ConfigEntry>, Error> {
        only(self.describe_configs(resource, &[name], detail).await?)
    }

    /// The request of [`Client::describe_configs`], for a caller that must ask a certain broker.
    pub fn describe_configs_request(
        resource: ConfigResource,
        names: &[&str],
        detail: Detail,
    ) -> DescribeConfigsRequest {
        let keys = match detail {
            Detail::Only(keys) => Some(keys.iter().copied().map(StrBytes::from_static_str).collect()),
            _ => None::<Vec<_>>,
        };
        let resources = names.iter().map(|name| {
            DescribeConfigsResource::default()
                .with_resource_type(resource as i8)
                .with_resource_name(text(name))
                .with_configuration_keys(keys.clone())
        });
        DescribeConfigsRequest::default()
            .with_resources(resources.collect())
            .with_include_synonyms(detail == Detail::Synonyms)
            .with_include_documentation(detail == Detail::Documentation)
    }

    /// Reads the response to [`Client::describe_configs_request`].
    pub fn described_configs(
        names: &[&str],
        response: DescribeConfigsResponse,
    ) -> Outcomes<Vec<ConfigEntry>> {
        let outcomes = by_name(
            names.iter().copied(),
            response.results,
            |it| it.resource_name.as_str(),
            |it| Error::check(it.error_code, it.error_message.as_deref()).map(|()| it.configs),
        );
        outcomes.into_iter().map(|outcome| outcome.map_err(Error::without_effect)).collect()
    }

    /// Alters several resources with one request. Each resource gets all of its changes or none.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn incremental_alter_configs(
        &self,
        resource: ConfigResource,
        changes: &[(&str, &ConfigChanges<'_>)],
        validate_only: bool,
    ) -> Result<Outcomes<()>, Error> {
        let resources = changes.iter().map(|(name, changes)| {
            AlterConfigsResource::default()
                .with_resource_type(resource as i8)
                .with_resource_name(text(name))
                .with_configs(changes.iter().map(alterable).collect())
        });
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(validate_only);
        let results = self.call_any(&request).await?.responses;

        let names = changes.iter().map(|(name, _)| *name);
        Ok(by_name(
            names,
            results,
            |it| it.resource_name.as_str(),
            |it| Error::check(it.error_code, it.error_message.as_deref()),
        ))
    }

    /// Alters one resource. Without changes it sends nothing.
    ///
    /// # Errors
    /// Also if the broker refuses.
    pub async fn alter_configs(
        &self,
        resource: ConfigResource,
        name: &str,
        changes: &ConfigChanges<'_>,
    ) -> Result<(), Error> {
        if changes.is_empty() {
            return Ok(());
        }
        only(self.incremental_alter_configs(resource, &[(name, changes)], false).await?)
    }

    /// Asks whether [`Client::alter_configs`] would succeed.
    ///
    /// # Errors
    /// If it would not.
    pub async fn validate_configs(
        &self,
        resource: ConfigResource,
        name: &str,
        changes: &ConfigChanges<'_>,
    ) -> Result<(), Error> {
        only(self.incremental_alter_configs(resource, &[(name, changes)], true).await?)
    }
}

fn alterable((name, value): &(&str, Option<&str>)) -> AlterableConfig {
    let operation = if value.is_some() { OpType::Set } else { OpType::Delete };
    AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(operation as i8)
        .with_value(value.map(text))
}
