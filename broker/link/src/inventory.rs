//! The topics of one cluster, with their configs.

use std::collections::BTreeMap;

use broker_client::admin::{ConfigEntry, Detail};
use broker_client::offsets::partitions;
use broker_client::{Client, Error, TopicPartition, text};
use broker_core::protocol::{ConfigResource, ConfigSource};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, BrokerId, MetadataResponse};
use manager_metadata::FeatureLevel;
use manager_metadata::configs::ConfigDef;
use manager_metadata::configs::table::{CLEANUP_POLICY, LINK_SOURCE};
use uuid::Uuid;

use crate::filter::Filter;

/// How many topics one request names.
pub(crate) const TOPICS_AT_ONCE: usize = 100;
/// The name of the feature level in ApiVersions.
const FEATURE: &str = "flotilla.metadata.version";

/// The value of a config.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) value: String,
    /// Whether it was set for the topic, and is no default.
    pub(crate) is_set: bool,
}

pub(crate) type Configs = BTreeMap<String, Config>;

#[derive(Clone, Debug)]
pub(crate) struct Topic {
    /// Nil at a broker from before Kafka 2.8.
    pub(crate) id: Uuid,
    pub(crate) partitions: i32,
    pub(crate) configs: Configs,
}

impl Topic {
    pub(crate) fn partitions(&self, name: &str) -> Vec<TopicPartition> {
        partitions(name, 0..self.partitions)
    }

    /// Its partitions, each with the id of the topic.
    pub(crate) fn copies(&self, name: &str) -> Vec<(TopicPartition, Uuid)> {
        self.partitions(name).into_iter().map(|at| (at, self.id)).collect()
    }

    pub(crate) fn config(&self, config: &ConfigDef) -> Option<&str> {
        self.configs.get(config.name).map(|config| config.value.as_str())
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.config(&CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact"))
    }

    /// The ids of the cluster and the topic that it copies. `None` unless it is linked.
    pub(crate) fn source(&self) -> Option<(&str, &str)> {
        let source = self.config(&LINK_SOURCE)?;
        Some(source.rsplit_once(',').unwrap_or((source, "")))
    }
}

/// The chosen topics of one cluster.
pub(crate) struct Inventory {
    pub(crate) cluster: String,
    pub(crate) controller: BrokerId,
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The topics that it lists and does not describe, each with the reason.
    pub(crate) unknown: BTreeMap<String, Error>,
}

impl Inventory {
    /// Reads the ids before the configs. So if a topic is replaced meanwhile, a request with its id fails.
    pub(crate) async fn read(client: &Client, filter: &Filter) -> Result<Self, Error> {
        let metadata = client.metadata(None).await?;
        let mut inventory = Self {
            cluster: cluster_id(&metadata),
            controller: metadata.controller_id,
            topics: BTreeMap::new(),
            unknown: BTreeMap::new(),
        };

        for part in chosen(&metadata, filter).collect::<Vec<_>>().chunks(TOPICS_AT_ONCE) {
            let names: Vec<&str> = part.iter().map(|(name, _)| *name).collect();
            let described = client.describe_configs(ConfigResource::Topic, &names, Detail::Values).await?;

            for ((name, topic), entries) in part.iter().zip(described) {
                match Error::check(topic.error_code, None).and(entries) {
                    Ok(entries) => {
                        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                        let topic = Topic { id: topic.topic_id, partitions, configs: configs(&entries) };
                        inventory.topics.insert((*name).to_owned(), topic);
                    }
                    Err(error) => drop(inventory.unknown.insert((*name).to_owned(), error)),
                }
            }
        }
        Ok(inventory)
    }
}

pub(crate) fn cluster_id(metadata: &MetadataResponse) -> String {
    metadata.cluster_id.as_deref().unwrap_or("none").to_owned()
}

/// The topics of a response that are not internal and pass the filter.
pub(crate) fn chosen<'a>(
    metadata: &'a MetadataResponse,
    filter: &Filter,
) -> impl Iterator<Item = (&'a str, &'a MetadataResponseTopic)> {
    let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic)));
    named.filter(|(name, topic)| !topic.is_internal && filter.takes(name))
}

fn configs(entries: &[ConfigEntry]) -> Configs {
    let config = |entry: &ConfigEntry| {
        let is_set = entry.config_source == ConfigSource::DynamicTopic as i8;
        Some((entry.name.to_string(), Config { value: entry.value.as_ref()?.to_string(), is_set }))
    };
    entries.iter().filter_map(config).collect()
}

/// Whether a cluster is Flotilla, and not Apache Kafka.
pub(crate) async fn is_flotilla(client: &Client) -> Result<bool, Error> {
    let supported = versions(client).await?.supported_features;
    Ok(supported.iter().any(|it| it.name.as_str() == FEATURE))
}

/// Whether a cluster is Flotilla at feature level 15, which takes and stores cuts.
pub(crate) async fn has_cuts(client: &Client) -> Result<bool, Error> {
    let needed = FeatureLevel::CUTS.as_u16() as i16;
    let finalized = versions(client).await?.finalized_features;
    Ok(finalized.iter().any(|it| it.name.as_str() == FEATURE && it.max_version_level >= needed))
}

async fn versions(client: &Client) -> Result<ApiVersionsResponse, Error> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("flotilla"))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    client.call_any(&request).await
}
