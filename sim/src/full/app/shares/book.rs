//! What the workers of share groups may rely on (X17 to X20, X26, X27, X34, X39, X40, X42, X47 to X49, X51, X53
//! and X66).
//!
//! The book hears of each delivery and acknowledgement from the leader that made it. An entry of the log may move a record only as
//! its last delivery has ended, or because the group cannot see the record.

mod limits;
mod locks;
mod named;
mod receipts;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use broker_core::record::{Isolation, LeaderEpoch, Offset};
use broker_core::service::share::{
    AcknowledgeType, Acknowledgements, AcquireLimit, Acquired, LockOwner, SessionEnd,
};
use broker_core::share::{
    Archiving, Cause, Change, Delay, Ledger, Outcome, RecordState, Settle, SharePolicy, Subscription,
    Transition,
};

use self::limits::Rates;
pub(crate) use self::locks::{CONFIRMATION_LASTS, LONGEST_VOLATILE_LOCK};
use self::receipts::Receipts;
use super::delivery::{Delivery, UNLIMITED};
use super::each;
use super::ids::Ids;
use super::leftovers::{Leftovers, NEVER_MS, most_delayed};
use super::order::Keys;
use super::retention::QueueRetention;
use super::retries::Retries;
use super::tally::Tally;
use super::turns::Turns;
use super::violation::{BrokenInvariant, demand};
use crate::full::app::compaction::{Ledger as Records, records_of};
use crate::full::marks::Mark;
use crate::full::plan::Micros;
use crate::invariant::Invariant::{X17, X18, X19, X20, X26, X27, X34, X39, X40, X48, X49, X51, X53, X66};

/// The most by which the wall clocks of two leaders differ, in milliseconds.
pub(crate) const SKEW_MS: i64 = 300;

#[derive(Debug, Default)]
pub(crate) struct Book {
    /// What the managers have, by the number of the group.
    pub(crate) policies: Vec<SharePolicy>,
    /// The lowest delivery count limit that each group has had.
    first_limits: Vec<u16>,
    /// The topic's `share.delivery.delay.ms`.
    pub(crate) topic_delay: Option<Duration>,
    /// The groups after the last entry of each epoch, because a deposed leader goes on with what it had.
    tallies: BTreeMap<LeaderEpoch, BTreeMap<u64, Tally>>,
    deliveries: BTreeMap<(LeaderEpoch, Subscription, Offset), Delivery>,
    /// The delivery whose end has last moved each record.
    ended: BTreeMap<(Subscription, Offset), Delivery>,
    /// The lowest epoch in which an accept of each record was answered.
    accepted: BTreeMap<(Subscription, Offset), LeaderEpoch>,
    /// The records that an operator has asked to cancel, by the number of the group.
    pub(crate) to_cancel: BTreeSet<(u64, Offset)>,
    /// The offset up to which an operator has asked to purge each group.
    pub(crate) to_purge: BTreeMap<u64, Offset>,
    /// The epoch in which a cancellation was answered.
    pub(crate) cancelled: BTreeMap<(Subscription, Offset), LeaderEpoch>,
    pub(crate) retries: Retries,
    /// `None` if retention ignores the jobs, as a trim does.
    pub(crate) retention: Option<QueueRetention>,
    ids: Ids,
    receipts: Receipts,
    rates: Rates,
    /// The records whose last delivery was behind another record of their key, by the number of the group.
    pub(crate) followers: BTreeSet<(u64, Offset)>,
    /// Whether the groups began with a limit on running jobs, and so may store any lock before its delivery.
    had_max_running: bool,
    /// The epoch in which a replacement has cancelled each record.
    replaced: BTreeMap<(Subscription, Offset), LeaderEpoch>,
    turns: BTreeMap<(LeaderEpoch, Subscription), Turns>,
    /// The serial of the last change that has one.
    lock_serials: BTreeMap<Subscription, u64>,
    /// The records whose locks each leader has inherited.
    inherited: BTreeSet<(LeaderEpoch, Subscription, Offset)>,
    /// When the leader of each epoch began to serve.
    serving_since: BTreeMap<LeaderEpoch, Micros>,
    /// The dead-letter topic.
    letters: BTreeSet<(Subscription, Offset, Cause)>,
    pub(crate) marks: Vec<Mark>,
}

