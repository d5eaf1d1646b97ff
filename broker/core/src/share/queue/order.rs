//! Chooses the records of an ordered group. A blocked record stays in the queue's `available`, so that cancelling,
//! retention and the other operations treat it like any other record. [`Order`] only says which available records may
//! be delivered.

use std::ops::Range;
use std::sync::Arc;

use tokio::sync::{Mutex, Notify};

use super::locks::{Lock, Standing};
use super::overtakers::Overtakers;
use super::rotation::Rotation;
use super::{END, Queue};
use crate::record::{HEADER_BYTES, Offset};
use crate::service::share::{AcquireLimit, Acquired, AcquiredRecords, LockOwner, ShareProgress};
use crate::share::bodies::{self, Bodies};
use crate::share::keys::{KeyHash, Keys};
use crate::share::ledger::{count, overlap};
use crate::share::moment::Moment;
use crate::share::offer::Expiry;
use crate::share::settle::COMMIT_TIMEOUT;
use crate::share::stored_locks::OwnDeadline;
use crate::share::turns::Turns;

/// The most followers of one record. With the record, they fill a response of SQS.
const FOLLOWERS_MAX: usize = 9;

#[derive(Debug, Default)]
pub(in crate::share) struct Order {
    /// The keys of all unfinished records before this offset are known.
    pub(super) cursor: Offset,
    pub(super) keys: Keys,
    /// The available records before the cursor that are neither blocked nor overtaken.
    pub(super) ready: Turns,
    /// How many available records are blocked.
    pub(super) blocked_available: u64,
    overtakers: Overtakers,
    /// Before this offset, a running job may have a key that is not known yet.
    unknown_end: Offset,
    pub(super) bodies: Bodies,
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
        if known.is_empty() {
            return;
        }

        self.blocked_available += self.blocked_within(&known);
        for free in self.keys.blocked().gaps(&known) {
            self.ready.push(free);
        }
        if self.overtakers.is_empty() {
            return;
        }

        for key in self.keys.keys_within(known).filter(|key| self.overtakers.blocks(*key)) {
            self.ready.remove(&self.keys.first_of(key).map_or(END..END, |first| first..first.plus(1)));
        }
    }

    /// Notes that records are no longer available.
    pub(super) fn withdraw(&mut self, offsets: &Range<Offset>) {
        self.blocked_available -= self.blocked_within(offsets);
        self.ready.remove(offsets);
    }

    pub(super) fn clear_cache(&mut self) {
        self.bodies = Bodies::default();
    }

    /// The ascending ranges in which a key may have records.
    pub(super) fn possible_ranges_of(&self, key: KeyHash) -> impl Iterator<Item = Range<Offset>> {
        self.keys.ranges_of(key).chain(std::iter::once(self.cursor..END))
    }

    /// Adds a running job to its key.
    pub(super) fn add_running(&mut self, offset: Offset, key: KeyHash) {
        if self.keys.add(offset, key) > 0
            && let Some(first) = self.keys.first_of(key)
        {
            self.overtakers.insert(offset, key);
            self.ready.remove(&(first..first.plus(1)));
        }
    }

    /// Gives a turn to an available record that is not blocked, unless a later record of its key is running.
    pub(super) fn give_turn(&mut self, offset: Offset) {
        let is_overtaken = !self.overtakers.is_empty()
            && self.keys.key_at(offset).is_some_and(|key| self.overtakers.blocks(key));
        if !is_overtaken {
            self.ready.push(offset..offset.plus(1));
        }
    }

    fn blocked_within(&self, offsets: &Range<Offset>) -> u64 {
        self.keys.blocked().overlapping(offsets).map(|(range, _)| count(&overlap(range, offsets))).sum()
    }
}

impl Queue {
    /// Orders the group, or forgets all keys so that they are read again.
    pub(super) fn begin_order(&mut self) {
        let unknown = self.locks.iter().rfind(|(_, lock)| lock.key.is_none());
        let unknown_end = unknown.map_or(Offset::ZERO, |(offsets, _)| offsets.end);
        let signals = self.signals().cloned().unwrap_or_default();

        // Any running job may be a follower, which must block its key before the group has read that far.
        let mut overtakers = Overtakers::default();
        for (offsets, lock) in self.locks.iter() {
            let Some(key) = lock.key else { continue };
            each(offsets).for_each(|offset| overtakers.insert(offset, key));
        }

        self.order = Some(Box::new(Order { overtakers, unknown_end, signals, ..Order::default() }));
        self.rotation = Rotation::default();
    }

    /// `None` unless the group is ordered.
    pub(in crate::share) fn signals(&self) -> Option<&Arc<Signals>> {
        self.order.as_ref().map(|order| &order.signals)
    }

    /// The offset up to which the group has read.
    pub(in crate::share) fn read_position(&self) -> Offset {
        self.order.as_ref().map_or(self.unseen, |order| order.cursor)
    }

