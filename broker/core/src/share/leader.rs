//! The share groups of a partition while this replica leads one epoch. It does no I/O.
//!
//! The host creates it once the replica has applied an entry of its own term. It replicates one [`Settle`] at a time, and repeats
//! that until it is applied or the leadership ends. Changes are numbered in their order, and an answer waits until
//! [`ShareLeader::committed`] has reached its number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use raft_core::Time;

use super::ledger::{GroupLedger, Ledger, count};
use super::letter::Archiving;
use super::offer::Offer;
use super::queue::{Queue, SharePolicy};
use super::settle::{Change, Outcome, Settle, Subscription, Transition};
use crate::record::{LeaderEpoch, Offset};
use crate::service::PartitionView;
use crate::service::share::{Acknowledgements, AcquireLimit, Acquired, LockOwner, ShareError};

/// The most changes in one entry, which then has less than a megabyte.
const CHANGES_MAX: usize = 16_384;

/// The soft state of all share groups of a partition.
#[derive(Debug)]
pub struct ShareLeader {
    epoch: LeaderEpoch,
    groups: BTreeMap<u64, Group>,
    /// The groups that may have locks, or records for the dead-letter topic. The others cost no time.
    busy: BTreeSet<u64>,
    /// The changes that are not committed, oldest first.
    changes: VecDeque<Change>,
    committed: u64,
}

#[derive(Debug)]
struct Group {
    reset: u64,
    /// The number of the change with which it began. Nothing is acquired before that is committed.
    begun: u64,
    queue: Queue,
}

impl ShareLeader {
    /// Takes over from the previous leader. `ledger` has everything that earlier leaders have committed.
    pub fn load(epoch: LeaderEpoch, ledger: &Ledger, policy_of: impl Fn(u64) -> SharePolicy) -> Self {
        let load = |(of, ledger): (Subscription, _)| {
            (of.group, Group { reset: of.reset, begun: 0, queue: Queue::load(ledger, policy_of(of.group)) })
        };
        let groups: BTreeMap<_, _> = ledger.groups().map(load).collect();
        let busy =
            groups.iter().filter(|(_, group)| group.queue.is_busy()).map(|(number, _)| *number).collect();
        Self { epoch, groups, busy, changes: VecDeque::new(), committed: 0 }
    }

    /// The number of the change with which a group has begun this reset or a later one. `None` if it has to [begin](Self::begin).
    pub fn begun(&self, of: Subscription) -> Option<u64> {
        self.groups.get(&of.group).filter(|group| group.reset >= of.reset).map(|group| group.begun)
    }

    /// Lets a group start at an offset, unless it [has begun](Self::begun). Its earlier locks end. Returns the number to wait for.
    pub fn begin(&mut self, of: Subscription, start: Offset, policy: SharePolicy) -> u64 {
        self.begun(of).unwrap_or_else(|| {
            self.changes.push_back(Change { of, transition: Transition::Begin(start) });
            let (begun, queue) = (self.issued(), Queue::load(&GroupLedger::new(of.reset, start), policy));
            self.groups.insert(of.group, Group { reset: of.reset, begun, queue });
            begun
        })
    }

    /// Drops the state of a group, if it is at this reset.
    pub fn forget(&mut self, of: Subscription) {
        if self.groups.get(&of.group).is_some_and(|group| group.reset == of.reset) {
            self.groups.remove(&of.group);
            self.busy.remove(&of.group);
            self.changes.push_back(Change { of, transition: Transition::Forget });
        }
    }

    /// Gives a group its current configs.
    pub fn configure(&mut self, group: u64, policy: SharePolicy) {
        self.change(group, |queue| queue.policy = policy);
    }

    /// The offsets among which a group's next records are, and how many it may lock. `None` if it can acquire nothing now.
    pub fn wanted(&self, group: u64, view: &PartitionView) -> Option<(Range<Offset>, u64)> {
        let queue = &self.groups.get(&group).filter(|group| group.begun <= self.committed)?.queue;
        let offsets = queue.first_available().max(view.log_start)..view.end(queue.policy.isolation);
        (!offsets.is_empty() && queue.room() > 0).then(|| (offsets, queue.room()))
    }

    /// Frees the memory of the groups that have settled no record since the last call.
    pub fn rest(&mut self) {
        self.groups.values_mut().for_each(|group| group.queue.rest());
    }

    /// Settles the available offsets before the start of the log.
    pub fn start_at(&mut self, group: u64, log_start: Offset) {
        self.change(group, |queue| queue.skip_to(log_start));
    }

    /// Locks records of an offer, which was read as [`wanted`](Self::wanted) said. The result has no batches. It is empty if
    /// others were faster.
    pub fn acquire(
        &mut self,
        now: Time,
        group: u64,
        owner: LockOwner,
        offer: &Offer,
        limit: AcquireLimit,
    ) -> Acquired {
        if self.groups.get(&group).is_none_or(|group| group.begun > self.committed) {
            return Acquired::default();
        }
        self.change(group, |queue| queue.acquire(now, owner, offer, limit)).unwrap_or_default()
    }

