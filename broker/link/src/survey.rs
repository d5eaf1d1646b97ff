//! The topics of both clusters, and how they relate.

use std::collections::BTreeMap;

use broker_client::offsets::partitions;
use broker_client::{Client, TopicPartition, text};
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use manager_metadata::configs::table::LINK_SOURCE;
use uuid::Uuid;

use crate::filter::Filter;
use crate::link::{Error, Link};

/// Kafka's resource type of a topic, and its source of a config that was set for one.
pub(crate) const TOPIC: i8 = 2;
const SET_FOR_TOPIC: i8 = 1;
/// How many topics one request names.
pub(crate) const TOPICS_AT_ONCE: usize = 100;

/// The value of a config.
#[derive(Clone, Debug)]
pub(crate) struct Config {
    pub(crate) value: String,
    /// Whether it was set for the topic, and is no default.
    pub(crate) is_set: bool,
}

pub(crate) type Configs = BTreeMap<String, Config>;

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

    /// The ids of the cluster and the topic that it copies. `None` unless it is linked.
    pub(crate) fn source(&self) -> Option<(&str, &str)> {
        let source = &self.configs.get(LINK_SOURCE.name)?.value;
        Some(source.rsplit_once(',').unwrap_or((source, "")))
    }
}

/// The chosen topics of one cluster.
pub(crate) struct Inventory {
    pub(crate) cluster: String,
    pub(crate) topics: BTreeMap<String, Topic>,
    /// The topics that it lists and does not describe, each with the reason.
    pub(crate) unknown: BTreeMap<String, broker_client::Error>,
}

impl Inventory {
    /// Reads the ids before the configs. So if a topic is replaced meanwhile, a request with its id fails.
    pub(crate) async fn read(client: &Client, filter: &Filter) -> Result<Self, broker_client::Error> {
        let metadata = client.metadata(None).await?;
        let cluster = metadata.cluster_id.as_deref().unwrap_or("none").to_owned();
        let mut inventory = Self { cluster, topics: BTreeMap::new(), unknown: BTreeMap::new() };
        let named = metadata.topics.iter().filter_map(|topic| Some((topic.name.as_ref()?.as_str(), topic)));
        let chosen: Vec<_> = named.filter(|(name, topic)| !topic.is_internal && filter.takes(name)).collect();
        for part in chosen.chunks(TOPICS_AT_ONCE) {
            let mut described = describe(client, part.iter().map(|(name, _)| *name)).await?;
            for (name, topic) in part {
                let configs = described.remove(*name).unwrap_or_else(|| Ok(Configs::new()));
                match broker_client::Error::check(topic.error_code, None).and(configs) {
                    Ok(configs) => {
                        let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                        inventory
                            .topics
                            .insert((*name).to_owned(), Topic { id: topic.topic_id, partitions, configs });
                    }
                    Err(error) => drop(inventory.unknown.insert((*name).to_owned(), error)),
                }
            }
        }
        Ok(inventory)
    }
}

async fn describe<'a>(
    client: &Client,
    names: impl Iterator<Item = &'a str>,
) -> Result<BTreeMap<String, Result<Configs, broker_client::Error>>, broker_client::Error> {
    let request = describe_request(names);
    let mut described = BTreeMap::new();
    for result in client.call_any(&request).await?.results {
        let mut configs = Configs::new();
        for config in &result.configs {
            let is_set = config.config_source == SET_FOR_TOPIC;
            let value = config.value.as_ref().map(|value| Config { value: value.to_string(), is_set });
            configs.extend(value.map(|value| (config.name.to_string(), value)));
        }
        let checked = broker_client::Error::check(result.error_code, result.error_message.as_deref());
        described.insert(result.resource_name.to_string(), checked.map(|()| configs));
    }
    Ok(described)
}

pub(crate) fn describe_request<'a>(names: impl Iterator<Item = &'a str>) -> DescribeConfigsRequest {
    let resource = |name| {
        DescribeConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(name))
            .with_configuration_keys(None)
    };
    DescribeConfigsRequest::default().with_resources(names.map(resource).collect())
}

/// A topic of the source, and its copy.
pub(crate) struct Pair {
    pub(crate) source: Topic,
    pub(crate) here: Topic,
}

/// The chosen topics, by what a link must do with them.
#[derive(Default)]
pub(crate) struct Survey {
    /// The id of the source.
    pub(crate) cluster: String,
    /// They have no copy yet.
    pub(crate) absent: BTreeMap<String, Topic>,
    pub(crate) linked: BTreeMap<String, Pair>,
    /// Copies whose topic was deleted at the source, or replaced.
    pub(crate) orphaned: BTreeMap<String, Topic>,
    /// Why the other topics cannot be copied.
    pub(crate) problems: Vec<String>,
}

impl Link {
    pub(crate) async fn survey(&self) -> Result<Survey, Error> {
        let mut here = Inventory::read(&self.here, &self.topics).await.map_err(Error::Here)?;
        let source = Inventory::read(&self.source, &self.topics).await.map_err(Error::Source)?;
        if source.cluster == here.cluster {
            return Err(Error::SameCluster);
        }
        let mut survey = Survey { cluster: source.cluster, ..Survey::default() };
        for (name, error) in &source.unknown {
            here.topics.remove(name);
            survey.problems.push(format!("the source does not describe topic '{name}': {error}"));
        }
        let mut unlinked = Vec::new();
        for (name, topic) in source.topics {
            if let Some(error) = here.unknown.get(&name) {
                survey.problems.push(format!("this cluster does not describe topic '{name}': {error}"));
                continue;
            }
            let Some(copy) = here.topics.remove(&name) else {
                survey.absent.insert(name, topic);
                continue;
            };
            match copy.source() {
                None => unlinked.push((name, 0)),
                Some((cluster, _)) if cluster != survey.cluster => {
                    survey
                        .problems
                        .push(format!("topic '{name}' here is linked to another cluster, {cluster}"));
                }
                Some((_, id)) if id != topic.id.to_string() => drop(survey.orphaned.insert(name, copy)),
                Some(_) => drop(survey.linked.insert(name, Pair { source: topic, here: copy })),
            }
        }
        let is_ours = |copy: &Topic| copy.source().is_some_and(|(cluster, _)| cluster == survey.cluster);
        survey.orphaned.extend(here.topics.into_iter().filter(|(_, copy)| is_ours(copy)));
        // A topic that was promoted is no problem. Its partitions remember their link.
        let states = self.here.with_stale_offsets().link_states(&unlinked).await.known;
        for partition in unlinked {
            let name = &partition.0;
            match states.get(&partition) {
                Some(Some(_)) => {}
                Some(None) => survey.problems.push(format!(
                    "topic '{name}' exists here and is not linked: delete it, or leave it out with --exclude-topics"
                )),
                None => survey.problems.push(format!("topic '{name}' has no leader here")),
            }
        }
        Ok(survey)
    }
}