impl Book {
    pub(crate) fn new(policies: Vec<SharePolicy>, topic_delay: Option<Duration>) -> Self {
        let first_limits = policies.iter().map(|policy| policy.delivery_count_limit).collect();
        let had_max_running = policies.iter().any(|policy| policy.local.limits.max_running.is_some());
        Self { policies, first_limits, had_max_running, topic_delay, ..Self::default() }
    }

    /// The held records of a group.
    pub(crate) fn held(&self, group: u64) -> Vec<Offset> {
        let tally = self.tallies.values().next_back().and_then(|tallies| tallies.get(&group));
        let states = tally.into_iter().flat_map(Tally::states);
        states.filter(|(_, state)| matches!(state, RecordState::Held(_))).map(|(offset, _)| offset).collect()
    }

    /// A leader has locked records for a worker. `was_ordered` says whether the group was ordered when the worker
    /// asked, and `limit` is its request.
    pub(crate) fn delivered(
        &mut self,
        (now, wall_ms): (Micros, i64),
        (epoch, of): (LeaderEpoch, Subscription),
        (owner, was_ordered, limit): (LockOwner, bool, AcquireLimit),
        acquired: &Acquired,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        let mut policy = self.policies[of.group as usize];
        policy.local.is_ordered = was_ordered;
        let lock = limit.lock;

        let offsets = acquired.records.iter().flat_map(|it| each(&it.offsets));
        let together: BTreeSet<_> = offsets.filter(|_| limit.with_followers).collect();

        let sent = records_of(&acquired.batches.concat().into()).map_err(|seen| (X19, seen))?;
        let all = acquired.records.iter().flat_map(|it| each(&it.offsets).map(|at| (at, it.delivery_count)));
        for (offset, count) in all {
            let what = || format!("makes delivery {count} of offset {offset} to {of:?} in epoch {epoch}");
            self.receipts.check_not_deleted((epoch, of, offset), now)?;
            let accepted = self.accepted.get(&(of, offset)).copied();
            demand!(accepted.is_none_or(|it| it > epoch), X17, "{}, after an accept in {accepted:?}", what());
            let cancelled = self.cancelled.get(&(of, offset));
            demand!(
                cancelled.is_none_or(|it| *it > epoch),
                X34,
                "{}, after a cancellation in {cancelled:?}",
                what()
            );
            self.check_not_replaced((epoch, of, offset))?;
            self.check_long_lock((epoch, of, offset), (owner, count), lock)?;
            if policy.local.is_ordered {
                self.check_order(now, (epoch, of, offset), (owner, count), &together, records)
                    .map_err(|(invariant, seen)| (invariant, format!("{}, {seen}", what())))?;
            }

            let mut delivery =
                Delivery::new((now, wall_ms), (owner, count), policy, self.first_limits[of.group as usize]);
            if let Some(lock) = lock {
                delivery.renew(now, Some(lock));
                self.receipts.grant((epoch, of, offset), wall_ms, lock);
            }
            self.hit_if(count > 5 && policy.delivery_count_limit == UNLIMITED, Mark::DeliveredWithoutLimit);

            let last = self.deliveries.insert((epoch, of, offset), delivery);
            if let Some(last) = last
                .filter(|last| last.is_locked(now) && !self.receipts.retried.contains(&(epoch, of, offset)))
            {
                let invariant = match last.is_inherited {
                    true if last.has_own_deadline => X51,
                    is_inherited if is_inherited || policy.local.is_ordered => X40,
                    _ => X18,
                };
                return Err((invariant, format!("{}, during {last:?}", what())));
            }

            let state = self.tally(epoch, of).map(|tally| tally.state(offset));
            let original = records.original(offset, policy.isolation == Isolation::ReadCommitted);
            // An earlier leader may have found it due by another clock.
            let scheduled_ms = original.and_then(|it| self.scheduled_ms(it.timestamp_ms));
            demand!(
                scheduled_ms.is_none_or(|it| it <= wall_ms + SKEW_MS)
                    || self.retries.was_made_due(of, offset),
                X26,
                "{}, at {wall_ms} for {scheduled_ms:?}",
                what()
            );
            let failures = match state {
                Some(RecordState::Available(failures)) => Some(failures),
                Some(RecordState::Delayed(delay) | RecordState::Deferred(delay)) => {
                    let Delay { failures, due_ms } = delay;
                    // The leader that has stored the lock has found the record due by another clock.
                    let skew_ms = if self.inherited.contains(&(epoch, of, offset)) { SKEW_MS } else { 0 };
                    demand!(
                        due_ms <= wall_ms + skew_ms || self.retries.is_stale(of, offset, due_ms),
                        X26,
                        "{}, at {wall_ms}; the log has {state:?}",
                        what()
                    );
                    self.hit_if(true, Mark::DelayedDelivered);
                    Some(failures)
                }
                _ => None,
            };
            let is_next = failures.is_some_and(|failures| failures + 1 == count);
            let is_granted = matches!(state, Some(RecordState::Deferred(_)));
            demand!(
                is_next && (count <= policy.delivery_count_limit || is_granted),
                X19,
                "{}; the log has {state:?}",
                what()
            );
            let found = sent.iter().find(|record| record.offset == offset);
            demand!(found.is_some() && found == original, X19, "{}, with {found:?} for {original:?}", what());
        }

        if was_ordered { self.check_turns(wall_ms, (epoch, of), acquired, records) } else { Ok(()) }
    }

