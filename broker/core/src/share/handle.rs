//! A share-partition as requests use it: reads the records that a group wants, and has the leader lock them.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use manager_metadata::groups::{AutoOffsetReset, ShareStart, StartAt};

use super::offer::Offer;
use super::queue::SharePolicy;
use super::runtime::ShareRuntime;
use super::settle::Subscription;
use crate::record::{Batch, Batches, Isolation, LeaderEpoch, Offset, now_ms};
use crate::search::{Search, examine, is_quick};
use crate::service::share::{
    Acknowledgements, AcquireLimit, Acquired, LockOwner, ShareError, SharePartition,
};
use crate::service::{CommittedRead, PartitionError, PartitionView, ReadLimit};

/// How much a read takes beyond its estimate after it has found only markers and aborted records.
const SKIP_BYTES: usize = 256 << 10;

struct Handle {
    runtime: Arc<ShareRuntime>,
    of: Subscription,
    start: StartAt,
    auto_offset_reset: AutoOffsetReset,
    policy: SharePolicy,
}

impl ShareRuntime {
    /// The partition for the group with this number, as this broker's metadata describes that.
    pub fn open(
        self: &Arc<Self>,
        group: u64,
        start: ShareStart,
        policy: SharePolicy,
        auto_offset_reset: AutoOffsetReset,
    ) -> Box<dyn SharePartition> {
        let of = Subscription { group, reset: start.reset };
        self.lock().configure(group, policy);
        Box::new(Handle { runtime: self.clone(), of, start: start.at, auto_offset_reset, policy })
    }
}

impl Handle {
    async fn start_offset(&self) -> Result<Offset, PartitionError> {
        let view = self.runtime.serving()?;
        let end = view.end(self.policy.isolation);
        Ok(match (self.start, self.auto_offset_reset) {
            (StartAt::Offset(offset), _) => Offset::new(offset),
            (StartAt::Earliest, _) | (_, AutoOffsetReset::Earliest) => view.log_start,
            (_, AutoOffsetReset::Latest) => end,
            (_, AutoOffsetReset::ByDuration(age)) => {
                let time = now_ms().saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX));
                let ShareRuntime { partition, turns, .. } = &*self.runtime;
                let search = Search { partition: &**partition, start: view.log_start, turns };
                search.first_at_or_after(time).await?.map_or(end, |found| found.offset.min(end))
            }
        })
    }

    /// About as many bytes as `records` records take.
    fn read_limit(&self, offsets: &Range<Offset>, records: u64, bytes: Range<usize>) -> ReadLimit {
        let from = offsets.start;
        let each = self.runtime.partition.bytes_from(from).div_ceil(offsets.end.since(from).max(1));
        let estimate =
            usize::try_from(each.saturating_mul(records.saturating_add(records / 4))).unwrap_or(usize::MAX);
        ReadLimit::AtLeastOneBatch(estimate.max(bytes.start).min(bytes.end))
    }

    /// Reads for a group that is `read_uncommitted` as far as this broker knows. It gets a record that `read_committed` would hide
    /// only if the managers confirm that. `None` if it gets nothing of this read.
    async fn read_uncommitted(
        &self,
        offsets: &Range<Offset>,
        view: &PartitionView,
        limit: ReadLimit,
    ) -> Result<Option<CommittedRead>, PartitionError> {
        let (runtime, group) = (&self.runtime, self.of.group);
        let stable = runtime.partition.read_committed(offsets.start, limit).await?;
        let ends_before = |end| batches_of(&stable).last().is_some_and(|last| last.end_offset() < end);
        if stable.aborted.is_empty() && (offsets.end <= view.last_stable || ends_before(view.last_stable)) {
            return Ok(Some(stable));
        }
        if Box::pin(runtime.confirm(group)).await {
            if runtime.lock().policy(group).is_none_or(|it| it.isolation == Isolation::ReadCommitted) {
                return Ok(None);
            }
            let batches = runtime.partition.read(offsets.start, limit).await?;
            return Ok(Some(CommittedRead { batches, aborted: Vec::new() }));
        }
        let aborted = stable.aborted.iter().map(|it| it.first_offset).min();
        if let Some(aborted) = aborted {
            runtime.with(|leader, _| leader.dispute(group, aborted));
        }
        let undisputed = batches_of(&stable).take_while(|it| aborted.is_none_or(|at| it.end_offset() <= at));
        let batches: Vec<_> = undisputed.map(|batch| batch.bytes().clone()).collect();
        Ok((!batches.is_empty()).then_some(CommittedRead { batches, aborted: Vec::new() }))
    }
}