    /// Ends or renews locks. Returns the number to wait for.
    ///
    /// # Errors
    /// [`ShareError::LockLost`], [`ShareError::RenewDisabled`]. Nothing has changed then.
    pub fn acknowledge(
        &mut self,
        now: Time,
        of: Subscription,
        acks: &Acknowledgements,
    ) -> Result<u64, ShareError> {
        let lost =
            || ShareError::LockLost(acks.ranges.first().map_or(Offset::ZERO, |(first, _)| first.start));
        self.begun(of).ok_or_else(lost)?;
        let is_inherited = acks.leased_in.is_some_and(|epoch| epoch < self.epoch);
        self.change(of.group, |queue| queue.acknowledge(now, acks, is_inherited)).ok_or_else(lost)??;
        Ok(self.issued())
    }

    /// Releases all locks of an owner.
    pub fn release(&mut self, owner: LockOwner) {
        self.change_all(|queue| queue.release(owner));
    }

    /// Releases the locks that have expired.
    pub fn tick(&mut self, now: Time) {
        self.change_all(|queue| queue.tick(now));
    }

    /// When to call [`tick`](Self::tick).
    pub fn next_deadline(&self) -> Option<Time> {
        self.busy().filter_map(|(_, group)| group.queue.next_deadline).min()
    }

    /// How many records the members of a group have locked.
    pub fn locked(&self, group: u64) -> u64 {
        self.groups.get(&group).map_or(0, |group| group.queue.locked())
    }

    /// For each group that has any, up to `most` records that wait for its dead-letter topic.
    pub fn archiving(&self, most: usize) -> Vec<Archiving> {
        let of_group = |(number, group): (&u64, &Group)| {
            let records = group.queue.archiving().flat_map(|(offsets, cause)| {
                (0..count(offsets).min(most as u64) as u32).map(|nth| (offsets.start.plus(nth), *cause))
            });
            let records: Vec<_> = records.take(most).collect();
            (!records.is_empty())
                .then_some(Archiving { of: Subscription { group: *number, reset: group.reset }, records })
        };
        self.busy().filter_map(of_group).collect()
    }

    /// Settles records that were [archiving](Self::archiving): their letters are committed, or the group wants none any more.
    pub fn archived(&mut self, done: &Archiving, has_letters: bool) {
        let outcome = if has_letters { Outcome::DeadLettered } else { Outcome::Archived };
        if self.groups.get(&done.of.group).is_some_and(|group| group.reset == done.of.reset) {
            self.change(done.of.group, |queue| {
                done.records.iter().for_each(|(at, _)| queue.finish_archiving(&(*at..at.plus(1)), outcome));
            });
        }
    }

    /// Whether there is something to replicate.
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The command with the oldest changes that are not committed.
    pub fn next_settle(&self) -> Option<Settle> {
        let changes: Vec<_> = self.changes.iter().take(CHANGES_MAX).cloned().collect();
        (!changes.is_empty()).then_some(Settle { epoch: self.epoch, changes })
    }

    /// Takes note that the command from [`next_settle`](Self::next_settle) is applied in this epoch.
    pub fn settled(&mut self, settle: &Settle) {
        for Change { of, transition } in self.changes.drain(..settle.changes.len()) {
            self.committed += 1;
            // A change before its beginning is one of an earlier reset.
            let group = self.groups.get_mut(&of.group).filter(|group| group.begun < self.committed);
            if let (Some(group), Transition::Records(offsets, outcome)) = (group, transition) {
                group.queue.committed(offsets, outcome);
                self.busy.extend(group.queue.is_busy().then_some(of.group));
            }
        }
    }

    /// How many changes are committed.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    fn issued(&self) -> u64 {
        self.committed + self.changes.len() as u64
    }

    fn change<T>(&mut self, number: u64, change: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        let group = self.groups.get_mut(&number)?;
        let result = change(&mut group.queue);
        self.changes.extend(group.take_changes(number));
        self.busy.extend(group.queue.is_busy().then_some(number));
        Some(result)
    }

    fn change_all(&mut self, change: impl Fn(&mut Queue)) {
        self.busy.retain(|number| {
            let Some(group) = self.groups.get_mut(number) else { return false };
            change(&mut group.queue);
            self.changes.extend(group.take_changes(*number));
            group.queue.is_busy()
        });
    }

    fn busy(&self) -> impl Iterator<Item = (&u64, &Group)> {
        self.busy.iter().filter_map(|number| self.groups.get_key_value(number))
    }
}

impl Group {
    fn take_changes(&mut self, number: u64) -> impl Iterator<Item = Change> {
        let of = Subscription { group: number, reset: self.reset };
        let outcomes = self.queue.outcomes.drain(..);
        outcomes
            .map(move |(offsets, outcome)| Change { of, transition: Transition::Records(offsets, outcome) })
    }
}
