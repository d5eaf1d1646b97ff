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
    "Not in Kafka. How long the bucket may still store a deleted record after the undo window has ended. A deleted topic \
     can be restored for this long, and the objects of a compacted topic are rewritten once per this period.",
);

/// `bucket.id`
pub const BUCKET_ID: ConfigDef = config(
    "bucket.id",
    None,
    long(0, 0),
    "Not in Kafka. Identifies the cluster's bucket. The brokers set this config when they first use a bucket, and write \
     only to a bucket that is marked with this id. Reset the config after you switch the brokers to another bucket, or to \
     no bucket.",
);

/// `bucket.undo.window.ms`
pub const UNDO_WINDOW_MS: ConfigDef = config(
    "bucket.undo.window.ms",
    None,
    long(-1, -1),
    "Not in Kafka. How long `flotilla restore --at` can recover records after retention, DeleteRecords or compaction \
     deleted them. -1 means 12 times `backup-interval`.",
);

/// `restore.sources`
pub const RESTORED_FROM: ConfigDef = config(
    "restore.sources",
    None,
    Syntax::List,
    "Not in Kafka. The ids of the clusters whose ACLs, quotas and configs `flotilla restore` has applied to this cluster. A later restore does not apply them again.",
);
