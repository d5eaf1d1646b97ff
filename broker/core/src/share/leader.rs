//! The share groups of a partition while this replica leads one epoch. It does no I/O.
//!
//! The host creates it once the replica has applied an entry of its own term. It replicates one [`Settle`] at a time, and repeats
//! that until it is applied or the leadership ends. Changes are numbered in their order, and an answer waits until
//! [`ShareLeader::committed`] has reached its number. Beside that, the host makes one [`ConfigCheck`] with the
//! managers at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeBounds};

use raft_core::Time;

use super::host::DelayMemory;
use super::ledger::{GroupLedger, Ledger, count};
use super::letter::Archiving;
use super::moment::Moment;
use super::offer::{Expiry, Offer};
use super::pause::{Necessity, Pauses, Readiness};
use super::policy::SharePolicy;
use super::queue::Queue;
use super::scan::Purpose;
use super::settle::{Change, Outcome, Settle, Subscription, Transition};
use crate::record::{LeaderEpoch, Offset};
use crate::service::PartitionView;
use crate::service::share::{
    Acknowledgements, AcquireLimit, Acquired, AcquiredRecords, JobChange, LockOwner, Purge, SessionEnd,
    ShareError, Unchanged,
};

/// The most changes in one entry, which then has less than a megabyte beside the reasons of rejections.
const CHANGES_MAX: usize = 16_384;

/// The soft state of all share groups of a partition.
#[derive(Debug)]
pub struct ShareLeader {
    epoch: LeaderEpoch,
    groups: BTreeMap<u64, Group>,
    /// The groups that may have locks, delayed records, or records for the dead-letter topic. The others cost no time.
    busy: BTreeSet<u64>,
    /// The changes that are not committed, oldest first.
    changes: VecDeque<Change>,
    committed: u64,
    /// The positions of the changes that wait for the managers, among all of this epoch. Later changes wait behind them.
    undecided: VecDeque<u64>,
    /// The groups of the next config check.
    to_check: BTreeSet<u64>,
    /// How many config checks have begun.
    config_checks: u64,
    /// Whether the last config check got no answer.
    is_unconfirmed: bool,
    /// How many locks of each group have expired since the host has last asked.
    expired_locks: BTreeMap<u64, u64>,
    /// How many transfers of the leadership are under way. No record is acquired meanwhile.
    handovers: usize,
    /// Nor is a record acquired while a planned handover waits for running jobs.
    pauses: Pauses,
}

/// Asks the managers for the current configs of groups. One config check covers all decisions that were due when it
/// began.
#[derive(Debug)]
pub struct ConfigCheck {
    /// Counts from 1.
    pub number: u64,
    /// The numbers of the groups.
    pub groups: Vec<u64>,
    issued: u64,
}

#[derive(Debug)]
struct Group {
    reset: u64,
    /// The number of the change with which it began. Nothing is acquired before that is committed.
    begun: u64,
    /// See [`ShareLeader::retire`].
    is_retired: bool,
    queue: Queue,
}

impl ShareLeader {
    /// Takes over from the previous leader. `ledger` has everything that earlier leaders have committed.
    pub fn load(
        epoch: LeaderEpoch,
        ledger: &Ledger,
        now: Moment,
        policy_of: impl Fn(u64) -> SharePolicy,
    ) -> Self {
        let load = |(of, ledger): (Subscription, _)| {
            let queue = Queue::load(ledger, policy_of(of.group), now);
            (of.group, Group { reset: of.reset, begun: 0, is_retired: false, queue })
        };
        let groups: BTreeMap<_, _> = ledger.groups().map(load).collect();

        let busy = groups.iter().filter(|(_, group)| group.queue.is_busy());
        let to_check = groups.iter().filter(|(_, group)| group.queue.has_exhausted());

        Self {
            epoch,
            busy: busy.map(|(id, _)| *id).collect(),
            to_check: to_check.map(|(id, _)| *id).collect(),
            groups,
            changes: VecDeque::new(),
            committed: 0,
            undecided: VecDeque::new(),
            config_checks: 0,
            is_unconfirmed: false,
            expired_locks: BTreeMap::new(),
            handovers: 0,
            pauses: Pauses::default(),
        }
    }

