//! Alters a queue, and makes the single changes of which a creation consists too.
//!
//! The changes are requests of Kafka's protocol, unless [`Queues::on_behalf_of`] has named a broker.

use std::sync::Arc;
use std::time::Duration;

use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupName;
use broker_core::service::{Backend, ConfigTarget, Intent, NewTopic, TopicError};
use kafka_protocol::ResponseError;
use manager_metadata::configs::{Author, ConfigChange};
use manager_metadata::{TopicName, TopicSettings};

use crate::error::QueueError;
use crate::queues::Queues;

const CHANGE_WITHIN: Duration = Duration::from_secs(20);

/// Configs to set, and with `None` to delete.
pub type Changes = Vec<(&'static str, Option<String>)>;

/// New configs for the parts of a queue.
#[derive(Clone, Debug, Default)]
pub struct QueueConfigs {
    /// A topic that exists, and the changes after which it accepts the queue's dead letters.
    pub letters: Option<(String, Changes)>,
    /// For the queue's topic.
    pub topic: Changes,
    /// For the queue's group.
    pub group: Changes,
}

impl Queues {
    /// A clone that makes its changes through the broker in which it runs, which records their author.
    #[must_use]
    pub fn on_behalf_of(&self, author: Author, broker: Arc<dyn Backend>) -> Self {
        Self { within: Some((broker, author)), ..self.clone() }
    }

    /// Changes the configs of a queue.
    ///
    /// # Errors
    /// Group configs that exceed the bounds of the cluster are refused before the first change.
    pub async fn alter(&self, name: &str, configs: &QueueConfigs) -> Result<(), QueueError> {
        if !configs.group.is_empty() {
            self.check_settings(name, &configs.group).await?;
        }
        self.write(name, configs).await
    }

    /// The group is last: its dead letters must fit, and a concurrent creation must see that the topic has changed.
    pub(super) async fn write(&self, name: &str, configs: &QueueConfigs) -> Result<(), QueueError> {
        if let Some((topic, changes)) = &configs.letters {
            self.set_configs(ConfigResource::Topic, topic, changes).await?;
        }
        self.set_configs(ConfigResource::Topic, name, &configs.topic).await?;
        self.set_configs(ConfigResource::Group, name, &configs.group).await
    }

    async fn set_configs(&self, of: ConfigResource, name: &str, changes: &Changes) -> Result<(), QueueError> {
        let Some((broker, author)) = self.within.as_ref().filter(|_| !changes.is_empty()) else {
            return Ok(self.client.alter_configs(of, name, &borrowed(changes)).await?);
        };

        let target = match of {
            ConfigResource::Group => ConfigTarget::Group(name.to_owned()),
            _ => ConfigTarget::Topic(topic_name(name)?),
        };
        let changes = changes.iter().map(ConfigChange::from).collect();
        Ok(broker.alter_configs(target, changes, author.clone(), Intent::Do, CHANGE_WITHIN).await?)
    }

    /// Returns false if another client was faster.
    pub(super) async fn create_if_absent(
        &self,
        topic: broker_client::admin::NewTopic,
    ) -> Result<bool, QueueError> {
        let Some((broker, _)) = &self.within else {
            return match self.client.create_topic(topic).await {
                Err(error) if error.code() == Some(ResponseError::TopicAlreadyExists) => Ok(false),
                created => Ok(created.map(|_| true)?),
            };
        };

        let configs: Vec<_> =
            topic.configs.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
        let topic = NewTopic {
            name: topic_name(&topic.name)?,
            partitions: topic.partitions.map(i32::unsigned_abs),
            replicas: topic.replicas.map(i16::unsigned_abs),
            settings: TopicSettings::default().altered(&configs).map_err(TopicError::from)?,
        };
        match broker.create_topic(topic, Intent::Do, CHANGE_WITHIN).await {
            Err(TopicError::Exists { .. }) => Ok(false),
            created => Ok(created.map(|_| true)?),
        }
    }

    /// Fixes where the group starts, so that it misses no job that arrives before its first worker.
    pub(super) async fn subscribe(&self, name: &str) -> Result<(), QueueError> {
        let Some((broker, _)) = &self.within else { return Ok(self.subscribe_from_start(name).await?) };

        let (topic, _) = broker.topic_id(name).ok_or_else(|| QueueError::Absent(name.to_owned()))?;
        let subscribed = broker.subscribe_share_group(GroupName::new(name), topic, true).await;
        subscribed.ok_or(TopicError::NoManagers)?.map_err(|why| QueueError::Invalid(why.to_string()))
    }
}

pub(super) fn borrowed(changes: &Changes) -> Vec<(&str, Option<&str>)> {
    changes.iter().map(|(name, value)| (*name, value.as_deref())).collect()
}

pub(super) fn topic_name(name: &str) -> Result<TopicName, QueueError> {
    TopicName::new(name).map_err(|why| QueueError::Invalid(format!("invalid name {name:.300?}: {why}")))
}
