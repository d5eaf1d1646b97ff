//! Runs a [`ShareLeader`] for one epoch: gives it the time, replicates its changes, makes its config checks, and
//! wakes the requests that wait.

use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::Time;
use tokio::sync::{Notify, Semaphore, watch};

use super::host::{DelayMemory, ShareHost, Work};
use super::leader::ShareLeader;
use super::ledger::count;
use super::moment::Moment;
use super::policy::SharePolicy;
use super::settle::{COMMIT_TIMEOUT, Change, Outcome, Settle, Transition};
use crate::clock::within;
use crate::record::LeaderEpoch;
use crate::service::{Leadership, PartitionError, PartitionRead, PartitionView};

/// The pause before a command is repeated.
const SETTLE_BACKOFF: Duration = Duration::from_millis(50);
/// The pause before a config check is repeated.
const CHECK_AGAIN: Duration = Duration::from_millis(500);

/// The longest sleep while records are delayed. The wall clock may jump, and retention may delete them.
const LOOK_AGAIN_MS: i64 = 1_000;

/// A running [`ShareLeader`].
pub struct ShareRuntime {
    leader: Mutex<ShareLeader>,
    pub(super) epoch: LeaderEpoch,
    pub(super) partition: Box<dyn PartitionRead>,
    pub(super) view: watch::Receiver<PartitionView>,
    /// Limits how many threads decompress batches.
    pub(super) turns: Arc<Semaphore>,
    pub(super) host: Box<dyn ShareHost>,
    /// See [`ShareLeader::committed`]. `None` once the leadership has ended.
    committed: watch::Sender<Option<u64>>,
    /// This replica is known to have led at this time.
    led_at: Mutex<Option<Time>>,
    /// There are changes, or there is an earlier deadline.
    has_work: Notify,
    /// Records have become available.
    pub(super) has_records: Notify,
    pub(super) has_dead_letters: Notify,
    needs_config_check: Notify,
    /// The number of the last config check that has ended.
    answered: watch::Sender<u64>,
}

impl ShareRuntime {
    /// A leader for `epoch`. Its host must poll [`run`](Self::run).
    pub fn new(
        leader: ShareLeader,
        epoch: LeaderEpoch,
        partition: Box<dyn PartitionRead>,
        turns: Arc<Semaphore>,
        host: Box<dyn ShareHost>,
    ) -> Arc<Self> {
        Arc::new(Self {
            leader: Mutex::new(leader),
            epoch,
            view: partition.watch(),
            partition,
            turns,
            host,
            committed: watch::Sender::new(Some(0)),
            led_at: Mutex::new(None),
            has_work: Notify::new(),
            has_records: Notify::new(),
            has_dead_letters: Notify::new(),
            needs_config_check: Notify::new(),
            answered: watch::Sender::new(0),
        })
    }

