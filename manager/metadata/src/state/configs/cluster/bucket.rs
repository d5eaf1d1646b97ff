//! The cluster configs of the bucket, and of restores.

use crate::state::configs::table::{config, long};
use crate::state::configs::{ConfigDef, Syntax};

pub(super) const CONFIGS: &[ConfigDef] = &[ERASURE_DEADLINE_MS, BUCKET_ID, UNDO_WINDOW_MS, RESTORED_FROM];

/// The configs that Flotilla sets by itself. They describe this cluster, so no backup contains them and no tool resets them.
pub const BOOKKEEPING: [ConfigDef; 2] = [BUCKET_ID, RESTORED_FROM];

/// `bucket.erasure.deadline.ms`
pub const ERASURE_DEADLINE_MS: ConfigDef = config(
    "bucket.erasure.deadline.ms",
    None,
    long(7 * 24 * 60 * 60 * 1000, 0),
    "Not in Kafka. How long after the undo window the bucket may still store a deleted record. A deleted topic can be restored for this long, and the objects of a compacted topic are rewritten once in this time.",
);

/// `bucket.id`
pub const BUCKET_ID: ConfigDef = config(
    "bucket.id",
    None,
    long(0, 0),
    "Not in Kafka. The brokers set it when they first use a bucket, and write only to a bucket with this marker. Reset it after you give them another bucket, or none.",
);

/// `bucket.undo.window.ms`
pub const UNDO_WINDOW_MS: ConfigDef = config(
    "bucket.undo.window.ms",
    None,
    long(-1, -1),
    "Not in Kafka. How long `flotilla restore --at` can bring back records after retention, DeleteRecords or compaction has deleted them. -1 means 12 times `backup-interval`.",
);

/// `restore.sources`
pub const RESTORED_FROM: ConfigDef = config(
    "restore.sources",
    None,
    Syntax::List,
    "Not in Kafka. The ids of the clusters whose ACLs, quotas and configs `flotilla restore` has applied to this cluster. A later restore does not apply them again.",
);
