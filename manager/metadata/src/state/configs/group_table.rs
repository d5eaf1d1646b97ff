//! The table of group configs: all of Kafka 4.4, and our own for job queues.
//!
//! A test generates `docs/reference/group-configs.md` from it.

use super::table::{MAX_DELAY_MS, config, int, long};
use super::{ConfigDef, NO_LIMIT, Syntax};

/// All group configs, sorted by name.
pub const GROUP_CONFIGS: &[ConfigDef] = &[
    assignment_interval("consumer.assignment.interval.ms", "group.consumer.assignment.interval.ms", OWN_PACE),
    offload("consumer.assignor.offload.enable", "group.consumer.assignor.offload.enable", OWN_PACE),
    CONSUMER_HEARTBEAT_INTERVAL_MS,
    CONSUMER_SESSION_TIMEOUT_MS,
    DEAD_LETTER_COPY_ENABLE,
    DEAD_LETTER_TOPIC,
    assignment_interval("share.assignment.interval.ms", "group.share.assignment.interval.ms", OWN_PACE),
    offload("share.assignor.offload.enable", "group.share.assignor.offload.enable", OWN_PACE),
    SHARE_AUTO_OFFSET_RESET,
    SHARE_BEFORE_PROMOTION,
    SHARE_DELIVERY_COUNT_LIMIT,
    SHARE_ON_FAILURE,
    SHARE_DELIVERY_ORDER,
    SHARE_DELIVERY_PAUSED,
    SHARE_DELIVERY_RATE,
    SHARE_FETCH_MAX_RECORDS,
    SHARE_HEARTBEAT_INTERVAL_MS,
    SHARE_ISOLATION_LEVEL,
    SHARE_KEY_CHECK,
    SHARE_MAX_RUNNING,
    SHARE_MAX_BACKOFF_RECORDS,
    SHARE_MAX_BLOCKED_RANGES,
    SHARE_MAX_DELAYED_RECORDS,
    SHARE_MAX_RECORD_LOCKS,
    SHARE_LOCK_DURATION_MS,
    SHARE_RENEW_ENABLE,
    SHARE_RETRY_JITTER_PERCENT,
    SHARE_RETRY_BACKOFF_MAX_MS,
    SHARE_RETRY_BACKOFF_MS,
    SHARE_SESSION_TIMEOUT_MS,
    streams("streams.acceptable.recovery.lag", "group.streams.acceptable.recovery.lag", long(10_000, 0)),
    assignment_interval("streams.assignment.interval.ms", "group.streams.assignment.interval.ms", NO_STREAMS),
    config("streams.assignor.name", None, Syntax::OneOf(&["sticky"]), NO_STREAMS),
    offload("streams.assignor.offload.enable", "group.streams.assignor.offload.enable", NO_STREAMS),
    streams("streams.heartbeat.interval.ms", "group.streams.heartbeat.interval.ms", int(5000, 5000, 15_000)),
    streams(
        "streams.initial.rebalance.delay.ms",
        "group.streams.initial.rebalance.delay.ms",
        int(3000, 0, i32::MAX),
    ),
    streams("streams.num.standby.replicas", "group.streams.num.standby.replicas", int(0, 0, 2)),
    streams("streams.num.warmup.replicas", "group.streams.num.warmup.replicas", int(2, 0, 20)),
    streams("streams.rack.aware.assignment.tags", "group.streams.rack.aware.assignment.tags", Syntax::List),
    streams("streams.session.timeout.ms", "group.streams.session.timeout.ms", int(45_000, 45_000, 60_000)),
    streams(
        "streams.task.offset.interval.ms",
        "group.streams.task.offset.interval.ms",
        int(60_000, 15_000, i32::MAX),
    ),
];

/// `consumer.heartbeat.interval.ms`
pub const CONSUMER_HEARTBEAT_INTERVAL_MS: ConfigDef = config(
    "consumer.heartbeat.interval.ms",
    Some("group.consumer.heartbeat.interval.ms"),
    HEARTBEAT_INTERVAL,
    "How often a member with `group.protocol=consumer` sends a heartbeat.",
);

/// `consumer.session.timeout.ms`
pub const CONSUMER_SESSION_TIMEOUT_MS: ConfigDef = config(
    "consumer.session.timeout.ms",
    Some("group.consumer.session.timeout.ms"),
    SESSION_TIMEOUT,
    "A member with `group.protocol=consumer` is removed from the group after this long without a heartbeat. The timeout \
     must exceed the heartbeat interval.",
);

/// `errors.deadletterqueue.copy.record.enable`
pub const DEAD_LETTER_COPY_ENABLE: ConfigDef = config(
    "errors.deadletterqueue.copy.record.enable",
    None,
    Syntax::Boolean,
    "Whether a dead letter contains the key, value and headers of the original record. If false, the dead letter contains \
     only the headers that identify the original record.",
);

/// `errors.deadletterqueue.topic.name`
pub const DEAD_LETTER_TOPIC: ConfigDef = config(
    "errors.deadletterqueue.topic.name",
    None,
    Syntax::OrdinaryTopic,
    "The dead-letter topic of a share group. It receives records that were rejected or that reached the delivery count \
     limit. The topic needs `errors.deadletterqueue.group.enable=true`.",
);

