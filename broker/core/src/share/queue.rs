//! The records of one share group on the leader: which are available, and who has locked the others.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use manager_metadata::groups::GroupConfigs;
use raft_core::{LogIndex, Time};
use rangemap::{RangeMap, RangeSet};
use serde::{Deserialize, Serialize};

use super::ledger::{GroupLedger, RecordState, count, overlap};
use super::offer::Offer;
use super::settle::{Cause, Outcome};
use crate::record::{Isolation, Offset};
use crate::service::PartitionView;
use crate::service::share::{
    AcknowledgeType, Acknowledgements, AcquireLimit, Acquired, AcquiredRecords, LockOwner, ShareError,
};

/// While this many ranges of records wait for the dead-letter topic or the managers, the group acquires nothing. With the limit of
/// locks, that bounds the replicated state.
pub const ARCHIVING_RANGES_MAX: usize = 4_096;
/// For how many of the last ranges of settled records the leader remembers who has accepted them, and may repeat that.
const REMEMBERED_RANGES_MAX: usize = 4_096;
/// The end of all offsets.
const END: Offset = Offset::new(i64::MAX);

/// The configs of a group that a leader needs. Brokers exchange the postcard encoding, so never reorder the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharePolicy {
    /// `share.record.lock.duration.ms`
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`
    pub delivery_count_limit: u16,
    /// `share.partition.max.record.locks`
    pub max_record_locks: u32,
    /// `share.renew.acknowledge.enable`
    pub is_renew_enabled: bool,
    /// `share.isolation.level`
    pub isolation: Isolation,
    /// Whether it has `errors.deadletterqueue.topic.name`.
    pub has_dead_letters: bool,
    /// The version of the metadata that it is from.
    pub as_of: LogIndex,
}

impl SharePolicy {
    /// What becomes of a record that was rejected or seemed to have run out of deliveries, if this policy is current.
    pub(super) fn verdict(&self, cause: Cause) -> Outcome {
        match cause {
            Cause::Exhausted(count) if count < self.delivery_count_limit => Outcome::Failed(count),
            _ if self.has_dead_letters => Outcome::Archiving(cause),
            _ => Outcome::Archived,
        }
    }
}

impl From<&GroupConfigs> for SharePolicy {
    fn from(configs: &GroupConfigs) -> Self {
        Self {
            lock_duration: configs.lock_duration,
            delivery_count_limit: configs.delivery_count_limit,
            max_record_locks: configs.max_record_locks,
            is_renew_enabled: configs.is_renew_enabled,
            isolation: Isolation::from_wire(configs.reads_committed.into()),
            has_dead_letters: configs.dead_letter_topic.is_some(),
            as_of: LogIndex::ZERO,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Lock {
    owner: LockOwner,
    deadline: Time,
    delivery_count: u16,
}

/// An offset is in at most one of `available`, `locks`, `settling`, `exhausted` and `archiving`. If it is in none, it is settled.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) policy: SharePolicy,
    /// With the number of failed deliveries. It includes all future records.
    available: RangeMap<Offset, u16>,
    locks: RangeMap<Offset, Lock>,
    /// Their locks have ended, and the outcome is not committed yet.
    settling: RangeSet<Offset>,
    /// They have failed this often, which is the limit unless the managers know a higher one.
    exhausted: RangeMap<Offset, u16>,
    archiving: RangeMap<Offset, Cause>,
    /// From here on, the isolation level may decide what is delivered.
    pub(super) disputed_from: Offset,
    /// Who has accepted the newest records that this leader has settled. `None` if they are archived.
    remembered: RangeMap<Offset, Option<LockOwner>>,
    /// The ranges of `remembered` as they were added, oldest first.
    remembered_order: VecDeque<Range<Offset>>,
    /// Whether `remembered` has grown since the last [`rest`](Self::rest).
    has_remembered: bool,
    /// The number of offsets in `locks` and `settling`.
    held: u64,
    /// No lock ends earlier.
    pub(super) next_deadline: Option<Time>,
    /// The outcomes to replicate, in their order. [`Outcome::Archiving`] is only a proposal: see [`SharePolicy::verdict`].
    pub(super) outcomes: Vec<(Range<Offset>, Outcome)>,
}

impl Queue {
    pub(super) fn load(ledger: &GroupLedger, policy: SharePolicy) -> Self {
        let mut queue = Self {
            policy,
            available: [(ledger.start()..END, 0)].into_iter().filter(|(all, _)| !all.is_empty()).collect(),
            locks: RangeMap::new(),
            settling: RangeSet::new(),
            exhausted: RangeMap::new(),
            archiving: RangeMap::new(),
            disputed_from: END,
            remembered: RangeMap::new(),
            remembered_order: VecDeque::new(),
            has_remembered: false,
            held: 0,
            next_deadline: None,
            outcomes: Vec::new(),
        };
        for (offsets, state) in ledger.states() {
            queue.available.remove(offsets.clone());
            match state {
                RecordState::Available(failures) => queue.failed(offsets.clone(), *failures),
                RecordState::Archiving(cause) => queue.archiving.insert(offsets.clone(), *cause),
                RecordState::Settled => {}
            }
        }
        queue
    }

    /// How many more records can be locked.
    pub(super) fn room(&self) -> u64 {
        let is_blocked = self.archiving.len() + self.exhausted.len() >= ARCHIVING_RANGES_MAX;
        if is_blocked { 0 } else { u64::from(self.policy.max_record_locks).saturating_sub(self.held) }
    }

    /// Whether it may have locks, or has records for the dead-letter topic.
    pub(super) fn is_busy(&self) -> bool {
        self.next_deadline.is_some() || !self.archiving.is_empty()
    }

    /// Forgets who has accepted which records, unless one was settled since the last call.
    pub(super) fn rest(&mut self) {
        if !std::mem::take(&mut self.has_remembered) {
            (self.remembered, self.remembered_order) = Default::default();
        }
    }

    pub(super) fn first_available(&self) -> Offset {
        self.available.first_range_value().map_or(END, |(first, _)| first.start)
    }

    /// The offset at which deliveries end. In doubt, that is where the isolation levels begin to differ.
    pub(super) fn end(&self, view: &PartitionView, is_in_doubt: bool) -> Offset {
        if is_in_doubt && self.policy.isolation == Isolation::ReadUncommitted {
            view.last_stable.min(self.disputed_from)
        } else {
            view.end(self.policy.isolation)
        }
    }

    /// Takes a policy, unless it has a newer one.
    pub(super) fn configure(&mut self, policy: SharePolicy) {
        if policy.as_of >= self.policy.as_of {
            self.policy = policy;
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
            self.held += count(&offsets);
            self.unlock(offsets, Outcome::Archiving(Cause::Exhausted(failures)));
        }
    }

    pub(super) fn locked(&self) -> u64 {
        self.locks.iter().map(|(offsets, _)| count(offsets)).sum()
    }

    /// Settles the available offsets before `end`, which have no records.
    pub(super) fn skip_to(&mut self, end: Offset) {
        while let Some((first, _)) = self.available.first_range_value().filter(|(first, _)| first.start < end)
        {
            let skipped = first.start..first.end.min(end);
            self.available.remove(skipped.clone());
            self.outcomes.push((skipped, Outcome::Settled));
        }
    }

    /// Locks the first available records. Taking no others first is what bounds the ranges between the unsettled ones.
    pub(super) fn acquire(
        &mut self,
        now: Time,
        owner: LockOwner,
        offer: &Offer,
        limit: AcquireLimit,
    ) -> Acquired {
        let (mut acquired, mut taken) = (Acquired::default(), 0);
        if self.first_available() < offer.offsets.start {
            return acquired;
        }
        let deadline = now.after(self.policy.lock_duration);
        for (_, runs) in &offer.batches {
            let most = match limit.is_strict || taken >= limit.records {
                true => limit.records,
                false => u64::MAX,
            };
            for run in runs {
                self.skip_to(run.start);
                while let Some((first, &failures)) = self.available.first_range_value()
                    && first.start < run.end
                {
                    // If it crashes its consumer again, no other record is archived with it.
                    let is_last = failures >= self.policy.delivery_count_limit.saturating_sub(1).max(2);
                    let room = self.room().min(most.saturating_sub(taken));
                    if room == 0 || is_last && (taken > 0 || !limit.is_first) {
                        return acquired;
                    }
                    let room = if is_last { 1 } else { u32::try_from(room).unwrap_or(u32::MAX) };
                    let offsets = first.start..first.end.min(run.end).min(first.start.plus(room));
                    let delivery_count = failures.saturating_add(1);
                    taken += count(&offsets);
                    self.held += count(&offsets);
                    self.available.remove(offsets.clone());
                    self.lock(offsets.clone(), Lock { owner, deadline, delivery_count });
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
        self.skip_to(offer.offsets.end);
        acquired
    }

    /// `is_inherited` says that the records were acquired from an earlier leader, who may have committed their acceptance.
    pub(super) fn acknowledge(
        &mut self,
        now: Time,
        Acknowledgements { owner, ranges, .. }: &Acknowledgements,
        is_inherited: bool,
    ) -> Result<(), ShareError> {
        let mut ended = Vec::new();
        for (offsets, kind) in ranges {
            if *kind == AcknowledgeType::Renew && !self.policy.is_renew_enabled {
                return Err(ShareError::RenewDisabled);
            }
            let may_repeat = |unlocked: Range<Offset>| {
                let is_repeated = unlocked.is_empty()
                    || *kind == AcknowledgeType::Accept
                        && (self.has_accepted(*owner, &unlocked)
                            || is_inherited && self.is_settled(&unlocked));
                if is_repeated { Ok(()) } else { Err(ShareError::LockLost(unlocked.start)) }
            };
            let mut next = offsets.start;
            for (locked, lock) in self.locks.overlapping(offsets) {
                let locked = overlap(locked, offsets);
                may_repeat(next..locked.start)?;
                if lock.owner != *owner || lock.deadline <= now {
                    return Err(ShareError::LockLost(locked.start));
                }
                next = locked.end;
                ended.push((locked, *lock, *kind));
            }
            may_repeat(next..offsets.end)?;
        }
        for (offsets, lock, kind) in ended {
            match kind {
                AcknowledgeType::Gap => self.unlock(offsets, Outcome::Settled),
                AcknowledgeType::Accept => {
                    self.remember(offsets.clone(), Some(*owner));
                    self.unlock(offsets, Outcome::Settled);
                }
                AcknowledgeType::Release => self.unlock(offsets, self.failure(lock)),
                AcknowledgeType::Return => self.unlock(offsets, Outcome::Failed(lock.delivery_count - 1)),
                AcknowledgeType::Reject => {
                    self.unlock(offsets, Outcome::Archiving(Cause::Rejected(lock.delivery_count)))
                }
                AcknowledgeType::Renew => {
                    self.lock(offsets, Lock { deadline: now.after(self.policy.lock_duration), ..lock });
                }
            }
        }
        Ok(())
    }

    /// Releases the locks that have expired.
    pub(super) fn tick(&mut self, now: Time) {
        if self.next_deadline.is_some_and(|deadline| deadline <= now) {
            self.release_if(|lock| lock.deadline <= now);
            self.next_deadline = self.locks.iter().map(|(_, lock)| lock.deadline).min();
        }
    }

    pub(super) fn release(&mut self, owner: LockOwner) {
        self.release_if(|lock| lock.owner == owner);
    }

    /// The first records that wait for the dead-letter topic.
    pub(super) fn archiving(&self) -> impl Iterator<Item = (&Range<Offset>, &Cause)> {
        self.archiving.iter()
    }

    /// Settles those of the records that wait for the dead-letter topic.
    pub(super) fn finish_archiving(&mut self, offsets: &Range<Offset>, outcome: Outcome) {
        let waiting: Vec<_> =
            self.archiving.overlapping(offsets).map(|(it, _)| overlap(it, offsets)).collect();
        for offsets in waiting {
            self.archiving.remove(offsets.clone());
            self.remember(offsets.clone(), None);
            self.outcomes.push((offsets, outcome));
        }
    }

    /// Takes note that one of its outcomes is committed.
    pub(super) fn committed(&mut self, offsets: Range<Offset>, outcome: Outcome) {
        if self.settling.contains(&offsets.start) {
            self.held -= count(&offsets);
            self.settling.remove(offsets.clone());
        }
        match outcome {
            Outcome::Failed(failures) => self.failed(offsets, failures),
            Outcome::Archiving(cause) => self.archiving.insert(offsets, cause),
            Outcome::Archived => self.remember(offsets, None),
            Outcome::Settled | Outcome::DeadLettered => {}
        }
    }

    fn failed(&mut self, offsets: Range<Offset>, failures: u16) {
        match failures >= self.policy.delivery_count_limit {
            true => self.exhausted.insert(offsets, failures),
            false => self.available.insert(offsets, failures),
        }
    }

    fn lock(&mut self, offsets: Range<Offset>, lock: Lock) {
        self.next_deadline = Some(self.next_deadline.map_or(lock.deadline, |next| next.min(lock.deadline)));
        self.locks.insert(offsets, lock);
    }

    fn unlock(&mut self, offsets: Range<Offset>, outcome: Outcome) {
        self.locks.remove(offsets.clone());
        self.settling.insert(offsets.clone());
        self.outcomes.push((offsets, outcome));
    }

    fn release_if(&mut self, is_over: impl Fn(&Lock) -> bool) {
        let over = self.locks.iter().filter(|(_, lock)| is_over(lock));
        for (offsets, lock) in over.map(|(offsets, lock)| (offsets.clone(), *lock)).collect::<Vec<_>>() {
            self.unlock(offsets, self.failure(lock));
        }
    }

    fn failure(&self, Lock { delivery_count, .. }: Lock) -> Outcome {
        match delivery_count >= self.policy.delivery_count_limit {
            true => Outcome::Archiving(Cause::Exhausted(delivery_count)),
            false => Outcome::Failed(delivery_count),
        }
    }

    fn remember(&mut self, offsets: Range<Offset>, accepted_by: Option<LockOwner>) {
        if self.remembered_order.len() >= REMEMBERED_RANGES_MAX
            && let Some(oldest) = self.remembered_order.pop_front()
        {
            self.remembered.remove(oldest);
        }
        self.has_remembered = true;
        self.remembered_order.push_back(offsets.clone());
        self.remembered.insert(offsets, accepted_by);
    }

    fn has_accepted(&self, owner: LockOwner, offsets: &Range<Offset>) -> bool {
        let found = self.remembered.get_key_value(&offsets.start);
        found.is_some_and(|(accepted, by)| *by == Some(owner) && offsets.end <= accepted.end)
    }

    /// Whether unlocked records are settled, and as far as it remembers not by this leader.
    fn is_settled(&self, offsets: &Range<Offset>) -> bool {
        !(self.available.overlaps(offsets)
            || self.settling.overlaps(offsets)
            || self.exhausted.overlaps(offsets)
            || self.archiving.overlaps(offsets)
            || self.remembered.overlaps(offsets))
    }
}
