//! Reads the keys of an ordered group, has the leader lock records, and delivers them once their locks are committed.
//!
//! A deposed leader cannot commit a lock, so it delivers nothing.

use std::ops::Range;
use std::sync::Arc;

use super::acquiring::{Reader, batches_of, size};
use super::offer::Offer;
use super::queue::Signals;
use super::runtime::ShareRuntime;
use super::scan::{Purpose, Scan};
use crate::record::Offset;
use crate::search::{examine, is_quick};
use crate::service::share::{AcquireLimit, Acquired, LockOwner};
use crate::service::{PartitionError, PartitionView, ReadLimit};

/// The size of a call's first read. Each further read is twice as large, up to the maximum.
const READ_BYTES_MIN: usize = 64 << 10;
const READ_BYTES_MAX: usize = 1 << 20;
/// The most reads for one call. They pass a few million blocked records, and the next call continues.
const READS_MAX: usize = 256;
/// The most reads with which a call looks for further keys or for followers, although a record is ready.
const READS_AHEAD_MAX: usize = 16;

impl ShareRuntime {
    /// `None` unless the group is ordered.
    pub(super) fn signals(&self, group: u64) -> Option<Arc<Signals>> {
        self.lock().begun_queue(group)?.signals().cloned()
    }

    /// Wakes one waiting request of an ordered group, if there may be a record for it.
    pub(super) fn wake_next(&self, group: u64) {
        let view = *self.view.borrow();
        let leader = self.lock();
        if let Some(signals) = leader.begun_queue(group).and_then(|queue| queue.signals())
            && leader.wanted(group, &view).is_some()
        {
            signals.has_ready.notify_one();
        }
    }

    /// Locks the records whose turn it is. With a limit of no records, only reads some more keys.
    pub(super) async fn acquire_in_order(
        &self,
        (group, signals): (u64, &Signals),
        owner: LockOwner,
        limit: AcquireLimit,
    ) -> Result<Acquired, PartitionError> {
        let purpose = if limit.records == 0 { Purpose::Count } else { Purpose::Deliver };
        let followers = limit.with_followers.then_some(Purpose::Followers);
        let mut read_bytes = READ_BYTES_MIN;
        let mut reading = None;
        let mut scan = None;
        let mut reads_ahead = if purpose == Purpose::Deliver { READS_AHEAD_MAX } else { 0 };

        for _ in 0..READS_MAX {
            let view = self.serving()?;
            let expiry = self.expiry();
            let (locked, next_scan) = self.with(|leader, now| {
                leader.start_at(group, view.log_start);
                if let Some(scan) = scan.take() {
                    self.within_memory(leader, group, |leader| {
                        leader.change(group, |queue| queue.absorb(scan))
                    });
                }

                // While another request reads ahead, this one delivers what is known.
                let mut purposes = followers.into_iter().chain([Purpose::ReadAhead]);
                if reads_ahead > 0
                    && let Some(ahead) = purposes.find_map(|purpose| leader.next_scan(group, &view, purpose))
                    && let Some(guard) = reading.take().or_else(|| signals.reading.try_lock().ok())
                {
                    reading = Some(guard);
                    return (None, Some(ahead));
                }

                let locked = leader.acquire_ready(now, (group, owner), &view, limit, expiry);
                (locked.map(|locked| (locked, leader.issued())), leader.next_scan(group, &view, purpose))
            });

            if let Some(((acquired, ticket), number)) = locked {
                drop(reading);
                self.wake_next(group);
                return self.deliver(group, acquired, (ticket, limit.lock), number).await;
            }

            let Some((offsets, most)) = next_scan else { break };
            if reading.is_none() {
                // The request that was reading before may have found records for this one too.
                reading = Some(signals.reading.lock().await);
                continue;
            }

            let bytes = ReadLimit::AtLeastOneBatch(read_bytes.min(limit.bytes));
            self.pace_delays(group).await?;
            scan = self.scan(group, view, (offsets, most), bytes, purpose).await?;
            reads_ahead = if scan.is_some() { reads_ahead.saturating_sub(1) } else { 0 };
            read_bytes = READ_BYTES_MAX.min(2 * read_bytes);
        }
        Ok(Acquired::default())
    }

    /// `None` if the group gets nothing of this read, or retention has overtaken it.
    async fn scan(
        &self,
        group: u64,
        view: PartitionView,
        (offsets, most): (Range<Offset>, usize),
        limit: ReadLimit,
        purpose: Purpose,
    ) -> Result<Option<Scan>, PartitionError> {
        let Some(policy) = self.lock().policy(group) else { return Ok(None) };
        let reader = Reader { runtime: self, group, isolation: policy.isolation, view };
        let Some(read) = reader.read(&offsets, limit).await? else { return Ok(None) };

        let schedule = self.schedule();
        let is_compacted = self.host.is_compacted();
        let is_quick = size(&read) <= 2 * READ_BYTES_MIN && batches_of(&read).all(|batch| is_quick(&batch));
        let scanning = examine(&self.turns, is_quick, move || {
            let offer = Offer::new(offsets, read, None).map_err(|_| PartitionError::Storage)?;
            Ok(Some(Scan::new(offer.of_compacted(is_compacted), most, schedule, purpose)))
        });
        scanning.await?
    }
}
