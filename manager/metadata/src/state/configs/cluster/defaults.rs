//! The cluster configs that are defaults of topic and group configs, or their bounds. They are derived from those tables.

use std::sync::LazyLock;

use crate::state::configs::group_table::{self, GROUP_CONFIGS};
use crate::state::configs::table::{self, TOPIC_CONFIGS, config, int};
use crate::state::configs::{ConfigDef, Syntax};

/// The largest record batch that the log takes, in bytes.
pub const MAX_BATCH_BYTES: i32 = 15 << 20;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;

/// Kafka's names for a default in a larger unit, the one that takes precedence first: the topic config, the unit in
/// milliseconds, and the definition.
const COARSE: &[(&str, i64, ConfigDef)] = &[
    (table::RETENTION_MS.name, MINUTE_MS, coarse("log.retention.minutes", 7 * 24 * 60, -1)),
    (table::RETENTION_MS.name, HOUR_MS, coarse("log.retention.hours", 7 * 24, -1)),
    (table::SEGMENT_MS.name, HOUR_MS, coarse("log.roll.hours", 7 * 24, 1)),
];

/// Group configs for which Kafka has no default.
const OWN_NAMES: &[(&str, &str)] = &[
    (group_table::SHARE_AUTO_OFFSET_RESET.name, "group.share.auto.offset.reset"),
    (group_table::SHARE_ISOLATION_LEVEL.name, "group.share.isolation.level"),
    (group_table::SHARE_MAX_DELAYED_RECORDS.name, "group.share.partition.max.delayed.records"),
    (group_table::SHARE_RENEW_ENABLE.name, "group.share.renew.acknowledge.enable"),
    (group_table::SHARE_RETRY_BACKOFF_MAX_MS.name, "group.share.retry.backoff.max.ms"),
    (group_table::SHARE_RETRY_BACKOFF_MS.name, "group.share.retry.backoff.ms"),
];

/// The group configs that an operator can bound, with the names of the lower and the upper bound.
pub(in crate::state) const BOUNDED: &[(&ConfigDef, &str, &str)] = &[
    (
        &group_table::CONSUMER_HEARTBEAT_INTERVAL_MS,
        "group.consumer.min.heartbeat.interval.ms",
        "group.consumer.max.heartbeat.interval.ms",
    ),
    (
        &group_table::CONSUMER_SESSION_TIMEOUT_MS,
        "group.consumer.min.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
    ),
    (
        &group_table::SHARE_DELIVERY_COUNT_LIMIT,
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ),
    (
        &group_table::SHARE_HEARTBEAT_INTERVAL_MS,
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ),
    (
        &group_table::SHARE_LOCK_DURATION_MS,
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ),
    (
        &group_table::SHARE_MAX_RECORD_LOCKS,
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ),
    (
        &group_table::SHARE_SESSION_TIMEOUT_MS,
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ),
];

/// The default bounds that an operator can also widen. Below feature level 12, they were the ranges of these configs.
const MOVABLE_BOUNDS: &[(&str, (i32, i32))] = &[
    (group_table::CONSUMER_HEARTBEAT_INTERVAL_MS.name, (100, 15_000)),
    (group_table::CONSUMER_SESSION_TIMEOUT_MS.name, (2000, 1_800_000)),
    (group_table::SHARE_HEARTBEAT_INTERVAL_MS.name, (100, 15_000)),
    (group_table::SHARE_SESSION_TIMEOUT_MS.name, (2000, 60_000)),
];

static CONFIGS: LazyLock<Vec<ConfigDef>> = LazyLock::new(|| {
    let defaults = TOPIC_CONFIGS.iter().chain(GROUP_CONFIGS).filter_map(default_of);
    let coarse = COARSE.iter().map(|(.., config)| config.clone());
    defaults.chain(coarse).chain(BOUNDED.iter().flat_map(bounds_of)).collect()
});

