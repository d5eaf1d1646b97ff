//! Applies what workers say about their records.
//!
//! An acknowledgement normally names a lock, and fails once that lock has ended. One that
//! [names the record](Remarks::names_record) finishes or locks that record in whatever state it is, as in SQS.

use std::ops::Range;

use super::Queue;
use super::locks::{Lock, Standing};
use crate::record::Offset;
use crate::service::PartitionError;
use crate::service::share::{AcknowledgeType, Acknowledgements, LockOwner, Remarks, ShareError};
use crate::share::delays::Among;
use crate::share::ledger::{count, overlap};
use crate::share::moment::Moment;
use crate::share::settle::{Cause, Outcome};
use crate::share::stored_locks::OwnDeadline;

impl Queue {
    /// `is_inherited` says that the records were acquired from an earlier leader, who may have committed their
    /// acceptance.
    pub(in crate::share) fn acknowledge(
        &mut self,
        now: Moment,
        Acknowledgements { owner, ranges, remarks, .. }: &Acknowledgements,
        is_inherited: bool,
    ) -> Result<(), ShareError> {
        // In an ordered group, the key's next job may be running by the time that a late acknowledgement arrives.
        let names_record = remarks.names_record && self.order.is_none();
        let mut room = self.room().min(self.room_to_run());

        for (offsets, kind) in ranges {
            match kind {
                AcknowledgeType::Renew if !self.policy.is_renew_enabled => {
                    return Err(ShareError::RenewDisabled);
                }
                AcknowledgeType::Renew if names_record => self.check_resumable(offsets, &mut room)?,
                AcknowledgeType::Accept if names_record => {
                    if self.has_too_many_cancelled(Offset::new(offsets.end.as_i64() - 1)) {
                        return Err(PartitionError::NotReady.into());
                    }
                }
                _ => self.check_locks(now, (*owner, is_inherited), offsets, *kind)?,
            }
        }

        for (offsets, kind) in ranges {
            match kind {
                AcknowledgeType::Renew if names_record => self.resume(now, *owner, offsets, remarks),
                AcknowledgeType::Accept if names_record => self.accept_records(offsets),
                _ => {
                    for (offsets, lock) in self.locks.among(offsets) {
                        self.acknowledge_lock(now, (offsets, lock), *kind, remarks);
                    }
                }
            }
        }
        Ok(())
    }

    /// Finishes the records among these offsets that are locked, or that wait for a commit or for the managers. Returns
    /// how many are known to have been unfinished.
    pub(super) fn finish_running(&mut self, offsets: &Range<Offset>, outcome: &Outcome) -> u64 {
        let mut records = 0;

        let settling = self.settling.overlapping(offsets);
        let settling = settling.map(|(range, deliveries)| (overlap(range, offsets), *deliveries));
        for (part, deliveries) in settling.collect::<Vec<_>>() {
            for overruled in self.settling.overrule(part) {
                // A lock may have ended with an acceptance.
                records += if deliveries == 0 { count(&overruled) } else { 0 };
                self.emit(overruled, outcome.clone());
            }
        }

        for (part, _) in self.locks.among(offsets) {
            records += count(&part);
            self.unlock(part, outcome.clone());
        }

        let exhausted = self.exhausted.overlapping(offsets).map(|(range, _)| overlap(range, offsets));
        for part in exhausted.collect::<Vec<_>>() {
            records += count(&part);
            self.exhausted.remove(part.clone());
            self.emit(part, outcome.clone());
        }
        records
    }

    /// Forgets overruled records, whose earlier outcome has just been committed.
    pub(super) fn forget_overruled(&mut self, offsets: &Range<Offset>) {
        self.withdraw(offsets);
        self.delayed.remove(offsets);
        self.held.take(offsets);
        self.exhausted.remove(offsets.clone());
        self.archiving.remove(offsets.clone());
        self.finish(offsets);
    }

    /// Checks that the owner holds the locks, or repeats its acceptance.
    fn check_locks(
        &self,
        now: Moment,
        (owner, is_inherited): (LockOwner, bool),
        offsets: &Range<Offset>,
        kind: AcknowledgeType,
    ) -> Result<(), ShareError> {
        let may_repeat = |unlocked: Range<Offset>| {
            let is_repeated = unlocked.is_empty()
                || kind == AcknowledgeType::Accept
                    && (self.remembered.is_accepted_by(owner, &unlocked)
                        || is_inherited && self.remembered.was_accepted_earlier(&unlocked));
            if is_repeated { Ok(()) } else { Err(ShareError::LockLost(unlocked.start)) }
        };

        let mut next = offsets.start;
        for (locked, lock) in self.locks.overlapping(offsets) {
            let locked = overlap(locked, offsets);
            may_repeat(next..locked.start)?;
            if !lock.is_held_by(owner, now.time) {
                return Err(ShareError::LockLost(locked.start));
            }
            next = locked.end;
        }
        may_repeat(next..offsets.end)
    }

