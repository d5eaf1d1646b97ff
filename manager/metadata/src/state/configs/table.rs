//! The table of configs: every topic config of Kafka 4.4, our own for queues and links, and the throttles of brokers.
//!
//! A test generates `docs/reference/topic-configs.md` from it.

use super::{ConfigDef, Syntax, sqs};

/// All topic configs, sorted by name.
pub const TOPIC_CONFIGS: &[ConfigDef] = &[
    CLEANUP_POLICY,
    COMPRESSION_GZIP_LEVEL,
    config(
        "compression.lz4.level",
        Some("compression.lz4.level"),
        int(9, 1, 17),
        "No effect: the broker always uses the same lz4 compression level.",
    ),
    COMPRESSION_TYPE,
    COMPRESSION_ZSTD_LEVEL,
    DELETE_RETENTION_MS,
    DEAD_LETTERS_ENABLE,
    config(
        "file.delete.delay.ms",
        Some("log.segment.delete.delay.ms"),
        long(60_000, 0),
        "No effect: deleting a segment does not disturb its readers, so no delay is needed.",
    ),
    LINK_PROBLEMS,
    LINK_SOURCE,
    ORIGIN,
    config("flush.messages", Some("log.flush.interval.messages"), long(i64::MAX, 1), ALWAYS_SYNCED),
    config("flush.ms", Some("log.flush.interval.ms"), long(i64::MAX, 0), ALWAYS_SYNCED),
    FOLLOWER_THROTTLED_REPLICAS,
    config("index.interval.bytes", Some("log.index.interval.bytes"), int(4096, 0, i32::MAX), NO_INDEX_FILES),
    JOB_EXPIRY_MS,
    JOB_ID_MAX_COUNT,
    JOB_ID_MAX_UNFINISHED,
    JOB_ID_WINDOW_MS,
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
        "Which timestamp records carry. `CreateTime` keeps the producer's timestamp. `LogAppendTime` uses the leader's \
         clock at the time the record arrives.",
    ),
    MIN_CLEANABLE_DIRTY_RATIO,
    MIN_COMPACTION_LAG_MS,
    MIN_INSYNC_REPLICAS,
    config(
        "preallocate",
        Some("log.preallocate"),
        Syntax::Boolean,
        "No effect: the log manages the allocation of its files automatically.",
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
        "No effect: rolling a segment is cheap, so rolls do not need to be spread out.",
    ),
    SEGMENT_MS,
    SHARE_DELIVERY_DELAY_MS,
    sqs::CONTENT_DEDUPLICATION,
    sqs::CREATED,
    sqs::DEDUPLICATION_SCOPE,
    sqs::DELAY_SECONDS,
    sqs::THROUGHPUT_LIMIT,
    sqs::KMS_KEY_ID,
    sqs::KMS_REUSE_SECONDS,
    sqs::MANAGED_ENCRYPTION,
    sqs::MAX_MESSAGE_BYTES,
    sqs::MODIFIED,
    sqs::MOVE_TASKS,
    sqs::POLICY,
    sqs::RECEIVE_WAIT_SECONDS,
    sqs::REDRIVE_ALLOW_ALL,
    sqs::REDRIVE_ALLOW_POLICY,
    sqs::REDRIVE_POLICY,
    sqs::TAGS,
    sqs::VISIBILITY_TIMEOUT_SECONDS,
    config(
        "unclean.leader.election.enable",
        Some("unclean.leader.election.enable"),
        Syntax::Boolean,
        "No effect: electing a leader requires a majority of the replicas, and the new leader always has every acknowledged \
         record.",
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
        "No effect: a broker has only one data directory.",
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
    "How old records are removed. With `delete`, the retention limits apply. With `compact`, every record needs a key, and \
     the log cleaner keeps the latest record for each key.",
);

/// `compression.gzip.level`
pub const COMPRESSION_GZIP_LEVEL: ConfigDef = config(
    "compression.gzip.level",
    Some("compression.gzip.level"),
    int(-1, 1, 9),
    "The compression level for `compression.type=gzip`.",
);

