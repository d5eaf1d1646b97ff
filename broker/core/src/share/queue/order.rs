//! Chooses the records of an ordered group. A blocked record stays in the queue's `available`, so that cancelling,
//! retention and the other operations treat it like any other record. [`Order`] only says which available records may
//! be delivered.

use std::ops::Range;
use std::sync::Arc;

use raft_core::Time;
use rangemap::RangeSet;
use tokio::sync::{Mutex, Notify};

use super::locks::{Lock, Standing};
use super::{END, Queue};
use crate::record::{HEADER_BYTES, Offset};
use crate::service::share::{AcquireLimit, Acquired, AcquiredRecords, KeyBacklog, LockOwner, ShareProgress};
use crate::share::bodies::{self, Bodies};
use crate::share::keys::Keys;
use crate::share::ledger::{count, overlap};
use crate::share::scan::{Purpose, Scan, Scanned};
use crate::share::settle::{COMMIT_TIMEOUT, Delay};

/// The size of the cache of records, for each blocked range that the group may have.
const CACHE_BYTES_PER_RANGE: usize = 256;
/// Only the first records of a blocked range are cached. The others lie side by side, so one read serves many
/// deliveries.
const CACHED_PER_RANGE: u64 = 4;
/// The fewest and the most records of one scan.
const SCAN_RECORDS_MIN: usize = 256;
const SCAN_RECORDS_MAX: usize = 16_384;
/// The leader stops reading for an operator's counts once it tracks this many keys, or records without a key.
const COUNTED_KEYS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(in crate::share) struct Order {
    /// The keys of all unfinished records before this offset are known.
    cursor: Offset,
    keys: Keys,
    /// The available records before the cursor that are not blocked.
    ready: RangeSet<Offset>,
    bodies: Bodies,
    signals: Arc<Signals>,
}

/// Coordinates the requests of one ordered group.
#[derive(Debug, Default)]
pub(in crate::share) struct Signals {
    /// One request reads at a time, because all would read the same records.
    pub(in crate::share) reading: Mutex<()>,
    /// Wakes one waiting request, which wakes the next if records remain.
    pub(in crate::share) has_ready: Notify,
}

impl Order {
    /// Notes that records have become available.
    pub(super) fn offer(&mut self, offsets: &Range<Offset>) {
        let known = offsets.start..offsets.end.min(self.cursor);
        if !known.is_empty() {
            self.ready.extend(self.keys.blocked().gaps(&known));
        }
    }

    /// Notes that records are no longer available.
    pub(super) fn withdraw(&mut self, offsets: &Range<Offset>) {
        self.ready.remove(offsets.clone());
    }

    pub(super) fn clear_cache(&mut self) {
        self.bodies = Bodies::default();
    }

    fn first_ready(&self) -> Option<Offset> {
        self.ready.first().map(|first| first.start)
    }
}

impl Queue {
    /// `None` unless the group is ordered.
    pub(in crate::share) fn signals(&self) -> Option<&Arc<Signals>> {
        self.order.as_ref().map(|order| &order.signals)
    }

    /// The offset up to which the group has read.
    pub(in crate::share) fn read_position(&self) -> Offset {
        self.order.as_ref().map_or(self.unseen, |order| order.cursor)
    }

    /// The first record that may wait for a worker.
    pub(in crate::share) fn first_waiting(&self) -> Offset {
        let Some(order) = &self.order else { return self.first_available() };
        order.first_ready().unwrap_or_else(|| self.next_unfinished(order.cursor))
    }

    /// Where the next record for a worker is, or where to read for it. `None` if the limit on blocked ranges forbids
    /// that.
    pub(in crate::share) fn next_wanted(&self) -> Option<Offset> {
        let is_stalled = self.is_at_blocked_limit() && self.order.as_ref()?.ready.is_empty();
        (!is_stalled).then(|| self.first_waiting())
    }

    /// Where an ordered group should read next, and how many records.
    pub(in crate::share) fn next_scan(&self, purpose: Purpose) -> Option<(Offset, usize)> {
        let order = self.order.as_ref()?;
        let is_wanted = match (purpose, order.first_ready()) {
            (Purpose::Deliver, Some(first)) => {
                return order.bodies.get(first).is_none().then_some((first, SCAN_RECORDS_MAX));
            }
            (Purpose::Deliver, None) => true,
            (Purpose::Count, _) => {
                let ready = order.ready.iter().take(COUNTED_KEYS_MAX).map(count).sum::<u64>();
                order.keys.len().max(ready as usize) < COUNTED_KEYS_MAX
            }
        };

        let most = (2 * self.room_to_block()).clamp(SCAN_RECORDS_MIN, SCAN_RECORDS_MAX);
        (is_wanted && !self.is_at_blocked_limit()).then(|| (self.next_unfinished(order.cursor), most))
    }

