//! Takes the requests of workers to the real [`ShareRuntime`], and tells the oracle what that answers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use broker_core::clock::Clock;
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::share::{
    AcknowledgeType, Acknowledgements, AcquireLimit, Acquired, LockOwner, Purge, SessionEnd, ShareError,
    SharePartition,
};
use broker_core::share::{
    Change, Delay, DelayedJobs, Ledger, LockChange, Moment, Outcome, RecordState, ShareLeader, ShareRuntime,
    Subscription, Transition,
};
use manager_metadata::groups::{AutoOffsetReset, ShareStart, StartAt};
use raft_core::Time;
use tokio::sync::Semaphore;

use super::Cluster;
use super::share_delays::WEEK;
use super::share_host::Leader;
use super::share_limits::{apply_mutant, forget_keys};
use super::share_locks::PassedJob;
use super::tasks::{Place, Then};
use crate::full::app::shares::each;
use crate::full::mutant::Mutant;
use crate::full::plan::Micros;
use crate::invariant::{Checked, Invariant, panic_text};

/// How late a timer may be. So an acknowledgement can find a lock that has expired and is still there.
const TIMER_SLACK: Micros = 60_000;

/// Locked records, and the epoch of their leader.
pub(super) type Lease = (LeaderEpoch, Acquired);

/// Requests keep it beyond its epoch, as in the product.
#[derive(Clone)]
pub(super) struct Running {
    pub(super) runtime: Arc<ShareRuntime>,
    place: Place,
    /// The reset at which it has each group, for the oracle.
    resets: Rc<RefCell<BTreeMap<u64, u64>>>,
    /// For each group, the waiting job that failing jobs are passing.
    pub(super) passed: Rc<RefCell<BTreeMap<Subscription, PassedJob>>>,
}

impl Running {
    /// The reset under which the leader takes a request. If the metadata has a later reset than the leader, the worker
    /// has no locks under that reset.
    pub(super) fn reset_for(&self, group: u64, known_reset: u64) -> u64 {
        self.resets.borrow().get(&group).map_or(known_reset, |reset| known_reset.max(*reset))
    }

    /// A request lets a group begin this reset, unless the group has a later one. Returns the group's reset.
    pub(super) fn note_reset(&self, group: u64, reset: u64) -> u64 {
        *self.resets.borrow_mut().entry(group).and_modify(|it| *it = reset.max(*it)).or_insert(reset)
    }
}

/// The ledger as a new leader sees it.
fn as_loaded(ledger: &Ledger, mutant: Option<Mutant>) -> Ledger {
    let mut loaded = ledger.clone();

    for (of, group) in ledger.groups() {
        let is_forgotten = |state: &RecordState| match state {
            RecordState::Delayed(_) => mutant == Some(Mutant::DelayedRecordFreesKey),
            RecordState::Held(_) => mutant == Some(Mutant::HeldJobFreesKey),
            _ => false,
        };
        for (offsets, _) in group.states().filter(|(_, state)| is_forgotten(state)) {
            loaded
                .apply(&Change { of, transition: Transition::Records(offsets.clone(), Outcome::Cancelled) });
        }

        if mutant == Some(Mutant::StoredLocksForgotten) {
            for (offsets, lock) in group.locks().iter() {
                let failed = Outcome::Failed(lock.delivery_count);
                loaded.apply(&Change { of, transition: Transition::Records(offsets.clone(), failed) });
            }
        }
    }
    loaded
}

/// Removes the own deadlines that a mutant does not restore. The group's lock duration would end at `usual_ms`.
fn drop_deadlines(ledger: &mut Ledger, mutant: Option<Mutant>, usual_ms: impl Fn(u64) -> i64) {
    let mut changes = Vec::new();

    for (of, group) in ledger.groups() {
        for (offsets, lock, own) in group.locks().with_deadlines() {
            let is_dropped = own.is_some_and(|own| match mutant {
                Some(Mutant::LongDeadlineForgotten) => own.wall_ms > usual_ms(of.group),
                Some(Mutant::ShortDeadlineForgotten) => own.wall_ms < usual_ms(of.group),
                _ => false,
            });
            if is_dropped {
                // Higher than every serial of an earlier leader.
                let serial = usual_ms(of.group).unsigned_abs() * 1_000_000 + changes.len() as u64;
                let transition = Transition::Lock(LockChange { serial, offsets, lock: Some(lock) });
                changes.push(Change { of, transition });
            }
        }
    }
    changes.iter().for_each(|change| ledger.apply(change));
}