    /// An ordered group delivers records, while the records of other keys may be ready.
    fn check_turns(
        &mut self,
        wall_ms: i64,
        (epoch, of): (LeaderEpoch, Subscription),
        acquired: &Acquired,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        let mut turns = self.turns.remove(&(epoch, of)).unwrap_or_default();
        let tally = self.tally(epoch, of).expect("the log has the locks of the delivery");
        let keys = Keys { records, policy: self.policies[of.group as usize], tally };
        let offsets: Vec<_> = acquired.records.iter().flat_map(|it| each(&it.offsets)).collect();

        let checked = turns.delivered(&offsets, &keys, wall_ms, self.first_limits[of.group as usize]);
        self.turns.insert((epoch, of), turns);
        checked.map_err(|seen| (X48, format!("{seen} in {of:?}")))
    }

    /// A new leader has loaded the ledger. The stored locks begin again, unless they have their own deadlines.
    pub(crate) fn loaded(&mut self, clocks: (Micros, i64), epoch: LeaderEpoch) {
        self.serving_since.entry(epoch).or_insert(clocks.0);
        let Some((_, tallies)) = self.tallies.range(..=epoch).next_back() else { return };
        let mut has_deadline = false;

        for (&group, tally) in tallies {
            let policy = self.policies[group as usize];
            self.rates.inherit((epoch, group), clocks.0);
            for (offset, lock) in &tally.locks {
                let key = (epoch, Subscription { group, reset: tally.reset }, *offset);
                let mut delivery = Delivery::new(
                    clocks,
                    (lock.owner, lock.delivery_count),
                    policy,
                    self.first_limits[group as usize],
                );
                if let Some(own) = tally.deadlines.get(offset) {
                    let left = Duration::from_millis((own.wall_ms - clocks.1).max(0).unsigned_abs());
                    delivery.renew(clocks.0, Some(left));
                    delivery.is_resumed = own.is_resumed;
                    has_deadline |= !left.is_zero();
                }

                let knows_key = lock.key.is_some();
                self.deliveries.insert(key, Delivery { is_inherited: true, knows_key, ..delivery });
                self.inherited.insert(key);
            }
        }
        self.hit_if(has_deadline, Mark::DeadlineInherited);
    }