/// `compression.type`
pub const COMPRESSION_TYPE: ConfigDef = config(
    "compression.type",
    Some("compression.type"),
    Syntax::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    "The compression codec that the leader uses to store new batches. With `producer`, each batch keeps the codec that its \
     producer chose.",
);

/// `compression.zstd.level`
pub const COMPRESSION_ZSTD_LEVEL: ConfigDef = config(
    "compression.zstd.level",
    Some("compression.zstd.level"),
    int(3, -131_072, 22),
    "The compression level for `compression.type=zstd`.",
);

/// `errors.deadletterqueue.group.enable`
pub const DEAD_LETTERS_ENABLE: ConfigDef = config(
    "errors.deadletterqueue.group.enable",
    None,
    Syntax::Boolean,
    "Whether share groups may use this topic as their dead-letter topic.",
);

/// `delete.retention.ms`
pub const DELETE_RETENTION_MS: ConfigDef = config(
    "delete.retention.ms",
    Some("log.cleaner.delete.retention.ms"),
    long(DAY_MS, 0),
    "How long a compacted topic keeps a tombstone, measured from the end of the first compaction pass that covered the \
     tombstone.",
);

/// `follower.replication.throttled.replicas`
pub const FOLLOWER_THROTTLED_REPLICAS: ConfigDef = config(
    "follower.replication.throttled.replicas",
    None,
    Syntax::Replicas,
    "The replicas that are throttled to `follower.replication.throttled.rate` while they receive the log as new replicas.",
);

/// `leader.replication.throttled.replicas`
pub const LEADER_THROTTLED_REPLICAS: ConfigDef = config(
    "leader.replication.throttled.replicas",
    None,
    Syntax::Replicas,
    "The replicas that are throttled to `leader.replication.throttled.rate` while they are leaders and send the log to new \
     replicas.",
);

/// `max.compaction.lag.ms`
pub const MAX_COMPACTION_LAG_MS: ConfigDef = config(
    "max.compaction.lag.ms",
    Some("log.cleaner.max.compaction.lag.ms"),
    long(i64::MAX, 1),
    "A partition is due for compaction once an uncompacted record is this old, regardless of the dirty ratio.",
);

/// `max.decompressed.message.bytes`
pub const MAX_DECOMPRESSED_MESSAGE_BYTES: ConfigDef = config(
    "max.decompressed.message.bytes",
    Some("max.decompressed.message.bytes"),
    int(i32::MAX - 8, 1, i32::MAX - 8),
    "The maximum size of a record after decompression. A compressed batch that contains a larger record is refused.",
);

/// `max.message.bytes`
pub const MAX_MESSAGE_BYTES: ConfigDef = config(
    "max.message.bytes",
    Some("message.max.bytes"),
    int(1_048_588, 0, i32::MAX),
    "The maximum size of a record batch. Larger batches are refused. A value above 15 MiB is treated as 15 MiB, the \
     largest batch that the log can store.",
);

/// `message.timestamp.after.max.ms`
pub const TIMESTAMP_AFTER_MAX_MS: ConfigDef = config(
    "message.timestamp.after.max.ms",
    Some("log.message.timestamp.after.max.ms"),
    long(3_600_000, 0),
    "How far a record's timestamp may be ahead of the leader's clock. Records with a later timestamp are refused.",
);

/// `message.timestamp.before.max.ms`
pub const TIMESTAMP_BEFORE_MAX_MS: ConfigDef = config(
    "message.timestamp.before.max.ms",
    Some("log.message.timestamp.before.max.ms"),
    long(i64::MAX, 0),
    "How far a record's timestamp may be behind the leader's clock. Records with an earlier timestamp are refused.",
);

/// `min.cleanable.dirty.ratio`
pub const MIN_CLEANABLE_DIRTY_RATIO: ConfigDef = config(
    "min.cleanable.dirty.ratio",
    Some("log.cleaner.min.cleanable.ratio"),
    Syntax::Ratio,
    "A partition is due for compaction once the fraction of its bytes that is uncompacted (dirty) exceeds this ratio.",
);

/// `min.compaction.lag.ms`
pub const MIN_COMPACTION_LAG_MS: ConfigDef = config(
    "min.compaction.lag.ms",
    Some("log.cleaner.min.compaction.lag.ms"),
    long(0, 0),
    "The log cleaner does not compact a record until the record's timestamp is this old.",
);

