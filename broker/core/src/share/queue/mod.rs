//! The records of one share group on the leader: which are available, which are delayed, and who has locked the others.

mod acknowledging;
mod chosen_limits;
mod due;
mod failures;
mod first_deliveries;
mod held;
mod holds;
mod install;
mod invariants;
mod jobs;
mod limits;
mod listing;
mod lock_limit;
mod lock_table;
mod locks;
mod order;
mod overtakers;
mod pace;
mod remembered;
mod replacements;
mod rotation;
mod settling;
mod tracking;
mod unstored;

use std::collections::BTreeMap;
use std::ops::Range;

use raft_core::Time;
use rangemap::RangeMap;

use self::first_deliveries::FirstDeliveries;
use self::held::Held;
pub(super) use self::install::Installed;
use self::limits::{Memory, Stop};
pub(super) use self::listing::Oldest;
use self::lock_table::LockTable;
use self::locks::Lock;
use self::order::Order;
pub(super) use self::order::Signals;
use self::pace::Pace;
pub use self::pace::RATE_SLACK;
use self::remembered::Remembered;
use self::replacements::Reservation;
use self::rotation::{Lane, Rotation};
use self::settling::Settling;
use self::unstored::UnstoredLocks;
use super::delays::{Among, Delays, Wait};
use super::examined::Examined;
use super::ledger::{ALL, GroupLedger, count, overlap};
use super::moment::Moment;
use super::offer::{Offer, Run};
use super::policy::SharePolicy;
use super::settle::{Cause, Delay, Outcome, Transition};
use super::states::RecordState;
use crate::record::{Isolation, Offset};
use crate::service::PartitionView;
use crate::service::share::{AcquireLimit, Acquired, AcquiredRecords, LockOwner};

/// While this many ranges of records wait for the dead-letter topic or the managers, the group acquires nothing. With the limits of
/// locks and delayed records, that bounds the replicated state.
pub const ARCHIVING_RANGES_MAX: usize = 4_096;
/// The end of all offsets.
const END: Offset = ALL.end;

/// An offset is in at most one of `available`, `locks`, `settling`, `delayed`, `held`, `exhausted` and `archiving`. If
/// it is in none, it is settled. `check_invariants` checks this.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) policy: SharePolicy,
    /// With the number of failed deliveries. It includes all future records.
    available: RangeMap<Offset, u16>,
    /// The order in which a group without an order of keys delivers `available`.
    rotation: Rotation,
    locks: LockTable,
    settling: Settling,
    /// The records whose delays are committed.
    pub(super) delayed: Delays,
    /// Those of `available` that were delayed, with the time at which they became due.
    overdue: Delays,
    stop: Option<Stop>,
    memory: Memory,
    /// When the group counts as locked out, unless a request finds a free lock before.
    locked_out_at: Option<Time>,
    pub(super) pace: Pace,
    /// The wall clock at the last [`tick`](Self::tick).
    wall_ms: i64,
    held: Held,
    /// The first offset that the group has not read. Timestamps and the limits on reading apply only from here on.
    pub(super) unseen: Offset,
    /// The timestamps of the records that a limit keeps unread.
    pub(super) examined: Examined,
    /// The records that have reached the delivery count limit, with their failed deliveries. They wait until the
    /// managers confirm that limit.
    exhausted: RangeMap<Offset, u16>,
    /// The records that wait for their dead letters.
    archiving: RangeMap<Offset, Cause>,
    /// The last reason that a member has given for the failure of an unsettled record. It ends with the leader.
    reasons: RangeMap<Offset, String>,
    /// How many locks have expired since the leader has last asked.
    pub(super) expired_locks: u64,
    /// From here on, the isolation level may decide what is delivered.
    pub(super) disputed_from: Offset,
    remembered: Remembered,
    pub(super) first_deliveries: FirstDeliveries,
    unstored: UnstoredLocks,
    /// The serial of the last change that has one. See [`LockChange::serial`](super::LockChange::serial).
    lock_serial: u64,
    /// `None` unless the group delivers in the order of keys.
    order: Option<Box<Order>>,
    /// The records that may be about to be replaced, in whatever state they are.
    reserved: BTreeMap<Offset, Reservation>,
    /// The changes to replicate, in their order. [`Outcome::Archiving`] is only a proposal: see
    /// [`SharePolicy::verdict`].
    pub(super) transitions: Vec<Transition>,
}

