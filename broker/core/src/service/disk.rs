//! What a broker holds on its disk.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The data directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataDir {
    /// Its path.
    pub path: String,
    /// The size of its file system and what is free there, in bytes. `None` if the system does not say.
    pub space: Option<(u64, u64)>,
    /// The partitions with records on this broker, by topic: their numbers, and the size of their record batches in
    /// bytes. A size may be too large by less than 64 KiB and a batch.
    pub partitions: BTreeMap<Arc<str>, Vec<(i32, u64)>>,
}