    /// Whether the group reads no new records. It resumes only when 1 % of the ranges are free, because it would
    /// otherwise decompress a batch for each finished job.
    pub(in crate::share) fn is_at_blocked_limit(&self) -> bool {
        self.order.is_some() && self.room_to_block() <= self.policy.local.max_blocked_ranges as usize / 100
    }

    /// Takes the result of a read that began as [`next_scan`](Self::next_scan) said.
    pub(in crate::share) fn absorb(&mut self, Scan { mut offsets, records, offer }: Scan) {
        let cache_bytes = CACHE_BYTES_PER_RANGE * self.policy.local.max_blocked_ranges as usize;
        let Some(order) = &mut self.order else { return };
        order.bodies.evict(cache_bytes);

        let cursor = order.cursor;
        let is_repeated = offsets.start < cursor;
        if is_repeated {
            offsets.end = offsets.end.min(cursor);
        } else if self.next_unfinished(cursor) < offsets.start {
            // The group was reset during the read.
            return;
        }

        let mut next = offsets.start;
        for record in records.into_iter().take_while(|record| record.offset < offsets.end) {
            self.skip(next..record.offset, &offer);
            self.move_cursor(record.offset);
            next = record.offset.plus(1);

            if is_repeated {
                self.cache(record);
            } else if !self.track(record) {
                return;
            }
        }
        self.skip(next..offsets.end, &offer);
        self.move_cursor(offsets.end);
    }

    /// Locks the first ready records before `end`, as far as they are cached. They are not delivered until
    /// [`deliver`](Self::deliver) is called with the same ticket.
    pub(in crate::share) fn acquire_ready(
        &mut self,
        now: Time,
        (owner, ticket): (LockOwner, u64),
        end: Offset,
        limit: AcquireLimit,
    ) -> Acquired {
        let mut acquired = Acquired::default();
        let mut records = Vec::new();
        let mut bytes = 0;

        while let Some(order) = &self.order
            && let Some(offset) = order.first_ready().filter(|first| *first < end)
            && let Some(body) = order.bodies.get(offset)
        {
            let failures = self.available.get(&offset).copied().expect("a ready record is available");
            let is_first = limit.is_first && records.is_empty();
            bytes += body.bytes.len() + HEADER_BYTES;
            let is_full = self.room() == 0 || records.len() as u64 >= limit.records;
            if is_full || !is_first && (bytes > limit.bytes || self.is_last_delivery(failures)) {
                break;
            }

            let offsets = offset..offset.plus(1);
            let lock = Lock {
                owner,
                deadline: now.after(COMMIT_TIMEOUT),
                delivery_count: failures.saturating_add(1),
                key: order.keys.key_at(offset),
                standing: Standing::Undelivered(ticket),
            };
            records.push((offset, body.clone()));
            acquired
                .records
                .push(AcquiredRecords { offsets: offsets.clone(), delivery_count: lock.delivery_count });

            self.held += 1;
            self.take(&offsets);
            self.lock(offsets.clone(), lock);
            self.store_lock(offsets, Some(lock));

            acquired.is_alone = self.is_last_delivery(failures);
            if acquired.is_alone {
                break;
            }
        }

        acquired.batches = bodies::batches(&records);
        acquired
    }

    /// Lets the next record of each key follow records that are finished.
    pub(super) fn finish(&mut self, offsets: &Range<Offset>) {
        let Some(order) = &mut self.order else { return };
        order.withdraw(offsets);
        order.bodies.remove(offsets);

        let unblocked = order.keys.finish(offsets).into_iter();
        let available = unblocked.filter(|offset| self.available.contains_key(offset));
        order.ready.extend(available.map(|offset| offset..offset.plus(1)));
    }