    /// The number of the change with which a group has begun this reset or a later one. `None` if it has to [begin](Self::begin).
    pub fn begun(&self, of: Subscription) -> Option<u64> {
        self.groups.get(&of.group).filter(|group| group.reset >= of.reset).map(|group| group.begun)
    }

    /// Lets a group start at an offset, unless it [has begun](Self::begun). Its earlier locks end. Returns the number to wait for.
    pub fn begin(&mut self, of: Subscription, start: Offset, policy: SharePolicy) -> u64 {
        self.begun(of).unwrap_or_else(|| {
            self.changes.push_back(Change { of, transition: Transition::Begin(start) });
            let begun = self.issued();
            let mut queue = Queue::load(&GroupLedger::new(of.reset, start), policy, Moment::ZERO);
            let earlier = self.groups.remove(&of.group);
            queue.pace = earlier.as_ref().map(|earlier| earlier.queue.pace).unwrap_or_default();
            if let Some(earlier) = earlier {
                queue.inherit_reservations(earlier.queue);
            }

            self.busy.extend(queue.is_busy().then_some(of.group));
            self.groups.insert(of.group, Group { reset: of.reset, begun, is_retired: false, queue });
            begun
        })
    }

    /// Refuses further acknowledgements if a group is at one of these resets, which the metadata no longer has.
    /// Returns false while that state has dead letters to write, which [`begin`](Self::begin) and
    /// [`forget`](Self::forget) would drop.
    pub fn retire(&mut self, number: u64, resets: impl RangeBounds<u64>) -> bool {
        let Some(group) = self.groups.get_mut(&number).filter(|group| resets.contains(&group.reset)) else {
            return true;
        };
        group.is_retired = true;

        let needs_letter = |Change { of, transition }: &Change| {
            of.group == number && matches!(transition, Transition::Records(_, Outcome::Archiving(_)))
        };
        group.queue.archiving().next().is_none() && !self.changes.iter().any(needs_letter)
    }

    /// Drops the state of a group, if it is at this reset.
    pub fn forget(&mut self, of: Subscription) {
        if self.groups.get(&of.group).is_some_and(|group| group.reset == of.reset) {
            self.groups.remove(&of.group);
            self.busy.remove(&of.group);
            self.changes.push_back(Change { of, transition: Transition::Forget });
        }
    }

    /// Gives a group the configs that this broker knows, unless it has newer ones.
    pub fn configure(&mut self, group: u64, policy: SharePolicy) {
        self.change(group, |queue| queue.configure(policy));
    }

    /// The configs by which a group works.
    pub fn policy(&self, group: u64) -> Option<SharePolicy> {
        self.groups.get(&group).map(|group| group.queue.policy)
    }

    /// Has the configs of a group confirmed. Returns the number of the config check that does so.
    pub fn request_config_check(&mut self, group: u64) -> u64 {
        self.to_check.insert(group);
        self.config_checks + 1
    }

    /// Whether [`next_config_check`](Self::next_config_check) has one.
    pub fn needs_config_check(&self) -> bool {
        !self.to_check.is_empty()
    }

    /// Begins a config check. Report its end to [`end_config_check`](Self::end_config_check), after a bounded time.
    pub fn next_config_check(&mut self) -> Option<ConfigCheck> {
        self.needs_config_check().then(|| {
            self.config_checks += 1;
            let groups = std::mem::take(&mut self.to_check).into_iter().collect();
            ConfigCheck { number: self.config_checks, groups, issued: self.issued() }
        })
    }