fn batches_of(read: &CommittedRead) -> impl Iterator<Item = Batch> {
    read.batches.iter().cloned().flat_map(Batches::new).map_while(Result::ok)
}

#[async_trait]
impl SharePartition for Handle {
    fn leader_epoch(&self) -> LeaderEpoch {
        self.runtime.epoch
    }

    async fn begin(&self) -> Result<(), ShareError> {
        let begun = self.runtime.lock().begun(self.of);
        let number = match begun {
            Some(number) if number <= self.runtime.lock().committed() => return Ok(()),
            Some(number) => number,
            None => {
                let start = match Box::pin(self.start_offset()).await {
                    // Retention has overtaken the search.
                    Err(PartitionError::OffsetOutOfRange { .. }) => Err(PartitionError::NotReady),
                    start => start,
                }?;
                self.runtime.with(|leader, _| leader.begin(self.of, start, self.policy))
            }
        };
        // Nothing is lost if the client tries again.
        Ok(self.runtime.commit_of(number).await.map_err(|_| PartitionError::NotReady)?)
    }

    fn is_ready(&self) -> bool {
        let Ok(view) = self.runtime.serving() else { return true };
        let leader = self.runtime.lock();
        leader.begun(self.of).is_none_or(|begun| begun > leader.committed())
            || leader.wanted(self.of.group, &view).is_some()
    }

    async fn ready(&self) {
        let mut view = self.runtime.view.clone();
        loop {
            let mut has_records = pin!(self.runtime.has_records.notified());
            has_records.as_mut().enable();
            view.mark_unchanged();
            if self.is_ready() {
                return;
            }
            tokio::select! {
                biased;
                () = has_records => {}
                changed = view.changed() => if changed.is_err() { return self.runtime.ended().await },
            }
        }
    }

    async fn acquire(&self, owner: LockOwner, limit: AcquireLimit) -> Result<Acquired, ShareError> {
        self.begin().await?;
        let (runtime, group) = (&self.runtime, self.of.group);
        // A long aborted transaction takes many calls, so that the request keeps its deadline.
        for least_bytes in [0, SKIP_BYTES] {
            let view = runtime.serving()?;
            let wanted = runtime.with(|leader, _| {
                leader.start_at(group, view.log_start);
                leader.wanted(group, &view).zip(leader.policy(group))
            });
            let Some(((offsets, room), policy)) = wanted else { break };
            let bytes = self.read_limit(&offsets, limit.records.min(room), least_bytes..limit.bytes);
            let read = match policy.isolation {
                Isolation::ReadCommitted => {
                    runtime.partition.read_committed(offsets.start, bytes).await.map(Some)
                }
                Isolation::ReadUncommitted => self.read_uncommitted(&offsets, &view, bytes).await,
            };
            let read = match read {
                Ok(Some(read)) => read,
                Ok(None) | Err(PartitionError::OffsetOutOfRange { .. }) => continue,
                Err(error) => return Err(error.into()),
            };
            if !limit.is_first && read.batches.iter().map(|it| it.len()).sum::<usize>() > limit.bytes {
                break;
            }
            let (is_quick, runtime) = (batches_of(&read).all(|batch| is_quick(&batch)), runtime.clone());
            let acquired = examine(&self.runtime.turns, is_quick, move || {
                let offer = Offer::new(offsets, read).map_err(|_| PartitionError::Storage)?;
                let acquired = runtime.with(|leader, now| leader.acquire(now, group, owner, &offer, limit));
                Ok::<_, PartitionError>(Acquired { batches: offer.cut(&acquired.records), ..acquired })
            });
            let acquired = acquired.await??;
            if !acquired.records.is_empty() {
                return Ok(acquired);
            }
        }
        Ok(Acquired::default())
    }

    async fn acknowledge(&self, acknowledgements: &Acknowledgements) -> Result<(), ShareError> {
        self.runtime.serving()?;
        if acknowledgements.leased_in > Some(self.runtime.epoch) {
            return Err(PartitionError::NotLeader { leader: None }.into());
        }
        let number = self.runtime.with(|leader, now| leader.acknowledge(now, self.of, acknowledgements))?;
        Ok(self.runtime.commit_of(number).await?)
    }
}
