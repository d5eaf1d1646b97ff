//! The configs of one group.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::state::configs::cluster::defaults::{BOUNDED, default_bounds};
use crate::state::configs::group_table::{self as names, GROUP_CONFIGS};
use crate::state::configs::level_14::exceeds_old_limit;
use crate::state::configs::{
    AutoOffsetReset, ClusterConfigs, ConfigChange, ConfigDef, DeliveryLimits, table,
};
use crate::state::{SettingError, TopicName};

/// The longest value of a group's config, in bytes.
const MAX_VALUE_BYTES: usize = 255;

/// The configs that count for a group: what was set, or else the default. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfigs {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`, or [`Self::UNLIMITED`].
    pub delivery_count_limit: u16,
    /// Whether `share.delivery.order` is `key`.
    pub is_ordered: bool,
    /// Whether `share.delivery.on.failure` is `hold`.
    pub holds_failed: bool,
    /// `share.partition.max.blocked.ranges`
    pub max_blocked_ranges: u32,
    /// `share.delivery.paused`
    pub is_paused: bool,
    /// The limits for all workers together.
    pub limits: DeliveryLimits,
    /// `share.delivery.before.promotion`, unless it is `auto`.
    pub delivers_before_promotion: Option<bool>,
    /// `share.partition.max.record.locks`
    pub max_record_locks: u32,
    /// `share.fetch.max.records`, unless it is 0.
    pub max_fetch_records: Option<u64>,
    /// `share.partition.max.delayed.records`
    pub max_delayed_records: u32,
    /// `share.partition.max.backoff.records`
    pub max_backoff_records: u32,
    /// `share.retry.backoff.ms`
    pub retry_backoff: Duration,
    /// `share.retry.backoff.max.ms`
    pub retry_backoff_max: Duration,
    /// `share.retry.backoff.jitter.percent`
    pub retry_jitter_percent: u8,
    /// `share.renew.acknowledge.enable`
    pub is_renew_enabled: bool,
    /// Whether `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// `share.auto.offset.reset`
    pub auto_offset_reset: AutoOffsetReset,
    /// `errors.deadletterqueue.topic.name`
    pub dead_letter_topic: Option<TopicName>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_dead_letters: bool,
    /// `share.session.timeout.ms`
    pub share_session_timeout: Duration,
    /// `share.heartbeat.interval.ms`
    pub share_heartbeat_interval: Duration,
    /// `consumer.session.timeout.ms`
    pub consumer_session_timeout: Duration,
    /// `consumer.heartbeat.interval.ms`
    pub consumer_heartbeat_interval: Duration,
}

/// The configs that were set for a group: each at most once, and with a valid value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<(String, String)>", into = "Vec<(String, String)>")]
pub struct GroupSettings {
    /// The values by name, normalized.
    values: BTreeMap<&'static str, String>,
    /// Derived from `values`, for a cluster that sets no defaults and no bounds.
    configs: GroupConfigs,
}

impl Default for GroupConfigs {
    fn default() -> Self {
        Self::of(&BTreeMap::new())
    }
}

impl GroupConfigs {
    /// The delivery count limit of a group that delivers a record any number of times.
    pub const UNLIMITED: u16 = u16::MAX;

