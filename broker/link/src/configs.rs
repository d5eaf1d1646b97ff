//! The configs that a copy gets.

use std::collections::BTreeMap;

use broker_core::record::MAX_BATCH_BYTES;
use manager_metadata::configs::sqs;
use manager_metadata::configs::table::{self, TOPIC_CONFIGS};

use crate::inventory::{Configs, Topic};

/// These are copied even if they are the source's defaults. Our own defaults could delete or refuse records after the promotion.
const EFFECTIVE: [&str; 14] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// These describe one cluster's replicas or tasks, or where its topic came from. They are neither copied nor deleted.
pub(crate) const LOCAL: [&str; 7] = [
    sqs::MOVE_TASKS.name,
    table::LINK_PROBLEMS.name,
    table::LINK_SOURCE.name,
    table::ORIGIN.name,
    table::FOLLOWER_THROTTLED_REPLICAS.name,
    table::LEADER_THROTTLED_REPLICAS.name,
    table::MIN_INSYNC_REPLICAS.name,
];

/// These say where one cluster stores the records. A new copy gets the source's values, and the operator may change them.
const TIERING: [&str; 5] = [
    table::LOCAL_RETENTION_BYTES.name,
    table::LOCAL_RETENTION_MS.name,
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
    table::REMOTE_STORAGE_ENABLE.name,
];

/// The configs for the copy of a topic.
#[derive(Debug, Default)]
pub(crate) struct CopyConfigs {
    values: BTreeMap<String, String>,
    /// The configs that the copy cannot have as the source has them. Each continues "topic 'T' has ".
    pub(crate) unsupported: Vec<String>,
}

impl CopyConfigs {
    pub(crate) fn of(source: &Configs) -> Self {
        let mut wanted = Self::default();
        for (name, config) in source {
            if LOCAL.contains(&name.as_str()) || !(config.is_set || EFFECTIVE.contains(&name.as_str())) {
                continue;
            }
            let mut refuse = |what: &str| wanted.unsupported.push(format!("{name}={}, {what}", config.value));
            match table::find(TOPIC_CONFIGS, name).map(|known| (known, known.normalize(&config.value))) {
                None => refuse("which Flotilla does not support"),
                Some((known, Err(_))) => {
                    refuse(&format!("but Flotilla accepts only {}", known.syntax.expected()))
                }
                Some((known, Ok(value)))
                    if *known == table::MAX_MESSAGE_BYTES
                        && value.parse().is_ok_and(|it: usize| it > MAX_BATCH_BYTES) =>
                {
                    refuse(&format!(
                        "but its copy gets {MAX_BATCH_BYTES}, the largest batch that Flotilla stores"
                    ));
                    wanted.values.insert(name.clone(), MAX_BATCH_BYTES.to_string());
                }
                Some((_, Ok(value))) => drop(wanted.values.insert(name.clone(), value)),
            }
        }
        wanted
    }

    /// The configs of a new copy.
    pub(crate) fn initial(self) -> BTreeMap<String, String> {
        self.values
    }

    /// The configs of the copy to set, and with `None` to delete.
    pub(crate) fn changes<'a>(&'a self, copy: &'a Configs) -> Vec<(&'a str, Option<&'a str>)> {
        let has = |name: &str, value: &str| copy.get(name).is_some_and(|it| it.is_set && it.value == value);
        let to_set = self.values.iter().filter(|(name, value)| !has(name, value));
        let to_delete = copy.iter().filter(|(name, config)| {
            config.is_set && !LOCAL.contains(&name.as_str()) && !self.values.contains_key(*name)
        });
        let to_set = to_set.map(|(name, value)| (name.as_str(), Some(value.as_str())));
        let all = to_set.chain(to_delete.map(|(name, _)| (name.as_str(), None)));
        all.filter(|(name, _)| !TIERING.contains(name)).collect()
    }
}

/// The `delete.retention.ms` of a compacted topic.
pub(crate) fn delete_retention_ms(topic: &Topic) -> Option<u64> {
    topic.config(&table::DELETE_RETENTION_MS).filter(|_| topic.is_compacted())?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::Config;

    fn configs(all: &[(&str, &str, bool)]) -> Configs {
        all.iter()
            .map(|&(name, value, is_set)| (name.to_owned(), Config { value: value.to_owned(), is_set }))
            .collect()
    }

    #[test]
    fn a_copy_gets_effective_retention_and_never_the_link_of_its_source() {
        let wanted = CopyConfigs::of(&configs(&[
            ("retention.ms", "-1", false),
            ("flush.ms", "5", false),
            ("max.message.bytes", "100000000", true),
            ("message.format.version", "2.8", true),
            ("remote.storage.enable", "true", true),
            ("flotilla.link.source", "a,b", true),
        ]));
        assert_eq!(wanted.unsupported.len(), 2);
        let copy = configs(&[
            ("retention.ms", "-1", false),
            ("flush.ms", "5", true),
            ("local.retention.ms", "5", true),
            ("flotilla.link.source", "c,d", true),
        ]);
        let expected =
            [("max.message.bytes", Some("15728640")), ("retention.ms", Some("-1")), ("flush.ms", None)];
        assert_eq!(wanted.changes(&copy), expected);
    }
}
