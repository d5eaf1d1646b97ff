//! Takes, renews and ends the locks of one group, and stores the locks that must outlast this leader.

use std::ops::Range;
use std::time::Duration;

use raft_core::Time;

use super::Queue;
use crate::record::Offset;
use crate::service::share::{AcquiredRecords, LockOwner, SessionEnd};
use crate::share::keys::KeyHash;
use crate::share::moment::Moment;
use crate::share::settle::{Outcome, Transition};
use crate::share::stored_locks::{LockChange, StoredLock, StoredLocks};

/// The lock of a lease is stored after this time at the latest, or after a third of a shorter lock duration.
const STORE_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lock {
    pub(super) owner: LockOwner,
    pub(super) deadline: Time,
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
        matches!(self.standing, Standing::Volatile | Standing::Stored)
    }

    pub(super) fn earlier_failures(&self) -> u16 {
        self.delivery_count.saturating_sub(1)
    }
}

impl Queue {
    /// When [`tick`](Self::tick) must expire or store locks.
    pub(in crate::share) fn next_tick(&self) -> Option<Time> {
        self.next_deadline.into_iter().chain(self.store_at).min()
    }

    /// Starts the locks that a request has taken with this ticket, and keeps only their records. Their locks are
    /// committed.
    pub(in crate::share) fn deliver(&mut self, now: Time, ticket: u64, records: &mut Vec<AcquiredRecords>) {
        records.retain(|record| {
            let lock = self.locks.get(&record.offsets.start).copied();
            let lock =
                lock.filter(|lock| lock.standing == Standing::Undelivered(ticket) && now < lock.deadline);
            lock.map(|lock| self.renew(now, record.offsets.clone(), lock)).is_some()
        });
    }

    /// Ends the locks of a session. In an ordered group, the next job of a key must not start beside a job that a
    /// disconnected worker is still running, so the locks of a lost session expire instead.
    pub(in crate::share) fn release(&mut self, now: Moment, owner: LockOwner, end: SessionEnd) {
        let has_stopped = end == SessionEnd::Closed || self.order.is_none();
        self.release_if(now, |lock| lock.owner == owner && (has_stopped || lock.is_undelivered()));
    }

    /// Stores the locks that the next leader should know. Kafka's clients do not acknowledge at a new leader, so the
    /// locks of sessions matter only for the order.
    pub(in crate::share) fn store_locks(&mut self) {
        self.store_at = None;
        let is_wanted =
            |lock: &Lock| self.order.is_some() || self.policy.local.stores_locks && !lock.owner.is_session();
        let volatile =
            self.locks.iter().filter(|(_, lock)| lock.standing == Standing::Volatile && is_wanted(lock));
        let volatile: Vec<_> = volatile.map(|(offsets, lock)| (offsets.clone(), *lock)).collect();

        for (offsets, lock) in volatile {
            self.locks.insert(offsets.clone(), Lock { standing: Standing::Stored, ..lock });
            self.store_lock(offsets, Some(lock));
        }
    }

    /// Notes that an owner has taken a volatile lock. One timer serves all locks, so a busy group stores its locks once
    /// a second, and most short jobs never have a stored lock.
    pub(super) fn store_soon(&mut self, now: Time, owner: LockOwner) {
        if self.store_at.is_none() && self.policy.local.stores_locks && !owner.is_session() {
            self.store_at = Some(now.after(STORE_AFTER.min(self.policy.lock_duration / 3)));
        }
    }

    /// Has a lock stored, or removed with `None`.
    pub(super) fn store_lock(&mut self, offsets: Range<Offset>, lock: Option<Lock>) {
        self.lock_serial = self.lock_serial.saturating_add(1);
        let lock =
            lock.map(|Lock { owner, delivery_count, key, .. }| StoredLock { owner, delivery_count, key });
        self.transitions.push(Transition::Lock(LockChange { serial: self.lock_serial, offsets, lock }));
    }

    /// Restores the locks of earlier leaders for a full lock duration.
    pub(super) fn inherit_locks(&mut self, stored: &StoredLocks, now: Time) {
        let deadline = now.after(self.policy.lock_duration);
        self.lock_serial = stored.serial;

        for (offsets, &StoredLock { owner, delivery_count, key }) in stored.iter() {
            self.locked += offsets.end.since(offsets.start);
            self.take(offsets);
            self.delayed.remove(offsets);
            self.lock(
                offsets.clone(),
                Lock { owner, deadline, delivery_count, key, standing: Standing::Inherited },
            );
        }
    }

    pub(super) fn renew(&mut self, now: Time, offsets: Range<Offset>, lock: Lock) {
        let standing =
            if lock.standing == Standing::Volatile { Standing::Volatile } else { Standing::Stored };
        self.lock(offsets, Lock { deadline: now.after(self.policy.lock_duration), standing, ..lock });
    }

    pub(super) fn lock(&mut self, offsets: Range<Offset>, lock: Lock) {
        self.next_deadline = Some(self.next_deadline.map_or(lock.deadline, |next| next.min(lock.deadline)));
        self.locks.insert(offsets, lock);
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
