//! What becomes of a locked record that its worker has not finished: a retry, a postponement, or the end of its deliveries.

use std::ops::Range;
use std::time::Duration;

use super::{Lock, Queue};
use crate::record::Offset;
use crate::share::ledger::overlap;
use crate::share::moment::{Moment, later};
use crate::share::settle::{Cause, Delay, Outcome};

/// For how many ranges of records the leader remembers the reason of a failure.
const REASONS_MAX: usize = 4_096;
/// The highest delivery count, which Kafka's protocol can still carry. Only a group without a limit reaches it, and
/// further deliveries do not count.
const DELIVERIES_MAX: u16 = i16::MAX as u16;

impl Queue {
    /// Ends a lock without an acknowledgement.
    pub(super) fn abandon(&mut self, now: Moment, offsets: Range<Offset>, lock: Lock) {
        if lock.blames_owner() {
            self.fail(now, offsets, lock, lock.own_deadline.map(|_| Duration::ZERO));
        } else {
            self.give_back(offsets, lock);
        }
    }

    /// Remembers why a delivery has failed, in case the record runs out of deliveries.
    pub(super) fn note_reason(&mut self, offsets: &Range<Offset>, reason: Option<&str>) {
        let Some(reason) = reason else { return };
        while self.reasons.len() >= REASONS_MAX
            && let Some((oldest, _)) = self.reasons.first_range_value()
        {
            self.reasons.remove(oldest.clone());
        }
        self.reasons.insert(offsets.clone(), reason.to_owned());
    }

    /// Ends a delivery that has failed. A `delay` replaces the backoff and its jitter.
    pub(super) fn fail(&mut self, now: Moment, offsets: Range<Offset>, lock: Lock, delay: Option<Duration>) {
        let failures = lock.delivery_count;
        if failures >= self.policy.delivery_count_limit {
            return self.exhaust(offsets, failures);
        }

        let wait = delay.unwrap_or_else(|| self.policy.backoff(failures));
        if failures >= DELIVERIES_MAX {
            return match wait {
                Duration::ZERO => self.give_back(offsets, lock),
                _ => self.postpone(now, offsets, lock, Some(wait)),
            };
        }
        if wait.is_zero() {
            return self.unlock(offsets, Outcome::Failed(failures));
        }
        if delay.is_some() || self.policy.local.jitter_percent == 0 {
            return self.unlock(offsets, Outcome::Delayed(after(now, wait, failures)));
        }

        for offset in (offsets.start.as_i64()..offsets.end.as_i64()).map(Offset::new) {
            let wait = self.policy.spread(wait, (offset.as_i64(), now.wall_ms));
            self.unlock(offset..offset.plus(1), Outcome::Delayed(after(now, wait, failures)));
        }
    }

    /// Ends a delivery that does not count.
    pub(super) fn postpone(
        &mut self,
        now: Moment,
        offsets: Range<Offset>,
        lock: Lock,
        delay: Option<Duration>,
    ) {
        let delay = after(now, delay.unwrap_or_default(), lock.earlier_failures());
        self.unlock(offsets, self.postponement(delay));
    }

    /// The outcome that delays a record without counting a failure.
    pub(super) fn postponement(&self, delay: Delay) -> Outcome {
        if delay.failures > 0 { Outcome::Deferred(delay) } else { Outcome::Postponed(delay) }
    }

    /// Ends a delivery that no worker has seen. A delivery that an operator has granted stays granted.
    pub(super) fn give_back(&mut self, offsets: Range<Offset>, lock: Lock) {
        let failures = lock.earlier_failures();
        if failures >= self.policy.delivery_count_limit {
            self.unlock(offsets, Outcome::Deferred(Delay { failures, due_ms: 0 }));
        } else {
            self.unlock(offsets, Outcome::Failed(failures));
        }
    }

    /// Ends a delivery for an operator. The record is due at once, even if this was its last delivery.
    pub(super) fn interrupt(&mut self, offsets: Range<Offset>, lock: Lock) {
        // No worker has the record yet, and its followers must not be delivered without the record.
        if lock.is_undelivered() && lock.key.is_some() {
            return;
        }

        if lock.blames_owner() && lock.delivery_count < DELIVERIES_MAX {
            self.unlock(offsets, Outcome::Deferred(Delay { failures: lock.delivery_count, due_ms: 0 }));
        } else {
            self.give_back(offsets, lock);
        }
    }

    /// Gives up on records that have run out of deliveries, each with the last reason that it was given.
    pub(super) fn exhaust(&mut self, offsets: Range<Offset>, failures: u16) {
        let explained = self
            .reasons
            .overlapping(&offsets)
            .map(|(known, reason)| (overlap(known, &offsets), Cause::ExhaustedBy(failures, reason.clone())));
        let others = self.reasons.gaps(&offsets).map(|gap| (gap, Cause::Exhausted(failures)));

        for (offsets, cause) in explained.chain(others).collect::<Vec<_>>() {
            self.give_up(offsets, cause);
        }
    }
}

fn after(now: Moment, wait: Duration, failures: u16) -> Delay {
    // The clock has dropped the fraction of the present millisecond.
    Delay::until(later(now.wall_ms.saturating_add(1), wait), failures)
}