    /// An ordered group delivers a record. `together` lists the records of the response, if the worker has asked for
    /// followers. An error's text continues a sentence about the delivery.
    fn check_order(
        &mut self,
        now: Micros,
        (epoch, of, offset): (LeaderEpoch, Subscription, Offset),
        holder: (LockOwner, u16),
        together: &BTreeSet<Offset>,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        let tally = self.tally(epoch, of).ok_or_else(|| (X40, "before the group has begun".to_owned()))?;
        let keys = Keys { records, policy: self.policies[of.group as usize], tally };
        let has_same_key = |other: Offset| {
            other != offset
                && !together.contains(&other)
                && keys.of(other).is_some_and(|key| Some(key) == keys.of(offset))
        };

        let earlier = keys.unfinished_before(offset).find(|earlier| has_same_key(*earlier));
        let held =
            earlier.into_iter().chain([offset]).find(|at| matches!(tally.state(*at), RecordState::Held(_)));
        demand!(held.is_none(), X49, "while offset {held:?} holds the key");
        let invariant = if together.is_empty() { X39 } else { X66 };
        demand!(earlier.is_none(), invariant, "before offset {earlier:?} with the same key is finished");

        let stored = tally.locks.get(&offset).map(|lock| (lock.owner, lock.delivery_count));
        demand!(stored == Some(holder), X40, "but the log has the lock {stored:?}");

        let deliveries =
            self.deliveries.range((epoch, of, Offset::ZERO)..=(epoch, of, Offset::new(i64::MAX)));
        let mut running =
            deliveries.filter(|(key, last)| last.is_locked(now) && !self.receipts.may_be_unlocked(**key));
        let has_unordered = running.clone().any(|(_, last)| !last.policy.local.is_ordered);

        // If a job began without an order and its record is gone, the leader cannot know its key.
        let rival = running
            .find(|((.., other), last)| has_same_key(*other) && (last.knows_key || !keys.is_gone(*other)));
        let is_follower = rival.is_some_and(|((.., other), _)| self.followers.contains(&(of.group, *other)));
        demand!(rival.is_none(), if is_follower { X66 } else { X40 }, "while its key has the lock {rival:?}");

        let mut seen = BTreeSet::new();
        let has_passed =
            keys.unfinished_before(offset).filter_map(|at| keys.of(at)).any(|key| !seen.insert(key));
        let follows =
            keys.of(offset).is_some() && together.range(..offset).any(|at| keys.of(*at) == keys.of(offset));
        if follows {
            self.followers.insert((of.group, offset));
        } else {
            self.followers.remove(&(of.group, offset));
        }

        self.hit_if(has_passed, Mark::KeyUnblocked);
        self.hit_if(has_unordered, Mark::OrderedWhileRunning);
        Ok(())
    }