/// The topic that a group writes to once this config has this value. To set it, a user needs Write on that topic.
pub fn dead_letter_topic<'a>(config: &str, value: &'a str) -> Option<&'a str> {
    Some(value.trim()).filter(|topic| config == DEAD_LETTER_TOPIC.name && !topic.is_empty())
}

/// `share.auto.offset.reset`
pub const SHARE_AUTO_OFFSET_RESET: ConfigDef = config(
    "share.auto.offset.reset",
    None,
    Syntax::OffsetReset,
    "Where a share group starts in a partition that it has not read yet. Partitions that are added after the group \
     subscribed are read from the beginning.",
);

/// `share.delivery.before.promotion`
pub const SHARE_BEFORE_PROMOTION: ConfigDef = config(
    "share.delivery.before.promotion",
    None,
    Syntax::OneOf(&["auto", "true", "false"]),
    "Not in Kafka. Whether a share group delivers the records of a topic that a link is still copying. With `auto`, \
     a queue does not, and other groups do. A link does not copy this config.",
);

/// `share.delivery.count.limit`
pub const SHARE_DELIVERY_COUNT_LIMIT: ConfigDef = config(
    "share.delivery.count.limit",
    Some("group.share.delivery.count.limit"),
    Syntax::Limit { default: 5, max: 1000 },
    "The maximum number of times that a share group delivers a record.",
);

/// `share.delivery.on.failure`
pub const SHARE_ON_FAILURE: ConfigDef = config(
    "share.delivery.on.failure",
    None,
    Syntax::OneOf(&["continue", "hold"]),
    "Not in Kafka. With `share.delivery.order=key`, what happens when a record with a key is rejected or reaches the \
     delivery count limit. With `continue`, the record is finished and the key's next record is delivered. With \
     `hold`, the record blocks its key until an operator retries or discards it.",
);

/// `share.delivery.order`
pub const SHARE_DELIVERY_ORDER: ConfigDef = config(
    "share.delivery.order",
    None,
    Syntax::OneOf(&["none", "key"]),
    "Not in Kafka. With `key`, a share group delivers a record only when every earlier record with the same key in the \
     partition is finished.",
);

/// `share.delivery.paused`
pub const SHARE_DELIVERY_PAUSED: ConfigDef = config(
    "share.delivery.paused",
    None,
    Syntax::Boolean,
    "Not in Kafka. While this is true, a share group delivers no records. Workers can still acknowledge the records \
     that they hold, and renew their locks.",
);

/// `share.delivery.rate.limit`
pub const SHARE_DELIVERY_RATE: ConfigDef = config(
    "share.delivery.rate.limit",
    None,
    Syntax::DeliveryRate,
    "Not in Kafka. The maximum rate at which a share group delivers the records of a topic to all its workers \
     together. The topic's partitions get equal shares.",
);

/// `share.fetch.max.records`
pub const SHARE_FETCH_MAX_RECORDS: ConfigDef = config(
    "share.fetch.max.records",
    None,
    int(0, 0, 10_000),
    "Not in Kafka. The maximum number of records that one fetch or lease locks. The limit applies even in the middle of a \
     batch, and even if the client requests more. 0 means no limit.",
);

/// `share.heartbeat.interval.ms`
pub const SHARE_HEARTBEAT_INTERVAL_MS: ConfigDef = config(
    "share.heartbeat.interval.ms",
    Some("group.share.heartbeat.interval.ms"),
    HEARTBEAT_INTERVAL,
    "How often a member of a share group sends a heartbeat.",
);

/// `share.isolation.level`
pub const SHARE_ISOLATION_LEVEL: ConfigDef = config(
    "share.isolation.level",
    None,
    Syntax::OneOf(&["read_uncommitted", "read_committed"]),
    "Whether a share group sees uncommitted records. With `read_committed`, the group waits for open transactions to end \
     and skips the records of aborted transactions.",
);

/// `share.key.partition.check`
pub const SHARE_KEY_CHECK: ConfigDef = config(
    "share.key.partition.check",
    None,
    Syntax::OneOf(&["report", "refuse", "off"]),
    "Not in Kafka. What an ordered queue does with a job that is not in the partition which Kafka's Java client \
     chooses for its key. With `report`, the job is stored, and the cluster status warns. A new ordered queue gets \
     `refuse`. Use `off` if the senders choose the partitions themselves.",
);

/// `share.max.running.records`
pub const SHARE_MAX_RUNNING: ConfigDef = config(
    "share.max.running.records",
    None,
    Syntax::Limit { default: NO_LIMIT, max: 50_000 },
    "Not in Kafka. The maximum number of records of a topic that all workers of a share group together may have \
     locked. The topic's partitions get equal shares.",
);

/// The group configs that need feature level 15.
pub(in crate::state) const OF_LEVEL_15: [&str; 3] =
    [SHARE_KEY_CHECK.name, SHARE_DELIVERY_RATE.name, SHARE_MAX_RUNNING.name];

