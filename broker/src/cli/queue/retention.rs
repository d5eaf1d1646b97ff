//! Changes the retention of an existing queue, in its topic and in its dead-letter topic.

use std::io::IsTerminal;

use broker_client::Client;
use broker_client::queues::{QueueSettings, dead_letter_topic};
use broker_client::retention::Limits;
use broker_core::protocol::ConfigResource;
use flotilla_ops::note;

use super::confirm;
use crate::cli::connect::{Wait, failed};
use crate::cli::failure::Failure;
use crate::cli::topic::configs;

const RETENTION: &str = "retention.ms";

/// A change that the cluster has validated and the user has confirmed.
pub(super) struct RetentionChange {
    /// The queue's own topic is last, so that repeating an interrupted command completes the change.
    topics: Vec<String>,
    millis: String,
    present_ms: Option<u64>,
}

/// What a topic keeps. `None` if the topic does not exist, or the user may not read its configs.
pub(super) fn limits_of(client: &Client, topic: &str) -> Option<Limits> {
    let configs = configs(topic, client).ok().filter(|configs| !configs.is_empty())?;
    Some(Limits::of(|name| {
        Some(configs.iter().find(|it| it.name.as_str() == name)?.value.as_ref()?.to_string())
    }))
}

impl RetentionChange {
    /// Changes nothing. If the new retention deletes records, it says how many, and requires a confirmation.
    pub(super) fn plan(
        client: &Client,
        queue: &QueueSettings,
        millis: u64,
        yes: bool,
    ) -> Result<Self, Failure> {
        let change = Self {
            topics: topics_to_change(client, queue, millis),
            millis: millis.to_string(),
            present_ms: queue.retention_ms,
        };
        let after = Limits::of(|name| (name == RETENTION).then(|| change.millis.clone()));
        let mut deletes = false;

        for topic in &change.topics {
            let checked = client.validate_configs(ConfigResource::Topic, topic, &change.configs()).wait();
            checked.map_err(|error| refusal(topic, error))?;

            let before = limits_of(client, topic).unwrap_or_else(|| Limits::of(|_| None));
            if let Some(deletion) =
                client.deletion(topic, before, after).wait().filter(|it| !it.is_harmless())
            {
                note!("Warning: in topic '{topic}', the shorter retention deletes up to {deletion}.");
                deletes = true;
            }
        }

        // A script that only makes sure that its queue exists must not delete jobs.
        if deletes && !yes && !std::io::stdin().is_terminal() {
            return Err(Failure::new("nothing was changed, because the shorter retention would delete jobs")
                .hint("add --yes to delete the jobs"));
        }
        confirm(yes || !deletes, "these jobs")?;
        Ok(change)
    }

    /// The retention of the queue until the change is applied.
    pub(super) fn present_ms(&self) -> Option<u64> {
        self.present_ms
    }

    pub(super) fn apply(&self, client: &Client) -> Result<(), Failure> {
        self.topics.iter().try_for_each(|topic| {
            let altered = client.alter_configs(ConfigResource::Topic, topic, &self.configs()).wait();
            altered.map_err(|error| {
                refusal(topic, error).hint("the queue is partly changed: run the command again")
            })
        })
    }

    fn configs(&self) -> [(&str, Option<&str>); 1] {
        [(RETENTION, Some(&self.millis))]
    }
}

/// A dead-letter topic of another name than `NAME.dead` does not belong to the queue, and keeps its retention.
fn topics_to_change(client: &Client, queue: &QueueSettings, millis: u64) -> Vec<String> {
    let letters = queue.dead_letter_topic.clone().filter(|topic| *topic == dead_letter_topic(&queue.name));
    if queue.retention_ms != Some(millis) {
        return letters.into_iter().chain([queue.name.clone()]).collect();
    }

    // Repeating the present value does not undo a longer retention that a user has chosen for the dead letters.
    let is_shorter =
        |topic: &String| limits_of(client, topic).and_then(Limits::ms).is_some_and(|kept| kept < millis);
    letters.into_iter().filter(is_shorter).collect()
}

fn refusal(topic: &str, error: broker_client::Error) -> Failure {
    failed(&format!("cannot change the retention of topic '{topic}'"), error)
}