impl Queue {
    pub(super) fn load(ledger: &GroupLedger, policy: SharePolicy, now: Moment) -> Self {
        let mut queue = Self {
            policy,
            available: [(ledger.start()..END, 0)].into_iter().filter(|(all, _)| !all.is_empty()).collect(),
            rotation: Rotation::default(),
            locks: LockTable::default(),
            settling: Settling::default(),
            delayed: ledger.parts().delays.clone(),
            overdue: Delays::default(),
            stop: None,
            memory: Memory::default(),
            locked_out_at: None,
            pace: Pace::inherited(now.time),
            wall_ms: now.wall_ms,
            held: Held::default(),
            unseen: ledger.end(),
            examined: Examined::default(),
            exhausted: RangeMap::new(),
            archiving: RangeMap::new(),
            reasons: RangeMap::new(),
            expired_locks: 0,
            disputed_from: END,
            remembered: Remembered::new(ledger.recently_accepted.clone()),
            first_deliveries: FirstDeliveries::default(),
            unstored: UnstoredLocks::default(),
            lock_serial: 0,
            order: None,
            reserved: BTreeMap::new(),
            transitions: Vec::new(),
        };

        queue.begin_rotation();
        for (offsets, state) in ledger.parts().others.iter() {
            queue.withdraw(offsets);
            for offsets in ledger.locks().held.gaps(offsets) {
                match state {
                    RecordState::Available(failures) => queue.failed(offsets, *failures),
                    RecordState::Archiving(cause) => queue.archiving.insert(offsets, cause.clone()),
                    RecordState::Held(cause) => queue.held.insert(offsets, cause.clone()),
                    _ => {}
                }
            }
        }

        let inherited =
            |wait: Wait| Some(Wait { due_ms: wait.delay().inherited(now.wall_ms).due_ms, ..wait });
        queue.delayed.update(&ALL, Among::Failed, inherited);
        queue.inherit_locks(ledger.locks(), now);
        if policy.local.is_ordered {
            queue.begin_order();
        }
        queue
    }

    /// How many more records can be locked.
    pub(super) fn room(&self) -> u64 {
        let is_blocked = self.archiving.len() + self.exhausted.len() >= ARCHIVING_RANGES_MAX;
        if is_blocked { 0 } else { u64::from(self.policy.max_record_locks).saturating_sub(self.used_locks()) }
    }

    /// How many records count against the limit on locks. A lock counts until its end is committed.
    fn used_locks(&self) -> u64 {
        self.locks.records() + self.settling.counts().locked
    }

    /// Whether it may have locks, or has records that are delayed or wait for the dead-letter topic.
    pub(super) fn is_busy(&self) -> bool {
        self.next_tick().is_some() || !self.archiving.is_empty() || self.next_due_ms().is_some()
    }

    /// The records that are unfinished, but neither available nor delayed. The ranges do not ascend.
    fn busy_ranges(&self) -> impl Iterator<Item = Range<Offset>> {
        (self.locks.iter().map(|(offsets, _)| offsets))
            .chain(self.settling.iter().map(|(offsets, _)| offsets))
            .chain(self.exhausted.iter().map(|(offsets, _)| offsets))
            .chain(self.archiving.iter().map(|(offsets, _)| offsets))
            .chain(self.held.iter().map(|(offsets, _)| offsets))
            .cloned()
    }

    /// Forgets the acceptances and the cached records, unless a record was accepted since the last call.
    pub(super) fn rest(&mut self) {
        if self.remembered.forget_if_idle() {
            self.order.iter_mut().for_each(|order| order.clear_cache());
        }
    }

    fn first_available(&self) -> Offset {
        self.available.first_range_value().map_or(END, |(first, _)| first.start)
    }

