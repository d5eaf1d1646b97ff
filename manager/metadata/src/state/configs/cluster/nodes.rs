//! The cluster configs that override a setting of each node.

use crate::state::configs::table::{config, int};
use crate::state::configs::{ConfigDef, Syntax};
use crate::state::{MAX_PARTITIONS_PER_TOPIC, MAX_REPLICAS};

pub(super) const CONFIGS: &[ConfigDef] =
    &[AUTO_CREATE_TOPICS_ENABLE, DEFAULT_REPLICATION_FACTOR, LOG_LEVEL, NUM_PARTITIONS];

/// `auto.create.topics.enable`
pub const AUTO_CREATE_TOPICS_ENABLE: ConfigDef = config(
    "auto.create.topics.enable",
    None,
    Syntax::Enabled,
    "Whether a topic is created when a client first asks for it. If set, it overrides each broker's `auto-create-topics`.",
);

/// `default.replication.factor`
pub const DEFAULT_REPLICATION_FACTOR: ConfigDef = config(
    "default.replication.factor",
    None,
    int(3, 1, MAX_REPLICAS as i32),
    "The default replication factor of new topics. If set, it overrides each broker's `default-replicas`.",
);

/// `log.level`
pub const LOG_LEVEL: ConfigDef = config(
    "log.level",
    None,
    Syntax::OneOf(&["info", "error", "warn", "debug", "trace"]),
    "The minimum severity of the messages that brokers and managers log. If set, it overrides each node's `log-level`.",
);

/// `num.partitions`
pub const NUM_PARTITIONS: ConfigDef = config(
    "num.partitions",
    None,
    int(1, 1, MAX_PARTITIONS_PER_TOPIC as i32),
    "The default number of partitions of new topics. If set, it overrides each broker's `default-partitions`.",
);
