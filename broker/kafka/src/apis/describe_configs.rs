//! DescribeConfigs: the configs of topics and groups, and of the broker that is asked. Any broker can describe a topic or a group.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_core::protocol::ConfigSource;
use broker_core::protocol::extensions::VERSION;
use broker_core::service::{Backend, TopicError};
use bytes::Buf;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult, DescribeConfigsSynonym,
};
use manager_metadata::TopicName;
use manager_metadata::access::Operation;

use super::call::{Call, CallError};
use super::config_entries::{self, ENTRIES_MAX, Entry};
use super::configs::{BROKER, GROUP, TOPIC, broker_named, group_named};
use crate::authorizer::Authorizer;
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, encode, text};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeConfigs,
    versions: 1..=4,
    needs: &[
        Need::topic(Operation::DescribeConfigs),
        Need::group(Operation::DescribeConfigs),
        Need::cluster(Operation::DescribeConfigs),
    ],
    fields: &[
        Field::new("resources", Shape::Structs(RESOURCE)),
        Field::new("include synonyms", Shape::Fixed(1)),
        Field::new("include documentation", Shape::Fixed(1)).since(3),
    ],
};
const RESOURCE: &[Field] = &[
    Field::new("resource type", Shape::Fixed(1)),
    Field::new("resource name", Shape::Text),
    Field::new("configuration keys", Shape::Texts),
];

/// How long to wait for changes that other brokers have just confirmed.
const CATCH_UP: Duration = Duration::from_millis(500);

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: DescribeConfigsRequest = call.decode().await?;
    // Each topic is described once. Otherwise a small request could cause a huge response.
    let mut seen = BTreeSet::new();
    request
        .resources
        .retain(|resource| seen.insert((resource.resource_type, resource.resource_name.clone())));
    let _ = call.backend().catch_up(CATCH_UP).await;
    let mut memory = call.context.responses.topics(request.resources.len().saturating_mul(ENTRIES_MAX)).await;
    let describe = |resource| describe(call.backend(), call.authorizer(), &request, resource);
    let results = request.resources.iter().map(describe);
    let mut response = DescribeConfigsResponse::default().with_results(results.collect());
    if VERSION.is_in(&request.unknown_tagged_fields) {
        response.unknown_tagged_fields.extend([VERSION.response(&env!("CARGO_PKG_VERSION").to_owned())]);
    }
    let reply = encode(call.request, &response)?;
    memory.shrink_to(reply.remaining());
    Ok(call.answer_encoded(reply, memory))
}

fn describe(
    backend: &dyn Backend,
    authorizer: &Authorizer<'_>,
    request: &DescribeConfigsRequest,
    resource: &DescribeConfigsResource,
) -> DescribeConfigsResult {
    let result = DescribeConfigsResult::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    let keys = resource.configuration_keys.as_deref().unwrap_or_default();
    let is_wanted = |name: &str| keys.is_empty() || keys.iter().any(|key| key.as_str() == name);

    match entries(backend, authorizer, resource.resource_type, resource.resource_name.as_str(), is_wanted) {
        Ok(entries) => {
            let shown =
                entries.iter().filter(|entry| is_wanted(entry.name)).map(|entry| show(entry, request));
            result.with_error_message(None).with_configs(shown.collect())
        }
        Err(error) => {
            result.with_error_code(error_code::of_topic(&error).code()).with_error_message(Some(text(&error)))
        }
    }
}

/// It may include configs that are not wanted.
fn entries(
    backend: &dyn Backend,
    authorizer: &Authorizer<'_>,
    kind: i8,
    name: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<Entry>, TopicError> {
    match kind {
        TOPIC => authorizer.topic(Operation::DescribeConfigs, name)?,
        GROUP => authorizer.group(Operation::DescribeConfigs, name)?,
        _ => authorizer.cluster(Operation::DescribeConfigs)?,
    }

    let cluster = backend.cluster_configs();
    match kind {
        TOPIC => {
            let name = TopicName::new(name)?;
            let configs =
                backend.topic_configs(name.as_str()).ok_or(TopicError::Absent { name: name.to_string() })?;
            Ok(config_entries::of_topic(&configs, &cluster, is_wanted))
        }
        GROUP => {
            Ok(config_entries::of_group(&backend.group_settings(group_named(name)?), &cluster, is_wanted))
        }
        BROKER => {
            let defaults = (ConfigSource::DynamicDefaultBroker, backend.broker_configs(None));
            let Some(id) = broker_named(backend, name)? else {
                let mut entries = config_entries::of_all_brokers(&cluster);
                entries.extend(config_entries::throttles(&[defaults]));
                return Ok(entries);
            };

            let settings = backend.broker_settings();
            let mut entries = config_entries::of_broker(&settings, backend.access().is_on());
            entries.extend(config_entries::of_cluster(&cluster, &settings));
            entries.extend(config_entries::throttles(&[
                (ConfigSource::DynamicBroker, backend.broker_configs(Some(id))),
                defaults,
            ]));
            Ok(entries)
        }
        _ => Err(TopicError::Unsupported {
            feature: "describing the configs of anything but topics, brokers and groups",
        }),
    }
}

fn show(entry: &Entry, request: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let synonyms = entry.synonyms.iter().filter(|_| request.include_synonyms).map(|synonym| {
        DescribeConfigsSynonym::default()
            .with_name(text(synonym.name))
            .with_value(Some(text(&synonym.value)))
            .with_source(synonym.source as i8)
    });
    DescribeConfigsResourceResult::default()
        .with_name(text(entry.name))
        .with_value(Some(text(&entry.value)))
        .with_config_source(entry.source as i8)
        .with_config_type(entry.kind as i8)
        .with_read_only(entry.is_read_only)
        .with_synonyms(synonyms.collect())
        .with_documentation(request.include_documentation.then(|| text(entry.documentation)))
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeConfigsRequest {
    let all = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text("lines"))
        .with_configuration_keys(None);
    let some = all.clone().with_configuration_keys(Some(vec![text("retention.ms"), text("other")]));
    DescribeConfigsRequest::default().with_resources(vec![all, some])
}