    fn of(values: &BTreeMap<&'static str, String>) -> Self {
        let text = |config: &ConfigDef| values.get(config.name).map(String::as_str);
        let number = |config: &ConfigDef| config.number(text(config)).unsigned_abs();
        let time = |config: &ConfigDef| Duration::from_millis(number(config));
        let deliveries = names::SHARE_DELIVERY_COUNT_LIMIT.number(text(&names::SHARE_DELIVERY_COUNT_LIMIT));
        Self {
            lock_duration: time(&names::SHARE_LOCK_DURATION_MS),
            delivery_count_limit: u16::try_from(deliveries).unwrap_or(Self::UNLIMITED),
            max_record_locks: number(&names::SHARE_MAX_RECORD_LOCKS) as u32,
            max_fetch_records: Some(number(&names::SHARE_FETCH_MAX_RECORDS)).filter(|most| *most > 0),
            max_delayed_records: number(&names::SHARE_MAX_DELAYED_RECORDS) as u32,
            max_backoff_records: number(&names::SHARE_MAX_BACKOFF_RECORDS) as u32,
            retry_backoff: time(&names::SHARE_RETRY_BACKOFF_MS),
            retry_backoff_max: time(&names::SHARE_RETRY_BACKOFF_MAX_MS),
            retry_jitter_percent: number(&names::SHARE_RETRY_JITTER_PERCENT) as u8,
            is_ordered: text(&names::SHARE_DELIVERY_ORDER) == Some("key"),
            holds_failed: text(&names::SHARE_ON_FAILURE) == Some("hold"),
            max_blocked_ranges: number(&names::SHARE_MAX_BLOCKED_RANGES) as u32,
            is_paused: text(&names::SHARE_DELIVERY_PAUSED) == Some("true"),
            limits: DeliveryLimits {
                rate: text(&names::SHARE_DELIVERY_RATE)
                    .and_then(|rate| rate.parse().ok())
                    .unwrap_or_default(),
                max_running: text(&names::SHARE_MAX_RUNNING).and_then(|most| most.parse().ok()),
            },
            delivers_before_promotion: text(&names::SHARE_BEFORE_PROMOTION)
                .and_then(|text| text.parse().ok()),
            is_renew_enabled: text(&names::SHARE_RENEW_ENABLE) != Some("false"),
            reads_committed: text(&names::SHARE_ISOLATION_LEVEL) == Some("read_committed"),
            auto_offset_reset: text(&names::SHARE_AUTO_OFFSET_RESET)
                .and_then(AutoOffsetReset::parse)
                .unwrap_or(AutoOffsetReset::Latest),
            dead_letter_topic: text(&names::DEAD_LETTER_TOPIC).and_then(|name| name.parse().ok()),
            copies_dead_letters: text(&names::DEAD_LETTER_COPY_ENABLE) == Some("true"),
            share_session_timeout: time(&names::SHARE_SESSION_TIMEOUT_MS),
            share_heartbeat_interval: time(&names::SHARE_HEARTBEAT_INTERVAL_MS),
            consumer_session_timeout: time(&names::CONSUMER_SESSION_TIMEOUT_MS),
            consumer_heartbeat_interval: time(&names::CONSUMER_HEARTBEAT_INTERVAL_MS),
        }
    }
}

impl GroupSettings {
    /// The names and values that were set, sorted by name.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.values.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// The value that was set.
    pub fn get(&self, config: &ConfigDef) -> Option<&str> {
        self.values.get(config.name).map(String::as_str)
    }

    /// The limits for all workers together. The cluster has no defaults for them.
    pub fn limits(&self) -> DeliveryLimits {
        self.configs.limits
    }

    /// Whether nothing is set.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The configs that count for the group in a cluster with these configs.
    pub fn configs(&self, cluster: &ClusterConfigs) -> GroupConfigs {
        if cluster.concerns_groups() { self.derive(cluster) } else { self.configs.clone() }
    }

    fn derive(&self, cluster: &ClusterConfigs) -> GroupConfigs {
        let values =
            GROUP_CONFIGS.iter().filter_map(|config| Some((config.name, self.in_force(config, cluster)?)));
        let mut configs = GroupConfigs::of(&values.collect());
        // The two may come from different places, and a session must outlast the time between heartbeats.
        for (interval, session) in [
            (&mut configs.share_heartbeat_interval, configs.share_session_timeout),
            (&mut configs.consumer_heartbeat_interval, configs.consumer_session_timeout),
        ] {
            if *interval >= session {
                *interval = session / 2;
            }
        }
        configs
    }

