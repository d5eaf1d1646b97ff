//! Creates the copies of topics, and keeps their partition counts and configs like those at the source.

use std::collections::BTreeMap;

use broker_client::{Client, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, IncrementalAlterConfigsRequest,
};
use manager_metadata::configs::table::LINK_SOURCE;
use uuid::Uuid;

use crate::configs::Wanted;
use crate::link::Link;
use crate::survey::{Pair, Survey, TOPIC, TOPICS_AT_ONCE, Topic};

/// How long the brokers may take for a change.
pub(crate) const TIMEOUT_MS: i32 = 8_000;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

impl Link {
    /// Makes the changes that a survey calls for. Returns whether there was any, and those that have failed.
    pub(crate) async fn align_topics(&self, survey: &Survey) -> (bool, Vec<String>) {
        let (mut has_changed, mut failures) = (false, Vec::new());
        let absent: Vec<_> = survey.absent.iter().collect();
        for part in absent.chunks(TOPICS_AT_ONCE) {
            let topics = part.iter().map(|(name, topic)| self.creation(name, topic, &survey.cluster));
            let request =
                CreateTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS);
            let response = self.here.call_any(&request).await;
            failures.extend(response.as_ref().err().map(|error| format!("cannot create topics: {error}")));
            for result in response.into_iter().flat_map(|response| response.topics) {
                match broker_client::Error::check(result.error_code, result.error_message.as_deref()) {
                    // Another link may have been faster. The next survey tells.
                    Err(error) if error.code() != Some(ResponseError::TopicAlreadyExists) => {
                        failures.push(format!("cannot create topic '{}': {error}", result.name.as_str()));
                    }
                    _ => has_changed = true,
                }
            }
        }
        for (name, pair) in &survey.linked {
            match self.align(name, pair).await {
                Ok(has_grown) => has_changed |= has_grown,
                Err(error) => failures.push(format!("cannot alter topic '{name}': {error}")),
            }
        }
        (has_changed, failures)
    }

    fn creation(&self, name: &str, topic: &Topic, cluster: &str) -> CreatableTopic {
        linked(name, topic.partitions, self.wanted(name, topic).values, (cluster, topic.id))
    }

    fn wanted(&self, name: &str, topic: &Topic) -> Wanted {
        let wanted = Wanted::of(&topic.configs);
        wanted.unsupported.iter().for_each(|what| self.notes.warn(&format!("topic '{name}' has {what}")));
        wanted
    }

    /// Returns whether it has added partitions.
    async fn align(&self, name: &str, Pair { source, here }: &Pair) -> Result<bool, broker_client::Error> {
        let grows = source.partitions > here.partitions;
        if grows {
            let topic = CreatePartitionsTopic::default()
                .with_name(text(name).into())
                .with_count(source.partitions)
                .with_assignments(None);
            let request =
                CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
            for result in self.here.call_any(&request).await?.results {
                broker_client::Error::check(result.error_code, result.error_message.as_deref())?;
            }
        }
        alter_configs(&self.here, (TOPIC, name), &self.wanted(name, source).changes(&here.configs)).await?;
        Ok(grows)
    }
}

/// A new topic that copies the one with this id in that cluster.
pub(crate) fn linked(
    name: &str,
    partitions: i32,
    mut configs: BTreeMap<String, String>,
    (cluster, id): (&str, Uuid),
) -> CreatableTopic {
    configs.insert(LINK_SOURCE.name.to_owned(), format!("{cluster},{id}"));
    let configs = configs.iter().map(|(name, value)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    });
    CreatableTopic::default()
        .with_name(text(name).into())
        .with_num_partitions(partitions)
        .with_replication_factor(-1)
        .with_configs(configs.collect())
}

/// Sets configs of a resource with this type and name, and deletes those without a value.
pub(crate) async fn alter_configs(
    client: &Client,
    (resource_type, name): (i8, &str),
    changes: &[(&str, Option<&str>)],
) -> Result<(), broker_client::Error> {
    if changes.is_empty() {
        return Ok(());
    }
    let configs = changes.iter().map(|(name, value)| {
        AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(text))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(configs.collect());
    let response =
        client.call_any(&IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await?;
    response
        .responses
        .iter()
        .try_for_each(|it| broker_client::Error::check(it.error_code, it.error_message.as_deref()))
}
