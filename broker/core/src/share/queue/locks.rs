//! Takes, renews and ends the locks of one group, and stores the locks that must outlast this leader.

use std::ops::Range;
use std::time::Duration;

use raft_core::Time;

use super::Queue;
use super::unstored::UnstoredLocks;
use crate::record::Offset;
use crate::service::share::{AcquiredRecords, LONGEST_LOCK, LockOwner, SessionEnd};
use crate::share::keys::KeyHash;
use crate::share::ledger::{ALL, count};
use crate::share::moment::{Moment, later};
use crate::share::pause::RunningJobs;
use crate::share::settle::{COMMIT_TIMEOUT, Outcome, Transition};
use crate::share::stored_locks::{LockChange, OwnDeadline, StoredLock, StoredLocks};

/// The lock of a lease is stored after this time at the latest, or after a third of a shorter lock duration.
const STORE_AFTER: Duration = Duration::from_secs(1);
/// One tick ends this many ranges of locks, so that it holds the leader's lock only briefly. The next tick follows at
/// once.
const EXPIRED_PER_TICK: usize = 4_096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) owner: LockOwner,
    pub(super) deadline: Time,
    /// Set if the owner has chosen the duration. Such a lock expires without backoff.
    pub(super) own_deadline: Option<OwnDeadline>,
    pub(super) delivery_count: u16,
    /// Set in an ordered group, if the record has a key.
    pub(super) key: Option<KeyHash>,
    pub(super) standing: Standing,
}

/// What the log and the owner know of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// The lock is not stored, and so ends with this leader.
    Volatile,
    /// The owner gets the record once the lock is committed. The number identifies the request that waits for the
    /// commit.
    Undelivered(u64),
    Stored,
    /// An earlier leader has stored the lock, and the owner has not renewed it since. The owner may never have got the
    /// record.
    Inherited,
}

impl Lock {
    pub(super) fn is_held_by(&self, owner: LockOwner, now: Time) -> bool {
        self.owner == owner && now < self.deadline && !self.is_undelivered()
    }

    pub(super) fn is_undelivered(&self) -> bool {
        matches!(self.standing, Standing::Undelivered(_))
    }

    /// Whether the delivery counts as a failure if the lock ends without an acknowledgement.
    pub(super) fn blames_owner(&self) -> bool {
        matches!(self.standing, Standing::Volatile | Standing::Stored) && !self.is_resumed()
    }

    fn is_resumed(&self) -> bool {
        self.own_deadline.is_some_and(|deadline| deadline.is_resumed)
    }

    pub(super) fn earlier_failures(&self) -> u16 {
        self.delivery_count.saturating_sub(1)
    }
}

impl OwnDeadline {
    /// The deadline of a new delivery, if its owner has chosen a duration.
    pub(super) fn after(now: Moment, duration: Option<Duration>) -> Option<Self> {
        duration.map(|duration| Self { wall_ms: later(now.wall_ms, duration), is_resumed: false })
    }

    /// What is left of the lock. That has a limit, because the earlier leader's clock may have been ahead.
    fn remaining(self, now: Moment) -> Duration {
        let millis = u64::try_from(self.wall_ms.saturating_sub(now.wall_ms)).unwrap_or(0);
        Duration::from_millis(millis).min(LONGEST_LOCK)
    }
}

impl Queue {
    /// When [`tick`](Self::tick) must expire or store locks, or end a wait for the rate.
    pub(in crate::share) fn next_tick(&self) -> Option<Time> {
        self.locks.check_at().into_iter().chain(self.unstored.store_at()).chain(self.rate_resumes_at()).min()
    }

    /// The jobs that Kafka clients can acknowledge only at this leader, if there are any.
    pub(in crate::share) fn running_jobs(&self, now: Time) -> Option<RunningJobs> {
        let is_running = |lock: &&Lock| {
            lock.owner.is_session() && lock.standing != Standing::Inherited && now < lock.deadline
        };
        let running = self.locks.iter().map(|(_, lock)| lock).filter(is_running);
        let first_deadline = running.map(|lock| lock.deadline).min()?;

        let lock_duration = self.policy.lock_duration;
        Some(RunningJobs { lock_duration, oldest: lock_duration.saturating_sub(first_deadline.since(now)) })
    }

