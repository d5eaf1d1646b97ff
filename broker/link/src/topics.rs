//! Creates the copies of topics, and keeps their partition counts and configs like those at the source.

use std::collections::BTreeMap;

use broker_client::admin::{ConfigChanges, Detail, NewTopic};
use broker_client::{Client, Error};
use broker_core::protocol::ConfigResource;
use kafka_protocol::ResponseError;
use manager_metadata::configs::table::{LINK_SOURCE, ORIGIN, REMOTE_STORAGE_ENABLE};
use uuid::Uuid;

use crate::configs::CopyConfigs;
use crate::diff::{Pair, TopicDiff};
use crate::inventory::{TOPICS_AT_ONCE, Topic};
use crate::link::Link;
use crate::origin::Origin;
use crate::report::{Difference, Kind};

/// What a round of changes has done.
#[derive(Default)]
pub(crate) struct Changes {
    /// Whether there are new partitions to copy.
    pub(crate) has_grown: bool,
    pub(crate) failures: Vec<Difference>,
}

impl Link {
    /// Creates the topics that have no copy.
    pub(crate) async fn create_copies(&self, diff: &TopicDiff, changes: &mut Changes) {
        let topics: Vec<_> =
            diff.absent.iter().map(|(name, topic)| self.new_copy(diff, name, topic)).collect();

        for part in topics.chunks(TOPICS_AT_ONCE) {
            let outcomes = match self.destination.create_topics(part).await {
                Ok(outcomes) => outcomes,
                Err(error) => vec![Err(error); part.len()],
            };
            for (topic, outcome) in part.iter().zip(outcomes) {
                let outcome = match outcome {
                    Err(error) if error.code() == Some(ResponseError::InvalidConfig) => {
                        self.create_untiered(topic, error).await
                    }
                    outcome => outcome.map(drop),
                };
                match outcome {
                    // Another link may have been faster. The next round tells.
                    Err(error) if error.code() != Some(ResponseError::TopicAlreadyExists) => {
                        let text = format!("cannot create topic '{}': {error}", topic.name);
                        changes.failures.push(Difference::new(Kind::Missing, &topic.name, text));
                    }
                    _ => changes.has_grown = true,
                }
            }
        }
    }

    /// Gives the copies the partitions and the configs of their sources.
    pub(crate) async fn align_copies(&self, diff: &TopicDiff, changes: &mut Changes) {
        for (name, pair) in &diff.linked {
            if let Err(error) = self.align(diff, name, pair, changes).await {
                let text = format!("cannot alter topic '{name}': {error}");
                changes.failures.push(Difference::new(Kind::Configs, name, text));
            }
        }
    }

    /// The origin that a linked topic must have. It keeps what is already recorded.
    pub(crate) fn origin_of(&self, diff: &TopicDiff, Pair { source, copy }: &Pair) -> Origin {
        let mut origin = Origin::new(&diff.cluster, source.id, &self.source_addresses);
        if let Some(known) = Origin::of(copy) {
            origin.topic = if known.topic.is_nil() { source.id } else { known.topic };
            origin.addresses = if known.addresses.is_empty() { origin.addresses } else { known.addresses };
            origin.selections = known.selections;
            origin.lacks = known.lacks;
            origin.is_first_copy = known.is_first_copy;
        }
        origin
    }

    fn new_copy(&self, diff: &TopicDiff, name: &str, topic: &Topic) -> NewTopic {
        let mut configs = self.copy_configs(name, topic).initial();

        let mut origin = Origin::new(&diff.cluster, topic.id, &self.source_addresses);
        origin.selections.insert(self.topics.fingerprint());
        origin.is_first_copy = true;
        configs.insert(ORIGIN.name.to_owned(), origin.to_string());

        linked(name, topic.partitions, configs, (&diff.cluster, topic.id))
    }

    /// A cluster without a bucket refuses a tiered topic.
    async fn create_untiered(&self, refused: &NewTopic, refusal: Error) -> Result<(), Error> {
        let mut topic = refused.clone();
        topic.configs.retain(|(name, value)| !(name == REMOTE_STORAGE_ENABLE.name && value == "true"));
        if topic.configs.len() == refused.configs.len() {
            return Err(refusal);
        }

        self.destination.create_topic(topic).await?;
        self.notes.warn(&format!(
            "topic '{}' is tiered at the source, but its copy keeps all records on the brokers' disks: {refusal}",
            refused.name
        ));
        Ok(())
    }

    fn copy_configs(&self, name: &str, topic: &Topic) -> CopyConfigs {
        let configs = CopyConfigs::of(&topic.configs);
        configs.unsupported.iter().for_each(|what| self.notes.warn(&format!("topic '{name}' has {what}")));
        configs
    }

    async fn align(
        &self,
        diff: &TopicDiff,
        name: &str,
        pair: &Pair,
        changes: &mut Changes,
    ) -> Result<(), Error> {
        let Pair { source, copy } = pair;
        if source.partitions > copy.partitions {
            self.destination.create_partitions(name, source.partitions).await?;
            changes.has_grown = true;
        }

        let wanted = self.copy_configs(name, source);
        let mut altered = wanted.changes(&copy.configs);
        let origin = self.origin_of(diff, pair);
        let text = origin.to_string();
        if Origin::recorded(copy).is_none_or(|recorded| recorded.topic != origin.topic) {
            altered.push((ORIGIN.name, Some(&text)));
        }
        alter_if_linked(&self.destination, name, copy, &altered).await.map(drop)
    }
}

/// Changes the configs of a copy. Returns `false`, and changes nothing, if the copy was promoted or deleted after it was read.
///
/// The request also sets `flotilla.link.source` to the value that was read. No existing topic can become linked, so the managers
/// refuse the whole request if a promotion is earlier in their log.
pub(crate) async fn alter_if_linked(
    client: &Client,
    name: &str,
    copy: &Topic,
    changes: &ConfigChanges<'_>,
) -> Result<bool, Error> {
    let Some(source) = copy.config(&LINK_SOURCE) else { return Ok(false) };
    if changes.is_empty() {
        return Ok(true);
    }

    let guarded = [changes, &[(LINK_SOURCE.name, Some(source))]].concat();
    let Err(error) = client.alter_configs(ConfigResource::Topic, name, &guarded).await else {
        return Ok(true);
    };
    match error.code() {
        Some(ResponseError::UnknownTopicOrPartition) => Ok(false),
        Some(ResponseError::InvalidConfig) if has_lost_source(client, name, source).await => Ok(false),
        _ => Err(error),
    }
}

/// Whether the topic is known to be deleted, or no longer linked to `source`.
async fn has_lost_source(client: &Client, name: &str, source: &str) -> bool {
    match client.configs(ConfigResource::Topic, name, Detail::Values).await {
        Ok(configs) => !configs.iter().any(|config| {
            config.name.as_str() == LINK_SOURCE.name && config.value.as_deref() == Some(source)
        }),
        Err(error) => error.code() == Some(ResponseError::UnknownTopicOrPartition),
    }
}

/// A new topic that copies the one with this id in that cluster.
pub(crate) fn linked(
    name: &str,
    partitions: i32,
    mut configs: BTreeMap<String, String>,
    (cluster, id): (&str, Uuid),
) -> NewTopic {
    configs.insert(LINK_SOURCE.name.to_owned(), format!("{cluster},{id}"));
    NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replicas: None,
        configs: configs.into_iter().collect(),
    }
}