    /// A leader has taken acknowledgements, or has refused all of them.
    pub(crate) fn acknowledged(
        &mut self,
        (now, wall_ms): (Micros, i64),
        (epoch, of): (LeaderEpoch, Subscription),
        acks: &Acknowledgements,
        is_taken: bool,
    ) -> Result<(), BrokenInvariant> {
        let policy = self.policies[of.group as usize];
        let all = || acks.ranges.iter().flat_map(|(offsets, kind)| each(offsets).map(|at| (at, *kind)));
        let is_held = |last: &Delivery, kind| {
            let is_allowed = kind != AcknowledgeType::Renew || policy.is_renew_enabled;
            is_allowed && last.owner == acks.owner && last.is_locked(now)
        };
        if !is_taken {
            let last = |offset| self.deliveries.get(&(epoch, of, offset));
            let holds_all = all().all(|(at, kind)| last(at).is_some_and(|last| is_held(last, kind)));
            let may_be_unlocked = all().any(|(at, _)| self.receipts.may_be_unlocked((epoch, of, at)));
            demand!(
                !holds_all || may_be_unlocked,
                X18,
                "refuses {acks:?} of {of:?}, whose owner has the locks"
            );
            let is_replaced = all().any(|(at, _)| last(at).is_some_and(|last| last.owner != acks.owner));
            self.hit_if(is_replaced, Mark::LostLockRefused);
            return Ok(());
        }
        let is_inherited = |(at, kind)| {
            self.deliveries.get(&(epoch, of, at)).is_some_and(|last| last.is_inherited && is_held(last, kind))
        };
        self.hit_if(all().any(is_inherited), Mark::LockInherited);

        for (offset, kind) in all() {
            if self.deliveries.get(&(epoch, of, offset)).is_some_and(|last| is_held(last, kind)) {
                self.check_not_replaced((epoch, of, offset))?;
            }

            match self.deliveries.get_mut(&(epoch, of, offset)) {
                Some(last) if is_held(last, kind) => match kind {
                    AcknowledgeType::Renew => last.renew(now, acks.remarks.lock),
                    _ => {
                        (last.end, last.has_reason, last.policy) =
                            (Some(kind), acks.remarks.reason.is_some(), policy);
                        let usual =
                            if kind == AcknowledgeType::Postpone { Duration::ZERO } else { last.backoff() };
                        last.wait = (acks.remarks.delay.unwrap_or(usual), wall_ms);
                    }
                },
                last => {
                    let last = last.map(|last| *last);
                    let accepted_by =
                        last.filter(|it| it.end == Some(AcknowledgeType::Accept)).map(|it| it.owner);
                    // Only the earlier leader knew who has settled the record, unless this one has delivered it again and
                    // retention has then deleted it. X17 holds this one to its answer.
                    let has_failed = |it: Delivery| {
                        let may_return = it.count < policy.delivery_count_limit
                            || it.end == Some(AcknowledgeType::Postpone)
                            || it.is_inherited;
                        !it.is_locked(now) && it.is_failure() && may_return
                    };
                    let is_inherited = acks.leased_in.is_some_and(|leased| leased < epoch)
                        && (last.is_none_or(has_failed)
                            || self.receipts.may_be_overruled((epoch, of, offset)));
                    demand!(
                        kind == AcknowledgeType::Accept && (accepted_by == Some(acks.owner) || is_inherited),
                        X18,
                        "takes {kind:?} of offset {offset} of {of:?} from {:?}, after {last:?}",
                        acks.owner
                    );
                    self.hit_if(is_inherited, Mark::AcceptInherited);
                }
            }
        }
        Ok(())
    }

    /// A leader tells a worker that its acknowledgements are done.
    pub(crate) fn answered(&mut self, (epoch, of): (LeaderEpoch, Subscription), acks: &Acknowledgements) {
        let accepts = acks.ranges.iter().filter(|(_, kind)| *kind == AcknowledgeType::Accept);
        for offset in accepts.flat_map(|(offsets, _)| each(offsets)) {
            let lowest = self.accepted.entry((of, offset)).or_insert(epoch);
            *lowest = epoch.min(*lowest);
        }
    }

    /// A leader has seen the session of a worker end.
    pub(crate) fn released(&mut self, epoch: LeaderEpoch, owner: LockOwner, end: SessionEnd) {
        for ((at, of, _), last) in self.deliveries.iter_mut().filter(|(_, it)| it.owner == owner) {
            let local = self.policies[of.group as usize].local;
            let has_stopped =
                end == SessionEnd::Closed || !local.is_ordered && local.limits.max_running.is_none();
            if *at == epoch && has_stopped {
                last.end.get_or_insert(AcknowledgeType::Release);
            }
        }
    }

    /// The command to start the log at `chosen` has deleted these offsets.
    pub(super) fn deleted(&self, chosen: Offset, offsets: &Range<Offset>) -> Result<(), BrokenInvariant> {
        let tally_of = |group| self.tallies.values().next_back()?.get(&group);
        self.retention.as_ref().map_or(Ok(()), |retention| retention.check(chosen, offsets, tally_of))
    }

    /// The dead-letter topic has committed letters.
    pub(crate) fn written(&mut self, Archiving { of, records, .. }: &Archiving) {
        for (offset, cause) in records {
            let is_new = self.letters.insert((*of, *offset, cause.clone()));
            self.hit_if(!is_new, Mark::LetterRepeated);
        }
    }