    /// The offset at which deliveries end. For an unconfirmed leader, that is where the isolation levels begin to
    /// differ.
    pub(super) fn end(&self, view: &PartitionView, is_unconfirmed: bool) -> Offset {
        let end = if is_unconfirmed && self.policy.isolation == Isolation::ReadUncommitted {
            view.last_stable.min(self.disputed_from)
        } else {
            view.end(self.policy.isolation)
        };
        if self.is_stopped() { end.min(self.unseen) } else { end }
    }

    /// The available offsets among these that the group has not read.
    pub(super) fn unread(&self, offsets: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let offsets = offsets.start.max(self.unseen)..offsets.end;
        let ranges = self.available.overlapping(offsets.clone());
        ranges.map(move |(range, _)| overlap(range, &offsets)).filter(|range| !range.is_empty())
    }

    /// Takes each of the two parts of a policy, unless it has a newer one.
    pub(super) fn configure(&mut self, policy: SharePolicy) {
        let local = std::cmp::max_by_key(self.policy.local, policy.local, |local| local.version);
        let isolation = self.policy.isolation;
        let stored_all_locks = self.stores_all_locks();
        if policy.as_of >= self.policy.as_of {
            self.policy = policy;
        }
        self.policy.local = local;

        // The isolation level decides which records have a key, so the keys are read again after it has changed.
        if !local.is_ordered {
            if self.order.take().is_some() {
                self.begin_rotation();
            }
        } else if self.order.is_none() || isolation != self.policy.isolation {
            self.begin_order();
        }
        if self.stores_all_locks() && !stored_all_locks {
            self.store_locks();
        }
    }

    /// Whether records wait for the managers to confirm the delivery count limit.
    pub(super) fn has_exhausted(&self) -> bool {
        !self.exhausted.is_empty()
    }

    /// The managers have answered. Proposes to archive those records.
    pub(super) fn reconsider(&mut self) {
        self.disputed_from = END;
        for (offsets, failures) in std::mem::take(&mut self.exhausted) {
            self.exhaust(offsets, failures);
        }
    }

    pub(super) fn locked(&self) -> u64 {
        self.locks.records()
    }

    /// Gives up the available and the held records that the log has deleted.
    pub(super) fn start_at(&mut self, log_start: Offset) {
        while let Some(deleted) = self.take_first(Offset::ZERO..log_start) {
            self.emit(deleted, Outcome::Expired);
        }
        for (deleted, _) in self.held.take(&(Offset::ZERO..log_start)) {
            self.emit(deleted, Outcome::Expired);
        }
        self.move_cursor(log_start);
    }

    /// Settles the available offsets among these, for which the offer has no records.
    fn skip(&mut self, offsets: Range<Offset>, offer: &Offer) {
        while let Some(skipped) = self.take_first(offsets.clone()) {
            let removed = offer.compacted(&skipped);
            let mut next = skipped.start;

            for offsets in removed {
                self.emit(next..offsets.start, Outcome::Settled);
                next = offsets.end;
                self.emit(offsets, Outcome::Compacted);
            }
            self.emit(next..skipped.end, Outcome::Settled);
        }
    }

    /// Gives up available records instead of delivering them.
    fn expire(&mut self, offsets: Range<Offset>) {
        self.take(&offsets);
        self.emit(offsets, Outcome::Expired);
    }

    /// Removes the first range of available offsets among these.
    fn take_first(&mut self, offsets: Range<Offset>) -> Option<Range<Offset>> {
        if offsets.is_empty() {
            return None;
        }

        let (first, _) = self.available.overlapping(&offsets).next()?;
        let taken = overlap(first, &offsets);
        self.take(&taken);
        Some(taken)
    }

    /// Whether the next delivery may be the record's last. If the record crashes its consumer again, no other record
    /// must be archived with it.
    fn is_last_delivery(&self, failures: u16) -> bool {
        failures >= self.policy.delivery_count_limit.saturating_sub(1).max(2)
    }

    /// Locks the next records of one lane. The lane whose turn it is goes first, if the offer has its next record.
    pub(super) fn acquire(
        &mut self,
        now: Moment,
        owner: LockOwner,
        offer: &Offer,
        limit: AcquireLimit,
    ) -> Acquired {
        let mut attempts =
            self.rotation.lanes().into_iter().map(|lane| self.acquire_in(lane, now, owner, offer, limit));
        attempts.find(|acquired| !acquired.records.is_empty()).unwrap_or_default()
    }

