//! Reads the records that a group wants, and has the leader lock them.

use std::ops::Range;
use std::sync::Arc;

use super::offer::{Offer, Schedule};
use super::runtime::ShareRuntime;
use crate::record::{Batch, Batches, Isolation, Offset};
use crate::search::{examine, is_quick};
use crate::service::share::{AcquireLimit, Acquired, LockOwner};
use crate::service::{CommittedRead, PartitionError, PartitionView, ReadLimit};

/// How much a read takes beyond its estimate after it has found only markers, aborted records and records that are not due.
const SKIP_BYTES: usize = 256 << 10;

impl ShareRuntime {
    /// Locks the first records that are due, and delays those before them that are not.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        group: u64,
        owner: LockOwner,
        limit: AcquireLimit,
    ) -> Result<Acquired, PartitionError> {
        // A long aborted transaction, or many records that are not due, take many calls, so that the request keeps its deadline.
        for least_bytes in [0, SKIP_BYTES] {
            let view = self.serving()?;
            let wanted = self.with(|leader, _| {
                leader.start_at(group, view.log_start);
                leader.wanted(group, &view).zip(leader.policy(group))
            });
            let Some(((offsets, room), policy)) = wanted else { break };
            let bytes = self.read_limit(&offsets, limit.records.min(room), least_bytes..limit.bytes);
            let read = match policy.isolation {
                Isolation::ReadCommitted => {
                    self.partition.read_committed(offsets.start, bytes).await.map(Some)
                }
                Isolation::ReadUncommitted => self.read_uncommitted(group, &offsets, &view, bytes).await,
            };
            let read = match read {
                Ok(Some(read)) => read,
                Ok(None) | Err(PartitionError::OffsetOutOfRange { .. }) => continue,
                Err(error) => return Err(error),
            };
            if !limit.is_first && read.batches.iter().map(|it| it.len()).sum::<usize>() > limit.bytes {
                break;
            }
            let (is_quick, runtime) = (batches_of(&read).all(|batch| is_quick(&batch)), self.clone());
            let schedule =
                self.host.delivery_delay().map(|delay| Schedule { delay, wall_ms: self.host.wall_ms() });
            let acquired = examine(&self.turns, is_quick, move || {
                let offer = Offer::new(offsets, read, schedule).map_err(|_| PartitionError::Storage)?;
                let acquired =
                    runtime.with(|leader, now| leader.acquire(now.time, group, owner, &offer, limit));
                Ok::<_, PartitionError>(Acquired { batches: offer.cut(&acquired.records), ..acquired })
            });
            let acquired = acquired.await??;
            if !acquired.records.is_empty() {
                return Ok(acquired);
            }
        }
        Ok(Acquired::default())
    }

    /// About as many bytes as `records` records take.
    fn read_limit(&self, offsets: &Range<Offset>, records: u64, bytes: Range<usize>) -> ReadLimit {
        let from = offsets.start;
        let each = self.partition.bytes_from(from).div_ceil(offsets.end.since(from).max(1));
        let estimate =
            usize::try_from(each.saturating_mul(records.saturating_add(records / 4))).unwrap_or(usize::MAX);
        ReadLimit::AtLeastOneBatch(estimate.max(bytes.start).min(bytes.end))
    }

    /// Reads for a group that is `read_uncommitted` as far as this broker knows. It gets a record that `read_committed` would hide
    /// only if the managers confirm that. `None` if it gets nothing of this read.
    async fn read_uncommitted(
        &self,
        group: u64,
        offsets: &Range<Offset>,
        view: &PartitionView,
        limit: ReadLimit,
    ) -> Result<Option<CommittedRead>, PartitionError> {
        let stable = self.partition.read_committed(offsets.start, limit).await?;
        let ends_before = |end| batches_of(&stable).last().is_some_and(|last| last.end_offset() < end);
        if stable.aborted.is_empty() && (offsets.end <= view.last_stable || ends_before(view.last_stable)) {
            return Ok(Some(stable));
        }
        if Box::pin(self.confirm(group)).await {
            if self.lock().policy(group).is_none_or(|it| it.isolation == Isolation::ReadCommitted) {
                return Ok(None);
            }
            let batches = self.partition.read(offsets.start, limit).await?;
            return Ok(Some(CommittedRead { batches, aborted: Vec::new() }));
        }
        let aborted = stable.aborted.iter().map(|it| it.first_offset).min();
        if let Some(aborted) = aborted {
            self.with(|leader, _| leader.dispute(group, aborted));
        }
        let undisputed = batches_of(&stable).take_while(|it| aborted.is_none_or(|at| it.end_offset() <= at));
        let batches: Vec<_> = undisputed.map(|batch| batch.bytes().clone()).collect();
        Ok((!batches.is_empty()).then_some(CommittedRead { batches, aborted: Vec::new() }))
    }
}

fn batches_of(read: &CommittedRead) -> impl Iterator<Item = Batch> {
    read.batches.iter().cloned().flat_map(Batches::new).map_while(Result::ok)
}