impl Cluster {
    /// The runtime on a host, which starts with the first request of its epoch.
    pub(super) fn share_runtime(&mut self, host: usize) -> Checked<Option<Running>> {
        let Some(replica) = self.replica(host, self.shares.group()) else { return Ok(None) };
        let Ok(epoch) = replica.shared.view.borrow().serving() else { return Ok(None) };
        let is_current = |it: &&Running| (it.runtime.epoch(), it.place) == (epoch, replica.place);
        if let Some(running) = self.shares.leaders.get(&host).filter(is_current)
            && (self.mutant != Some(Mutant::LeaderLoadedTwice)
                || running.runtime.with(|leader, _| leader.has_changes()))
        {
            return Ok(Some(running.clone()));
        }
        let known: Vec<_> =
            (0..self.shares.starts.len() as u64).map(|it| self.shares.known_policy(host, it)).collect();
        let io = self.io(host).with_slack(TIMER_SLACK);
        let mut now = Moment { time: io.now(), wall_ms: self.clocks(host).1 };
        if self.mutant == Some(Mutant::InheritedLockNeverExpires) {
            now.time = now.time.after(WEEK);
        }

        let (leader, resets) = replica.shared.state.ledger(|ledger| {
            let resets = ledger.groups().map(|(of, _)| (of.group, of.reset)).collect();
            let mut ledger = as_loaded(ledger, self.mutant);
            let usual_ms = |group| now.wall_ms + known[group as usize].lock_duration.as_millis() as i64;
            drop_deadlines(&mut ledger, self.mutant, usual_ms);
            if self.mutant == Some(Mutant::InheritedFollowerFreesKey) {
                forget_keys(&mut ledger, &self.shares.book.borrow().followers, now.wall_ms);
            }

            let has_locks = ledger.groups().any(|(_, group)| group.locks().iter().next().is_some());
            if self.mutant == Some(Mutant::NewLeaderHasCredit) && !has_locks {
                now.time = Time::ZERO;
            }

            (ShareLeader::load(epoch, &ledger, now, |group| known[group as usize]), resets)
        });
        self.shares.book.borrow_mut().loaded(self.clocks(host), epoch);
        self.note(host, "share+", self.shares.partition, 0, || format!("epoch {epoch}"));
        let ignores_letters =
            self.mutant == Some(Mutant::InheritedLettersNotWritten) && !leader.archiving(1).is_empty();
        let view = replica.shared.view.clone();
        let (topic_delay, skew_ms) =
            (self.shares.book.borrow().topic_delay, self.shares.delays.skew_ms(host));
        let leap_ms = (self.mutant == Some(Mutant::AcquiredBeforeDelayCommits)).then(Arc::default);
        let broker = Box::new(Leader {
            io,
            host,
            view,
            known,
            topic_delay,
            skew_ms,
            mutant: self.mutant,
            ignores_letters,
            leap_ms,
        });
        let runtime = ShareRuntime::new(leader, epoch, broker.clone(), Arc::new(Semaphore::new(1)), broker);
        let running = Running {
            runtime: runtime.clone(),
            place: replica.place,
            resets: Rc::new(RefCell::new(resets)),
            passed: Rc::default(),
        };
        self.shares.leaders.insert(host, running.clone());
        self.spawn(host, runtime.run(), |_, ()| Ok(()))?;
        Ok(Some(running))
    }

    /// The soft state of a host's leader is sound after each step (S1).
    pub(super) fn check_share_leader(&self, host: usize) -> Checked {
        let Some(Running { runtime, .. }) = self.shares.leaders.get(&host) else { return Ok(()) };
        let checked = catch_unwind(AssertUnwindSafe(|| runtime.with(|leader, _| leader.check_invariants())));
        checked.map_err(|panic| self.share_violation(host, (Invariant::S1, panic_text(&*panic))))
    }

