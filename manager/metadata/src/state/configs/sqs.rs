//! The topic configs in which the SQS endpoint stores a queue's tags, and its attributes that have no other config.
//!
//! They need feature level 14, or 15 for the [`PROTECTIONS`], and affect only requests in SQS's protocol.

use super::table::{config, int, long};
use super::{ConfigDef, Syntax};

/// `sqs.content.deduplication`
pub const CONTENT_DEDUPLICATION: ConfigDef = config(
    "sqs.content.deduplication",
    None,
    Syntax::Boolean,
    "Not in Kafka. The SQS attribute ContentBasedDeduplication.",
);

/// `sqs.created.timestamp`
pub const CREATED: ConfigDef = config(
    "sqs.created.timestamp",
    None,
    long(0, 0),
    "Not in Kafka. When SQS's CreateQueue created the topic, in seconds since 1970.",
);

/// `sqs.deduplication.scope`
pub const DEDUPLICATION_SCOPE: ConfigDef = config(
    "sqs.deduplication.scope",
    None,
    Syntax::OneOf(&["queue", "messageGroup"]),
    "Not in Kafka. The SQS attribute DeduplicationScope.",
);

/// `sqs.delay.seconds`
pub const DELAY_SECONDS: ConfigDef =
    config("sqs.delay.seconds", None, int(0, 0, 900), "Not in Kafka. The SQS attribute DelaySeconds.");

/// `sqs.fifo.throughput.limit`
pub const THROUGHPUT_LIMIT: ConfigDef = config(
    "sqs.fifo.throughput.limit",
    None,
    Syntax::OneOf(&["perQueue", "perMessageGroupId"]),
    "Not in Kafka. The SQS attribute FifoThroughputLimit, which is only stored.",
);

/// `sqs.kms.key.id`
pub const KMS_KEY_ID: ConfigDef = config(
    "sqs.kms.key.id",
    None,
    Syntax::Text,
    "Not in Kafka. The SQS attribute KmsMasterKeyId, which only a node for tests stores. No effect.",
);

/// `sqs.kms.reuse.seconds`
pub const KMS_REUSE_SECONDS: ConfigDef = config(
    "sqs.kms.reuse.seconds",
    None,
    int(300, 60, 86_400),
    "Not in Kafka. The SQS attribute KmsDataKeyReusePeriodSeconds, which only a node for tests stores. No effect.",
);

/// `sqs.managed.encryption`
pub const MANAGED_ENCRYPTION: ConfigDef = config(
    "sqs.managed.encryption",
    None,
    Syntax::Boolean,
    "Not in Kafka. The SQS attribute SqsManagedSseEnabled, which only a node for tests stores. No effect.",
);

/// `sqs.max.message.bytes`
pub const MAX_MESSAGE_BYTES: ConfigDef = config(
    "sqs.max.message.bytes",
    None,
    int(1 << 20, 1024, 1 << 20),
    "Not in Kafka. The SQS attribute MaximumMessageSize. `max.message.bytes` applies too.",
);

/// `sqs.modified.timestamp`
pub const MODIFIED: ConfigDef = config(
    "sqs.modified.timestamp",
    None,
    long(0, 0),
    "Not in Kafka. When SQS's SetQueueAttributes last changed the queue, in seconds since 1970.",
);

/// `sqs.move.tasks`, which needs feature level 15. A broker runs these tasks with a node's rights.
pub const MOVE_TASKS: ConfigDef = config(
    "sqs.move.tasks",
    None,
    Syntax::List,
    "Not in Kafka. The last message move tasks of an SQS dead-letter queue. Only brokers can set it.",
);

/// `sqs.policy`
pub const POLICY: ConfigDef = config(
    "sqs.policy",
    None,
    Syntax::Text,
    "Not in Kafka. The SQS attribute Policy, which only a node for tests stores. No effect.",
);

/// `sqs.receive.wait.seconds`
pub const RECEIVE_WAIT_SECONDS: ConfigDef = config(
    "sqs.receive.wait.seconds",
    None,
    int(0, 0, 20),
    "Not in Kafka. The SQS attribute ReceiveMessageWaitTimeSeconds.",
);

/// `sqs.redrive.allow.all`
pub const REDRIVE_ALLOW_ALL: ConfigDef = config(
    "sqs.redrive.allow.all",
    None,
    Syntax::Boolean,
    "Not in Kafka. Whether the SQS attribute RedriveAllowPolicy is set to `allowAll`, which is only stored.",
);

/// `sqs.redrive.allow.policy`
pub const REDRIVE_ALLOW_POLICY: ConfigDef = config(
    "sqs.redrive.allow.policy",
    None,
    Syntax::Text,
    "Not in Kafka. The SQS attribute RedriveAllowPolicy, which only a node for tests stores. No effect.",
);

/// `sqs.redrive.policy`
pub const REDRIVE_POLICY: ConfigDef = config(
    "sqs.redrive.policy",
    None,
    Syntax::Text,
    "Not in Kafka. The SQS attribute RedrivePolicy as a client wrote it. The group's dead-letter topic and delivery \
     count limit decide what happens to messages.",
);

/// `sqs.tags`
pub const TAGS: ConfigDef = config(
    "sqs.tags",
    None,
    Syntax::List,
    "Not in Kafka. The queue's SQS tags. Each item is `KEY=VALUE`, with both parts URL-encoded.",
);

/// `sqs.visibility.timeout.seconds`
pub const VISIBILITY_TIMEOUT_SECONDS: ConfigDef = config(
    "sqs.visibility.timeout.seconds",
    None,
    int(30, 0, 43_200),
    "Not in Kafka. The SQS attribute VisibilityTimeout as a client wrote it. The group's lock duration is the timeout \
     that applies, unless this config is 0 and the lock duration is 1 second.",
);

/// The configs for policies and encryption.
pub const PROTECTIONS: [&ConfigDef; 5] =
    [&KMS_KEY_ID, &KMS_REUSE_SECONDS, &MANAGED_ENCRYPTION, &POLICY, &REDRIVE_ALLOW_POLICY];

/// Whether a topic config with this name is one of these.
pub fn is_of_sqs(name: &str) -> bool {
    name.starts_with("sqs.")
}
