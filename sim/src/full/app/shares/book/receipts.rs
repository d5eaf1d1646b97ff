//! What the clients of SQS add to the book: locks with their own deadlines (X51), receipts that name a record, and
//! purges of running jobs (X52).

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::share::{AcknowledgeType, Acknowledgements, Acquired, LockOwner};
use broker_core::share::{LockChange, Outcome, OwnDeadline, RecordState, Subscription};

use super::{Book, BrokenInvariant, Delivery, LONGEST_VOLATILE_LOCK, demand, each};
use crate::full::marks::Mark;
use crate::full::plan::Micros;
use crate::invariant::Invariant::{X18, X51, X52};

/// A record at the leader of an epoch.
pub(super) type Key = (LeaderEpoch, Subscription, Offset);

#[derive(Debug, Default)]
pub(super) struct Receipts {
    /// The owners of the leases that have chosen the duration of their locks, with that duration.
    choosers: BTreeMap<u128, Duration>,
    /// The leases of no duration, by group, with the time of their request. Such a lease learns its records only after
    /// the log has moved them. A repeated request is listed twice.
    peeks: BTreeMap<(LeaderEpoch, u64), Vec<(LockOwner, Micros)>>,
    /// The wall-clock deadlines that leaders have granted, and those that the log contains.
    granted: BTreeSet<(Key, i64)>,
    stored: BTreeSet<(Key, i64)>,
    /// The records for which a leader has taken a delete.
    deleting: BTreeSet<Key>,
    /// The epoch and the time of the first answer to a delete of each record.
    deleted: BTreeMap<(Subscription, Offset), (LeaderEpoch, Micros)>,
    /// The offset up to which each leader may have purged the running jobs of a group.
    purges: BTreeMap<(LeaderEpoch, u64), Offset>,
    /// The running jobs that an operator has asked a leader to retry, and to cancel.
    pub(super) retried: BTreeSet<Key>,
    pub(super) cancelled: BTreeSet<Key>,
}

impl Receipts {
    /// Whether a purge or a cancellation may have ended the record's lock, or may follow its uncommitted outcome.
    fn may_be_cancelled(&self, key @ (epoch, of, offset): Key) -> bool {
        self.cancelled.contains(&key) || self.purges.get(&(epoch, of.group)).is_some_and(|end| offset < *end)
    }

    /// Whether an operator may have ended the record's lock in any way.
    pub(super) fn may_be_unlocked(&self, key: Key) -> bool {
        self.may_be_cancelled(key) || self.retried.contains(&key)
    }

    /// Whether a delete or a purge may have finished the record, however its last delivery has ended.
    pub(super) fn may_be_overruled(&self, key: Key) -> bool {
        self.deleting.contains(&key) || self.may_be_unlocked(key)
    }

    pub(super) fn grant(&mut self, key: Key, wall_ms: i64, lock: Duration) {
        self.granted.insert((key, deadline_ms(wall_ms, lock)));
    }

    /// A leader gives a record to a request that it has got at `time` or later.
    pub(super) fn check_not_deleted(&self, key: Key, time: Micros) -> Result<(), BrokenInvariant> {
        let (epoch, of, offset) = key;
        let deleted = self.deleted.get(&(of, offset));
        demand!(
            deleted.is_none_or(|(deleted_in, at)| *deleted_in > epoch || *at > time),
            X52,
            "locks offset {offset} of {of:?} in epoch {epoch}, after a delete in {deleted:?}"
        );
        Ok(())
    }
}

fn deadline_ms(wall_ms: i64, lock: Duration) -> i64 {
    wall_ms + lock.as_millis() as i64
}

impl Book {
    /// A leader gets a request for a lease that chooses its duration.
    pub(crate) fn lease_requested(
        &mut self,
        now: Micros,
        at: (LeaderEpoch, u64),
        owner: LockOwner,
        lock: Duration,
    ) {
        self.receipts.choosers.insert(owner.0, lock);
        if lock.is_zero() {
            self.receipts.peeks.entry(at).or_default().push((owner, now));
        }
    }

    /// A leader answers a lease of no duration.
    pub(crate) fn peeked(
        &mut self,
        (epoch, of): (LeaderEpoch, Subscription),
        request @ (_, requested_at): (LockOwner, Micros),
        acquired: &Acquired,
    ) -> Result<(), BrokenInvariant> {
        let mut is_committed = true;

        for records in &acquired.records {
            for offset in each(&records.offsets) {
                self.receipts.check_not_deleted((epoch, of, offset), requested_at)?;
                let tally = self.tally(epoch, of);
                is_committed &= tally.is_some_and(|tally| tally.has_ended(offset, records.delivery_count));
            }
        }

        let peeks = self.receipts.peeks.entry((epoch, of.group)).or_default();
        if let Some(position) = peeks.iter().position(|peek| *peek == request).filter(|_| is_committed) {
            peeks.remove(position);
        }
        Ok(())
    }

