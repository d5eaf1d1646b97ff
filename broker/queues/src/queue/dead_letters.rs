//! Checks a dead-letter topic before a group is given one. Kafka's admin API accepts any name.

use broker_client::Error;
use broker_client::admin::Detail;
use broker_core::protocol::ConfigResource;
use kafka_protocol::ResponseError;

use super::summary::is_queue;
use crate::error::QueueError;
use crate::queues::Queues;
use crate::values::value;

impl Queues {
    /// The queues whose failed jobs a redrive of the queue `topic` sends instead of its own: those that send their dead
    /// letters there, as far as the user may see them. Empty if the queue has a dead-letter topic itself.
    pub async fn redrive_sources(&self, topic: &str) -> Vec<String> {
        let mut sources = Vec::new();
        if !matches!(self.dead_letter_topic_of(topic).await, Ok(None)) {
            return sources;
        }

        for group in self.users_of(&[topic]).await.unwrap_or_default().groups {
            if is_queue(&group)
                && self.dead_letter_topic_of(&group.name).await.is_ok_and(|it| it.as_deref() == Some(topic))
            {
                sources.push(group.name);
            }
        }
        sources
    }

    /// Refuses a topic in which no dead letter of the group would arrive, or from which it would come back as a job. What the user
    /// may not describe is not checked.
    ///
    /// # Errors
    /// [`QueueError::Conflict`] if a change of the topic can repair that, and otherwise [`QueueError::Invalid`].
    pub async fn check_dead_letter_topic(&self, group: &str, topic: &str) -> Result<(), QueueError> {
        let refusal =
            |why: &str| Err(QueueError::Conflict(format!("topic '{}' {why}", topic.escape_debug())));

        if unless_denied(self.share_group_reads(group, topic).await)? == Some(true) {
            return Err(QueueError::Invalid(format!(
                "topic '{topic}' is read by this group, so each dead letter would come back as a job: choose another topic"
            )));
        }

        let configs = match self.client.configs(ConfigResource::Topic, topic, Detail::Values).await {
            Err(error) if error.code() == Some(ResponseError::UnknownTopicOrPartition) => {
                return refusal(
                    "does not exist: create it with the config errors.deadletterqueue.group.enable=true",
                );
            }
            configs => unless_denied(configs)?,
        };
        if configs.is_some_and(|configs| value(&configs, "errors.deadletterqueue.group.enable") != "true") {
            return refusal(
                "does not accept dead letters: set its config errors.deadletterqueue.group.enable to true",
            );
        }
        Ok(())
    }
}

pub(super) fn unless_denied<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.is_denied() => Ok(None),
        outcome => outcome.map(Some),
    }
}