    /// Where the next record for a worker is, or where to read for it. `None` if the limit on blocked ranges forbids
    /// that. Deliveries end at `end`.
    pub(in crate::share) fn next_wanted(&self, end: Offset) -> Option<Offset> {
        let Some(order) = &self.order else { return self.next_in_rotation(end) };

        let unread = || (!self.is_at_blocked_limit()).then(|| self.next_unfinished(order.cursor));
        self.next_turn().or_else(unread).filter(|offset| !self.reserved.contains_key(offset))
    }

    /// The record whose turn it is. No record has a turn until the keys of all running jobs are known.
    pub(super) fn next_turn(&self) -> Option<Offset> {
        let order = self.order.as_ref()?;
        let unknown = order.cursor..order.unknown_end;
        let is_unknown =
            !unknown.is_empty() && self.locks.overlapping(&unknown).any(|(_, lock)| lock.key.is_none());
        order.ready.first().filter(|_| !is_unknown)
    }

    /// Whether a record is known to have no key.
    pub(super) fn is_keyless(&self, offset: Offset) -> bool {
        self.order.as_ref().is_some_and(|order| {
            offset < order.cursor
                && order.keys.key_at(offset).is_none()
                && !order.keys.blocked().contains_key(&offset)
        })
    }

    /// The available records that may be locked together with a ready record, in their order. A queue that holds its
    /// failed jobs has no followers, because they would run after a failure.
    fn followers_of(&self, first: Offset) -> impl Iterator<Item = Offset> {
        let keys = self.order.as_ref().map(|order| &order.keys).filter(|_| !self.holds_failed());
        let ranges = keys.and_then(|keys| Some(keys.ranges_of(keys.key_at(first)?))).into_iter().flatten();

        let later = ranges.flat_map(|offsets| each(&offsets)).skip(1);
        later.take(FOLLOWERS_MAX).take_while(|offset| self.available.contains_key(offset))
    }

    /// The first record that is not cached, among the record whose turn it is and its followers.
    pub(super) fn first_uncached_of_turn(&self) -> Option<Offset> {
        let bodies = &self.order.as_ref()?.bodies;
        let first = self.next_turn()?;
        std::iter::once(first).chain(self.followers_of(first)).find(|offset| bodies.get(*offset).is_none())
    }

    /// Locks the records whose turn it is, as far as they are cached and before `end`. They are not delivered until
    /// [`deliver`](Self::deliver) is called with the same ticket. An expired record passes its turn on.
    pub(in crate::share) fn acquire_ready(
        &mut self,
        now: Moment,
        (owner, ticket): (LockOwner, u64),
        end: Offset,
        limit: AcquireLimit,
        expiry: Option<Expiry>,
    ) -> Acquired {
        let mut acquired = Acquired::default();
        let mut records = Vec::new();
        let mut bytes = 0;

        'turns: while let Some(order) = &self.order
            && let Some(first) = self.next_turn()
        {
            let key = order.keys.key_at(first);
            let followers: Vec<_> =
                if limit.with_followers { self.followers_of(first).collect() } else { Vec::new() };

            for offset in std::iter::once(first).chain(followers) {
                let body = self.order.as_ref().and_then(|order| order.bodies.get(offset));
                let body = body.filter(|_| offset < end && !self.reserved.contains_key(&offset));
                let Some(body) = body.cloned() else {
                    if offset == first { break 'turns } else { continue 'turns }
                };

                if expiry.is_some_and(|expiry| expiry.has_passed(body.timestamp_ms)) {
                    self.expire(offset..offset.plus(1));
                    continue 'turns;
                }

                let failures = self.available.get(&offset).copied().expect("the record is available");
                let is_first = limit.is_first && records.is_empty();
                bytes += body.bytes.len() + HEADER_BYTES;
                let is_full = self.room() == 0 || records.len() as u64 >= limit.records;
                if is_full || !is_first && (bytes > limit.bytes || self.is_last_delivery(failures)) {
                    break 'turns;
                }

                let offsets = offset..offset.plus(1);
                let lock = Lock {
                    owner,
                    deadline: now.time.after(COMMIT_TIMEOUT),
                    own_deadline: OwnDeadline::after(now, limit.lock),
                    delivery_count: failures.saturating_add(1),
                    key,
                    standing: Standing::Undelivered(ticket),
                };
                self.lock_in_order(offset, lock, offset != first);
                acquired.records.push(AcquiredRecords { offsets, delivery_count: lock.delivery_count });

                // A gateway may be unable to decompress a whole batch, and would then deliver only the followers.
                let ends_key = body.is_whole_batch;
                records.push((offset, body));

                acquired.is_alone = self.is_last_delivery(failures);
                if acquired.is_alone {
                    break 'turns;
                }
                if ends_key {
                    break;
                }
            }
        }

        records.sort_unstable_by_key(|(offset, _)| *offset);
        acquired.records.sort_unstable_by_key(|record| record.offsets.start);
        acquired.batches = bodies::batches(&records);
        acquired
    }

    fn lock_in_order(&mut self, offset: Offset, lock: Lock, is_follower: bool) {
        if let (Some(order), Some(key), true) = (&mut self.order, lock.key, is_follower) {
            order.overtakers.insert(offset, key);
        }

        let offsets = offset..offset.plus(1);
        self.take(&offsets);
        self.locks.insert(offsets.clone(), lock);
        self.store_lock(offsets, Some(lock));
    }