    /// Locks the first records of a lane, and delays those among them that are not due. Taking no others first is what
    /// bounds the ranges between the unsettled records.
    fn acquire_in(
        &mut self,
        lane: Lane,
        now: Moment,
        owner: LockOwner,
        offer: &Offer,
        limit: AcquireLimit,
    ) -> Acquired {
        let mut acquired = Acquired::default();
        let mut taken = 0;
        let Some(first) = self.rotation.first(lane).filter(|first| offer.offsets.contains(&first.start))
        else {
            return acquired;
        };

        // A new round of the failing lane begins at lower offsets, which this offer may not have.
        let mut passed = first.start;
        let next = |queue: &Self, passed| queue.rotation.first(lane).filter(|next| next.start >= passed);

        for (_, runs) in &offer.batches {
            let most = match limit.is_strict || taken >= limit.records {
                true => limit.records,
                false => u64::MAX,
            };
            for Run { offsets: run, not_before_ms } in runs {
                while let Some(first) = next(self, passed).filter(|first| first.start < run.end) {
                    let start = first.start;
                    if start < run.start {
                        passed = first.end.min(run.start);
                        self.skip(start..passed, offer);
                        continue;
                    }

                    let (equal, &failures) =
                        self.available.get_key_value(&start).expect("a lane's record is available");
                    let end = first.end.min(equal.end).min(run.end);
                    let is_unseen = start >= self.unseen;
                    if is_unseen && self.is_stopped() {
                        return acquired;
                    }
                    if let Some(time_ms) = not_before_ms.filter(|_| is_unseen) {
                        let room = u32::try_from(self.room_to_delay()).unwrap_or(u32::MAX);
                        if room == 0 {
                            self.stop_at(start, time_ms);
                            return acquired;
                        }
                        self.schedule(start..end.min(start.plus(room)), Delay::until(time_ms, 0));
                        continue;
                    }

                    let end = if is_unseen { end } else { end.min(self.unseen) };
                    let end = self.end_before_reserved(start..end);
                    if end == start {
                        return acquired;
                    }

                    let is_last = self.is_last_delivery(failures);
                    let room = self.room().min(most.saturating_sub(taken));
                    if room == 0 || !self.policy.local.delivers() || is_last && (taken > 0 || !limit.is_first)
                    {
                        return acquired;
                    }

                    let (is_expired, end) = offer.expiry_of(start..end);
                    if is_expired {
                        passed = end;
                        self.expire(start..end);
                        continue;
                    }

                    let room = if is_last { 1 } else { u32::try_from(room).unwrap_or(u32::MAX) };
                    let offsets = start..end.min(start.plus(room));
                    let delivery_count = failures.saturating_add(1);
                    taken += count(&offsets);
                    passed = offsets.end;
                    self.rotation.serve(lane, &offsets);
                    self.lock_available(now, offsets.clone(), (owner, delivery_count), limit.lock);

                    match acquired.records.last_mut() {
                        Some(last)
                            if (last.offsets.end, last.delivery_count) == (offsets.start, delivery_count) =>
                        {
                            last.offsets.end = offsets.end;
                        }
                        _ => acquired.records.push(AcquiredRecords { offsets, delivery_count }),
                    }
                    if is_last {
                        return Acquired { is_alone: true, ..acquired };
                    }
                }
            }
        }

        while let Some(first) = next(self, passed).filter(|first| first.start < offer.offsets.end) {
            passed = first.end.min(offer.offsets.end);
            self.skip(first.start..passed, offer);
        }
        acquired
    }

    /// Releases the locks that have expired, and ends the delays of records that are due or deleted. Returns
    /// whether there may be new records for a worker.
    pub(super) fn tick(&mut self, now: Moment, log_start: Offset) -> bool {
        if self.locks.check_at().is_some_and(|deadline| deadline <= now.time) {
            self.expire_locks(now);
        }
        for offsets in self.unstored.take_due(now.time) {
            self.store_locks_among(&offsets);
        }

        self.wall_ms = now.wall_ms;
        self.expire_delayed(log_start);
        let has_due = self.come_due();
        let has_permits = self.tick_rate(now.time);
        self.resume_reading() || has_due || has_permits
    }