    /// If no known delivery explains an outcome, a lease of no duration may have had the record.
    pub(super) fn assume_peek(&mut self, key @ (epoch, of, _): Key, former: &RecordState, outcome: &Outcome) {
        let peeks = self.receipts.peeks.get(&(epoch, of.group));
        let Some(&(owner, requested_at)) = peeks.and_then(|peeks| peeks.first()) else { return };
        let Some(failures) = failures_in(former) else { return };
        let explains = |it: &Delivery| it.allows(outcome) && it.waits(outcome);

        let group = of.group as usize;
        let mut policy = self.policies[group];
        // The configs may have changed since the request.
        policy.delivery_count_limit = self.first_limits[group];
        policy.has_dead_letters = false;
        policy.local.is_ordered = false;

        let mut peek =
            Delivery::new((requested_at, 0), (owner, failures + 1), policy, self.first_limits[group]);
        peek.renew(requested_at, Some(Duration::ZERO));

        if explains(&peek) && !self.deliveries.get(&key).is_some_and(explains) {
            self.deliveries.insert(key, peek);
            self.hit_if(true, Mark::LockOfNoDuration);
        }
    }

    /// Whether a group applies these acknowledgements to the records, and not to the owner's locks.
    pub(crate) fn names_records(&self, group: u64, acks: &Acknowledgements) -> bool {
        acks.remarks.names_record && !self.policies[group as usize].local.is_ordered
    }

    /// A leader has got deletes, or the renewal of one record. `locks` compares its number of locks with the number
    /// before, and is `None` if the leader has refused the request.
    pub(crate) fn receipt_used(
        &mut self,
        clocks: (Micros, i64),
        (epoch, of): (LeaderEpoch, Subscription),
        acks: &Acknowledgements,
        locks: Option<Ordering>,
    ) -> Result<(), BrokenInvariant> {
        for (offsets, kind) in &acks.ranges {
            for key in each(offsets).map(|offset| (epoch, of, offset)) {
                let is_locked = self.deliveries.get(&key).is_some_and(|last| last.is_locked(clocks.0));

                match (kind, locks) {
                    (AcknowledgeType::Renew, Some(locks)) => {
                        self.deadline_changed(clocks, key, acks, locks)?
                    }
                    (AcknowledgeType::Renew, None) => demand!(
                        !is_locked
                            || !self.policies[of.group as usize].is_renew_enabled
                            || self.receipts.may_be_unlocked(key),
                        X51,
                        "refuses {acks:?} of {of:?}, although the record is locked"
                    ),
                    (_, Some(_)) => {
                        self.receipts.deleting.insert(key);
                        if let Some(last) = self.deliveries.get_mut(&key).filter(|_| is_locked) {
                            last.end = Some(AcknowledgeType::Accept);
                        }
                    }
                    (_, None) => demand!(self.tally(epoch, of).is_none(), X52, "refuses {acks:?} of {of:?}"),
                }
            }
        }
        Ok(())
    }

    fn deadline_changed(
        &mut self,
        (now, wall_ms): (Micros, i64),
        key @ (epoch, of, offset): Key,
        acks: &Acknowledgements,
        locks: Ordering,
    ) -> Result<(), BrokenInvariant> {
        let lock = acks.remarks.lock.expect("a renewal with a receipt has a duration");
        let last = self.deliveries.get(&key).copied();
        let is_locked = last.is_some_and(|last| last.is_locked(now));
        let is_retried = self.receipts.retried.contains(&key);
        let what = || format!("takes {acks:?} of {of:?}, after {last:?}");

        let mut renewed = if locks.is_gt() {
            self.receipts.check_not_deleted(key, now)?;
            self.check_not_replaced(key)?;

            let state = self.tally(epoch, of).map(|tally| tally.state(offset));
            let failures = state.as_ref().and_then(failures_in).filter(|_| !is_locked || is_retried);
            let failures = failures.ok_or_else(|| (X18, format!("{}; the log has {state:?}", what())))?;
            self.hit_if(true, Mark::LockResumed);

            let group = of.group as usize;
            let holder = (acks.owner, failures + 1);
            let resumed =
                Delivery::new((now, wall_ms), holder, self.policies[group], self.first_limits[group]);
            Delivery { is_resumed: true, ..resumed }
        } else if lock.is_zero() && locks.is_eq() {
            demand!(!is_locked || is_retried, X51, "{}, but keeps the lock", what());
            return Ok(());
        } else {
            // The leader may not have noticed yet that the deadline has passed.
            last.filter(|last| last.end.is_none())
                .ok_or_else(|| (X18, format!("{}, without a lock", what())))?
        };

        renewed.renew(now, Some(lock));
        self.deliveries.insert(key, renewed);
        self.receipts.grant(key, wall_ms, lock);
        Ok(())
    }

