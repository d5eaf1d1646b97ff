//! Reads the records that a group wants, and has the leader lock them.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::offer::{Expiry, Offer, Schedule};
use super::runtime::ShareRuntime;
use crate::record::{Batch, Batches, Isolation, Offset};
use crate::search::{examine, is_quick};
use crate::service::share::{AcquireLimit, Acquired, LockOwner};
use crate::service::{CommittedRead, PartitionError, PartitionView, ReadLimit};

/// How much a read takes beyond its estimate after it has found only markers, aborted records and records that are not due.
const SKIP_BYTES: usize = 256 << 10;
/// The most reads for one call.
const READS_MAX: usize = 64;
/// A call passes about this many reads of scheduled records, and the next call continues.
const SCHEDULING_READS_MAX: usize = 32;
/// A call waits before it reads while this many delays are not committed. Each takes ten times its later memory.
const UNCOMMITTED_DELAYS_MAX: u64 = 16_384;

/// The offsets that a read was for, and its result.
type Read = (Range<Offset>, CommittedRead);

/// The commit that a delivery must wait for.
struct Commit {
    ticket: u64,
    number: u64,
}

impl ShareRuntime {
    /// Locks the first records that are due, and delays those before them that are not.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        group: u64,
        owner: LockOwner,
        limit: AcquireLimit,
    ) -> Result<Acquired, PartitionError> {
        if let Some(signals) = self.signals(group) {
            return Box::pin(self.acquire_in_order((group, &signals), owner, limit)).await;
        }

        // A long aborted transaction, or many records that are not due, take many calls, so that the request keeps its deadline.
        let mut delayed = 0;
        for attempt in 0..SCHEDULING_READS_MAX {
            let before = std::mem::replace(&mut delayed, self.pace_delays(group).await?);
            if attempt >= 2 && delayed <= before {
                break;
            }

            let least_bytes = if attempt == 0 { 0 } else { SKIP_BYTES };
            let view = self.serving()?;
            let wanted = self.with(|leader, _| {
                leader.start_at(group, view.log_start);
                let next = if limit.records == 0 {
                    leader.readable(group, &view)
                } else {
                    leader.wanted(group, &view)
                };
                let ((offsets, room), policy) = next.zip(leader.policy(group))?;
                let records = limit.records.min(room);
                let returned = leader.returned(group, offsets.start, records);
                Some((offsets, records, policy.isolation, returned))
            });
            let Some((offsets, records, isolation, returned)) = wanted else { break };
            let reader = Reader { runtime: self, group, isolation, view };
            let bytes = self.read_limit(&offsets, records, least_bytes..limit.bytes);
            let Some(first) = reader.read(&offsets, bytes).await? else { continue };
            if !limit.is_first && size(&first) > limit.bytes {
                break;
            }
            let mut reads = vec![(offsets, first)];
            if returned.len() > 1 {
                Box::pin(reader.read_scattered(&mut reads, returned, limit.bytes)).await;
            }
            if limit.records > 0 {
                self.check_leadership().await?;
            }

            let is_quick = reads.iter().all(|(_, read)| batches_of(read).all(|batch| is_quick(&batch)));
            let runtime = self.clone();
            let (acquired, commit) =
                examine(&self.turns, is_quick, move || runtime.lock_records(group, owner, reads, limit))
                    .await??;
            if let Some(Commit { ticket, number }) = commit {
                return Box::pin(self.deliver(group, acquired, (ticket, limit.lock), number)).await;
            }
            if !acquired.records.is_empty() {
                return Ok(acquired);
            }
        }
        Ok(Acquired::default())
    }

    /// Waits for the commit of the change `number`. If that fails, the locks expire without counting as deliveries.
    /// `locks` is their ticket and their own duration.
    pub(super) async fn deliver(
        &self,
        group: u64,
        mut acquired: Acquired,
        locks: (u64, Option<Duration>),
        number: u64,
    ) -> Result<Acquired, PartitionError> {
        self.commit_of(number).await.map_err(|_| PartitionError::NotReady)?;

        let is_known = self.with(|leader, now| {
            leader.change(group, |queue| queue.deliver(now.time, locks, &mut acquired.records)).is_some()
        });
        Ok(if is_known { acquired } else { Acquired::default() })
    }

    /// Waits while reading has got far ahead of the commits. Returns the number of the group's delayed records.
    pub(super) async fn pace_delays(&self, group: u64) -> Result<u64, PartitionError> {
        let (delayed, uncommitted, issued) = {
            let leader = self.lock();
            let Some(queue) = leader.begun_queue(group) else { return Ok(0) };
            (queue.delayed_count(), queue.scheduling_count(), leader.issued())
        };

        if uncommitted >= UNCOMMITTED_DELAYS_MAX {
            Box::pin(self.commit_of(issued)).await.map_err(|_| PartitionError::NotReady)?;
        }
        Ok(delayed)
    }

    /// Locks the records of ascending reads at one moment.
    fn lock_records(
        &self,
        group: u64,
        owner: LockOwner,
        reads: Vec<Read>,
        mut limit: AcquireLimit,
    ) -> Result<(Acquired, Option<Commit>), PartitionError> {
        let schedule = self.schedule();
        let expiry = self.expiry();
        let is_compacted = self.host.is_compacted();
        let offers = reads.into_iter().map(|(offsets, read)| {
            Offer::new(offsets, read, schedule)
                .map(|offer| offer.of_compacted(is_compacted).with_expiry(expiry))
        });
        let offers = offers.collect::<Result<Vec<_>, _>>().map_err(|_| PartitionError::Storage)?;
        let mut all = Acquired::default();
        let commit = self.with(|leader, now| {
            for offer in &offers {
                let acquired = self
                    .within_memory(leader, group, |leader| leader.acquire(now, group, owner, offer, limit));
                limit.records = limit.records.saturating_sub(acquired.count());
                limit.is_first &= acquired.records.is_empty();
                all.records.extend(acquired.records);
                all.first_deliveries.extend(acquired.first_deliveries);
                all.is_alone = acquired.is_alone;
                if all.is_alone || limit.records == 0 {
                    break;
                }
            }

            let queue = leader.begun_queue(group).filter(|_| !all.records.is_empty())?;
            let is_long =
                limit.lock.unwrap_or(queue.policy.lock_duration) > self.host.longest_volatile_lock();
            (is_long && queue.stores_locks_of(owner) || queue.stores_all_locks()).then(|| {
                let ticket = leader.store_before_delivery(now.time, group, &all.records);
                Commit { ticket, number: leader.issued() }
            })
        });
        all.batches = offers.iter().flat_map(|offer| offer.cut(&all.records)).collect();
        Ok((all, commit))
    }

    /// `None` if the topic's timestamps delay nothing.
    pub(super) fn schedule(&self) -> Option<Schedule> {
        self.host.delivery_delay().map(|delay| Schedule { delay, wall_ms: self.host.wall_ms() })
    }

    /// `None` if the topic's jobs never expire.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        self.host.job_expiry().map(|after| Expiry { after, wall_ms: self.host.wall_ms() })
    }

    /// About as many bytes as `records` records take.
    fn read_limit(&self, offsets: &Range<Offset>, records: u64, bytes: Range<usize>) -> ReadLimit {
        let from = offsets.start;
        let each = self.partition.bytes_from(from).div_ceil(offsets.end.since(from).max(1));
        let estimate =
            usize::try_from(each.saturating_mul(records.saturating_add(records / 4))).unwrap_or(usize::MAX);
        ReadLimit::AtLeastOneBatch(estimate.max(bytes.start).min(bytes.end))
    }
}