pub(super) fn configs() -> &'static [ConfigDef] {
    &CONFIGS
}

/// The names of the cluster configs that give a topic or group config its default, the one that takes precedence first. Each
/// comes with the factor that turns its value into the unit of `config`.
pub fn synonyms(config: &ConfigDef) -> impl Iterator<Item = (&'static str, i64)> + Clone {
    let own = OWN_NAMES.iter().find(|(of, _)| *of == config.name).map(|(_, name)| *name);
    let coarse = COARSE.iter().filter(|(of, ..)| *of == config.name);
    let first = config.broker_synonym.or(own).map(|name| (name, 1));
    first.into_iter().chain(coarse.map(|(_, factor, coarse)| (coarse.name, *factor)))
}

/// Whether a cluster config is a default or a bound.
pub fn contains(config: &ConfigDef) -> bool {
    CONFIGS.iter().any(|known| known.name == config.name)
}

/// The lowest and the highest value of a group config while the cluster sets no bounds. `None` unless the config is
/// a number of 32 bits.
pub(in crate::state) fn default_bounds(config: &ConfigDef) -> Option<(i32, i32)> {
    let (min, max) = config.syntax.range()?;
    let movable = MOVABLE_BOUNDS.iter().find(|(name, _)| *name == config.name);
    Some(movable.map_or((min, max), |(_, bounds)| *bounds))
}

/// A warning if this value of a topic or cluster config allows larger batches than the log can store.
pub fn batch_limit_warning(name: &str, value: &str) -> Option<String> {
    let config = &table::MAX_MESSAGE_BYTES;
    let is_batch_limit = name == config.name || Some(name) == config.broker_synonym;
    let bytes: i32 = value.trim().parse().ok()?;

    (is_batch_limit && bytes > MAX_BATCH_BYTES).then(|| {
        format!(
            "{name}={bytes} is accepted, but the limit that applies is {MAX_BATCH_BYTES} bytes (15 MiB), the largest \
             batch that Flotilla stores. A larger batch gets MESSAGE_TOO_LARGE"
        )
    })
}

fn default_of(config: &ConfigDef) -> Option<ConfigDef> {
    let (name, _) = synonyms(config).next()?;
    let syntax = match config.syntax {
        // Kafka's bounds for these can be moved, and a value without an effect must not keep a node from starting.
        Syntax::Int { default, min, .. } if group_table::has_no_effect(config) => {
            int(default, min.min(1), i32::MAX)
        }
        // A majority of any number of replicas satisfies these.
        Syntax::Int { default, min, .. } if *config == table::MIN_INSYNC_REPLICAS => int(default, min, 2),
        syntax => syntax,
    };
    Some(ConfigDef { name, broker_synonym: None, syntax, ..*config })
}

fn bounds_of((bounded, lower, upper): &(&ConfigDef, &'static str, &'static str)) -> [ConfigDef; 2] {
    let Some((min, max)) = bounded.syntax.range() else { unreachable!("{} is a number", bounded.name) };
    let (lowest, highest) = default_bounds(bounded).unwrap_or((min, max));
    [
        config(
            lower,
            None,
            int(lowest, 1, max),
            "The minimum for the corresponding group config. For example, \
             `group.share.min.session.timeout.ms` limits `share.session.timeout.ms`.",
        ),
        config(
            upper,
            None,
            int(highest, min, i32::MAX),
            "The maximum for the corresponding group config. For example, \
             `group.share.max.session.timeout.ms` limits `share.session.timeout.ms`.",
        ),
    ]
}

const fn coarse(name: &'static str, default: i32, min: i32) -> ConfigDef {
    config(
        name,
        None,
        int(default, min, i32::MAX),
        "The default `retention.ms` (for `log.retention.*`) or `segment.ms` \
         (for `log.roll.*`) of topics, in a larger unit. Ignored if the same default is also set in a smaller unit.",
    )
}