/// `min.insync.replicas`
pub const MIN_INSYNC_REPLICAS: ConfigDef = config(
    "min.insync.replicas",
    Some("min.insync.replicas"),
    int(1, 1, i32::MAX),
    "The minimum number of replicas that must store a record before it is acknowledged. Flotilla always waits for a \
     majority of the replicas, and a topic reports that majority as its default. A higher value, such as 3 with 3 replicas, \
     is refused.",
);

/// `remote.storage.enable`
pub const REMOTE_STORAGE_ENABLE: ConfigDef = config(
    "remote.storage.enable",
    None,
    Syntax::Boolean,
    "Enables tiered storage: brokers may remove old records from their disks once the records are in the bucket. Requires a \
     bucket, and a topic that is not compacted.",
);

/// `remote.log.copy.disable`
pub const REMOTE_LOG_COPY_DISABLE: ConfigDef = config(
    "remote.log.copy.disable",
    None,
    Syntax::Boolean,
    "If true, the topic is not backed up. The bucket keeps only the records that are no longer on the brokers' disks.",
);

/// `remote.log.delete.on.disable`
pub const REMOTE_LOG_DELETE_ON_DISABLE: ConfigDef = config(
    "remote.log.delete.on.disable",
    None,
    Syntax::Boolean,
    "If true while `remote.storage.enable` is false, records that exist only in the bucket are deleted. Otherwise they are \
     kept until their retention ends.",
);

/// `local.retention.bytes`
pub const LOCAL_RETENTION_BYTES: ConfigDef = config(
    "local.retention.bytes",
    Some("log.local.retention.bytes"),
    long(-2, -2),
    "With `remote.storage.enable`, how many bytes a partition keeps on local disk. -1 means no limit, and -2 means the \
     value of `retention.bytes`.",
);

/// `local.retention.ms`
pub const LOCAL_RETENTION_MS: ConfigDef = config(
    "local.retention.ms",
    Some("log.local.retention.ms"),
    long(-2, -2),
    "With `remote.storage.enable`, how long a record is kept on local disk. -1 means no limit, and -2 means the value of \
     `retention.ms`.",
);

/// `retention.bytes`
pub const RETENTION_BYTES: ConfigDef = config(
    "retention.bytes",
    Some("log.retention.bytes"),
    long(-1, i64::MIN),
    "How many bytes a partition keeps before it deletes its oldest records. A negative value means no limit.",
);

/// `retention.ms`
pub const RETENTION_MS: ConfigDef = config(
    "retention.ms",
    Some("log.retention.ms"),
    long(7 * DAY_MS, -1),
    "How long a partition keeps a record. -1 means no limit. A queue keeps an unfinished job until `job.expiry.ms`.",
);

/// `segment.bytes`
pub const SEGMENT_BYTES: ConfigDef = config(
    "segment.bytes",
    Some("log.segment.bytes"),
    int(64 << 20, 14, i32::MAX),
    "The size of new segment files. A value below 1 MiB is treated as 1 MiB, and a value above 1 GiB as 1 GiB. Compaction \
     waits until this many bytes (at most 16 MiB) are uncompacted, or until `segment.ms` has passed.",
);

/// `segment.ms`
pub const SEGMENT_MS: ConfigDef = config(
    "segment.ms",
    Some("log.roll.ms"),
    long(7 * DAY_MS, 1),
    "A partition rolls a new segment file once the current segment is this old. After this time, the log cleaner also \
     compacts a small amount of uncompacted data.",
);

/// `share.delivery.delay.ms`
pub const SHARE_DELIVERY_DELAY_MS: ConfigDef = config(
    "share.delivery.delay.ms",
    None,
    int(-1, 0, MAX_DELAY_MS),
    "Not in Kafka. Delays delivery to share groups: a record is delivered no earlier than this long after its timestamp. -1 \
     disables the delay, even for timestamps in the future.",
);