    /// The partition for a group, and the group's reset in the metadata of the broker. That may lack the last one.
    pub(super) fn open_shared(
        &mut self,
        host: usize,
        group: u64,
        running: &Running,
    ) -> (Box<dyn SharePartition>, u64) {
        if self.healing.is_some() {
            self.shares.remove_limits();
        }

        let is_behind = self.healing.is_none() && self.shares.rng.chance(200);
        let reset = self.shares.current(group).reset.saturating_sub(is_behind.into());
        let at = StartAt::Offset(self.shares.starts[group as usize][reset as usize].as_i64());
        let mut policy = self.shares.known_policy(host, group);
        apply_mutant(&mut policy, self.mutant);
        if self.mutant == Some(Mutant::BoundCountsRanges)
            && self.delays(host, group).len() < policy.max_delayed_records as usize
        {
            policy.max_delayed_records = u32::MAX;
        }
        if self.mutant == Some(Mutant::ScheduledJobsCountAsBackoff) {
            let wall_ms = self.clocks(host).1;
            let delays = self.delays(host, group).into_iter();
            let scheduled = delays.filter(|(_, delay)| delay.failures == 0 && delay.due_ms > wall_ms);
            let scheduled = scheduled.flat_map(|(offsets, _)| each(&offsets)).count() as u32;
            policy.local.max_backoff_records =
                policy.local.max_backoff_records.map(|most| most.saturating_sub(scheduled));
        }
        (policy.local.version, policy.local.is_paused) = self.share_pause();
        let partition =
            running.runtime.open(group, ShareStart { reset, at }, policy, AutoOffsetReset::Earliest);

        // Another request has read the metadata just before the pause.
        if policy.local.is_paused {
            policy.local.is_paused = false;
            policy.local.version -= u64::from(self.mutant != Some(Mutant::OldMetadataEndsPause));
            running.runtime.configure(group, policy);
        }
        (partition, reset)
    }

    /// The delayed ranges in the ledger of a host, for mutants.
    fn delays(&self, host: usize, group: u64) -> Vec<(Range<Offset>, Delay)> {
        let Some(replica) = self.replica(host, self.shares.group()) else { return Vec::new() };
        replica.shared.state.ledger(|ledger| {
            let states = ledger.group(group).into_iter().flat_map(|group| group.states());
            let delayed = states.filter_map(|(offsets, state)| match state {
                RecordState::Delayed(delay) => Some((offsets, delay)),
                _ => None,
            });
            delayed.collect()
        })
    }