    /// The value that was set for the group or as the default of the cluster, within the bounds of the cluster. `None` if
    /// the built-in default counts.
    pub fn in_force(&self, config: &ConfigDef, cluster: &ClusterConfigs) -> Option<String> {
        let value = self.get(config).map(str::to_owned).or_else(|| cluster.default_of(config));
        if value.is_none() && config.name == names::SHARE_MAX_BACKOFF_RECORDS.name {
            // Below feature level 14, one limit covers both. A group that has set it keeps its behaviour.
            let delayed = self.in_force(&names::SHARE_MAX_DELAYED_RECORDS, cluster);
            return delayed.filter(|limit| !exceeds_old_limit(limit));
        }

        let Some((_, _, upper)) = BOUNDED.iter().find(|(bounded, ..)| bounded.name == config.name) else {
            return value;
        };
        let (min, max) = bounds(config, cluster)?;
        let number = config.magnitude(value.as_deref(), cluster.get(upper));
        let within = number.max(min).min(max);
        if within == number {
            return value;
        }

        // An upper bound can exceed the config's own range.
        let highest = config.syntax.range().map_or(within, |(_, highest)| highest.into());
        Some(within.min(highest).to_string())
    }

    /// Checks that the values which these changes have set are within the bounds of the cluster.
    ///
    /// # Errors
    /// [`SettingError::InvalidValue`]
    pub fn check_bounds(
        &self,
        changes: &[ConfigChange],
        cluster: &ClusterConfigs,
    ) -> Result<(), SettingError> {
        for (config, lower, upper) in
            BOUNDED.iter().filter(|it| changes.iter().any(|change| change.name == it.0.name))
        {
            if let (Some(value), Some((min, max))) = (self.get(config), bounds(config, cluster))
                && !(min..=max).contains(&config.magnitude(Some(value), cluster.get(upper)))
            {
                return Err(
                    config.invalid(value, format!("{min} to {max}, the range from {lower} to {upper}"))
                );
            }
        }
        Ok(())
    }

    /// The configs after these changes, in their order.
    ///
    /// # Errors
    /// If a config is unknown, a value is invalid, or a session would end between two heartbeats.
    pub fn altered(&self, changes: &[ConfigChange]) -> Result<Self, SettingError> {
        let mut values = self.values.clone();
        for change in changes {
            let config = table::find(GROUP_CONFIGS, &change.name);
            let current = values.remove(change.name.as_str());
            if let (Some(value), Some(config)) = (change.apply(config, current.as_deref())?, config) {
                if value.len() > MAX_VALUE_BYTES {
                    return Err(config.invalid(&value, format!("at most {MAX_VALUE_BYTES} bytes")));
                }
                values.insert(config.name, value);
            }
        }
        let mut altered = Self { configs: self.configs.clone(), values };
        altered.configs = altered.derive(&ClusterConfigs::default());
        altered.check_session(&names::SHARE_SESSION_TIMEOUT_MS, &names::SHARE_HEARTBEAT_INTERVAL_MS)?;
        altered.check_session(&names::CONSUMER_SESSION_TIMEOUT_MS, &names::CONSUMER_HEARTBEAT_INTERVAL_MS)?;
        Ok(altered)
    }

    fn check_session(&self, session: &ConfigDef, heartbeat: &ConfigDef) -> Result<(), SettingError> {
        let (timeout, interval) = (session.number(self.get(session)), heartbeat.number(self.get(heartbeat)));
        if timeout > interval {
            return Ok(());
        }
        Err(session
            .invalid(&timeout.to_string(), format!("more than {}, which is {interval}", heartbeat.name)))
    }
}

/// The lowest and the highest value that the cluster allows for a group config, if it can bound it.
fn bounds(config: &ConfigDef, cluster: &ClusterConfigs) -> Option<(i64, i64)> {
    let (_, lower, upper) = BOUNDED.iter().find(|(bounded, ..)| bounded.name == config.name)?;
    let set = |name| cluster.get(name).and_then(|value| value.parse().ok());
    let (min, max) = default_bounds(config)?;
    Some((set(lower).unwrap_or(min.into()), set(upper).unwrap_or(max.into())))
}

impl TryFrom<Vec<(String, String)>> for GroupSettings {
    type Error = SettingError;

    fn try_from(stored: Vec<(String, String)>) -> Result<Self, SettingError> {
        let changes: Vec<_> = stored.iter().map(|(name, value)| ConfigChange::set(name, value)).collect();
        Self::default().altered(&changes)
    }
}

impl From<GroupSettings> for Vec<(String, String)> {
    fn from(settings: GroupSettings) -> Self {
        settings.values.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }
}