    /// A replica has applied an entry of `epoch`, and has come to `ledger`.
    pub(super) fn committed(
        &mut self,
        epoch: LeaderEpoch,
        settle: &Settle,
        is_applied: bool,
        ledger: &Ledger,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        let counts = settle.epoch == epoch;
        demand!(is_applied == counts, X20, "says {is_applied} of {settle:?} in an entry of epoch {epoch}");
        self.hit_if(!counts, Mark::SettleOfOtherTerm);
        let mut tallies = self.tallies.values().next_back().cloned().unwrap_or_default();
        for Change { of, transition } in settle.changes.iter().filter(|_| counts) {
            match (transition, tallies.get_mut(&of.group)) {
                (Transition::Begin(start), known) if known.as_ref().is_none_or(|it| it.reset < of.reset) => {
                    tallies.insert(of.group, Tally::new(of.reset, *start));
                }
                (Transition::Records(offsets, outcome), Some(tally)) if tally.reset == of.reset => {
                    // After a purge, the leader reads the keys again.
                    if *outcome == Outcome::Cancelled && self.may_purge(of.group, offsets.start) {
                        self.turns.remove(&(epoch, *of));
                    }
                    for offset in each(offsets) {
                        if let Some(former) = tally.advance(offset, outcome) {
                            self.moved((epoch, *of, offset), former, outcome, records)?;
                        }
                    }
                }
                (Transition::Lock(change) | Transition::TimedLock(change, _), Some(tally))
                    if tally.reset == of.reset =>
                {
                    let deadline = match transition {
                        Transition::TimedLock(_, deadline) => Some(*deadline),
                        _ => None,
                    };
                    let serial = self.lock_serials.entry(*of).or_default();

                    if change.serial > *serial {
                        *serial = change.serial;
                        tally.change_lock(change, deadline);
                        self.turns.entry((epoch, *of)).or_default().locked(change.offsets.start);
                        self.lock_stored((epoch, *of), change, deadline)?;
                    }
                }
                (Transition::Due(number, jobs), Some(tally)) if tally.reset == of.reset => {
                    let serial = self.lock_serials.entry(*of).or_default();
                    if *number > *serial {
                        *serial = *number;
                        self.retries.committed(*of, jobs, tally.make_due(jobs))?;
                        self.hit_if(true, Mark::JobsMadeDue);
                    }
                }
                (Transition::Records(..), _) => self.hit_if(true, Mark::SettleOfOldReset),
                _ => {}
            }
        }
        let found: BTreeMap<_, _> = ledger.groups().map(|(of, it)| (of.group, Tally::of(it))).collect();
        demand!(found == tallies, X20, "has {found:?} after {settle:?}, and not {tallies:?}");
        for (group, tally) in &tallies {
            let policy = self.policies[*group as usize];
            let takes_turns_after = policy.local.takes_turns_after.unwrap_or(UNLIMITED);
            let begun = tally.begun(self.first_limits[*group as usize].min(takes_turns_after));
            let most = u64::from(most_delayed(&policy) + policy.max_record_locks);
            demand!(
                begun <= most || policy.local.is_ordered,
                X27,
                "has {begun} records under way in group {group}, which allows {most}"
            );
            self.check_running(*group, tally.locks.len())?;
        }
        self.tallies.insert(epoch, tallies);
        Ok(())
    }

    /// Checks that a group has nothing left to do in a partition.
    pub(crate) fn check_done(&mut self, of: Subscription, records: &Records) -> Result<(), BrokenInvariant> {
        let policy = self.policies[of.group as usize];
        let tally = self.tallies.keys().next_back().and_then(|epoch| self.tally(*epoch, of));
        let tally = tally.ok_or_else(|| (X19, format!("{of:?} has not begun")))?;
        let keys = Keys { records, policy, tally };
        let is_far = |offset| {
            let original = records.original(offset, policy.isolation == Isolation::ReadCommitted);
            original.and_then(|it| self.scheduled_ms(it.timestamp_ms)) > Some(NEVER_MS)
        };

        let checked = Leftovers::of(&keys).check(&keys, is_far);
        let mark = checked.map_err(|(invariant, seen)| (invariant, format!("{of:?} {seen}")))?;
        self.marks.extend(mark);
        Ok(())
    }