/// Reads for one group.
pub(super) struct Reader<'a> {
    pub(super) runtime: &'a ShareRuntime,
    pub(super) group: u64,
    pub(super) isolation: Isolation,
    pub(super) view: PartitionView,
}

impl Reader<'_> {
    /// `None` if the group gets nothing of this read, or retention has overtaken it.
    pub(super) async fn read(
        &self,
        offsets: &Range<Offset>,
        limit: ReadLimit,
    ) -> Result<Option<CommittedRead>, PartitionError> {
        let read = match self.isolation {
            Isolation::ReadCommitted => {
                self.runtime.partition.read_committed(offsets.start, limit).await.map(Some)
            }
            Isolation::ReadUncommitted => self.read_uncommitted(offsets, limit).await,
        };
        if matches!(read, Err(PartitionError::OffsetOutOfRange { .. })) { Ok(None) } else { read }
    }

    /// Adds a read for each of these ranges that the earlier ones do not cover, up to `most` bytes in all. Records that come due
    /// together may lie far apart, and would otherwise each take a request.
    async fn read_scattered(&self, reads: &mut Vec<Read>, ranges: Vec<Range<Offset>>, most: usize) {
        let mut bytes = size(&reads[0].1);
        for range in ranges {
            let (covered, last) = &reads[reads.len() - 1];
            let end = batches_of(last).last().map_or(covered.end, |batch| batch.end_offset());
            let offsets = range.start.max(end)..covered.end;
            if offsets.start >= range.end.min(offsets.end) {
                continue;
            }
            let limit = self.runtime.read_limit(
                &offsets,
                range.end.since(offsets.start),
                0..most.saturating_sub(bytes),
            );
            let Ok(Some(read)) = self.read(&offsets, limit).await else { return };
            bytes += size(&read);
            if bytes <= most {
                reads.push((offsets, read));
            }
            if bytes >= most || reads.len() >= READS_MAX {
                return;
            }
        }
    }

    /// Reads for a group that is `read_uncommitted` as far as this broker knows. It gets a record that `read_committed` would hide
    /// only if the managers confirm that. `None` if it gets nothing of this read.
    async fn read_uncommitted(
        &self,
        offsets: &Range<Offset>,
        limit: ReadLimit,
    ) -> Result<Option<CommittedRead>, PartitionError> {
        let Self { runtime, group, view, .. } = *self;
        let stable = runtime.partition.read_committed(offsets.start, limit).await?;
        let ends_before = |end| batches_of(&stable).last().is_some_and(|last| last.end_offset() < end);
        if stable.aborted.is_empty() && (offsets.end <= view.last_stable || ends_before(view.last_stable)) {
            return Ok(Some(stable));
        }
        if Box::pin(runtime.confirm(group)).await {
            if runtime.lock().policy(group).is_none_or(|policy| policy.isolation == Isolation::ReadCommitted)
            {
                return Ok(None);
            }
            let batches = runtime.partition.read(offsets.start, limit).await?;
            return Ok(Some(CommittedRead { batches, aborted: Vec::new() }));
        }
        let aborted = stable.aborted.iter().map(|aborted| aborted.first_offset).min();
        if let Some(aborted) = aborted {
            runtime.with(|leader, _| leader.dispute(group, aborted));
        }
        let undisputed =
            batches_of(&stable).take_while(|batch| aborted.is_none_or(|at| batch.end_offset() <= at));
        let batches: Vec<_> = undisputed.map(|batch| batch.bytes().clone()).collect();
        Ok((!batches.is_empty()).then_some(CommittedRead { batches, aborted: Vec::new() }))
    }
}

pub(super) fn size(read: &CommittedRead) -> usize {
    read.batches.iter().map(|run| run.len()).sum()
}

pub(super) fn batches_of(read: &CommittedRead) -> impl Iterator<Item = Batch> {
    read.batches.iter().cloned().flat_map(Batches::new).map_while(Result::ok)
}
