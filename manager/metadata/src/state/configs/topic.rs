//! The configs that were set for one topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::definition::{DEFAULT_RATIO, items, replica};
use super::sqs::{MOVE_TASKS, PROTECTIONS, is_of_sqs};
use super::table::{self, TOPIC_CONFIGS};
use super::{ClusterConfigs, ConfigChange, ConfigDef};
use crate::state::{
    BrokerId, CleanupPolicy, FeatureLevel, PartitionId, PlacementRefused, Replicas, Setting, SettingChange,
    SettingError, SettingKey, TimestampType,
};

/// The configs that were set for a topic: each at most once, and with a valid value. In the metadata, a topic of
/// records also inherits the defaults of the cluster, which are not stored with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Stored>", into = "Vec<Stored>")]
pub struct TopicSettings {
    /// The values by name, normalized.
    values: BTreeMap<&'static str, String>,
    inherited: Arc<BTreeMap<&'static str, String>>,
    /// Derived from both, and sorted by key: see [`Self::iter`].
    typed: Vec<Setting>,
}

/// One config in the log and in snapshots. The first seven variants are those of [`Setting`], which level 1 has. A value is
/// stored as one of them whenever that gives the same text back.
#[derive(Serialize, Deserialize)]
enum Stored {
    CleanupPolicy(CleanupPolicy),
    MaxMessageBytes(u32),
    TimestampType(TimestampType),
    MinInsyncReplicas(u8),
    RetentionBytes(Option<u64>),
    RetentionMs(Option<u64>),
    SegmentBytes(u32),
    Text { name: String, value: String },
}

impl TopicSettings {
    /// Configs with these values. If one appears twice, the last value counts.
    ///
    /// # Errors
    /// [`SettingError::BadValue`]
    pub fn new(settings: impl IntoIterator<Item = Setting>) -> Result<Self, SettingError> {
        let mut all = Self::default();
        settings.into_iter().try_for_each(|setting| all.change(SettingChange::Set(setting)))?;
        Ok(all)
    }

    /// The names and values that were set, sorted by name.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.values.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// The value that was set for the topic, or else as the default of the cluster.
    pub fn get(&self, config: &ConfigDef) -> Option<&str> {
        self.in_force(config.name)
    }

    /// The value that was set for the topic itself.
    pub fn own(&self, config: &ConfigDef) -> Option<&str> {
        self.values.get(config.name).map(String::as_str)
    }

    /// The same configs, with the defaults of this cluster.
    #[must_use]
    pub fn inheriting(mut self, cluster: &ClusterConfigs) -> Self {
        self.inherited = cluster.topic_defaults().clone();
        self.derive();
        self
    }

    /// The meaning of those configs that were set or inherited and have a [`Setting`], in the order of their keys. An empty
    /// `cleanup.policy` has none: use [`Self::compacts`] and [`Self::deletes`].
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Setting> {
        self.typed.iter()
    }

    /// Makes one change of level 1. An earlier value is replaced.
    ///
    /// # Errors
    /// [`SettingError::BadValue`]
    pub fn change(&mut self, change: SettingChange) -> Result<(), SettingError> {
        let value = match change {
            SettingChange::Set(setting) => Some(setting.checked()?.to_string()),
            SettingChange::Reset(_) => None,
        };
        self.put(change.key().as_str(), value);
        Ok(())
    }

    /// The configs after these changes, in their order.
    ///
    /// # Errors
    /// If a config is unknown, a value is invalid, or two values contradict each other.
    pub fn altered(&self, changes: &[ConfigChange]) -> Result<Self, SettingError> {
        let mut altered = self.clone();
        changes.iter().try_for_each(|change| altered.alter(change))?;
        let (min, max) = (&table::MIN_COMPACTION_LAG_MS, &table::MAX_COMPACTION_LAG_MS);
        if altered.number(min) > altered.number(max) {
            let expected = format!("at most {}, which is {}", max.name, altered.number(max));
            return Err(min.invalid(&altered.number(min).to_string(), expected));
        }
        if altered.is_tiered() && altered.compacts() {
            let expected = "false, because the topic is compacted".to_owned();
            return Err(table::REMOTE_STORAGE_ENABLE.invalid("true", expected));
        }
        Ok(altered)
    }