    fn may_purge(&self, group: u64, offset: Offset) -> bool {
        self.to_purge.get(&group).is_some_and(|end| offset < *end)
    }

    /// When a record with this timestamp is due, if the topic delays it.
    fn scheduled_ms(&self, timestamp_ms: i64) -> Option<i64> {
        self.topic_delay.filter(|_| timestamp_ms >= 0).map(|delay| timestamp_ms + delay.as_millis() as i64)
    }

    fn tally(&self, epoch: LeaderEpoch, of: Subscription) -> Option<&Tally> {
        self.tallies.range(..=epoch).next_back()?.1.get(&of.group).filter(|tally| tally.reset == of.reset)
    }

    /// A record has left its former state. There must be a reason.
    fn moved(
        &mut self,
        key @ (_, of, offset): (LeaderEpoch, Subscription, Offset),
        former: RecordState,
        outcome: &Outcome,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        if self.is_overruled(key, outcome) || self.is_interrupted(key, &former, outcome) {
            return Ok(());
        }
        if let (RecordState::Held(cause), Outcome::Deferred(delay)) = (&former, outcome) {
            let is_granted = *delay == Delay { failures: cause.deliveries(), due_ms: 0 };
            demand!(is_granted, X49, "has {outcome:?} for offset {offset} of {of:?}, after {former:?}");
            self.hit_if(true, Mark::HeldJobRetried);
            return self.retries.held_retried(of, offset);
        }
        if let Outcome::Postponed(delay) | Outcome::Deferred(delay) = outcome
            && self.retries.note_postponement(of, offset, *delay)
        {
            return Ok(());
        }

        let earlier = self.ended.get(&(of, offset)).copied();
        if let Outcome::Delayed(Delay { failures: 0, due_ms }) = outcome {
            let wanted = records.original(offset, false).and_then(|it| self.scheduled_ms(it.timestamp_ms));
            let is_right = wanted.is_some_and(|wanted| (wanted..wanted + 100).contains(due_ms));
            demand!(is_right, X26, "delays offset {offset} of {of:?} until {due_ms}, and not {wanted:?}");
            return Ok(());
        }
        let reads_committed = self.policies[of.group as usize].isolation == Isolation::ReadCommitted;
        if matches!(outcome, Outcome::Expired | Outcome::Compacted | Outcome::Cancelled) {
            return self.dropped((of, offset), former, outcome, records);
        }
        demand!(
            !matches!(former, RecordState::Held(_)),
            X49,
            "has {outcome:?} for offset {offset} of {of:?}, after {former:?}"
        );
        if let RecordState::Archiving(cause) = former {
            let is_done = match outcome {
                Outcome::DeadLettered => self.letters.contains(&(of, offset, cause)),
                _ => *outcome == Outcome::Archived && earlier.is_some_and(|it| it.allows(outcome)),
            };
            demand!(is_done, X19, "has {outcome:?} for offset {offset} of {of:?}, which has no letter");
            return Ok(());
        }
        self.assume_peek(key, &former, outcome);

        // A record that has waited for the managers may be archived by a later leader.
        let last = self.deliveries.get(&key).copied().or(earlier);
        // A lock that no worker has used ends without a failure, even at a leader that knows a lower limit.
        if let (RecordState::Available(failures), Outcome::Deferred(delay)) = (&former, outcome)
            && *delay == (Delay { failures: *failures, due_ms: 0 })
            && last.is_some_and(|last| (last.is_inherited || last.is_resumed) && last.end.is_none())
        {
            return Ok(());
        }

        // A leader with old configs may still hold the job, because that can be undone.
        let is_given_up = matches!(outcome, Outcome::Archiving(_) | Outcome::Archived);
        demand!(
            !is_given_up
                || !last.is_some_and(|it| it.is_failure() && it.policy.delivery_count_limit == UNLIMITED),
            X53,
            "has {outcome:?} for offset {offset} of {of:?}, after {last:?}"
        );

        let is_ended = last.is_some_and(|last| last.allows(outcome));
        self.ended.extend(last.map(|last| ((of, offset), last)));
        let is_gone = records.is_gone(offset, reads_committed);
        demand!(
            is_ended || is_gone && *outcome == Outcome::Settled,
            if last.is_some_and(|it| it.is_inherited && it.has_own_deadline) { X51 } else { X19 },
            "has {outcome:?} for offset {offset} of {of:?}, whose last delivery is {last:?}"
        );
        let was_job = records.original(offset, true).is_some();
        demand!(
            is_ended || !was_job,
            X34,
            "passes over the job at offset {offset} of {of:?} without a report"
        );

        let holds = |policy: SharePolicy| policy.local.holds_failed && policy.local.is_ordered;
        let has_key = !is_gone && records.original(offset, false).is_some_and(|it| it.key.is_some());
        let is_right = match outcome {
            Outcome::Held(_) => holds(self.policies[of.group as usize]),
            Outcome::Archiving(_) | Outcome::Archived => {
                !(has_key && last.is_some_and(|it| holds(it.policy)))
            }
            _ => true,
        };
        demand!(is_right, X49, "has {outcome:?} for offset {offset} of {of:?}, after {last:?}");

        let has_reason = self.deliveries.get(&key).is_some_and(|it| it.has_reason);
        let lacks_reason = has_reason
            && matches!(outcome, Outcome::Archiving(cause) | Outcome::Held(cause) if cause.reason().is_none());
        demand!(
            !lacks_reason,
            X19,
            "has {outcome:?} for offset {offset} of {of:?}, without the reason of {last:?}"
        );
        demand!(
            last.is_none_or(|last| last.waits(outcome)),
            X26,
            "has {outcome:?} for offset {offset} of {of:?}, after {last:?}"
        );
        self.hit_if(is_ended && is_gone, Mark::LockedRecordDeleted);
        self.hit_if(
            matches!(outcome, Outcome::Archiving(cause) if cause.is_exhausted()),
            Mark::DeliveriesExhausted,
        );
        self.hit_if(
            matches!((former, outcome), (RecordState::Delayed(_), Outcome::Postponed(_))),
            Mark::JobPostponedAgain,
        );
        self.hit_if(matches!(outcome, Outcome::Deferred(_)), Mark::JobDeferred);
        Ok(())
    }

