//! The configs of a compacted topic, and the sizes with which the cleaner works.

use manager_metadata::TopicSettings;

use crate::partition::step::MAX_STEP_BYTES;

/// The topic configs that matter to the cleaner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Policy {
    /// `delete.retention.ms`
    pub delete_retention_ms: u64,
    /// `min.compaction.lag.ms`
    pub min_lag_ms: u64,
    /// `max.compaction.lag.ms`
    pub max_lag_ms: u64,
    /// `min.cleanable.dirty.ratio`
    pub min_dirty_ratio: f64,
    /// `segment.bytes`
    pub segment_bytes: u64,
    /// `segment.ms`
    pub segment_ms: u64,
    /// `retention.ms`, if the topic also deletes by time.
    pub retention_ms: Option<u64>,
}

impl Policy {
    /// The policy of a topic with these configs.
    pub fn of(configs: &TopicSettings) -> Self {
        Self {
            delete_retention_ms: configs.delete_retention_ms(),
            min_lag_ms: configs.min_compaction_lag_ms(),
            max_lag_ms: configs.max_compaction_lag_ms(),
            min_dirty_ratio: configs.min_cleanable_dirty_ratio(),
            segment_bytes: configs.segment_bytes(),
            segment_ms: configs.segment_ms(),
            retention_ms: match configs.delivery_delay() {
                _ if !configs.expires() => None,
                Some(_) => configs.job_retention().expiry_ms,
                None => configs.retention_ms(),
            },
        }
    }
}

/// Sizes and times that no config changes. Tests and the simulator make them small.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// A record is cleaned between once and twice this long after it has arrived, at the earliest. So a consumer that keeps
    /// up sees every record, as Kafka promises.
    pub settle_ms: u64,
    /// The pause after a pass that was interrupted, for example by an election or a full disk.
    pub retry_ms: u64,
    /// A dirty part of this size need not wait for `segment.ms`.
    pub dirty_bytes: u64,
    /// While disk space is short, a dirty part of this size is enough, if it is an eighth of the clean part.
    pub pressed_bytes: u64,
    /// Survivors of at most this size are copied, however little that saves.
    pub cheap_bytes: u64,
    /// The most keys in the offset map.
    pub map_keys: usize,
    /// A chunk ends once it has this size.
    pub chunk_bytes: usize,
    /// See [`Rewriter::new`](crate::record::Rewriter::new).
    pub merge_bytes: usize,
    /// The largest step.
    pub step_bytes: usize,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            settle_ms: 5_000,
            retry_ms: 5_000,
            dirty_bytes: 16 << 20,
            pressed_bytes: 64 << 10,
            cheap_bytes: 1 << 20,
            // What a hash table of 2^22 slots holds. With 25 bytes each, that is 100 MiB.
            map_keys: 7 << 19,
            chunk_bytes: 256 << 10,
            merge_bytes: 64 << 10,
            step_bytes: MAX_STEP_BYTES,
        }
    }
}
