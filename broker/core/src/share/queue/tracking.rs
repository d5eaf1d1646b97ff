//! Decides what an ordered group reads next, and adds the records of a read to their keys.

use super::Queue;
use crate::record::Offset;
use crate::share::scan::{Purpose, Scan, Scanned};
use crate::share::settle::Delay;

/// The size of the cache of records, for each blocked range that the group may have.
const CACHE_BYTES_PER_RANGE: usize = 256;
/// Only the first records of a blocked range are cached. The others lie side by side, so one read serves many
/// deliveries.
const CACHED_PER_RANGE: u64 = 4;
/// The fewest and the most records of one scan.
const SCAN_RECORDS_MIN: usize = 256;
const SCAN_RECORDS_MAX: usize = 16_384;
/// The leader reads ahead until this many records are ready. A key behind them waits for its first turn until one of
/// those keys has no further job. Reading further would mostly add blocked records, which makes every lookup slower.
const READY_MAX: u64 = 5_000;

impl Queue {
    /// Where an ordered group should read next, and how many records.
    pub(in crate::share) fn next_scan(&self, purpose: Purpose) -> Option<(Offset, usize)> {
        let order = self.order.as_ref()?;
        let is_wanted = match (purpose, self.next_turn()) {
            (Purpose::Deliver, Some(next)) => {
                return order.bodies.get(next).is_none().then_some((next, SCAN_RECORDS_MAX));
            }
            (Purpose::Deliver, None) => true,
            (Purpose::Followers, _) => return Some((self.first_uncached_of_turn()?, SCAN_RECORDS_MAX)),
            (Purpose::ReadAhead | Purpose::Count, _) => order.ready.records() < READY_MAX,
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
        let mut cache_bytes = CACHE_BYTES_PER_RANGE * self.policy.local.max_blocked_ranges as usize;
        let Some(order) = &mut self.order else { return };
        let cursor = order.cursor;
        let is_repeated = offsets.start < cursor;

        // Records that are read ahead must not push out the records that are needed first.
        if is_repeated || order.ready.records() == 0 {
            order.bodies.evict(cache_bytes);
            cache_bytes = usize::MAX;
        }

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
            } else if !self.track(record, cache_bytes) {
                return;
            }
        }
        self.skip(next..offsets.end, &offer);
        self.move_cursor(offsets.end);
    }

    /// The blocked ranges that count against their limit. Each scheduled record makes room for one more range, because
    /// the limit on delayed records covers that record.
    pub(super) fn counted_blocked_ranges(&self) -> usize {
        let Some(order) = &self.order else { return 0 };
        let scheduled =
            [&self.delayed, &self.overdue].map(|delays| delays.totals().records - delays.totals().failed);
        let scheduled = (scheduled.iter().sum::<u64>() + self.scheduling_count()).min(self.delay_capacity());
        order.keys.blocked().len().saturating_sub(scheduled as usize)
    }

    /// Adds the record at the cursor to its key. Returns false if a limit stops the group before the record.
    fn track(&mut self, Scanned { offset, key, not_before_ms, body }: Scanned, cache_bytes: usize) -> bool {
        let offsets = offset..offset.plus(1);
        let is_available = self.available.contains_key(&offset);
        let is_unfinished = is_available || self.next_unfinished(offset) == offset;
        let is_unseen = is_available && offset >= self.unseen;
        let not_before_ms = not_before_ms.filter(|_| is_unseen);

        if is_unfinished && self.room_to_block() == 0 || is_unseen && self.is_stopped() {
            return false;
        }
        if let Some(time_ms) = not_before_ms.filter(|_| self.room_to_delay() == 0) {
            self.stop_at(offset, time_ms);
            return false;
        }

        let may_be_held =
            is_available && not_before_ms.is_none() && self.holds_failed() || self.held.contains_key(&offset);
        let Some(order) = &mut self.order else { return false };
        order.cursor = offsets.end;
        if !is_unfinished {
            return true;
        }

        let mut blocked = 0;
        if let Some(key) = key {
            let is_running = !is_available && self.locks.contains_key(&offset);
            if is_running {
                order.add_running(offset, key.hash);
            } else {
                blocked = order.keys.add(offset, key.hash);
            }
            if blocked > 0 || may_be_held || is_running {
                order.keys.name(key);
            }
        }
        if !is_available {
            return true;
        }

        order.blocked_available += u64::from(blocked > 0);
        if let Some(time_ms) = not_before_ms {
            self.schedule(offsets, Delay::until(time_ms, 0));
            return true;
        }

        self.unseen = self.unseen.max(offsets.end);
        if blocked == 0 {
            order.give_turn(offset);
        }
        if let Some(body) = body.filter(|_| blocked <= CACHED_PER_RANGE && order.bodies.bytes() < cache_bytes)
        {
            order.bodies.insert(offset, body);
        }
        true
    }

    fn cache(&mut self, Scanned { offset, key, body, .. }: Scanned) {
        let may_be_held = self.holds_failed();
        if let (Some(order), Some(body)) = (&mut self.order, body)
            && self.available.contains_key(&offset)
        {
            order.bodies.insert(offset, body);
            key.filter(|_| may_be_held).into_iter().for_each(|key| order.keys.name(key));
        }
    }

    /// How many more blocked ranges the group may have.
    fn room_to_block(&self) -> usize {
        (self.policy.local.max_blocked_ranges as usize).saturating_sub(self.counted_blocked_ranges())
    }
}
