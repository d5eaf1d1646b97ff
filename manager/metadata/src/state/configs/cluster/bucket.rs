//! The cluster config that ties a cluster to its bucket.

use crate::state::configs::ConfigDef;
use crate::state::configs::table::{config, long};

pub(super) const CONFIGS: &[ConfigDef] = &[BUCKET_ID];

/// `bucket.id`
pub const BUCKET_ID: ConfigDef = config(
    "bucket.id",
    None,
    long(0, 0),
    "Not in Kafka. The brokers set it when they first use a bucket, and write only to a bucket with this marker. Reset it after you give them another bucket, or none.",
);
