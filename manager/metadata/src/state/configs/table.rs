//! The table of configs: every topic config of Kafka 4.4, our own for delays and links, and the throttles of brokers.
//!
//! A test generates `docs/reference/topic-configs.md` from it.

use super::{ConfigDef, Syntax};

/// All topic configs, sorted by name.
pub const TOPIC_CONFIGS: &[ConfigDef] = &[
    CLEANUP_POLICY,
    COMPRESSION_GZIP_LEVEL,
    config(
        "compression.lz4.level",
        Some("compression.lz4.level"),
        int(9, 1, 17),
        "No effect: the broker has one level of lz4.",
    ),
    COMPRESSION_TYPE,
    COMPRESSION_ZSTD_LEVEL,
    DELETE_RETENTION_MS,
    DEAD_LETTERS_ENABLE,
    config(
        "file.delete.delay.ms",
        Some("log.segment.delete.delay.ms"),
        long(60_000, 0),
        "Cannot matter: a segment that is deleted disturbs no reader.",
    ),
    LINK_PROBLEMS,
    LINK_SOURCE,
    ORIGIN,
    config("flush.messages", Some("log.flush.interval.messages"), long(i64::MAX, 1), ALWAYS_SYNCED),
    config("flush.ms", Some("log.flush.interval.ms"), long(i64::MAX, 0), ALWAYS_SYNCED),
    FOLLOWER_THROTTLED_REPLICAS,
    config("index.interval.bytes", Some("log.index.interval.bytes"), int(4096, 0, i32::MAX), NO_INDEX_FILES),
    LEADER_THROTTLED_REPLICAS,
    LOCAL_RETENTION_BYTES,
    LOCAL_RETENTION_MS,
    MAX_COMPACTION_LAG_MS,
    MAX_DECOMPRESSED_MESSAGE_BYTES,
    MAX_MESSAGE_BYTES,
    TIMESTAMP_AFTER_MAX_MS,
    TIMESTAMP_BEFORE_MAX_MS,
    config(
        "message.timestamp.type",
        Some("log.message.timestamp.type"),
        Syntax::OneOf(&["CreateTime", "LogAppendTime"]),
        "With `LogAppendTime`, records get the time of the leader's clock when they arrive.",
    ),
    MIN_CLEANABLE_DIRTY_RATIO,
    MIN_COMPACTION_LAG_MS,
    MIN_INSYNC_REPLICAS,
    config(
        "preallocate",
        Some("log.preallocate"),
        Syntax::Boolean,
        "Cannot matter: the log decides how its files grow.",
    ),
    config("remote.copy.lag.bytes", Some("log.remote.copy.lag.bytes"), long(-1, -1), NO_COPY_LAG),
    config("remote.copy.lag.ms", Some("log.remote.copy.lag.ms"), long(0, -1), NO_COPY_LAG),
    REMOTE_LOG_COPY_DISABLE,
    REMOTE_LOG_DELETE_ON_DISABLE,
    REMOTE_STORAGE_ENABLE,
    RETENTION_BYTES,
    RETENTION_MS,
    SEGMENT_BYTES,
    config(
        "segment.index.bytes",
        Some("log.index.size.max.bytes"),
        int(10 << 20, 4, i32::MAX),
        NO_INDEX_FILES,
    ),
    config(
        "segment.jitter.ms",
        Some("log.roll.jitter.ms"),
        long(0, 0),
        "Cannot matter: beginning a segment is too cheap to need spreading out.",
    ),
    SEGMENT_MS,
    SHARE_DELIVERY_DELAY_MS,
    config(
        "unclean.leader.election.enable",
        Some("unclean.leader.election.enable"),
        Syntax::Boolean,
        "Cannot matter: an election needs a majority, and its winner has every acknowledged record.",
    ),
];

/// The broker configs that can differ from broker to broker, sorted by name. `kafka-reassign-partitions --throttle` sets them.
pub const BROKER_CONFIGS: &[ConfigDef] = &[
    FOLLOWER_THROTTLED_RATE,
    LEADER_THROTTLED_RATE,
    config(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        None,
        long(i64::MAX, 0),
        "Cannot matter: a broker has one data directory.",
    ),
];