    /// Like [`Self::altered`], for a topic that exists. No broker may ever have known a linked topic as a writable one.
    ///
    /// # Errors
    /// Also if the changes set `flotilla.link.source`.
    pub fn altered_later(&self, changes: &[ConfigChange]) -> Result<Self, SettingError> {
        let altered = self.altered(changes)?;
        match altered.link_source() {
            Some(source) if self.link_source() != Some(source) => {
                Err(table::LINK_SOURCE.invalid(source, "it only for a new topic".to_owned()))
            }
            _ => Ok(altered),
        }
    }

    /// The feature level that can store these configs.
    pub fn level(&self) -> FeatureLevel {
        if PROTECTIONS
            .into_iter()
            .chain([&table::JOB_EXPIRY_MS, &MOVE_TASKS])
            .any(|it| self.own(it).is_some())
        {
            return FeatureLevel::SAFE_QUEUES;
        }
        if self.own(&table::JOB_ID_MAX_UNFINISHED).is_some() || self.has_sqs_configs() {
            return FeatureLevel::HELD_JOBS;
        }
        if self.own(&table::JOB_ID_WINDOW_MS).is_some() || self.own(&table::JOB_ID_MAX_COUNT).is_some() {
            return FeatureLevel::ORDERED_JOBS;
        }
        if self.own(&table::ORIGIN).is_some() || self.own(&table::LINK_PROBLEMS).is_some() {
            return FeatureLevel::TIMELINES;
        }
        if self.own(&table::SHARE_DELIVERY_DELAY_MS).is_some() {
            return FeatureLevel::DELAYS;
        }
        if self.link_source().is_some() {
            return FeatureLevel::LINKS;
        }
        if self.is_tiered() {
            return FeatureLevel::BUCKET;
        }
        let exact = SettingKey::ALL.into_iter().filter_map(|key| self.exactly(key)).count();
        if exact == self.values.len() { FeatureLevel::FIRST } else { FeatureLevel::KAFKA_PARITY }
    }