    /// Takes the configs that were current at some moment after the config check began, and decides by them.
    /// Without an answer, the leader is unconfirmed: it commits outcomes that are not final, and asks again.
    pub fn end_config_check(&mut self, check: ConfigCheck, policies: Option<Vec<(u64, SharePolicy)>>) {
        self.is_unconfirmed = policies.is_none();
        let Some(policies) = policies else {
            self.to_check.extend(check.groups);
            return self.decide(self.issued());
        };
        for (group, policy) in policies {
            self.change(group, |queue| queue.configure(SharePolicy { local: queue.policy.local, ..policy }));
        }
        self.decide(check.issued);
        // Their outcomes wait for the next config check, because some may have failed after this one began.
        for group in check.groups {
            self.change(group, Queue::reconsider);
        }
    }

    /// Whether the last config check got no answer.
    pub fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }

    /// While the leader is unconfirmed, a group acquires no record from this aborted one on.
    pub fn dispute(&mut self, group: u64, aborted: Offset) {
        self.change(group, |queue| queue.disputed_from = aborted);
        self.request_config_check(group);
    }

    /// The offsets among which a group's next records are, and how many it may lock. `None` if it can acquire nothing now.
    pub fn wanted(&self, group: u64, view: &PartitionView) -> Option<(Range<Offset>, u64)> {
        self.readable(group, view).filter(|_| self.delivers(group))
    }

    /// Whether the group has begun, and neither its policy nor a handover stops its deliveries.
    fn delivers(&self, group: u64) -> bool {
        !self.is_handing_over() && self.begun_queue(group).is_some_and(Queue::delivers)
    }

    /// The soft state of a group whose beginning is committed.
    pub(super) fn begun_queue(&self, group: u64) -> Option<&Queue> {
        self.groups.get(&group).filter(|group| group.begun <= self.committed).map(|group| &group.queue)
    }

    /// The offsets that an ordered group should read next, and how many of their records.
    pub(super) fn next_scan(
        &self,
        group: u64,
        view: &PartitionView,
        purpose: Purpose,
    ) -> Option<(Range<Offset>, usize)> {
        let queue = self.begun_queue(group)?;
        let (from, most) = queue.next_scan(purpose)?;
        let offsets = from.max(view.log_start)..queue.end(view, self.is_unconfirmed);

        let is_wanted = purpose == Purpose::Count || self.delivers(group) && queue.room() > 0;
        (is_wanted && !offsets.is_empty()).then_some((offsets, most))
    }

    /// Locks the next records of an ordered group. Also returns their ticket. Wait until all changes up to now are
    /// committed, and then call [`Queue::deliver`].
    pub(super) fn acquire_ready(
        &mut self,
        now: Moment,
        (group, owner): (u64, LockOwner),
        view: &PartitionView,
        limit: AcquireLimit,
        expiry: Option<Expiry>,
    ) -> Option<(Acquired, u64)> {
        let (offsets, _) = self.wanted(group, view)?;
        let ticket = self.issued();

        let acquire =
            |queue: &mut Queue, limit| queue.acquire_ready(now, (owner, ticket), offsets.end, limit, expiry);
        let acquired = self.change(group, |queue| {
            let acquired = queue.within_limits(now.time, limit, acquire);
            queue.first_deliveries.stamp(acquired, limit, now.wall_ms)
        })?;
        (!acquired.records.is_empty()).then_some((acquired, ticket))
    }

    /// Stores the locks of records that were just [acquired](Self::acquire), and keeps them from their owner. Returns
    /// their ticket, as [`acquire_ready`](Self::acquire_ready) does.
    pub(super) fn store_before_delivery(
        &mut self,
        now: Time,
        group: u64,
        records: &[AcquiredRecords],
    ) -> u64 {
        let ticket = self.issued();
        self.change(group, |queue| queue.store_before_delivery(now, ticket, records));
        ticket
    }

    fn is_handing_over(&self) -> bool {
        self.handovers > 0 || self.pauses.is_paused()
    }

    /// Whether the leader can change without interrupting the job of a Kafka client. Pauses the deliveries for that.
    /// Ask about once a second for as long as the handover is planned: otherwise the deliveries resume.
    pub fn ask_handover(&mut self, now: Time, necessity: Necessity) -> Readiness {
        let running: Vec<_> = self.busy().filter_map(|(_, group)| group.queue.running_jobs(now)).collect();
        self.pauses.ask(now, necessity, &running)
    }

    /// Whether a Kafka client runs a job that a change of the leader would interrupt.
    pub fn has_running_jobs(&self, now: Time) -> bool {
        self.busy().any(|(_, group)| group.queue.running_jobs(now).is_some())
    }

    /// The kind of the planned handover that running jobs hold up, if there is one. It is only for reports.
    pub fn held_up_handover(&self, now: Time) -> Option<Necessity> {
        self.pauses.held_up(now).filter(|_| self.has_running_jobs(now))
    }

    pub(super) fn is_paused_for_handover(&self) -> bool {
        self.pauses.is_paused()
    }

    /// Stops all deliveries, and stores the locks that the next leader should know. Returns the number to wait for.
    pub(super) fn begin_handover(&mut self) -> u64 {
        self.handovers += 1;
        self.store_locks()
    }

    /// Stores the locks that the next leader should know. Returns the number to wait for.
    pub(super) fn store_locks(&mut self) -> u64 {
        self.change_all(Queue::store_locks);
        self.issued()
    }

    pub(super) fn end_handover(&mut self) {
        self.handovers -= 1;
        self.pauses.end();
    }

    /// Like [`wanted`](Self::wanted), but also for a paused group, whose scheduled records must still be counted.
    pub(super) fn readable(&self, group: u64, view: &PartitionView) -> Option<(Range<Offset>, u64)> {
        let queue = self.begun_queue(group)?;
        let end = queue.end(view, self.is_unconfirmed);
        let offsets = queue.next_wanted(end)?.max(view.log_start)..end;
        (!offsets.is_empty() && queue.room() > 0).then(|| (offsets, queue.room()))
    }

    /// The ranges from the [wanted](Self::wanted) record `first` on that have become available again or have come due,
    /// with about `most` records.
    pub(super) fn returned(&self, group: u64, first: Offset, most: u64) -> Vec<Range<Offset>> {
        self.groups.get(&group).map(|group| group.queue.returned(first, most)).unwrap_or_default()
    }

    /// Frees the memory of the groups that have accepted no record since the last call.
    pub fn rest(&mut self) {
        self.groups.values_mut().for_each(|group| group.queue.rest());
    }

    /// Gives up the available records before the start of the log.
    pub fn start_at(&mut self, group: u64, log_start: Offset) {
        self.change(group, |queue| queue.start_at(log_start));
    }

    /// Locks records of an offer, which was read as [`wanted`](Self::wanted) said. The result has no batches. It is empty if
    /// others were faster.
    pub fn acquire(
        &mut self,
        now: Moment,
        group: u64,
        owner: LockOwner,
        offer: &Offer,
        limit: AcquireLimit,
    ) -> Acquired {
        if self.is_handing_over() || self.begun_queue(group).is_none() {
            return Acquired::default();
        }

        let acquire = |queue: &mut Queue, limit| queue.acquire(now, owner, offer, limit);
        let acquired = self.change(group, |queue| {
            let acquired = queue.within_limits(now.time, limit, acquire);
            queue.first_deliveries.stamp(acquired, limit, now.wall_ms)
        });
        acquired.unwrap_or_default()
    }

    /// Ends or renews locks. Returns the number to wait for.
    ///
    /// # Errors
    /// [`ShareError::LockLost`], [`ShareError::RenewDisabled`], and [`ShareError::Partition`] if the caller should try
    /// again. Nothing has changed then.
    pub fn acknowledge(
        &mut self,
        now: Moment,
        of: Subscription,
        acks: &Acknowledgements,
    ) -> Result<u64, ShareError> {
        let lost =
            || ShareError::LockLost(acks.ranges.first().map_or(Offset::ZERO, |(first, _)| first.start));
        self.groups.get(&of.group).filter(|it| it.reset >= of.reset && !it.is_retired).ok_or_else(lost)?;
        let is_inherited = acks.leased_in.is_some_and(|epoch| epoch < self.epoch);
        self.change(of.group, |queue| queue.acknowledge(now, acks, is_inherited)).ok_or_else(lost)??;
        Ok(self.issued())
    }

    /// Changes those of the records that are among the `stored` offsets. Also returns the number to wait for.
    pub(super) fn change_jobs(
        &mut self,
        of: Subscription,
        change: &JobChange,
        stored: &Range<Offset>,
    ) -> Result<(Unchanged, u64), ShareError> {
        let before = self.issued();
        let unchanged =
            self.begun(of).and_then(|_| self.change(of.group, |queue| queue.change_jobs(change, stored)));

        // A refusal need not wait for the changes of others.
        let number = if self.issued() > before { self.issued() } else { self.committed };
        Ok((unchanged.ok_or(ShareError::NotSubscribed)?, number))
    }

    /// Cancels the records before `end`. Returns their number.
    pub(super) fn purge(&mut self, group: u64, end: Offset, scope: Purge) -> u64 {
        self.change(group, |queue| queue.purge(end, scope)).unwrap_or(0)
    }

    /// How many locks of each group have expired since the last call.
    pub fn take_expired_locks(&mut self) -> BTreeMap<u64, u64> {
        std::mem::take(&mut self.expired_locks)
    }

    /// Releases the locks of a session. If the session was lost, its locks expire instead in groups that have an order
    /// or a limit on running jobs.
    pub fn release(&mut self, now: Moment, owner: LockOwner, end: SessionEnd) {
        self.change_all(|queue| queue.release(now, owner, end));
    }

    /// Releases the locks that have expired, and ends the delays of records that are due or before the start of the log. Returns
    /// whether records have come due, or deliveries resume.
    pub fn tick(&mut self, now: Moment, log_start: Offset) -> bool {
        let mut has_due = self.pauses.lapse(now.time);
        self.change_all(|queue| has_due |= queue.tick(now, log_start));
        has_due
    }

    /// The wall time at which to call [`tick`](Self::tick) for delayed records.
    pub fn next_due_ms(&self) -> Option<i64> {
        self.busy().filter_map(|(_, group)| group.queue.next_due_ms()).min()
    }

    /// When to call [`tick`](Self::tick) for locks, for a rate, or for the end of a pause.
    pub fn next_deadline(&self) -> Option<Time> {
        self.busy().filter_map(|(_, group)| group.queue.next_tick()).chain(self.pauses.lapses_at()).min()
    }

    /// How many records the members of a group have locked.
    pub fn locked(&self, group: u64) -> u64 {
        self.groups.get(&group).map_or(0, |group| group.queue.locked())
    }

    /// The soft state of a group that has begun this reset or a later one.
    pub(super) fn queue(&self, of: Subscription) -> Option<&Queue> {
        self.groups.get(&of.group).filter(|group| group.reset >= of.reset).map(|group| &group.queue)
    }

    /// The soft state of each group whose beginning is committed.
    pub(super) fn queues(&self) -> impl Iterator<Item = (Subscription, &Queue)> {
        let begun = self.groups.iter().filter(|(_, group)| group.begun <= self.committed);
        begun.map(|(number, group)| (Subscription { group: *number, reset: group.reset }, &group.queue))
    }

    /// The groups that have reached a limit on delayed records.
    pub fn at_delay_bound(&self) -> Vec<Subscription> {
        self.queues().filter(|(_, queue)| queue.is_at_delay_bound()).map(|(of, _)| of).collect()
    }

    /// Tells the groups with delayed records how much memory the broker has left for them.
    pub fn note_memory(&mut self, memory: DelayMemory) {
        self.change_all(|queue| queue.note_memory(memory));
    }

    /// Checks the soft state of each group, in linear time.
    ///
    /// # Panics
    /// If a record has two states, or if a count or an index is wrong.
    pub fn check_invariants(&self) {
        for (number, group) in &self.groups {
            group.queue.check_invariants();
            assert!(group.queue.transitions.is_empty(), "the leader has taken every change");
            assert!(self.busy.contains(number) || !group.queue.is_busy(), "a busy group gets its ticks");
        }
    }

    /// The numbers of the ordered groups that have as many blocked ranges as they may.
    pub fn at_blocked_limit(&self) -> Vec<u64> {
        self.groups
            .iter()
            .filter(|(_, group)| group.queue.is_at_blocked_limit())
            .map(|(number, _)| *number)
            .collect()
    }

    /// For each group that has any, up to `most` records that wait for its dead-letter topic.
    pub fn archiving(&self, most: usize) -> Vec<Archiving> {
        let of_group = |(number, group): (&u64, &Group)| {
            let records = group.queue.archiving().flat_map(|(offsets, cause)| {
                (0..count(offsets).min(most as u64) as u32)
                    .map(|nth| (offsets.start.plus(nth), cause.clone()))
            });
            let records: Vec<_> = records.take(most).collect();
            let times =
                records.iter().filter_map(|(at, _)| Some((*at, group.queue.first_deliveries.get(*at)?)));
            let first_deliveries = times.collect();

            let of = Subscription { group: *number, reset: group.reset };
            (!records.is_empty()).then_some(Archiving { of, records, first_deliveries })
        };
        self.busy().filter_map(of_group).collect()
    }

    /// Settles records that were [archiving](Self::archiving): their letters are committed, or the group wants none any more.
    pub fn archived(&mut self, done: &Archiving, has_dead_letters: bool) {
        let outcome = if has_dead_letters { Outcome::DeadLettered } else { Outcome::Archived };
        if self.groups.get(&done.of.group).is_some_and(|group| group.reset == done.of.reset) {
            self.change(done.of.group, |queue| {
                done.records.iter().for_each(|(at, _)| queue.finish_archiving(&(*at..at.plus(1)), &outcome));
            });
        }
    }

    /// Whether there is something to replicate.
    pub fn has_changes(&self) -> bool {
        self.decided() > 0
    }

    /// The command with the oldest changes that are not committed.
    pub fn next_settle(&self) -> Option<Settle> {
        let changes: Vec<_> = self.changes.iter().take(self.decided().min(CHANGES_MAX)).cloned().collect();
        (!changes.is_empty()).then_some(Settle { epoch: self.epoch, changes })
    }

    /// The command to replicate in place of `settle`, if that drops records which the ledger should count.
    pub(super) fn with_drop_times(&self, settle: &Settle, wall_ms: i64) -> Option<Settle> {
        let mut dated = None;
        let mut seen = BTreeSet::new();

        for (position, Change { of, transition }) in settle.changes.iter().enumerate() {
            if let Transition::Records(_, outcome) = transition
                && let Some(why) = outcome.dropped()
                && self.policy(of.group).is_some()
                && seen.insert((*of, why))
            {
                let change = Change { of: *of, transition: Transition::Dropping(why, wall_ms) };
                dated.get_or_insert_with(|| settle.clone()).changes.insert(position + seen.len() - 1, change);
            }
        }
        dated
    }

    /// Takes note that the command from [`next_settle`](Self::next_settle) is applied in this epoch.
    pub fn settled(&mut self, settle: &Settle) {
        for Change { of, transition } in self.changes.drain(..settle.changes.len()) {
            self.committed += 1;
            // A change before its beginning is one of an earlier reset.
            let group = self.groups.get_mut(&of.group).filter(|group| group.begun < self.committed);
            let Some(Group { queue, .. }) = group else { continue };

            match transition {
                Transition::Records(offsets, outcome) => queue.committed(offsets, outcome),
                Transition::Due(_, jobs) => queue.end_delays(&jobs),
                _ => continue,
            }
            self.busy.extend(queue.is_busy().then_some(of.group));
            self.to_check.extend(queue.has_exhausted().then_some(of.group));
        }

        let committed = self.committed;
        for changes in settle.changes.chunk_by(|one, next| one.of == next.of) {
            self.change(changes[0].of.group, |queue| queue.release_reservations(committed));
        }
    }

    /// How many changes are committed.
    pub fn committed(&self) -> u64 {
        self.committed
    }

    pub(super) fn issued(&self) -> u64 {
        self.committed + self.changes.len() as u64
    }

    /// How many of the changes can be replicated.
    fn decided(&self) -> usize {
        self.undecided.front().map_or(self.changes.len(), |first| (first - self.committed) as usize)
    }

    /// Gives the undecided changes among the first `issued` their outcomes.
    fn decide(&mut self, issued: u64) {
        let due = self.undecided.partition_point(|position| *position < issued);
        for position in self.undecided.drain(..due) {
            let Change { of, transition } = &mut self.changes[(position - self.committed) as usize];
            if let (Some(group), Transition::Records(_, outcome)) = (self.groups.get(&of.group), transition)
                && let Outcome::Archiving(cause) = outcome.clone()
            {
                *outcome = match self.is_unconfirmed {
                    false => group.queue.policy.verdict(cause),
                    true if cause.is_exhausted() => Outcome::Failed(cause.deliveries()),
                    // The host asks the managers again before it gives the letter up.
                    true => Outcome::Archiving(cause),
                };
            }
        }
    }

    pub(super) fn change<T>(&mut self, number: u64, change: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        let known = self.issued();
        let group = self.groups.get_mut(&number)?;
        let result = change(&mut group.queue);
        self.changes.extend(group.take_changes(number));
        self.busy.extend(group.queue.is_busy().then_some(number));
        self.await_managers(known);
        Some(result)
    }

    fn change_all(&mut self, mut change: impl FnMut(&mut Queue)) {
        let known = self.issued();
        self.busy.retain(|number| {
            let Some(group) = self.groups.get_mut(number) else { return false };
            change(&mut group.queue);
            self.changes.extend(group.take_changes(*number));
            if group.queue.expired_locks > 0 {
                *self.expired_locks.entry(*number).or_default() +=
                    std::mem::take(&mut group.queue.expired_locks);
            }
            self.to_check.extend(group.queue.has_exhausted().then_some(*number));
            group.queue.is_busy()
        });
        self.await_managers(known);
    }

    fn busy(&self) -> impl Iterator<Item = (&u64, &Group)> {
        self.busy.iter().filter_map(|number| self.groups.get_key_value(number))
    }

    /// Lets the changes after the first `known` wait for the managers, if their outcome would be final.
    fn await_managers(&mut self, known: u64) {
        for (position, Change { of, transition }) in
            (known..).zip(self.changes.range((known - self.committed) as usize..))
        {
            let Transition::Records(_, Outcome::Archiving(cause)) = transition else { continue };
            let gets_letter = self.policy(of.group).is_some_and(|policy| policy.has_dead_letters);
            if cause.is_exhausted() || !gets_letter {
                self.undecided.push_back(position);
                self.to_check.insert(of.group);
            }
        }
        if self.is_unconfirmed {
            self.decide(self.issued());
        }
    }
}

impl Group {
    fn take_changes(&mut self, number: u64) -> impl Iterator<Item = Change> {
        let of = Subscription { group: number, reset: self.reset };
        self.queue.transitions.drain(..).map(move |transition| Change { of, transition })
    }
}