    /// A worker asks for records. It gets `None` if there are none, or if this host does not lead.
    pub(super) fn acquire(
        &mut self,
        (host, group): (usize, u64),
        owner: LockOwner,
        limit: AcquireLimit,
        respond: Then<Option<Lease>>,
    ) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return respond(self, None) };
        let is_at_bound =
            || running.runtime.with(|leader, _| leader.at_delay_bound().iter().any(|of| of.group == group));
        if self.mutant == Some(Mutant::DueRecordsWaitAtBound) && is_at_bound() {
            return respond(self, None);
        }
        if self.mutant == Some(Mutant::LowestOffsetFirst) {
            // Opening the partition turns the order on again, and the keys are then read in the order of their offsets.
            if let Some(mut policy) = running.runtime.with(|leader, _| leader.policy(group)) {
                policy.local.is_ordered = false;
                running.runtime.configure(group, policy);
            }
        }

        let (partition, reset) = self.open_shared(host, group, &running);
        let of = Subscription { group, reset: running.note_reset(group, reset) };
        let epoch = running.runtime.epoch();
        self.check_share_timer(host, &running, of)?;
        if let Some(lock) = limit.lock {
            self.shares.book.borrow_mut().lease_requested(self.now, (epoch, group), owner, lock);
        }

        let request = (owner, self.now);
        let known_owner = self.as_leader_knows(owner);
        let holder = (owner, self.shares.policy(group).local.is_ordered, limit);
        let (version, _) = self.share_pause();
        let with_followers = limit.with_followers || self.mutant == Some(Mutant::FollowersForEveryWorker);
        let passed = AcquireLimit { with_followers, ..limit };
        let acquiring = async move { (partition.acquire(known_owner, passed).await, partition) };
        self.spawn(host, acquiring, move |it, (acquired, partition)| {
            let mut acquired = acquired.unwrap_or_default();
            let of = Subscription { group, reset: running.resets.borrow()[&group] };
            let is_peek = limit.lock == Some(Duration::ZERO);
            if is_peek {
                let checked = it.shares.book.borrow_mut().peeked((epoch, of), request, &acquired);
                checked.map_err(|breach| it.share_violation(host, breach))?;
            }

            if acquired.records.is_empty() {
                return respond(it, None);
            }
            let checked = it.shares.book.borrow().check_not_deposed(epoch, request.1);
            checked.map_err(|breach| it.share_violation(host, breach))?;
            it.check_passed_jobs((host, of), (&running, &*partition), request.1, &acquired)?;

            if it.share_pause() == (version, true) {
                let seen = format!("delivers {:?} to the paused group {group}", acquired.records);
                return Err(it.share_violation(host, (Invariant::X38, seen)));
            }
            if it.mutant == Some(Mutant::ScheduleCountsAsDelivery) {
                let (delays, first) = (it.delays(host, group), &mut acquired.records[0]);
                let is_scheduled =
                    delays.iter().any(|(at, delay)| delay.failures == 0 && at.contains(&first.offsets.start));
                first.delivery_count += u16::from(is_scheduled);
            }
            if it.mutant == Some(Mutant::FollowersWithoutFirstJob) && !is_peek {
                it.withhold_followed_job(&mut acquired);
            }
            it.note(host, "acquire", it.shares.partition, acquired.count(), || {
                format!("{of:?} {owner:?} {:?}", acquired.records)
            });
            if is_peek {
                return respond(it, Some((epoch, acquired)));
            }

            let clocks = it.clocks(host);
            let records = it.oracle.model(it.shares.group()).records().expect("share groups keep them");
            let checked =
                it.shares.book.borrow_mut().delivered(clocks, (epoch, of), holder, &acquired, records);
            checked.map_err(|breach| it.share_violation(host, breach))?;

            let checked = it.shares.book.borrow_mut().check_limits(request.1..it.now, (epoch, of), &acquired);
            checked.map_err(|violation| it.share_violation(host, violation))?;
            respond(it, Some((epoch, acquired)))
        })
    }

    /// An inherited lock must not outlast its own deadline (X51).
    fn check_share_timer(&self, host: usize, running: &Running, of: Subscription) -> Checked {
        let timer = running.runtime.with(|leader, _| leader.next_deadline());
        let timer = timer.map(|time| time.since(Time::ZERO).as_micros() as Micros);

        let checked = self.shares.book.borrow().check_timer(self.now, (running.runtime.epoch(), of), timer);
        checked.map_err(|breach| self.share_violation(host, breach))
    }

    /// A mutant does not tell owners apart.
    fn as_leader_knows(&self, owner: LockOwner) -> LockOwner {
        if self.mutant == Some(Mutant::LockWithoutOwner) { LockOwner(0) } else { owner }
    }

    /// A worker ends or renews locks, and hears whether that is done.
    pub(super) fn acknowledge(
        &mut self,
        (host, group): (usize, u64),
        acks: Acknowledgements,
        respond: Then<bool>,
    ) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return respond(self, false) };
        let (partition, known_reset) = self.open_shared(host, group, &running);
        let passed = Acknowledgements { owner: self.as_leader_knows(acks.owner), ..acks.clone() };
        // The first poll decides. Then only the commit is missing.
        let mut acknowledging = Box::pin(async move { partition.acknowledge(&passed).await });
        let first = acknowledging.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if matches!(first, Poll::Ready(Err(ShareError::Partition(_)))) {
            return respond(self, false);
        }
        let seems_settled = self.mutant == Some(Mutant::DelayedTakenForSettled)
            && acks.leased_in.is_some_and(|it| it < running.runtime.epoch())
            && {
                let delays = self.delays(host, group);
                let is_delayed = |offsets: &Range<Offset>| {
                    delays.iter().any(|(at, _)| at.start <= offsets.start && offsets.end <= at.end)
                };
                acks.ranges
                    .iter()
                    .all(|(offsets, kind)| *kind == AcknowledgeType::Accept && is_delayed(offsets))
            };
        let is_taken = seems_settled || !matches!(first, Poll::Ready(Err(_)));
        let reset = running.reset_for(group, known_reset);
        let at = (running.runtime.epoch(), Subscription { group, reset });
        self.note(host, "ack", self.shares.partition, is_taken.into(), || format!("{acks:?}: {first:?}"));
        let checked = self.shares.book.borrow_mut().acknowledged(self.clocks(host), at, &acks, is_taken);
        checked.map_err(|breach| self.share_violation(host, breach))?;
        let waits = first.is_pending() && self.mutant != Some(Mutant::AcceptAnsweredBeforeCommit);
        let committing = async move { if waits { acknowledging.await.is_ok() } else { is_taken } };
        self.spawn(host, committing, move |it, is_done| {
            if is_done {
                it.shares.book.borrow_mut().answered(at, &acks);
            }
            respond(it, is_done)
        })
    }

    /// An operator cancels a job.
    pub(super) fn cancel(&mut self, (host, group): (usize, u64), offset: Offset) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return Ok(()) };
        let (partition, reset) = self.open_shared(host, group, &running);
        let reset = running.note_reset(group, reset);
        self.shares.book.borrow_mut().to_cancel.insert((group, offset));

        self.spawn(host, async move { partition.cancel(offset).await }, move |it, outcome| {
            it.note(host, "cancel", it.shares.partition, 0, || {
                format!("{offset} of group {group}: {outcome:?}")
            });
            // After a reset in between, it is not known under which of the two the leader has taken it.
            if outcome.is_ok() && running.resets.borrow()[&group] == reset {
                let job = (Subscription { group, reset }, offset);
                it.shares.book.borrow_mut().cancelled.entry(job).or_insert(running.runtime.epoch());
            }
            Ok(())
        })
    }

    /// An operator cancels all jobs that wait for a worker or for their time, and perhaps the running jobs.
    pub(super) fn purge(&mut self, (host, group): (usize, u64)) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return Ok(()) };
        let (partition, reset) = self.open_shared(host, group, &running);
        let of = Subscription { group, reset: running.note_reset(group, reset) };
        let epoch = running.runtime.epoch();
        let scope = self.shares.receipts.purge_scope();
        let passed = if self.mutant == Some(Mutant::PurgeKeepsRunningJobs) { Purge::Waiting } else { scope };

        // Once the group has begun, the purge takes the high watermark at once.
        self.spawn(host, async move { partition.begin().await.map(|()| partition) }, move |it, begun| {
            let Ok(partition) = begun else { return Ok(()) };
            let end = it.shared_offsets().end;
            it.shares.book.borrow_mut().to_purge.insert(group, end);
            if scope == Purge::WithRunning {
                it.shares.book.borrow_mut().purging_running((epoch, group), end);
            }
            let replica = it.replica(host, it.shares.group());
            let known_end =
                replica.map_or(Offset::ZERO, |replica| replica.shared.view.borrow().high_watermark);

            it.spawn(host, async move { partition.purge(passed).await }, move |it, outcome| {
                it.note(host, "purge", it.shares.partition, 0, || format!("group {group}: {outcome:?}"));
                if scope == Purge::Waiting || outcome.is_err() || running.resets.borrow()[&group] != of.reset
                {
                    return Ok(());
                }

                let checked = it.shares.book.borrow_mut().purged_running((epoch, of), known_end);
                checked.map_err(|breach| it.share_violation(host, breach))
            })
        })
    }

    /// An operator makes delayed jobs due, and retries held jobs.
    pub(super) fn retry(&mut self, (host, group): (usize, u64), jobs: DelayedJobs) -> Checked {
        let Some(running) = self.share_runtime(host)? else { return Ok(()) };
        let (partition, reset) = self.open_shared(host, group, &running);
        running.note_reset(group, reset);
        let request = self.shares.book.borrow_mut().retries.requested(group, &jobs);

        self.spawn(host, async move { partition.make_due(&jobs).await }, move |it, outcome| {
            it.note(host, "retry", it.shares.partition, 0, || format!("group {group}: {outcome:?}"));
            if !outcome.is_ok_and(|records| records > 0) {
                return Ok(());
            }
            let checked = it.shares.book.borrow().retries.answered(request);
            checked.map_err(|breach| it.share_violation(host, breach))
        })
    }

    /// A worker has closed its session, or has lost its connection.
    pub(super) fn end_session(&mut self, host: usize, owner: LockOwner) -> Checked {
        if let Some(running) = self.share_runtime(host)? {
            let end = if self.shares.order_rng.chance(500) { SessionEnd::Closed } else { SessionEnd::Lost };
            let known =
                if self.mutant == Some(Mutant::LostSessionFreesKey) { SessionEnd::Closed } else { end };

            running.runtime.with(|leader, now| leader.release(now, owner, known));
            self.shares.book.borrow_mut().released(running.runtime.epoch(), owner, end);
        }
        Ok(())
    }
}