/// The config with this name.
pub fn find(table: &'static [ConfigDef], name: &str) -> Option<&'static ConfigDef> {
    table.iter().find(|config| config.name == name)
}

/// `cleanup.policy`
pub const CLEANUP_POLICY: ConfigDef = config(
    "cleanup.policy",
    Some("log.cleanup.policy"),
    Syntax::ListOf(&["delete", "compact"]),
    "Retention applies if the list has `delete`. With `compact`, each record needs a key, and the cleaner keeps the last one of each key.",
);

/// `compression.gzip.level`
pub const COMPRESSION_GZIP_LEVEL: ConfigDef = config(
    "compression.gzip.level",
    Some("compression.gzip.level"),
    int(-1, 1, 9),
    "The level for `compression.type=gzip`.",
);

/// `compression.type`
pub const COMPRESSION_TYPE: ConfigDef = config(
    "compression.type",
    Some("compression.type"),
    Syntax::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    "The codec in which the leader stores new batches. With `producer`, each keeps its own.",
);

/// `compression.zstd.level`
pub const COMPRESSION_ZSTD_LEVEL: ConfigDef = config(
    "compression.zstd.level",
    Some("compression.zstd.level"),
    int(3, -131_072, 22),
    "The level for `compression.type=zstd`.",
);

/// `errors.deadletterqueue.group.enable`
pub const DEAD_LETTERS_ENABLE: ConfigDef = config(
    "errors.deadletterqueue.group.enable",
    None,
    Syntax::Boolean,
    "Whether share groups may write their dead letters to this topic.",
);

/// `delete.retention.ms`
pub const DELETE_RETENTION_MS: ConfigDef = config(
    "delete.retention.ms",
    Some("log.cleaner.delete.retention.ms"),
    long(DAY_MS, 0),
    "How long a tombstone stays after the end of the first pass of the cleaner that has covered it.",
);

/// `follower.replication.throttled.replicas`
pub const FOLLOWER_THROTTLED_REPLICAS: ConfigDef = config(
    "follower.replication.throttled.replicas",
    None,
    Syntax::Replicas,
    "The new replicas that receive their log at `follower.replication.throttled.rate`.",
);

/// `leader.replication.throttled.replicas`
pub const LEADER_THROTTLED_REPLICAS: ConfigDef = config(
    "leader.replication.throttled.replicas",
    None,
    Syntax::Replicas,
    "The replicas that, as leaders, send their log to new replicas at `leader.replication.throttled.rate`.",
);

/// `max.compaction.lag.ms`
pub const MAX_COMPACTION_LAG_MS: ConfigDef = config(
    "max.compaction.lag.ms",
    Some("log.cleaner.max.compaction.lag.ms"),
    long(i64::MAX, 1),
    "A pass of the cleaner is due once a dirty record is this old, whatever the dirty ratio.",
);

/// `max.decompressed.message.bytes`
pub const MAX_DECOMPRESSED_MESSAGE_BYTES: ConfigDef = config(
    "max.decompressed.message.bytes",
    Some("max.decompressed.message.bytes"),
    int(i32::MAX - 8, 1, i32::MAX - 8),
    "A compressed batch with a larger record is refused.",
);

/// `max.message.bytes`
pub const MAX_MESSAGE_BYTES: ConfigDef = config(
    "max.message.bytes",
    Some("message.max.bytes"),
    int(1_048_588, 0, i32::MAX),
    "A larger batch is refused. A value above 15 MiB is refused, because the log takes no such batch.",
);

/// `message.timestamp.after.max.ms`
pub const TIMESTAMP_AFTER_MAX_MS: ConfigDef = config(
    "message.timestamp.after.max.ms",
    Some("log.message.timestamp.after.max.ms"),
    long(3_600_000, 0),
    "A record whose timestamp is further ahead of the leader's clock is refused.",
);

/// `message.timestamp.before.max.ms`
pub const TIMESTAMP_BEFORE_MAX_MS: ConfigDef = config(
    "message.timestamp.before.max.ms",
    Some("log.message.timestamp.before.max.ms"),
    long(i64::MAX, 0),
    "A record whose timestamp is further behind the leader's clock is refused.",
);

/// `min.cleanable.dirty.ratio`
pub const MIN_CLEANABLE_DIRTY_RATIO: ConfigDef = config(
    "min.cleanable.dirty.ratio",
    Some("log.cleaner.min.cleanable.ratio"),
    Syntax::Ratio,
    "A pass of the cleaner is due once a larger share of the partition's bytes is dirty.",
);

/// `min.compaction.lag.ms`
pub const MIN_COMPACTION_LAG_MS: ConfigDef = config(
    "min.compaction.lag.ms",
    Some("log.cleaner.min.compaction.lag.ms"),
    long(0, 0),
    "The cleaner leaves a record alone until its timestamp is this old.",
);

/// `min.insync.replicas`
pub const MIN_INSYNC_REPLICAS: ConfigDef = config(
    "min.insync.replicas",
    Some("min.insync.replicas"),
    int(1, 1, i32::MAX),
    "A majority always has an acknowledged record, and a topic reports that as its default. A value that demands more, such as 3 of 3 replicas, is refused.",
);

/// `remote.storage.enable`
pub const REMOTE_STORAGE_ENABLE: ConfigDef = config(
    "remote.storage.enable",
    None,
    Syntax::Boolean,
    "Lets the disks drop old records that the bucket has. It needs a bucket, and a topic that is not compacted.",
);

/// `remote.log.copy.disable`
pub const REMOTE_LOG_COPY_DISABLE: ConfigDef = config(
    "remote.log.copy.disable",
    None,
    Syntax::Boolean,
    "The topic is not backed up. The bucket keeps only the records that the disks have dropped.",
);

/// `remote.log.delete.on.disable`
pub const REMOTE_LOG_DELETE_ON_DISABLE: ConfigDef = config(
    "remote.log.delete.on.disable",
    None,
    Syntax::Boolean,
    "Without `remote.storage.enable`, deletes the records that only the bucket has. Otherwise they stay until their retention ends.",
);

/// `local.retention.bytes`
pub const LOCAL_RETENTION_BYTES: ConfigDef = config(
    "local.retention.bytes",
    Some("log.local.retention.bytes"),
    long(-2, -2),
    "With `remote.storage.enable`, how much a partition keeps on disk. -1 means no limit, and -2 `retention.bytes`.",
);

/// `local.retention.ms`
pub const LOCAL_RETENTION_MS: ConfigDef = config(
    "local.retention.ms",
    Some("log.local.retention.ms"),
    long(-2, -2),
    "With `remote.storage.enable`, how long a record stays on disk. -1 means no limit, and -2 `retention.ms`.",
);

/// `retention.bytes`
pub const RETENTION_BYTES: ConfigDef = config(
    "retention.bytes",
    Some("log.retention.bytes"),
    long(-1, i64::MIN),
    "How much a partition keeps before it deletes its oldest records. A negative value means no limit.",
);

/// `retention.ms`
pub const RETENTION_MS: ConfigDef = config(
    "retention.ms",
    Some("log.retention.ms"),
    long(7 * DAY_MS, -1),
    "How long a partition keeps a record. -1 means no limit.",
);

/// `segment.bytes`
pub const SEGMENT_BYTES: ConfigDef = config(
    "segment.bytes",
    Some("log.segment.bytes"),
    int(64 << 20, 14, i32::MAX),
    "The size of new segment files. A value outside 1 MiB to 1 GiB counts as the nearest bound. The cleaner waits for this many dirty bytes, 16 MiB at most, or for `segment.ms`.",
);

/// `segment.ms`
pub const SEGMENT_MS: ConfigDef = config(
    "segment.ms",
    Some("log.roll.ms"),
    long(7 * DAY_MS, 1),
    "A partition begins a new segment file once the current one is this old. The cleaner then takes even a small dirty part.",
);

/// `share.delivery.delay.ms`
pub const SHARE_DELIVERY_DELAY_MS: ConfigDef = config(
    "share.delivery.delay.ms",
    None,
    int(-1, 0, MAX_DELAY_MS),
    "Not in Kafka. Share groups get a record only this long after its timestamp. With -1, timestamps delay nothing.",
);

/// `flotilla.link.problems`
pub const LINK_PROBLEMS: ConfigDef = config(
    "flotilla.link.problems",
    None,
    Syntax::List,
    "Not in Kafka. What a link cannot copy, such as a topic that is in the way. The link sets it on one of its topics, so that the status and the metrics show these problems.",
);

/// `flotilla.link.source`
pub const LINK_SOURCE: ConfigDef = config(
    "flotilla.link.source",
    None,
    Syntax::List,
    "Not in Kafka. The ids of the cluster and the topic that a link copies. While it is set, the topic is read-only and has no retention of its own. Only a new topic can get it.",
);

/// `flotilla.origin`
pub const ORIGIN: ConfigDef = config(
    "flotilla.origin",
    None,
    Syntax::List,
    "Not in Kafka. The cluster or the backup from which a link or a restore has filled the topic. Later links and restores read it to decide whether the topic is already copied.",
);

/// The configs that record where the records of a topic came from. Only a topic that has such a config lists it, and tools must
/// neither copy nor reset it.
pub const PROVENANCE: [ConfigDef; 3] = [LINK_PROBLEMS, LINK_SOURCE, ORIGIN];

/// `follower.replication.throttled.rate`
pub const FOLLOWER_THROTTLED_RATE: ConfigDef = config(
    "follower.replication.throttled.rate",
    None,
    long(i64::MAX, 0),
    "The bytes per second that this broker's throttled new replicas receive from each other broker.",
);

/// `leader.replication.throttled.rate`
pub const LEADER_THROTTLED_RATE: ConfigDef = config(
    "leader.replication.throttled.rate",
    None,
    long(i64::MAX, 0),
    "The bytes per second that this broker's throttled leaders send to new replicas, in all.",
);

/// The longest delay of a topic, a backoff or a release: 7 days.
pub const MAX_DELAY_MS: i32 = 7 * DAY_MS as i32;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

const ALWAYS_SYNCED: &str = "Cannot matter: every record is synced before it is acknowledged.";
const NO_INDEX_FILES: &str = "Cannot matter: there are no index files.";
const NO_COPY_LAG: &str = "No effect: the setting `backup-interval` says when records are uploaded.";

pub(super) const fn config(
    name: &'static str,
    broker_synonym: Option<&'static str>,
    syntax: Syntax,
    documentation: &'static str,
) -> ConfigDef {
    ConfigDef { name, broker_synonym, syntax, documentation }
}

pub(super) const fn int(default: i32, min: i32, max: i32) -> Syntax {
    Syntax::Int { default, min, max }
}

pub(super) const fn long(default: i64, min: i64) -> Syntax {
    Syntax::Long { default, min }
}