    /// Whether `cleanup.policy` includes `compact`.
    pub fn compacts(&self) -> bool {
        self.get(&table::CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact"))
    }

    /// Whether `cleanup.policy` includes `delete`, as it does by default.
    pub fn deletes(&self) -> bool {
        self.get(&table::CLEANUP_POLICY).is_none_or(|policy| policy.contains("delete"))
    }

    /// Whether retention applies. The log start of a linked topic follows that of its source instead.
    pub fn expires(&self) -> bool {
        self.deletes() && self.link_source().is_none()
    }

    /// `flotilla.link.source`. `None` unless the topic is linked.
    pub fn link_source(&self) -> Option<&str> {
        self.own(&table::LINK_SOURCE)
    }

    /// Whether `flotilla.origin` says that a restore has created the topic.
    pub fn is_of_restore(&self) -> bool {
        self.own(&table::ORIGIN).is_some_and(|origin| origin.starts_with("cluster="))
    }

    /// Whether the SQS endpoint has created the topic's queue, or has changed the queue's attributes or tags.
    pub fn has_sqs_configs(&self) -> bool {
        self.values.keys().any(|name| is_of_sqs(name))
    }

    /// `remote.storage.enable`
    pub fn is_tiered(&self) -> bool {
        self.get(&table::REMOTE_STORAGE_ENABLE) == Some("true")
    }

    /// The opposite of `remote.log.copy.disable`.
    pub fn is_backed_up(&self) -> bool {
        self.get(&table::REMOTE_LOG_COPY_DISABLE) != Some("true")
    }

    /// Whether the records that only the bucket has must go: `remote.log.delete.on.disable`.
    pub fn drops_remote_records(&self) -> bool {
        !self.is_tiered() && self.get(&table::REMOTE_LOG_DELETE_ON_DISABLE) == Some("true")
    }

    /// `local.retention.ms`. `None` means no limit of its own.
    pub fn local_retention_ms(&self) -> Option<u64> {
        self.number(&table::LOCAL_RETENTION_MS).try_into().ok().filter(|_| self.is_tiered())
    }

    /// `local.retention.bytes`. `None` means no limit of its own.
    pub fn local_retention_bytes(&self) -> Option<u64> {
        self.number(&table::LOCAL_RETENTION_BYTES).try_into().ok().filter(|_| self.is_tiered())
    }

    /// `errors.deadletterqueue.group.enable`
    pub fn takes_dead_letters(&self) -> bool {
        self.get(&table::DEAD_LETTERS_ENABLE) == Some("true")
    }

    /// `job.id.window.ms`
    pub fn deduplication_window_ms(&self) -> i64 {
        self.number(&table::JOB_ID_WINDOW_MS)
    }

    /// `job.id.max.count`
    pub fn deduplication_max_count(&self) -> u64 {
        self.number(&table::JOB_ID_MAX_COUNT).unsigned_abs()
    }

    /// `job.id.max.unfinished`
    pub fn deduplication_max_unfinished(&self) -> u64 {
        self.number(&table::JOB_ID_MAX_UNFINISHED).unsigned_abs()
    }

    /// `share.delivery.delay.ms`. `None` if timestamps delay nothing.
    pub fn delivery_delay(&self) -> Option<Duration> {
        self.number(&table::SHARE_DELIVERY_DELAY_MS).try_into().ok().map(Duration::from_millis)
    }

    /// `retention.ms`. `None` means no limit.
    pub fn retention_ms(&self) -> Option<u64> {
        self.number(&table::RETENTION_MS).try_into().ok()
    }

    /// `retention.bytes`. `None` means no limit.
    pub fn retention_bytes(&self) -> Option<u64> {
        self.number(&table::RETENTION_BYTES).try_into().ok()
    }

    /// `segment.ms`
    pub fn segment_ms(&self) -> u64 {
        self.number(&table::SEGMENT_MS).unsigned_abs()
    }

    /// `segment.bytes`
    pub fn segment_bytes(&self) -> u64 {
        self.number(&table::SEGMENT_BYTES).unsigned_abs()
    }

    /// `delete.retention.ms`
    pub fn delete_retention_ms(&self) -> u64 {
        self.number(&table::DELETE_RETENTION_MS).unsigned_abs()
    }

    /// `min.compaction.lag.ms`
    pub fn min_compaction_lag_ms(&self) -> u64 {
        self.number(&table::MIN_COMPACTION_LAG_MS).unsigned_abs()
    }

    /// `max.compaction.lag.ms`
    pub fn max_compaction_lag_ms(&self) -> u64 {
        self.number(&table::MAX_COMPACTION_LAG_MS).unsigned_abs()
    }

    /// `min.cleanable.dirty.ratio`
    pub fn min_cleanable_dirty_ratio(&self) -> f64 {
        self.get(&table::MIN_CLEANABLE_DIRTY_RATIO)
            .and_then(|ratio| ratio.parse().ok())
            .unwrap_or(DEFAULT_RATIO)
    }

    /// `message.timestamp.before.max.ms`
    pub fn timestamp_before_max_ms(&self) -> u64 {
        self.number(&table::TIMESTAMP_BEFORE_MAX_MS).unsigned_abs()
    }

    /// `message.timestamp.after.max.ms`
    pub fn timestamp_after_max_ms(&self) -> u64 {
        self.number(&table::TIMESTAMP_AFTER_MAX_MS).unsigned_abs()
    }

    /// `max.message.bytes`
    pub fn max_message_bytes(&self) -> u64 {
        self.number(&table::MAX_MESSAGE_BYTES).unsigned_abs()
    }

    /// `max.decompressed.message.bytes`
    pub fn max_decompressed_message_bytes(&self) -> u64 {
        self.number(&table::MAX_DECOMPRESSED_MESSAGE_BYTES).unsigned_abs()
    }

    /// Tells which replicas one of the two lists of throttled replicas names. `None` if the list is empty.
    pub fn throttled(&self, list: &ConfigDef) -> Option<impl Fn(PartitionId, BrokerId) -> bool + use<>> {
        let list = self.get(list).filter(|list| !list.is_empty())?;
        let is_all = list == "*";
        let named: std::collections::BTreeSet<(u32, u64)> = items(list).filter_map(replica).collect();
        Some(move |partition: PartitionId, broker: BrokerId| {
            is_all || named.contains(&(partition.as_u32(), broker.as_u64()))
        })
    }

    /// Checks that a majority of these replicas satisfies `min.insync.replicas`. As in Kafka, a value above the number of
    /// replicas stands for all of them.
    ///
    /// # Errors
    /// [`PlacementRefused::MinInsync`]
    pub fn check_majority(&self, replicas: &Replicas) -> Result<(), PlacementRefused> {
        self.check_majority_at(FeatureLevel::NEWEST, replicas)
    }

    /// Like [`Self::check_majority`], by the rule of a feature level. Below level 5, the value counts as it is.
    pub(crate) fn check_majority_at(
        &self,
        level: FeatureLevel,
        replicas: &Replicas,
    ) -> Result<(), PlacementRefused> {
        let demanded = self.number(&table::MIN_INSYNC_REPLICAS).unsigned_abs() as usize;
        let (count, majority) = (replicas.as_slice().len(), replicas.majority());
        let effective = if level >= FeatureLevel::KAFKA_PARITY { demanded.min(count) } else { demanded };
        if effective > majority {
            return Err(PlacementRefused::MinInsync { demanded, replicas: count, majority });
        }
        Ok(())
    }

    fn alter(&mut self, change: &ConfigChange) -> Result<(), SettingError> {
        let config = table::find(TOPIC_CONFIGS, &change.name);
        let value = change.apply(config, config.and_then(|config| self.own(config)))?;
        if let Some(config) = config {
            self.put(config.name, value);
        }
        Ok(())
    }

    fn put(&mut self, name: &'static str, value: Option<String>) {
        match value {
            Some(value) => self.values.insert(name, value),
            None => self.values.remove(name),
        };
        self.derive();
    }

    fn in_force(&self, name: &str) -> Option<&str> {
        self.values.get(name).or_else(|| self.inherited.get(name)).map(String::as_str)
    }

    fn derive(&mut self) {
        self.typed = SettingKey::ALL.into_iter().filter_map(|key| self.meaning(key)).collect();
    }

    /// The value of a numeric config, or its default.
    ///
    /// # Panics
    /// If the config is not a whole number.
    pub fn number(&self, config: &ConfigDef) -> i64 {
        config.number(self.get(config))
    }

    /// The setting of level 1 that means the same as the value, if one is set.
    fn meaning(&self, key: SettingKey) -> Option<Setting> {
        let value = self.in_force(key.as_str())?;
        match key {
            SettingKey::RetentionBytes => Some(Setting::RetentionBytes(value.parse().ok())),
            SettingKey::MaxMessageBytes => value.parse().ok().map(Setting::MaxMessageBytes),
            _ => key.parse(value).ok(),
        }
    }

    /// The setting of level 1 that also has the same text, if there is one.
    fn exactly(&self, key: SettingKey) -> Option<Setting> {
        let value = self.values.get(key.as_str())?;
        key.parse(value).ok().filter(|setting| setting.to_string() == *value)
    }
}

impl TryFrom<Vec<Stored>> for TopicSettings {
    type Error = SettingError;

