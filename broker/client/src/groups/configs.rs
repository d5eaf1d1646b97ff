//! The configs of a group or a topic. Any broker shows and changes them, also for a group that does not exist.

use broker_core::service::group::GroupType;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use crate::api::text;
use crate::client::Client;
use crate::error::Error;

/// Kafka's numbers for a topic and a group as resources with configs.
const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;
/// Kafka's number for the source of a config that was set for its group.
const SET_FOR_GROUP: i8 = 8;

impl Client {
    /// All configs of a group, with their documentation.
    ///
    /// # Errors
    /// Also if the response has an error code.
    pub async fn group_configs(&self, group: &str) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
        self.configs(GROUP_RESOURCE, group).await
    }

    pub(crate) async fn topic_configs(
        &self,
        topic: &str,
    ) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
        self.configs(TOPIC_RESOURCE, topic).await
    }

    async fn configs(&self, resource: i8, name: &str) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
        let result =
            self.call_any(&describe_request(resource, name)).await?.results.pop().unwrap_or_default();
        Error::check(result.error_code, result.error_message.as_deref()).map_err(Error::without_effect)?;
        Ok(result.configs)
    }

    /// Makes all changes or none. A config without a value gets its default again.
    ///
    /// # Errors
    /// Also if the response has an error code.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        changes: &[(&str, Option<String>)],
    ) -> Result<(), Error> {
        let result = self.call_any(&alter_request(group, changes)).await?.responses.pop().unwrap_or_default();
        Error::check(result.error_code, result.error_message.as_deref())
    }
}

fn describe_request(resource: i8, name: &str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource)
        .with_resource_name(text(name))
        .with_configuration_keys(None);
    DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_documentation(true)
}

/// Whether a config has its default.
pub fn is_default(config: &DescribeConfigsResourceResult) -> bool {
    config.config_source != SET_FOR_GROUP
}

/// Whether a config has an effect on a group of this type.
pub fn applies(config: &DescribeConfigsResourceResult, group_type: GroupType) -> bool {
    match config.name.split('.').next() {
        Some("consumer") => group_type == GroupType::Consumer,
        Some("share" | "errors") => group_type == GroupType::Share,
        _ => false,
    }
}

fn alter_request(group: &str, changes: &[(&str, Option<String>)]) -> IncrementalAlterConfigsRequest {
    let changes = changes.iter().map(|(name, value)| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(value.is_none().into())
            .with_value(value.as_deref().map(text))
    });
    let group = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(group))
        .with_configs(changes.collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![group])
}