    /// Starts the locks that a request has taken with this ticket, and keeps only their records. Their locks are
    /// committed.
    pub(in crate::share) fn deliver(
        &mut self,
        now: Time,
        (ticket, duration): (u64, Option<Duration>),
        records: &mut Vec<AcquiredRecords>,
    ) {
        let deadline = now.after(duration.unwrap_or(self.policy.lock_duration));

        // A delete or an operator may have ended some locks of a range.
        for record in std::mem::take(records) {
            for (offsets, lock) in self.locks.among(&record.offsets) {
                if lock.standing == Standing::Undelivered(ticket) && now < lock.deadline {
                    self.locks.insert(offsets.clone(), Lock { deadline, standing: Standing::Stored, ..lock });
                    records.push(AcquiredRecords { offsets, ..record });
                }
            }
        }
    }

    /// Stores the new locks of these records, which then wait for [`deliver`](Self::deliver) with the same ticket.
    pub(in crate::share) fn store_before_delivery(
        &mut self,
        now: Time,
        ticket: u64,
        records: &[AcquiredRecords],
    ) {
        let deadline = now.after(COMMIT_TIMEOUT);

        for record in records {
            for (offsets, lock) in self.locks.among(&record.offsets) {
                let lock = Lock { deadline, standing: Standing::Undelivered(ticket), ..lock };
                self.locks.insert(offsets.clone(), lock);
                self.store_lock(offsets, Some(lock));
            }
        }
    }

    /// Whether a running job keeps other jobs from starting, by an order or by a limit on running jobs. Each lock is
    /// then committed before its delivery.
    pub(in crate::share) fn stores_all_locks(&self) -> bool {
        self.order.is_some() || self.policy.local.limits.max_running.is_some()
    }

    /// Whether the next leader should know the locks of this owner. Kafka's clients do not acknowledge at a new leader,
    /// so the lock of a session matters only for other jobs.
    pub(in crate::share) fn stores_locks_of(&self, owner: LockOwner) -> bool {
        self.stores_all_locks() || !owner.is_session()
    }

    /// Locks available records of a group without an order, for the group's lock duration or for `own_duration`.
    pub(super) fn lock_available(
        &mut self,
        now: Moment,
        offsets: Range<Offset>,
        (owner, delivery_count): (LockOwner, u16),
        own_duration: Option<Duration>,
    ) {
        let duration = own_duration.unwrap_or(self.policy.lock_duration);
        let lock = Lock {
            owner,
            deadline: now.time.after(duration),
            own_deadline: OwnDeadline::after(now, own_duration),
            delivery_count,
            key: None,
            standing: Standing::Volatile,
        };

        self.take(&offsets);
        self.locks.insert(offsets.clone(), lock);
        if self.stores_locks_of(owner) && !duration.is_zero() {
            self.unstored.add(offsets, now.time.after(STORE_AFTER.min(duration / 3)));
        }
    }

    /// Ends the locks of a session. A disconnected worker may still run its jobs. If that must keep other jobs from
    /// starting, the locks of a lost session expire instead.
    pub(in crate::share) fn release(&mut self, now: Moment, owner: LockOwner, end: SessionEnd) {
        let has_stopped = end == SessionEnd::Closed || !self.stores_all_locks();
        let is_over = |lock: &Lock| lock.owner == owner && (has_stopped || lock.is_undelivered());
        let over = self.locks.iter().filter(|(_, lock)| is_over(lock));

        for (offsets, lock) in over.map(|(offsets, lock)| (offsets.clone(), *lock)).collect::<Vec<_>>() {
            self.abandon(now, offsets, lock);
        }
    }

    /// Ends the first locks whose deadlines have passed.
    pub(in crate::share) fn expire_locks(&mut self, now: Moment) {
        for _ in 0..EXPIRED_PER_TICK {
            let Some((offsets, lock)) = self.locks.first_expired(now.time) else { break };

            // A worker that chooses the duration asks for a retry by letting the lock expire, as in SQS.
            let is_setback = !lock.is_undelivered() && lock.own_deadline.is_none();
            self.expired_locks += if is_setback { count(&offsets) } else { 0 };
            self.abandon(now, offsets, lock);
        }
        self.locks.plan_check();
    }

    /// Stores all locks that the next leader should know.
    pub(in crate::share) fn store_locks(&mut self) {
        self.unstored = UnstoredLocks::default();
        self.store_locks_among(&ALL);
    }