    /// Moves the cursor over offsets that have no record any more. A running job among them still holds its key.
    pub(super) fn move_cursor(&mut self, to: Offset) {
        let Some(order) = self.order.as_mut().filter(|order| order.cursor < to) else { return };
        let passed = order.cursor..to;
        order.cursor = to;

        for (offsets, lock) in self.locks.overlapping(&passed) {
            if let Some(key) = lock.key {
                order.keys.add(offsets.start.max(passed.start), key.into());
            }
        }
    }

    /// The parts of these available offsets that are blocked.
    pub(super) fn blocked_among(&self, offsets: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let order = self.order.as_ref().filter(|_| !offsets.is_empty());
        order.into_iter().flat_map(move |order| {
            let offsets = offsets.clone();
            order.keys.blocked().overlapping(offsets.clone()).map(move |(range, _)| overlap(range, &offsets))
        })
    }

    pub(in crate::share) fn largest_backlogs(&self) -> Vec<KeyBacklog> {
        self.order.as_ref().map(|order| order.keys.largest_backlogs()).unwrap_or_default()
    }

    /// Adds the blocked records to the counts of a group that can read the offsets before `end`.
    pub(in crate::share) fn count_blocked(&self, progress: &mut ShareProgress, end: Offset) {
        let Some(order) = &self.order else { return };
        let elsewhere = (self.locks.iter().map(|(offsets, _)| offsets))
            .chain(self.settling.iter().map(|(offsets, _)| offsets))
            .chain(self.exhausted.iter().map(|(offsets, _)| offsets))
            .chain(self.delayed.offsets().iter());
        let elsewhere = elsewhere.flat_map(|offsets| self.blocked_among(offsets.clone()));

        progress.blocked =
            order.keys.blocked_records() - elsewhere.map(|offsets| count(&offsets)).sum::<u64>();
        progress.blocked_ranges = order.keys.blocked().len() as u64;
        progress.is_at_blocked_limit = self.is_at_blocked_limit();
        if !progress.is_at_blocked_limit || order.cursor >= end {
            return;
        }

        let unread = order.cursor..end;
        progress.held_back =
            self.available.overlapping(&unread).map(|(range, _)| count(&overlap(range, &unread))).sum();
        if progress.held_back > 0 && order.ready.is_empty() {
            progress.is_stalled = true;
            progress.blocked += progress.held_back;
        }
    }

    /// Adds the record at the cursor to its key. Returns false if a limit stops the group before the record.
    fn track(&mut self, Scanned { offset, key, not_before_ms, body }: Scanned) -> bool {
        let offsets = offset..offset.plus(1);
        let is_available = self.available.contains_key(&offset);
        let is_unfinished = is_available || self.next_unfinished(offset) == offset;
        let is_unseen = is_available && offset >= self.unseen;
        if is_unfinished && self.room_to_block() == 0 || is_unseen && self.room_to_delay() == 0 {
            return false;
        }

        let Some(order) = &mut self.order else { return false };
        order.cursor = offsets.end;
        if !is_unfinished {
            return true;
        }

        let blocked = key.map_or(0, |key| order.keys.add(offset, key));
        if let Some(time_ms) = not_before_ms.filter(|_| is_unseen) {
            self.schedule(offsets, Delay::until(time_ms, 0));
        } else if is_available {
            self.unseen = self.unseen.max(offsets.end);
            order.ready.extend((blocked == 0).then_some(offsets));
            if let Some(body) = body.filter(|_| blocked <= CACHED_PER_RANGE) {
                order.bodies.insert(offset, body);
            }
        }
        true
    }

    fn cache(&mut self, record: Scanned) {
        if let (Some(order), Some(body)) = (&mut self.order, record.body)
            && self.available.contains_key(&record.offset)
        {
            order.bodies.insert(record.offset, body);
        }
    }

    /// How many more blocked ranges the group may have.
    fn room_to_block(&self) -> usize {
        let ranges = self.order.as_ref().map_or(0, |order| order.keys.blocked().len());
        (self.policy.local.max_blocked_ranges as usize).saturating_sub(ranges)
    }

    /// The first record from an offset on that holds its key, because it may still be delivered.
    fn next_unfinished(&self, from: Offset) -> Offset {
        let rest = from..END;
        let firsts = [
            self.available.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.locks.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.settling.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.exhausted.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.delayed.offsets().overlapping(&rest).next(),
        ];
        firsts.into_iter().flatten().map(|offsets| offsets.start.max(from)).min().unwrap_or(END)
    }
}