    /// Lets the next record of each key follow records that are finished.
    pub(super) fn finish(&mut self, offsets: &Range<Offset>) {
        let Some(order) = &mut self.order else { return };
        order.bodies.remove(offsets);

        for unblocked in order.keys.finish(offsets) {
            if self.available.contains_key(&unblocked) {
                order.blocked_available -= 1;
                order.give_turn(unblocked);
            }
        }
    }

    /// Lets the earlier records run that these records have overtaken. Their locks have ended.
    pub(super) fn end_overtaking(&mut self, offsets: &Range<Offset>) {
        let Some(order) = &mut self.order else { return };
        while let Some(key) = order.overtakers.remove_first(offsets) {
            if let Some(first) = order.keys.first_of(key).filter(|first| self.available.contains_key(first)) {
                order.give_turn(first);
            }
        }
    }

    /// Moves the cursor over offsets that have no record any more. A running job among them still holds its key.
    pub(super) fn move_cursor(&mut self, to: Offset) {
        let Some(order) = self.order.as_mut().filter(|order| order.cursor < to) else { return };
        let passed = order.cursor..to;
        order.cursor = to;

        for (offsets, lock) in self.locks.overlapping(&passed) {
            if let Some(key) = lock.key {
                each(&overlap(offsets, &passed)).for_each(|offset| order.add_running(offset, key));
            }
        }
    }

    /// Splits offsets into the parts that are blocked, each with the first record of its key, and the other parts.
    pub(super) fn split_by_blocker(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = (Range<Offset>, Option<Offset>)> {
        let mut next = offsets.start;
        std::iter::from_fn(move || {
            let rest = Some(next..offsets.end).filter(|rest| !rest.is_empty())?;
            let keys = self.order.as_ref().map(|order| &order.keys);
            let (end, blocker) = match keys.and_then(|keys| keys.blocked().overlapping(&rest).next()) {
                Some((blocked, key)) if blocked.start <= next => {
                    (blocked.end.min(rest.end), keys?.first_of(*key))
                }
                Some((blocked, _)) => (blocked.start, None),
                None => (rest.end, None),
            };

            next = end;
            Some((rest.start..end, blocker))
        })
    }

    /// Adds the blocked records to the counts of a group that can read the offsets before `end`.
    pub(in crate::share) fn count_blocked(&self, progress: &mut ShareProgress, end: Offset) {
        let Some(order) = &self.order else { return };
        progress.blocked = order.blocked_available;
        progress.blocked_ranges = self.counted_blocked_ranges() as u64;
        progress.is_at_blocked_limit = self.is_at_blocked_limit();
        if !progress.is_at_blocked_limit || order.cursor >= end {
            return;
        }

        let unread = order.cursor..end;
        progress.held_back =
            self.available.overlapping(&unread).map(|(range, _)| count(&overlap(range, &unread))).sum();
        if progress.held_back > 0 && order.ready.records() == 0 {
            progress.is_stalled = true;
            progress.blocked += progress.held_back;
        }
    }

    /// The first record from an offset on that holds its key, because it may still be delivered.
    pub(super) fn next_unfinished(&self, from: Offset) -> Offset {
        let rest = from..END;
        let firsts = [
            self.available.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.locks.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.settling.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.exhausted.overlapping(&rest).next().map(|(offsets, _)| offsets),
            self.held.overlapping(&rest).next().map(|(offsets, _)| offsets),
        ];
        let firsts = firsts.into_iter().flatten().map(|offsets| offsets.start.max(from));
        firsts.chain(self.delayed.first_within(&rest)).min().unwrap_or(END)
    }

    /// Checks that exactly the right records are ready, and that only unfinished records hold keys.
    pub(super) fn check_order(&self) {
        let Some(order) = &self.order else { return };
        order.keys.check_invariants();
        order.ready.check_invariants();
        order.overtakers.check_invariants();

        let mut ready = rangemap::RangeSet::new();
        let mut blocked = 0;
        for (offsets, _) in self.available.iter() {
            for (part, blocker) in self.split_by_blocker(offsets.start..offsets.end.min(order.cursor)) {
                if blocker.is_some() { blocked += count(&part) } else { ready.insert(part) }
            }
        }
        for (offset, key) in order.overtakers.iter() {
            assert!(self.locks.contains_key(&offset), "an overtaker is running");
            if let Some(first) = order.keys.first_of(key) {
                ready.remove(first..first.plus(1));
            }
        }
        assert_eq!(ready, order.ready.ascending().collect(), "the ready records");
        assert_eq!(blocked, order.blocked_available, "the count of blocked records");

        for offsets in order.keys.all() {
            let last = Offset::new(offsets.end.as_i64() - 1);
            assert!(last < order.cursor, "only a record that was read holds a key");
            assert!(
                [offsets.start, last].iter().all(|at| self.next_unfinished(*at) == *at),
                "{offsets:?} is finished"
            );
        }
    }
}

fn each(offsets: &Range<Offset>) -> impl Iterator<Item = Offset> + use<> {
    (offsets.start.as_i64()..offsets.end.as_i64()).map(Offset::new)
}