    /// A leader confirms a request with a receipt, which it has taken at `wall_ms`. The log must have the effect.
    pub(crate) fn receipt_answered(
        &mut self,
        (now, wall_ms): (Micros, i64),
        (epoch, of): (LeaderEpoch, Subscription),
        acks: &Acknowledgements,
    ) -> Result<(), BrokenInvariant> {
        for offset in acks.ranges.iter().flat_map(|(offsets, _)| each(offsets)) {
            let Some(tally) = self.tally(epoch, of) else { break };
            let state = tally.state(offset);

            if let Some(lock) = acks.remarks.lock {
                let deadline = ((epoch, of, offset), deadline_ms(wall_ms, lock));
                let is_stored = lock.is_zero() || self.receipts.stored.contains(&deadline);
                demand!(is_stored, X51, "confirms {acks:?} of {of:?}, whose deadline the log lacks");
            } else {
                let is_over = tally.is_finished(offset) || matches!(state, RecordState::Archiving(_));
                demand!(
                    is_over,
                    X52,
                    "confirms the delete of offset {offset} of {of:?}; the log has {state:?}"
                );
                self.receipts.deleted.entry((of, offset)).or_insert((epoch, now));
            }
        }
        Ok(())
    }

    /// The log stores or removes a lock.
    pub(super) fn lock_stored(
        &mut self,
        (epoch, of): (LeaderEpoch, Subscription),
        change: &LockChange,
        deadline: Option<OwnDeadline>,
    ) -> Result<(), BrokenInvariant> {
        let Some(OwnDeadline { wall_ms, .. }) = deadline else {
            let has_chosen =
                change.lock.is_some_and(|lock| self.receipts.choosers.contains_key(&lock.owner.0));
            demand!(!has_chosen, X51, "stores {change:?} of {of:?} without its deadline");
            return Ok(());
        };

        for deadline in each(&change.offsets).map(|offset| ((epoch, of, offset), wall_ms)) {
            // A long lock, and any lock of an ordered or limited group, is stored before the delivery.
            let chosen = change.lock.and_then(|lock| self.receipts.choosers.get(&lock.owner.0));
            let is_granted = self.receipts.granted.contains(&deadline)
                || chosen.is_some_and(|duration| *duration > LONGEST_VOLATILE_LOCK)
                || self.had_max_running
                || self.policies[of.group as usize].local.is_ordered;
            demand!(
                is_granted,
                X51,
                "stores {change:?} of {of:?} until {wall_ms}, which no worker has chosen"
            );
            self.receipts.stored.insert(deadline);
        }
        Ok(())
    }

    /// Checks that a leader's next timer is early enough for each inherited lock that has its own deadline.
    pub(crate) fn check_timer(
        &self,
        now: Micros,
        (epoch, of): (LeaderEpoch, Subscription),
        timer: Option<Micros>,
    ) -> Result<(), BrokenInvariant> {
        for key in self.inherited.range((epoch, of, Offset::ZERO)..=(epoch, of, Offset::new(i64::MAX))) {
            let last = self.deliveries[key];
            let is_running =
                last.has_own_deadline && last.is_locked(now) && !self.receipts.may_be_unlocked(*key);
            demand!(
                !is_running || timer.is_some_and(|timer| timer <= last.deadline),
                X51,
                "ends no lock before {timer:?}, although offset {} of {of:?} has {last:?}",
                key.2
            );
        }
        Ok(())
    }

    /// A leader begins to purge the records before `end`, with the running jobs.
    pub(crate) fn purging_running(&mut self, at: (LeaderEpoch, u64), end: Offset) {
        self.receipts.purges.insert(at, end);
    }

    /// The leader confirms such a purge.
    pub(crate) fn purged_running(
        &mut self,
        (epoch, of): (LeaderEpoch, Subscription),
        end: Offset,
    ) -> Result<(), BrokenInvariant> {
        let Some(tally) = self.tally(epoch, of) else { return Ok(()) };

        for offset in each(&(tally.start..end)).filter(|offset| !tally.is_finished(*offset)) {
            // A held job stays, and the operator may have retried that job meanwhile.
            let state = tally.state(offset);
            let may_stay = matches!(state, RecordState::Archiving(_) | RecordState::Held(_))
                || self.retries.was_requested(of.group, offset)
                    && self.policies[of.group as usize].local.holds_failed;
            demand!(
                may_stay,
                X52,
                "confirms a purge of {of:?} until {end}, but offset {offset} is {state:?}"
            );
        }
        Ok(())
    }

    /// Whether a delete or a purge of running jobs explains an outcome.
    pub(super) fn is_overruled(&mut self, key: Key, outcome: &Outcome) -> bool {
        let is_deleted =
            matches!(outcome, Outcome::Settled | Outcome::Cancelled) && self.receipts.deleting.contains(&key);
        let is_purged = *outcome == Outcome::Cancelled && self.receipts.may_be_cancelled(key);

        let end = self.deliveries.get(&key).map(|last| last.end);
        self.hit_if(is_deleted && end != Some(Some(AcknowledgeType::Accept)), Mark::DeletedWithoutLock);
        self.hit_if(is_purged && end == Some(None), Mark::RunningJobPurged);
        is_deleted || is_purged
    }
}

/// The failed deliveries of a record that can be delivered now or later.
pub(super) fn failures_in(state: &RecordState) -> Option<u16> {
    match state {
        RecordState::Available(failures) => Some(*failures),
        RecordState::Delayed(delay) | RecordState::Deferred(delay) => Some(delay.failures),
        _ => None,
    }
}
