//! Deletes a queue: its group, its topics, the position of its redrives, and its configs.

use std::time::Duration;

use broker_core::protocol::ConfigResource;
use broker_core::service::group::GroupType;
use broker_core::service::share::REDRIVE_INFIX;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::{QueueError, dead_letter_topic, value};
use crate::client::Client;
use crate::error::Error;
use crate::groups::configs::is_default;

/// How long the coordinators may take to list their groups.
const LIST_WITHIN: Duration = Duration::from_secs(10);
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

impl Client {
    /// The topics that [`Client::delete_queue`] would delete. A dead-letter topic of another name than `NAME.dead`, or one that
    /// another group uses, is not among them.
    ///
    /// # Errors
    /// If nothing of the queue is left, if it has workers, or if its topic or its group has another use.
    pub async fn plan_queue_deletion(&self, name: &str) -> Result<Vec<String>, QueueError> {
        let letters = dead_letter_topic(name);
        // The configs are deleted last, so they identify a queue whose deletion was interrupted.
        let is_own = match manager_metadata::TopicName::new(name) {
            Ok(_) => value(&self.group_configs(name).await?, DEAD_LETTER_TOPIC) == letters,
            Err(_) => false,
        };
        if !is_own {
            self.queue_group(name).await?;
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

    /// Deletes a queue with the topics from [`Client::plan_queue_deletion`].
    ///
    /// # Errors
    /// If a step fails. A second attempt deletes the rest.
    pub async fn delete_queue(&self, name: &str, topics: &[String]) -> Result<(), QueueError> {
        // A queue that lost its group but kept its topic would deliver all finished jobs again.
        self.check_deletion_enabled().await?;

        // The group comes first: it refuses while it has members, or dead letters that are not written.
        for group in [name.to_owned(), format!("{name}{REDRIVE_INFIX}{name}")] {
            if self.describe_group(&group).await?.is_some() {
                unless_absent(self.delete_group(&group).await)?;
            }
        }
        for topic in topics {
            unless_absent(self.delete_topic(topic).await)?;
        }

        let configs = self.group_configs(name).await?;
        let resets: Vec<_> =
            configs.iter().filter(|it| !is_default(it)).map(|it| (it.name.as_str(), None)).collect();
        Ok(self.alter_configs(ConfigResource::Group, name, &resets).await?)
    }

    /// Refuses if others would lose records or positions. Returns whether another group uses the dead-letter topic.
    async fn check_only_use(&self, name: &str, letters: &str) -> Result<bool, QueueError> {
        let conflict = |why: String| Err(QueueError::Conflict(why));
        let is_wanted = |group: &str| !group.contains(REDRIVE_INFIX);
        let list = self.list_groups(is_wanted, usize::MAX, Instant::now() + LIST_WITHIN).await?;
        let mut is_shared = false;

        for group in &list.groups {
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
                is_shared |= group.group_type == GroupType::Share
                    && value(&self.group_configs(&group.name).await?, DEAD_LETTER_TOPIC) == letters;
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

fn unless_absent(outcome: Result<(), Error>) -> Result<(), Error> {
    use ResponseError::{GroupIdNotFound, UnknownTopicOrPartition};
    match outcome {
        Err(error) if matches!(error.code(), Some(GroupIdNotFound | UnknownTopicOrPartition)) => Ok(()),
        outcome => outcome,
    }
}