    /// Stores the volatile locks among these offsets that the next leader should know.
    pub(super) fn store_locks_among(&mut self, offsets: &Range<Offset>) {
        for (offsets, lock) in self.locks.among(offsets) {
            if self.stores_locks_of(lock.owner) && lock.standing == Standing::Volatile {
                self.locks.insert(offsets.clone(), Lock { standing: Standing::Stored, ..lock });
                self.store_lock(offsets, Some(lock));
            }
        }
    }

    /// Has a lock stored, or removed with `None`.
    pub(super) fn store_lock(&mut self, offsets: Range<Offset>, lock: Option<Lock>) {
        self.lock_serial = self.lock_serial.saturating_add(1);
        let own_deadline = lock.and_then(|lock| lock.own_deadline);
        let lock =
            lock.map(|Lock { owner, delivery_count, key, .. }| StoredLock { owner, delivery_count, key });

        let change = LockChange { serial: self.lock_serial, offsets, lock };
        self.transitions.push(match own_deadline {
            Some(deadline) => Transition::TimedLock(change, deadline),
            None => Transition::Lock(change),
        });
    }

    /// Restores the locks of earlier leaders, until their own deadlines or else for a full lock duration.
    pub(super) fn inherit_locks(&mut self, stored: &StoredLocks, now: Moment) {
        self.lock_serial = stored.serial;

        for (offsets, StoredLock { owner, delivery_count, key }, own_deadline) in stored.with_deadlines() {
            let duration = own_deadline.map_or(self.policy.lock_duration, |own| own.remaining(now));
            let deadline = now.time.after(duration);

            // A worker that chooses deadlines retries a job by letting its lock expire, and that must count. In an
            // ordered group, the worker more often has never got the record.
            let is_counted = own_deadline.is_some() && !self.policy.local.is_ordered;
            let standing = if is_counted { Standing::Stored } else { Standing::Inherited };

            self.take(&offsets);
            self.delayed.remove(&offsets);
            self.locks.insert(offsets, Lock { owner, deadline, own_deadline, delivery_count, key, standing });
        }
    }

    /// Lets a lock last from now for the group's lock duration, or for `own_duration`. A lock that is not stored yet
    /// is stored at once, and so is an own deadline, because the next leader could not guess it.
    pub(super) fn renew(
        &mut self,
        now: Moment,
        offsets: Range<Offset>,
        lock: Lock,
        own_duration: Option<Duration>,
    ) {
        let was_volatile = lock.standing == Standing::Volatile;
        let is_volatile = was_volatile && own_duration.is_none() && !self.stores_locks_of(lock.owner);
        let own_deadline = OwnDeadline::after(now, own_duration);
        let renewed = Lock {
            deadline: now.time.after(own_duration.unwrap_or(self.policy.lock_duration)),
            own_deadline: own_deadline.map(|own| OwnDeadline { is_resumed: lock.is_resumed(), ..own }),
            standing: if is_volatile { Standing::Volatile } else { Standing::Stored },
            ..lock
        };

        if own_duration == Some(Duration::ZERO) {
            return self.abandon(now, offsets, renewed);
        }

        self.locks.insert(offsets.clone(), renewed);
        if !is_volatile && (was_volatile || own_deadline.is_some() || lock.own_deadline.is_some()) {
            self.store_lock(offsets, Some(renewed));
        }
    }

    /// Ends a lock, or proposes an outcome for records that have none.
    pub(super) fn unlock(&mut self, offsets: Range<Offset>, outcome: Outcome) {
        let lock = self.locks.get(&offsets.start).copied();
        let deliveries = lock.map_or(0, |lock| lock.delivery_count);
        self.locks.remove(offsets.clone());
        self.end_overtaking(&offsets);

        // After a delivery that does not count, the record's state cannot tell the ledger that the lock has ended.
        let is_uncounted = match outcome {
            Outcome::Failed(failures) => failures < deliveries,
            Outcome::Postponed(_) | Outcome::Deferred(_) => true,
            _ => false,
        };
        if is_uncounted && lock.is_some_and(|lock| lock.standing != Standing::Volatile) {
            self.store_lock(offsets.clone(), None);
        }
        self.propose(offsets, deliveries, outcome);
    }
}