    /// The first records that wait for the dead-letter topic.
    pub(super) fn archiving(&self) -> impl Iterator<Item = (&Range<Offset>, &Cause)> {
        self.archiving.iter()
    }

    /// Settles those of the records that wait for the dead-letter topic.
    pub(super) fn finish_archiving(&mut self, offsets: &Range<Offset>, outcome: &Outcome) {
        let waiting: Vec<_> =
            self.archiving.overlapping(offsets).map(|(range, _)| overlap(range, offsets)).collect();
        for offsets in waiting {
            self.archiving.remove(offsets.clone());
            self.emit(offsets, outcome.clone());
        }
    }

    /// Takes note that one of its outcomes is committed.
    pub(super) fn committed(&mut self, offsets: Range<Offset>, outcome: Outcome) {
        let overruled = self.settling.commit(&offsets, &outcome);
        if !outcome.is_retry() {
            self.finish(&offsets);
            if !self.reasons.is_empty() {
                self.reasons.remove(offsets.clone());
            }
            // A dead letter needs the time.
            if !matches!(outcome, Outcome::Archiving(_)) {
                self.first_deliveries.forget(&offsets);
            }
        }

        match outcome {
            Outcome::Failed(failures) => self.failed(offsets, failures),
            Outcome::Archiving(cause) => self.archiving.insert(offsets, cause),
            Outcome::Held(cause) => self.held.insert(offsets, cause),
            Outcome::Delayed(delay) | Outcome::Postponed(delay) => self.delay(offsets, Wait::delayed(delay)),
            Outcome::Deferred(delay) => self.delay(offsets, Wait::deferred(delay)),
            Outcome::Settled
            | Outcome::Archived
            | Outcome::DeadLettered
            | Outcome::Expired
            | Outcome::Cancelled
            | Outcome::Compacted => {}
        }
        overruled.iter().for_each(|offsets| self.forget_overruled(offsets));
    }

    fn failed(&mut self, offsets: Range<Offset>, failures: u16) {
        if failures >= self.policy.delivery_count_limit {
            return self.exhausted.insert(offsets, failures);
        }

        self.make_available(offsets, failures);
    }

    fn make_available(&mut self, offsets: Range<Offset>, failures: u16) {
        match &mut self.order {
            Some(order) => order.offer(&offsets),
            None => self.enter_lane(offsets.clone(), failures),
        }
        self.available.insert(offsets, failures);
    }

    /// Removes the available offsets among these.
    fn withdraw(&mut self, offsets: &Range<Offset>) {
        if let Some(order) = &mut self.order {
            self.available
                .overlapping(offsets)
                .for_each(|(range, _)| order.withdraw(&overlap(range, offsets)));
        } else {
            self.rotation.remove(offsets);
        }
        self.available.remove(offsets.clone());
        self.overdue.remove(offsets);
    }

    /// Removes available offsets that the group has come to.
    fn take(&mut self, offsets: &Range<Offset>) {
        self.withdraw(offsets);
        self.unseen = self.unseen.max(offsets.end);
    }

    /// Delays available records that were never delivered.
    fn schedule(&mut self, offsets: Range<Offset>, delay: Delay) {
        self.take(&offsets);
        self.propose(offsets, 0, Outcome::Delayed(delay));
    }

    fn propose(&mut self, offsets: Range<Offset>, deliveries: u16, outcome: Outcome) {
        self.settling.propose(offsets.clone(), deliveries, &outcome);
        self.emit(offsets, outcome);
    }

    /// Has an outcome replicated, unless it is for no records.
    fn emit(&mut self, offsets: Range<Offset>, outcome: Outcome) {
        if offsets.is_empty() {
            return;
        }

        // The key's next record is delivered only once its lock is committed, which cannot happen before this outcome
        // is. A record that is proposed for archiving may still get another delivery.
        if !outcome.is_retry() && !matches!(outcome, Outcome::Archiving(_)) {
            self.finish(&offsets);
        }
        self.transitions.push(Transition::Records(offsets, outcome));
    }
}