/// `job.expiry.ms`
pub const JOB_EXPIRY_MS: ConfigDef = config(
    "job.expiry.ms",
    None,
    long(EXPIRY_UNSET, EXPIRY_UNSET),
    "Not in Kafka. How long after its timestamp a queue deletes a job, even if the job is unfinished. -1 means \
     never. So does -2, except in a queue from SQS's CreateQueue, where -2 means the value of `retention.ms`.",
);

/// `job.id.max.count`
pub const JOB_ID_MAX_COUNT: ConfigDef = config(
    "job.id.max.count",
    None,
    int(100_000, 1, 1_000_000),
    "Not in Kafka. The maximum number of deduplication ids that a partition remembers for `job.id.window.ms`. At this \
     limit, the partition forgets the oldest ids early, unless their jobs are unfinished.",
);

/// `job.id.max.unfinished`
pub const JOB_ID_MAX_UNFINISHED: ConfigDef = config(
    "job.id.max.unfinished",
    None,
    int(1_000_000, 0, 10_000_000),
    "Not in Kafka. The maximum number of deduplication ids that a partition of a queue remembers beyond \
     `job.id.window.ms` and `job.id.max.count`, because their jobs are unfinished. At this limit, the partition \
     forgets the oldest ids. With 0, only the window counts, as in Amazon SQS. An id takes about 80 bytes of memory \
     on each replica.",
);

/// `job.id.window.ms`
pub const JOB_ID_WINDOW_MS: ConfigDef = config(
    "job.id.window.ms",
    None,
    int(24 * 3_600_000, 1_000, i32::MAX),
    "Not in Kafka. How long a partition remembers a deduplication id, which a sender gives with `--id` or \
     `Idempotency-Key`. During that time, a second job with the same id is not stored. A queue remembers the id of an \
     unfinished job for longer.",
);

/// `flotilla.link.problems`
pub const LINK_PROBLEMS: ConfigDef = config(
    "flotilla.link.problems",
    None,
    Syntax::List,
    "Not in Kafka. Lists what a link cannot copy, for example a topic whose name is already taken in the destination \
     cluster. The link sets this config on one of its topics, so that the status and the metrics show these problems.",
);

/// `flotilla.link.source`
pub const LINK_SOURCE: ConfigDef = config(
    "flotilla.link.source",
    None,
    Syntax::List,
    "Not in Kafka. The ids of the source cluster and the source topic that a link copies into this topic. While this config \
     is set, the topic is read-only and has no retention of its own. It can be set only when the topic is created.",
);

/// `flotilla.origin`
pub const ORIGIN: ConfigDef = config(
    "flotilla.origin",
    None,
    Syntax::List,
    "Not in Kafka. The cluster or backup from which a link or a restore copied this topic. Later links and restores read \
     this config to decide whether the topic is already copied.",
);

/// The configs that record where the records of a topic came from. Only a topic that has such a config lists it, and tools must
/// neither copy nor reset it.
pub const PROVENANCE: [ConfigDef; 3] = [LINK_PROBLEMS, LINK_SOURCE, ORIGIN];

/// `follower.replication.throttled.rate`
pub const FOLLOWER_THROTTLED_RATE: ConfigDef = config(
    "follower.replication.throttled.rate",
    None,
    long(i64::MAX, 0),
    "The maximum rate, in bytes per second, at which this broker's throttled new replicas receive data from each other broker.",
);

/// `leader.replication.throttled.rate`
pub const LEADER_THROTTLED_RATE: ConfigDef = config(
    "leader.replication.throttled.rate",
    None,
    long(i64::MAX, 0),
    "The maximum total rate, in bytes per second, at which this broker's throttled leaders send data to new replicas.",
);

/// The default of `job.expiry.ms`.
pub(super) const EXPIRY_UNSET: i64 = -2;

/// The longest delay of a topic, a backoff or a release: 7 days.
pub const MAX_DELAY_MS: i32 = 7 * DAY_MS as i32;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

const ALWAYS_SYNCED: &str = "No effect: every record is synced to disk before it is acknowledged.";
const NO_INDEX_FILES: &str = "No effect: Flotilla has no index files.";
const NO_COPY_LAG: &str = "No effect: the `backup-interval` setting determines when records are uploaded.";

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