    /// Ends when the partition is no longer served in its epoch.
    pub fn run(self: Arc<Self>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async move {
            let mut view = self.view.clone();
            tokio::select! {
                biased;
                () = self.replicate() => {}
                () = self.check_configs() => {}
                () = self.send_dead_letters() => {}
                _ = view.wait_for(|view| view.leadership != Leadership::Serving(self.epoch)) => {}
            }
            self.committed.send_replace(None);
            self.has_records.notify_waiters();
        })
    }

    /// The epoch in which it leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Uses the leader. What that changes is replicated.
    pub fn with<T>(&self, call: impl FnOnce(&mut ShareLeader, Moment) -> T) -> T {
        let mut leader = self.lock();
        let work =
            |leader: &ShareLeader| (leader.has_changes(), leader.next_deadline(), leader.next_due_ms());
        let before = work(&leader);
        let result = call(&mut leader, self.now());
        let has_work = work(&leader) != before;
        self.wake_for_config_check(&leader);
        drop(leader);
        if has_work {
            self.has_work.notify_one();
        }
        result
    }

    /// Gives a group the configs that this broker knows. Requests that wait for a resume or a higher limit wake up.
    pub fn configure(&self, group: u64, policy: SharePolicy) {
        let before = self.lock().policy(group);
        if before == Some(policy) {
            return;
        }

        let has_changed = self.with(|leader, _| {
            leader.configure(group, policy);
            leader.policy(group) != before
        });
        if has_changed {
            self.has_records.notify_waiters();
        }
    }

    /// [Retires](ShareLeader::retire) a group's state from before this reset. Returns whether the reset may begin.
    pub fn retire_before(&self, group: u64, reset: u64) -> bool {
        self.lock().retire(group, ..reset)
    }

    /// Whether the leadership has ended.
    pub fn has_ended(&self) -> bool {
        self.committed.borrow().is_none()
    }

    /// Waits until the leadership has ended.
    pub async fn ended(&self) {
        let _ = self.committed.subscribe().wait_for(Option::is_none).await;
    }

    /// The view of the partition, while this replica serves it in this epoch.
    pub(super) fn serving(&self) -> Result<PartitionView, PartitionError> {
        let view = *self.view.borrow();
        let is_current = view.serving()? == self.epoch && !self.has_ended();
        if is_current { Ok(view) } else { Err(PartitionError::NotLeader { leader: None }) }
    }

    /// Waits until the change with this number is committed.
    pub(super) async fn commit_of(&self, number: u64) -> Result<(), PartitionError> {
        let mut committed = self.committed.subscribe();
        let waiting = committed.wait_for(|committed| committed.is_none_or(|committed| committed >= number));
        let _ = within(self.host.clock(), COMMIT_TIMEOUT, async { waiting.await.map(drop) }).await;
        if self.lock().committed() >= number { Ok(()) } else { Err(PartitionError::Unknown) }
    }

    /// Has the managers confirm the configs of a group. Returns whether they have, and does not wait while the leader
    /// is unconfirmed.
    pub(super) async fn confirm(&self, group: u64) -> bool {
        let Some(number) =
            self.with(|leader, _| (!leader.is_unconfirmed()).then(|| leader.request_config_check(group)))
        else {
            return false;
        };
        let mut answered = self.answered.subscribe();
        tokio::select! {
            biased;
            _ = answered.wait_for(|answered| *answered >= number) => {}
            () = self.ended() => return false,
        }
        !self.lock().is_unconfirmed()
    }

    /// Fails if another leader may have taken over a while ago, for example while this process was frozen. That leader
    /// may have finished or cancelled any record. Each commit confirms the leadership, so a busy group never asks.
    pub(super) async fn check_leadership(&self) -> Result<(), PartitionError> {
        let now = self.host.clock().now();
        let led_at = *self.led_at.lock().unwrap_or_else(PoisonError::into_inner);
        if led_at.is_some_and(|time| now.since(time) <= self.host.confirmation_lasts()) {
            return Ok(());
        }

        let is_confirmed = self.host.still_leads().await;
        self.serving()?;
        if !is_confirmed {
            return Err(PartitionError::NotReady);
        }
        self.note_led_at(now);
        Ok(())
    }

    /// Takes the time at which a request to the majority began, because its response may have waited for any time.
    fn note_led_at(&self, time: Time) {
        let mut led_at = self.led_at.lock().unwrap_or_else(PoisonError::into_inner);
        *led_at = Some(time).max(*led_at);
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ShareLeader> {
        self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives a group the result of a read. Reads run ahead of the commits, so each one checks the broker's memory for
    /// delayed records, and then reports what it has added.
    pub(super) fn within_memory<T>(
        &self,
        leader: &mut ShareLeader,
        group: u64,
        take_read: impl FnOnce(&mut ShareLeader) -> T,
    ) -> T {
        let memory = self.delay_memory(leader);
        leader.change(group, |queue| queue.note_memory(memory));

        let result = take_read(leader);
        self.delay_memory(leader);
        result
    }

    fn delay_memory(&self, leader: &ShareLeader) -> DelayMemory {
        self.host.delay_memory(leader.issued() - leader.committed())
    }

    pub(super) fn now(&self) -> Moment {
        Moment { time: self.host.clock().now(), wall_ms: self.host.wall_ms() }
    }

    async fn replicate(&self) {
        loop {
            // The panic of a client's task only closes its connection. That of this task ends the broker, whose locks can no
            // longer be trusted.
            assert!(!self.leader.is_poisoned(), "a share-partition has panicked while it handled a request");

            let now = self.now();
            let log_start = self.view.borrow().log_start;
            let (has_due, expired_locks, settle, pause) = {
                let mut leader = self.lock();
                let memory = self.delay_memory(&leader);
                leader.note_memory(memory);
                let has_due = leader.tick(now, log_start);
                self.wake_for_config_check(&leader);
                let settle =
                    leader.next_settle().map(|settle| (leader.with_drop_times(&settle, now.wall_ms), settle));
                (has_due, leader.take_expired_locks(), settle, pause(&leader, now))
            };

            for (group, records) in expired_locks {
                self.host.locks_expired(group, records);
            }
            if has_due {
                self.has_records.notify_waiters();
            }

            match settle {
                Some((dated, settle)) if self.host.settle(dated.as_ref().unwrap_or(&settle)).await => {
                    self.note_led_at(now.time);
                    self.settled(&settle);
                }
                Some(_) => self.host.clock().sleep(SETTLE_BACKOFF).await,
                None => tokio::select! {
                    biased;
                    () = self.has_work.notified() => {}
                    () = self.sleep(pause) => {}
                },
            }
        }
    }

    async fn check_configs(&self) {
        loop {
            let check = self.lock().next_config_check();
            let Some(check) = check else {
                self.needs_config_check.notified().await;
                continue;
            };
            let (number, confirmed) = (check.number, self.host.confirm(&check.groups).await);
            let is_answered = confirmed.is_some();
            let outcome =
                if is_answered { Ok(()) } else { Err("the managers have not confirmed the group configs") };
            self.host.report(Work::ConfigCheck, outcome);
            let policies = confirmed
                .map(|all| check.groups.iter().copied().zip(all.iter().map(|group| group.policy)).collect());
            let was_unconfirmed = self.with(|leader, _| {
                let was_unconfirmed = leader.is_unconfirmed();
                leader.end_config_check(check, policies);
                was_unconfirmed
            });
            self.answered.send_replace(number);
            if was_unconfirmed && is_answered {
                self.has_records.notify_waiters();
            }
            if !is_answered {
                self.host.clock().sleep(CHECK_AGAIN).await;
            }
        }
    }

    fn wake_for_config_check(&self, leader: &ShareLeader) {
        if leader.needs_config_check() {
            self.needs_config_check.notify_one();
        }
    }

    fn settled(&self, settle: &Settle) {
        let view = *self.view.borrow();
        let mut leader = self.lock();
        leader.settled(settle);

        let mut has_records = false;
        for changes in settle.changes.chunk_by(|one, next| one.of == next.of) {
            let group = changes[0].of.group;
            match leader.wanted(group, &view).and(leader.begun_queue(group)).map(|queue| queue.signals()) {
                Some(Some(signals)) => signals.has_ready.notify_one(),
                Some(None) => has_records = true,
                None => {}
            }
        }
        let committed = leader.committed();
        drop(leader);

        self.committed.send_replace(Some(committed));
        if has_records {
            self.has_records.notify_waiters();
        }

        for Change { of, transition } in &settle.changes {
            let Transition::Records(offsets, outcome) = transition else { continue };
            if let Some(why) = outcome.dropped() {
                self.host.dropped(of.group, why, count(offsets));
            } else if matches!(outcome, Outcome::Archiving(_)) {
                self.has_dead_letters.notify_one();
            }
        }
    }

    async fn sleep(&self, pause: Option<Duration>) {
        match pause {
            Some(pause) => self.host.clock().sleep(pause).await,
            None => pending().await,
        }
    }
}

/// The time until the next [tick](ShareLeader::tick) has something to do.
fn pause(leader: &ShareLeader, now: Moment) -> Option<Duration> {
    let due = leader.next_due_ms().map(|due_ms| due_ms.saturating_sub(now.wall_ms).clamp(1, LOOK_AGAIN_MS));
    let due = due.map(|millis| Duration::from_millis(millis.unsigned_abs()));
    leader.next_deadline().map(|deadline| deadline.since(now.time)).into_iter().chain(due).min()
}