    fn try_from(stored: Vec<Stored>) -> Result<Self, SettingError> {
        let mut all = Self::default();
        for config in stored {
            let setting = match config {
                Stored::CleanupPolicy(policy) => Setting::CleanupPolicy(policy),
                Stored::MaxMessageBytes(bytes) => Setting::MaxMessageBytes(bytes),
                Stored::TimestampType(timestamps) => Setting::TimestampType(timestamps),
                Stored::MinInsyncReplicas(replicas) => Setting::MinInsyncReplicas(replicas),
                Stored::RetentionBytes(limit) => Setting::RetentionBytes(limit),
                Stored::RetentionMs(limit) => Setting::RetentionMs(limit),
                Stored::SegmentBytes(bytes) => Setting::SegmentBytes(bytes),
                Stored::Text { name, value } => {
                    all.alter(&ConfigChange::set(&name, &value))?;
                    continue;
                }
            };
            all.change(SettingChange::Set(setting))?;
        }
        Ok(all)
    }
}

impl From<TopicSettings> for Vec<Stored> {
    fn from(settings: TopicSettings) -> Self {
        let exact: Vec<Setting> =
            SettingKey::ALL.into_iter().filter_map(|key| settings.exactly(key)).collect();
        let mut values = settings.values;
        values.retain(|name, _| !exact.iter().any(|setting| setting.key().as_str() == *name));
        let exact = exact.into_iter().map(|setting| match setting {
            Setting::CleanupPolicy(policy) => Stored::CleanupPolicy(policy),
            Setting::MaxMessageBytes(bytes) => Stored::MaxMessageBytes(bytes),
            Setting::TimestampType(timestamps) => Stored::TimestampType(timestamps),
            Setting::MinInsyncReplicas(replicas) => Stored::MinInsyncReplicas(replicas),
            Setting::RetentionBytes(limit) => Stored::RetentionBytes(limit),
            Setting::RetentionMs(limit) => Stored::RetentionMs(limit),
            Setting::SegmentBytes(bytes) => Stored::SegmentBytes(bytes),
        });
        exact
            .chain(values.into_iter().map(|(name, value)| Stored::Text { name: name.to_owned(), value }))
            .collect()
    }
}
