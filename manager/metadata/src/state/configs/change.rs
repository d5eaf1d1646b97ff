//! The changes of IncrementalAlterConfigs (KIP-339).

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::cluster::bucket;
use super::definition::{ConfigDef, excerpt, items, join_distinct};
use super::{group_table, level_14, table};
use crate::state::{BrokerId, SettingError, TopicId};

/// What has configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigResource {
    /// A topic.
    Topic(TopicId),
    /// A broker. `None` stands for the default of all brokers.
    Broker(Option<BrokerId>),
}

/// A change of one config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// The name of the config.
    pub name: String,
    /// What happens to its value.
    pub operation: ConfigOperation,
}

/// What happens to the value of a config.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    /// It is replaced.
    Set(String),
    /// The default counts again. This succeeds for any name, as MirrorMaker 2 expects.
    Delete,
    /// The list gains those of these items that it lacks. A list that is not set begins with its default.
    Append(String),
    /// The list loses these items.
    Subtract(String),
}

/// Sets a config to the value, or with `None` deletes it.
impl From<&(&str, Option<String>)> for ConfigChange {
    fn from((name, value): &(&str, Option<String>)) -> Self {
        value.as_deref().map_or_else(|| Self::delete(name), |value| Self::set(name, value))
    }
}

impl ConfigChange {
    /// Sets a value.
    pub fn set(name: &str, value: &str) -> Self {
        Self { name: name.to_owned(), operation: ConfigOperation::Set(value.to_owned()) }
    }

    /// Goes back to the default.
    pub fn delete(name: &str) -> Self {
        Self { name: name.to_owned(), operation: ConfigOperation::Delete }
    }

    /// Whether it changes `cleanup.policy`, or sets it again.
    pub fn is_of_policy(&self) -> bool {
        self.name == table::CLEANUP_POLICY.name
    }

    /// Whether it sets a config that delays the records of share groups. Nodes of feature level 9 know none of these.
    pub fn sets_delay(&self) -> bool {
        let configs = [
            table::SHARE_DELIVERY_DELAY_MS,
            group_table::SHARE_MAX_DELAYED_RECORDS,
            group_table::SHARE_RETRY_BACKOFF_MAX_MS,
            group_table::SHARE_RETRY_BACKOFF_MS,
        ];
        self.operation != ConfigOperation::Delete && configs.iter().any(|config| config.name == self.name)
    }

    /// Whether it sets a group config that nodes of feature level 10 do not know.
    pub(in crate::state) fn needs_queues(&self) -> bool {
        let configs = [group_table::SHARE_FETCH_MAX_RECORDS, group_table::SHARE_RETRY_JITTER_PERCENT];
        self.operation != ConfigOperation::Delete && configs.iter().any(|config| config.name == self.name)
    }

    /// Whether it needs feature level 11. Older nodes ignore the deletion of a topic config that they do not know.
    pub fn needs_timelines(&self) -> bool {
        came_with_timelines(&self.name) && (self.operation != ConfigOperation::Delete || self.is_of_cluster())
    }

    /// Whether it needs feature level 12.
    pub(in crate::state) fn needs_wider_configs(&self) -> bool {
        matches!(&self.operation, ConfigOperation::Set(value) if super::needs_wider_configs(&self.name, value))
    }

    /// Whether it needs feature level 13.
    pub(in crate::state) fn needs_ordered_jobs(&self) -> bool {
        let configs = [
            group_table::SHARE_BEFORE_PROMOTION,
            group_table::SHARE_DELIVERY_ORDER,
            group_table::SHARE_MAX_BLOCKED_RANGES,
            table::JOB_ID_MAX_COUNT,
            table::JOB_ID_WINDOW_MS,
        ];
        self.operation != ConfigOperation::Delete && configs.iter().any(|config| config.name == self.name)
    }

    /// Whether it needs feature level 14.
    pub(in crate::state) fn needs_held_jobs(&self) -> bool {
        self.value().is_some_and(|value| level_14::needs_held_jobs(&self.name, value))
    }

    /// Whether it needs feature level 15.
    pub(in crate::state) fn needs_safe_queues(&self) -> bool {
        let name = self.name.as_str();
        let mut of_topics =
            super::sqs::PROTECTIONS.into_iter().chain([&table::JOB_EXPIRY_MS, &super::sqs::MOVE_TASKS]);
        self.operation != ConfigOperation::Delete
            && (of_topics.any(|config| config.name == name)
                || super::group_table::OF_LEVEL_15.contains(&name))
    }

    /// The value or the items of the change. `None` for a deletion.
    pub fn value(&self) -> Option<&str> {
        match &self.operation {
            ConfigOperation::Set(text) | ConfigOperation::Append(text) | ConfigOperation::Subtract(text) => {
                Some(text)
            }
            ConfigOperation::Delete => None,
        }
    }

    /// Whether it changes a cluster config.
    pub fn is_of_cluster(&self) -> bool {
        super::cluster::find(&self.name).is_some()
    }

    /// The value after this change, for the config `definition` that has the value `current`. `None` means not set.
    pub(in crate::state) fn apply(
        &self,
        definition: Option<&ConfigDef>,
        current: Option<&str>,
    ) -> Result<Option<String>, SettingError> {
        let known = || definition.ok_or_else(|| SettingError::UnknownConfig { name: excerpt(&self.name) });
        let list = || match known()? {
            list if list.syntax.is_list() => Ok(current.map_or_else(|| list.default_value(), str::to_owned)),
            _ => Err(SettingError::NotAList { name: self.name.clone() }),
        };
        let value = match &self.operation {
            ConfigOperation::Delete => return Ok(None),
            ConfigOperation::Set(value) => value.clone(),
            ConfigOperation::Append(added) => join_distinct(items(&list()?).chain(items(added))),
            ConfigOperation::Subtract(removed) => {
                let removed: BTreeSet<&str> = items(removed).collect();
                join_distinct(items(&list()?).filter(|item| !removed.contains(item)))
            }
        };
        known()?.normalize(&value).map(Some)
    }
}

/// Whether feature level 11 has added the config with this name.
pub(in crate::state) fn came_with_timelines(name: &str) -> bool {
    let added = [
        table::LINK_PROBLEMS,
        table::ORIGIN,
        bucket::ERASURE_DEADLINE_MS,
        bucket::UNDO_WINDOW_MS,
        bucket::RESTORED_FROM,
    ];
    added.iter().any(|config| config.name == name)
}

/// For logs. Names and values are escaped, because they come from clients.
impl fmt::Display for ConfigChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, value) = match &self.operation {
            ConfigOperation::Set(value) => ("=", value.as_str()),
            ConfigOperation::Delete => (" is the default", ""),
            ConfigOperation::Append(items) => ("+=", items.as_str()),
            ConfigOperation::Subtract(items) => ("-=", items.as_str()),
        };
        write!(f, "{}{sign}{}", excerpt(&self.name).escape_debug(), excerpt(value).escape_debug())
    }
}
