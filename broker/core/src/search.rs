//! Finds a record of a partition by its timestamp.
//!
//! The index only says where to look, since it also counts deleted records. The result comes from the records.

use std::ops::Range;
use std::sync::Arc;

use crate::record::{Batch, Batches, Compression, Located, Offset, first_from, newest_from};
use crate::service::{PartitionError, PartitionRead, ReadLimit};
use tokio::sync::Semaphore;

/// A search reads this many bytes at once, which is most often a whole block of the index.
const SCAN_BYTES: usize = 128 << 10;

/// A search in one partition.
pub struct Search<'a> {
    /// Its records.
    pub partition: &'a dyn PartitionRead,
    /// The log start. It may lie in the middle of a batch.
    pub start: Offset,
    /// Limits how many threads decompress batches.
    pub turns: &'a Arc<Semaphore>,
}

impl Search<'_> {
    /// The first record with this timestamp or a later one.
    pub async fn first_at_or_after(&self, time: i64) -> Result<Option<Located>, PartitionError> {
        let (start, mut from) = (self.start, self.start);
        while let Some(range) = self.partition.search_range(from, time) {
            let (batches, next) = self.read(range).await?;
            let find = move |batches: &[Batch]| batches.iter().find_map(|it| first_from(it, start, time));
            if let Some(found) = self.examine(batches, find).await? {
                return Ok(Some(found));
            }
            from = next;
        }
        Ok(None)
    }

    /// The record with the largest timestamp, or the first of several.
    pub async fn newest(&self) -> Result<Option<Located>, PartitionError> {
        let mut best = None;
        if let Some(guess) = self.partition.latest_from(self.start)
            && let Some(batch) = first_batch(self.partition, guess).await?
        {
            let claimed = batch.header().max_timestamp;
            best = self.newest_of(vec![batch], None).await?;
            if self.partition.latest() == Some(guess) && best.is_some_and(|it| it.timestamp_ms == claimed) {
                return Ok(best);
            }
        }
        let mut from = self.start;
        loop {
            let to_beat =
                best.map_or(i64::MIN, |it| it.timestamp_ms.saturating_add((from > it.offset).into()));
            let Some(range) = self.partition.search_range(from, to_beat) else { return Ok(best) };
            let (batches, next) = self.read(range).await?;
            (best, from) = (self.newest_of(batches, best).await?, next);
        }
    }

    async fn newest_of(
        &self,
        batches: Vec<Batch>,
        best: Option<Located>,
    ) -> Result<Option<Located>, PartitionError> {
        let start = self.start;
        let find = move |batches: &[Batch]| {
            let all = batches.iter().filter_map(|batch| newest_from(batch, start)).chain(best);
            all.max_by_key(|found| (found.timestamp_ms, std::cmp::Reverse(found.offset)))
        };
        self.examine(batches, find).await
    }

    /// Reads the first batches of a range. Also returns the offset after them.
    async fn read(&self, range: Range<Offset>) -> Result<(Vec<Batch>, Offset), PartitionError> {
        let runs = self.partition.read(range.start, ReadLimit::AtLeastOneBatch(SCAN_BYTES)).await?;
        let batches: Result<Vec<Batch>, _> = runs.into_iter().flat_map(Batches::new).collect();
        let mut batches = batches.map_err(|_| PartitionError::Storage)?;
        batches.retain(|batch| batch.base_offset() < range.end);
        let next = batches.last().map_or(range.end, Batch::end_offset);
        Ok((batches, next))
    }

    async fn examine(
        &self,
        batches: Vec<Batch>,
        find: impl FnOnce(&[Batch]) -> Option<Located> + Send + 'static,
    ) -> Result<Option<Located>, PartitionError> {
        examine(self.turns, batches.iter().all(is_quick), move || find(&batches)).await
    }
}

/// Whether the records of a batch can be read in much less than a millisecond.
pub fn is_quick(batch: &Batch) -> bool {
    batch.header().compression() == Ok(Compression::None) && batch.bytes().len() <= SCAN_BYTES
}

/// Does work on batches, on another thread unless it [is quick](is_quick). `turns` limits the number of such threads.
///
/// # Errors
/// If the thread does not finish the work.
pub async fn examine<T: Send + 'static>(
    turns: &Arc<Semaphore>,
    is_quick: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, PartitionError> {
    if is_quick {
        tokio::task::consume_budget().await;
        return Ok(work());
    }
    // No one closes this semaphore. The work goes on if the client disconnects, so the thread holds the permit.
    let turn = turns.clone().acquire_owned().await.ok();
    let working = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    working.await.map_err(|_| PartitionError::Stopping)
}

/// The batch that contains `offset`; `None` at the high watermark.
pub async fn first_batch(
    partition: &dyn PartitionRead,
    offset: Offset,
) -> Result<Option<Batch>, PartitionError> {
    let run = partition.read(offset, ReadLimit::AtLeastOneBatch(1)).await?;
    Ok(run.into_iter().next().and_then(|run| Batches::new(run).next()?.ok()))
}