    /// Retention, compaction or an operator has ended a record.
    fn dropped(
        &mut self,
        (of, offset): (Subscription, Offset),
        former: RecordState,
        outcome: &Outcome,
        records: &Records,
    ) -> Result<(), BrokenInvariant> {
        let reads_committed = self.policies[of.group as usize].isolation == Isolation::ReadCommitted;
        let is_chosen = self.to_cancel.contains(&(of.group, offset));
        let was_held = matches!(former, RecordState::Held(_));

        let is_right = match outcome {
            Outcome::Expired => offset < records.offsets().start,
            Outcome::Compacted => records.is_gone(offset, reads_committed),
            _ => is_chosen || !was_held && self.may_purge(of.group, offset),
        };
        demand!(
            is_right && !matches!(former, RecordState::Archiving(_)),
            if was_held { X49 } else { X34 },
            "has {outcome:?} for offset {offset} of {of:?}, after {former:?}"
        );

        let mark = match (outcome, former) {
            (Outcome::Expired, RecordState::Delayed(_)) => Mark::DelayedRecordDeleted,
            (Outcome::Expired, _) => Mark::WaitingJobDeleted,
            (Outcome::Compacted, _) => Mark::JobCompacted,
            _ if was_held => Mark::HeldJobDiscarded,
            _ if is_chosen => Mark::JobCancelled,
            _ => Mark::JobPurged,
        };
        self.hit_if(true, mark);
        Ok(())
    }

    fn hit_if(&mut self, is_hit: bool, mark: Mark) {
        if is_hit && !self.marks.contains(&mark) {
            self.marks.push(mark);
        }
    }
}