/// `share.partition.max.backoff.records`
pub const SHARE_MAX_BACKOFF_RECORDS: ConfigDef = config(
    "share.partition.max.backoff.records",
    None,
    int(10_000, 1, 50_000),
    "Not in Kafka. The maximum number of records per partition that wait for a retry or are held. At this limit, a \
     share group reads no new records from the partition, so that an outage does not use up their delivery attempts. \
     If this config is not set and `share.partition.max.delayed.records` is set to at most 50000, that value applies.",
);

/// `share.partition.max.blocked.ranges`
pub const SHARE_MAX_BLOCKED_RANGES: ConfigDef = config(
    "share.partition.max.blocked.ranges",
    None,
    // With more, the state of a queue would not fit into the request that copies it to a standby.
    int(100_000, 1, 200_000),
    "Not in Kafka. With `share.delivery.order=key`, the maximum number of ranges of blocked records per partition. \
     Consecutive records with the same key are one range. At this limit, the group reads no new records from the \
     partition.",
);

/// `share.partition.max.delayed.records`
pub const SHARE_MAX_DELAYED_RECORDS: ConfigDef = config(
    "share.partition.max.delayed.records",
    None,
    int(1_000_000, 1, 10_000_000),
    "Not in Kafka. The maximum number of delayed records per partition. At this limit, a share group stops reading \
     the partition at the next record that is not due.",
);

/// `share.partition.max.record.locks`
pub const SHARE_MAX_RECORD_LOCKS: ConfigDef = config(
    "share.partition.max.record.locks",
    Some("group.share.partition.max.record.locks"),
    int(2000, 100, 50_000),
    "The maximum number of records per partition that the members of a share group may have locked at the same time.",
);

/// `share.record.lock.duration.ms`
pub const SHARE_LOCK_DURATION_MS: ConfigDef = config(
    "share.record.lock.duration.ms",
    Some("group.share.record.lock.duration.ms"),
    int(30_000, 1000, 12 * 3_600_000),
    "How long a delivered record stays locked for the member that received it. If the lock expires before the member \
     acknowledges the record or renews the lock, the record is delivered again.",
);

/// `share.renew.acknowledge.enable`
pub const SHARE_RENEW_ENABLE: ConfigDef = config(
    "share.renew.acknowledge.enable",
    None,
    Syntax::Enabled,
    "Whether members of a share group may renew their record locks.",
);

/// `share.retry.backoff.jitter.percent`
pub const SHARE_RETRY_JITTER_PERCENT: ConfigDef = config(
    "share.retry.backoff.jitter.percent",
    None,
    int(0, 0, 100),
    "Not in Kafka. Each retry backoff is extended by a random amount of up to this percentage, so that records that fail \
     together are not redelivered together.",
);

/// `share.retry.backoff.max.ms`
pub const SHARE_RETRY_BACKOFF_MAX_MS: ConfigDef = config(
    "share.retry.backoff.max.ms",
    None,
    int(15 * 60 * 1000, 0, MAX_DELAY_MS),
    "Not in Kafka. The maximum retry backoff: the backoff stops doubling at this value. A value below \
     `share.retry.backoff.ms` is treated as `share.retry.backoff.ms`.",
);

/// `share.retry.backoff.ms`
pub const SHARE_RETRY_BACKOFF_MS: ConfigDef = config(
    "share.retry.backoff.ms",
    None,
    int(0, 0, MAX_DELAY_MS),
    "Not in Kafka. How long a record waits to be redelivered after its first failed delivery. The backoff doubles with each \
     further failure.",
);

/// `share.session.timeout.ms`
pub const SHARE_SESSION_TIMEOUT_MS: ConfigDef = config(
    "share.session.timeout.ms",
    Some("group.share.session.timeout.ms"),
    SESSION_TIMEOUT,
    "A member of a share group is removed after this long without a heartbeat. The timeout must exceed the heartbeat interval.",
);

// The bounds of the cluster narrow these two ranges.
const HEARTBEAT_INTERVAL: Syntax = int(1000, 1, i32::MAX);
const SESSION_TIMEOUT: Syntax = int(45_000, 1, i32::MAX);

const OWN_PACE: &str = "No effect: the coordinator decides when and where it computes assignments.";
const NO_STREAMS: &str = "No effect: Flotilla does not support streams groups.";

/// Whether this is a group config that is only stored.
pub(super) fn has_no_effect(config: &ConfigDef) -> bool {
    config.name.starts_with("streams.") || config.name.ends_with(".assignment.interval.ms")
}

const fn assignment_interval(name: &'static str, synonym: &'static str, why: &'static str) -> ConfigDef {
    config(name, Some(synonym), int(1000, 0, 15_000), why)
}

const fn offload(name: &'static str, synonym: &'static str, why: &'static str) -> ConfigDef {
    config(name, Some(synonym), Syntax::Enabled, why)
}

const fn streams(name: &'static str, synonym: &'static str, syntax: Syntax) -> ConfigDef {
    config(name, Some(synonym), syntax, NO_STREAMS)
}
