//! Deletes a queue: its group, its topics, the position of its redrives, and its configs.

use broker_client::Error;
use broker_client::admin::ConfigEntry;
use broker_client::groups::configs::is_default;
use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::share::REDRIVE_INFIX;
use kafka_protocol::ResponseError;
use manager_metadata::configs::sqs;

use crate::error::QueueError;
use crate::queues::Queues;
use crate::redrive::position_group;
use crate::values::{dead_letter_topic, value};

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

impl Queues {
    /// The topics that [`Queues::delete`] would delete. A dead-letter topic of another name than `NAME.dead`, or one
    /// that another group uses, is not among them.
    ///
    /// # Errors
    /// If nothing of the queue is left, if it has workers, or if its topic or its group has another use.
    pub async fn plan_deletion(&self, name: &str) -> Result<Vec<String>, QueueError> {
        let letters = dead_letter_topic(name);
        // The configs are deleted last, so they identify a queue whose deletion was interrupted.
        let is_own = match manager_metadata::TopicName::new(name) {
            Ok(_) => value(&self.client.group_configs(name).await?, DEAD_LETTER_TOPIC) == letters,
            Err(_) => false,
        };
        // A queue of SQS has no such config. Its topic is deleted last, and identifies the queue.
        let configs = self.visible_configs(name).await?;
        if !is_own && !has_sqs_configs(&configs) {
            self.group(name).await?;
        }

        let is_shared = self.check_only_use(name, &letters).await?;
        let mut topics = Vec::new();
        for topic in [Some(name.to_owned()), (is_own && !is_shared).then_some(letters)].into_iter().flatten()
        {
            if self.exists(&topic).await? {
                topics.push(topic);
            }
        }
        Ok(topics)
    }

    /// Deletes a queue with the topics from [`Queues::plan_deletion`].
    ///
    /// # Errors
    /// If a step fails. A second attempt deletes the rest.
    pub async fn delete(&self, name: &str, topics: &[String]) -> Result<(), QueueError> {
        // A queue that lost its group but kept its topic would deliver all finished jobs again.
        self.client.check_deletable(name).await?;
        for topic in topics.iter().filter(|topic| *topic != name) {
            self.client.check_deletable(topic).await?;
        }

        // The group comes first: it refuses while it has members, or dead letters that are not written.
        self.delete_group_if_present(name).await?;

        // Clients of SQS create a missing queue by themselves, and the new queue must keep its configs.
        let deletes_topic_last = topics == [name] && has_sqs_configs(&self.visible_configs(name).await?);
        if deletes_topic_last {
            self.delete_group_configs(name).await?;
        }
        for topic in topics {
            unless_absent(self.client.delete_topic(topic).await)?;
        }

        self.delete_group_if_present(&position_group(name, name)).await?;
        if deletes_topic_last { Ok(()) } else { self.delete_group_configs(name).await }
    }

    async fn delete_group_if_present(&self, group: &str) -> Result<(), Error> {
        if self.client.describe_group(group).await?.is_some() {
            unless_absent(self.client.delete_group(group).await)?;
        }
        Ok(())
    }

    async fn delete_group_configs(&self, name: &str) -> Result<(), QueueError> {
        let configs = self.client.group_configs(name).await?;
        let resets: Vec<_> =
            configs.iter().filter(|it| !is_default(it)).map(|it| (it.name.as_str(), None)).collect();
        Ok(self.client.alter_configs(ConfigResource::Group, name, &resets).await?)
    }

    /// Refuses if others would lose records or positions. Returns whether another group uses the dead-letter topic.
    async fn check_only_use(&self, name: &str, letters: &str) -> Result<bool, QueueError> {
        let conflict = |why: String| Err(QueueError::Conflict(why));
        let list = self.users_of(&[name, letters]).await?;
        let mut is_shared = false;

        for group in list.groups.iter().filter(|group| !group.name.contains(REDRIVE_INFIX)) {
            let shown = group.name.escape_debug();
            let Some(offsets) = &group.offsets else {
                return conflict(format!(
                    "cannot tell whether group '{shown}' reads topic '{name}': try again"
                ));
            };

            if group.name != name {
                if offsets.reads(name) {
                    return conflict(format!(
                        "group '{shown}' also reads topic '{name}': delete that group or its offsets first"
                    ));
                }
                if group.group_type != GroupType::Share {
                    continue;
                }

                let configs = self.client.group_configs(&group.name).await?;
                is_shared |= value(&configs, DEAD_LETTER_TOPIC) == letters;
            } else if group.group_type != GroupType::Share {
                return Err(QueueError::Absent(name.to_owned()));
            } else if group.members.is_some_and(|members| members > 0) {
                return conflict(format!("queue '{name}' has workers: stop them first"));
            } else if let Some((other, _)) = offsets.positions().into_keys().find(|(topic, _)| topic != name)
            {
                return conflict(format!(
                    "group '{name}' also reads topic '{other}': delete its offsets in that topic first"
                ));
            }
        }

        match list.gaps.first() {
            Some(gap) => conflict(format!("cannot tell whether other groups read topic '{name}': {gap}")),
            None => Ok(is_shared),
        }
    }
}

/// Whether the SQS endpoint has created or changed the topic with these configs.
fn has_sqs_configs(topic: &[ConfigEntry]) -> bool {
    topic.iter().any(|config| sqs::is_of_sqs(&config.name))
}

fn unless_absent(outcome: Result<(), Error>) -> Result<(), Error> {
    use ResponseError::{GroupIdNotFound, UnknownTopicOrPartition};
    match outcome {
        Err(error) if matches!(error.code(), Some(GroupIdNotFound | UnknownTopicOrPartition)) => Ok(()),
        outcome => outcome,
    }
}
