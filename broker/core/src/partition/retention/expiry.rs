//! Checks the batches that retention is about to delete, if their headers were never checked.
//!
//! A version that believed the producer may have stored a fresh record behind an old header. So the leader reads such
//! batches once, just before they would go. It need not read those after the partition's first seal.

use std::time::Instant;

use super::policy::Retention;
use crate::partition::reader::PartitionReader;
use crate::record::{Batch, Batches, Offset, newest_from};
use crate::service::{PartitionError, PartitionRead, ReadLimit};

/// How many bytes of batches are checked at once.
const CHUNK_BYTES: usize = 1 << 20;

/// How far a partition may delete, according to its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expired {
    /// The records before this offset go whatever their timestamps: they are deleted already, or too many.
    pub(crate) certain: Offset,
    /// The records before this offset are too old by their headers. At least `certain`.
    pub(crate) until: Offset,
    /// The headers before this offset may be wrong.
    pub(crate) unchecked_until: Offset,
    /// A record with this timestamp or a later one must stay.
    pub(crate) oldest_ms: i64,
}

/// A batch that is newer than its header says.
#[derive(Clone, Copy, Debug)]
struct Fresh {
    from: Offset,
    until: Offset,
    timestamp_ms: i64,
}

/// The retention of one partition.
#[derive(Debug, Default)]
pub struct Expiry {
    /// The batch at which the last check has stopped. It need not be read again.
    fresh: Option<Fresh>,
}

impl Expiry {
    /// What the index lets a partition delete at `now_ms`; `None` if nothing. By time, only records before `settled` go.
    pub fn due(
        &self,
        partition: &PartitionReader,
        retention: Retention,
        settled: Offset,
        now_ms: i64,
    ) -> Option<Expired> {
        let start = partition.watch().borrow().log_start;
        let mut expired = partition.state().expired(start, retention, settled, now_ms);
        let blocks = |fresh: &Fresh| expired.certain < fresh.until && fresh.timestamp_ms >= expired.oldest_ms;
        if let Some(fresh) = self.fresh.filter(blocks) {
            expired.until = expired.until.min(fresh.from).max(expired.certain);
        }
        (expired.until > start).then_some(expired)
    }

    /// The offset at which the partition should start. Past the `deadline`, it checks only one chunk, and leaves the rest
    /// to the next call.
    pub async fn check(
        &mut self,
        partition: &PartitionReader,
        expired: Expired,
        deadline: Instant,
    ) -> Offset {
        let (mut start, end) = (expired.certain, expired.until.min(expired.unchecked_until));
        while start < end {
            let runs = match partition.read(start, ReadLimit::AtLeastOneBatch(CHUNK_BYTES)).await {
                Ok(runs) if !runs.is_empty() => runs,
                // The log has lost these batches. It is whole again only once they are deleted.
                Ok(_) | Err(PartitionError::Storage | PartitionError::Damaged { .. }) => break,
                Err(_) => return start,
            };
            let batches = runs.into_iter().flat_map(Batches::new).map_while(Result::ok);
            let batches: Vec<Batch> = batches.take_while(|batch| batch.base_offset() < end).collect();
            // Compaction may have removed all records up to the end.
            let Some(reached) = batches.last().map(Batch::end_offset) else { break };
            let checking = move || first_fresh(&batches, start, expired.oldest_ms);
            let Ok(fresh) = tokio::task::spawn_blocking(checking).await else { return start };
            if let Some(fresh) = fresh {
                self.fresh = Some(fresh);
                return fresh.from;
            }
            start = reached.min(end);
            if start < end && Instant::now() >= deadline {
                return start;
            }
        }
        expired.until
    }
}

fn first_fresh(batches: &[Batch], start: Offset, oldest_ms: i64) -> Option<Fresh> {
    batches.iter().find_map(|batch| {
        let timestamp_ms = newest_from(batch, start)?.timestamp_ms;
        let (from, until) = (batch.base_offset().max(start), batch.end_offset());
        (timestamp_ms >= oldest_ms).then_some(Fresh { from, until, timestamp_ms })
    })
}
