//! A topic to create at the start, as with the flag `--topic` of `dev` and `serve --ephemeral`.

use std::ffi::OsString;
use std::str::FromStr;
use std::time::Duration;

use broker_core::service::{Admin, Intent, NewTopic, TopicError};
use broker_server::Broker;
use flotilla_ops::input::trim;
use manager_metadata::configs::ConfigChange;
use manager_metadata::{MAX_PARTITIONS_PER_TOPIC, TopicName, TopicSettings};

use crate::cli::setting;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A topic that exists before a cluster reports that it is ready.
#[derive(Clone, Debug)]
pub struct InitialTopic {
    topic: NewTopic,
    typed: String,
}

impl InitialTopic {
    /// Creates the topic unless it exists, and waits for its leaders.
    ///
    /// # Errors
    /// A message that contains the topic's name.
    pub async fn create(&self, broker: &Broker) -> Result<(), String> {
        match broker.backend().create_topic(self.topic.clone(), Intent::Do, TIMEOUT).await {
            Ok(_) | Err(TopicError::Exists { .. }) => Ok(()),
            Err(why) => Err(format!("cannot create topic '{}': {why}", self.topic.name)),
        }
    }

    pub(crate) fn to_flag(&self) -> OsString {
        format!("--topic={}", self.typed).into()
    }
}

impl FromStr for InitialTopic {
    type Err = String;

    /// Parses `NAME[:PARTITIONS][:CONFIG=VALUE]...`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.split(':').map(trim).peekable();
        let name = TopicName::new(parts.next().unwrap_or_default()).map_err(|why| why.to_string())?;
        let partitions = parts.next_if(|part| !part.contains('=')).map(partitions).transpose()?;

        let configs: Vec<_> = parts.map(setting).collect::<Result<_, _>>()?;
        let changes: Vec<_> = configs.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
        let settings = TopicSettings::default().altered(&changes).map_err(|why| why.to_string())?;

        Ok(Self { topic: NewTopic { name, partitions, replicas: None, settings }, typed: text.to_owned() })
    }
}

fn partitions(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| (1..=MAX_PARTITIONS_PER_TOPIC as u32).contains(count));
    count.ok_or_else(|| format!("the number of partitions must be from 1 to {MAX_PARTITIONS_PER_TOPIC}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_partitions_and_the_configs_are_optional() {
        for (text, partitions, compacts) in [
            ("users", None, false),
            ("users:3", Some(3), false),
            ("users:cleanup.policy=compact", None, true),
            ("users: 3:retention.ms=7d:cleanup.policy=compact,delete", Some(3), true),
        ] {
            let topic = text.parse::<InitialTopic>().unwrap().topic;
            assert_eq!((topic.name.as_str(), topic.partitions), ("users", partitions));
            assert_eq!(topic.settings.compacts(), compacts, "{text}");
        }
    }

    #[test]
    fn an_error_says_which_part_is_wrong() {
        for (text, reason) in
            [("a:0", "partitions"), ("a:x", "partitions"), ("a:1:3", "NAME=VALUE"), ("a:b=1", "b")]
        {
            let error = text.parse::<InitialTopic>().unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
        assert!("a,b".parse::<InitialTopic>().is_err());
    }
}