    fn acknowledge_lock(
        &mut self,
        now: Moment,
        (offsets, lock): (Range<Offset>, Lock),
        kind: AcknowledgeType,
        remarks: &Remarks,
    ) {
        match kind {
            AcknowledgeType::Gap => self.unlock(offsets, Outcome::Settled),
            AcknowledgeType::Accept => {
                self.remembered.add(offsets.clone(), lock.owner);
                self.unlock(offsets, Outcome::Settled);
            }
            AcknowledgeType::Release => {
                self.note_reason(&offsets, remarks.reason.as_deref());
                self.fail(now, offsets, lock, remarks.delay);
            }
            AcknowledgeType::Postpone => self.postpone(now, offsets, lock, remarks.delay),
            AcknowledgeType::Return => self.give_back(offsets, lock),
            AcknowledgeType::Reject => {
                let cause = match &remarks.reason {
                    Some(reason) => Cause::Explained(lock.delivery_count, reason.clone()),
                    None => Cause::Rejected(lock.delivery_count),
                };
                self.give_up(offsets, cause);
            }
            AcknowledgeType::Renew => self.renew(now, offsets, lock, remarks.lock),
        }
    }

    /// Finishes records in any state. One that waits for the dead-letter topic stays, because its letter may exist.
    fn accept_records(&mut self, offsets: &Range<Offset>) {
        self.finish_running(offsets, &Outcome::Settled);

        let available = self.available.overlapping(offsets).map(|(range, _)| overlap(range, offsets));
        let delayed = self.delayed.within(offsets.clone(), Among::All).map(|(range, _)| range);
        let mut idle: Vec<_> = available.chain(delayed).collect();
        idle.extend(self.held.take(offsets).into_iter().map(|(range, _)| range));

        for part in idle {
            self.withdraw(&part);
            self.delayed.remove(&part);

            // A settled record would tell the next leader that the group has read the timestamps before that record.
            let unseen = self.unseen.clamp(part.start, part.end);
            self.emit(part.start..unseen, Outcome::Settled);
            self.emit(unseen..part.end, Outcome::Cancelled);
        }
    }

    /// Checks that each record is locked, or can be locked again within `room`.
    fn check_resumable(&self, offsets: &Range<Offset>, room: &mut u64) -> Result<(), ShareError> {
        let is_undelivered = self.locks.overlapping(offsets).any(|(_, lock)| lock.is_undelivered());
        if is_undelivered || self.settling.overlaps(offsets) {
            return Err(PartitionError::NotReady.into());
        }

        for unlocked in self.locks.gaps(offsets) {
            let is_available = unlocked.end <= self.unseen
                && self.available.gaps(&unlocked).next().is_none()
                && self.end_before_reserved(unlocked.clone()) == unlocked.end;
            let left = room.checked_sub(count(&unlocked)).filter(|_| is_available);
            *room = left.ok_or(ShareError::LockLost(unlocked.start))?;
        }
        Ok(())
    }

    /// Gives the records' current locks a new deadline, and locks the available records again.
    fn resume(&mut self, now: Moment, owner: LockOwner, offsets: &Range<Offset>, remarks: &Remarks) {
        let duration = remarks.lock.unwrap_or(self.policy.lock_duration);
        let mut locks = self.locks.among(offsets);

        if !duration.is_zero() {
            let available = self.available.overlapping(offsets);
            let available = available.map(|(range, failures)| (overlap(range, offsets), *failures));

            for (part, failures) in available.collect::<Vec<_>>() {
                self.take(&part);

                let lock = Lock {
                    owner,
                    deadline: now.time,
                    own_deadline: Some(OwnDeadline { wall_ms: now.wall_ms, is_resumed: true }),
                    delivery_count: failures.saturating_add(1),
                    key: None,
                    standing: Standing::Volatile,
                };
                locks.push((part, lock));
            }
        }

        for (part, lock) in locks {
            self.renew(now, part, lock, Some(duration));
        }
    }
}
