//! Runs a coordinator for one epoch: gives it the time, passes its commands on, and wakes the requests that wait.

use core::future::{pending, poll_fn};
use core::task::{Context, Poll};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker_core::record::LeaderEpoch;
use raft_core::Time;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use super::contract::{AppliedOf, CommandOf, Coordinator, ProposalId};
use super::driver::{Action, Driver};
use super::entry::Entry;
use super::error::CoordinatorError;
use super::log::{Log, Replicating};
use super::log_time::LogTime;

/// While this many commands wait for their place in the log, requests are refused as [`CoordinatorError::Overloaded`].
pub const COMMANDS_MAX: usize = 1024;

/// A running [`Coordinator`]. Cheap to clone.
pub struct Runtime<C: Coordinator> {
    shared: Arc<Shared<C>>,
}

struct Shared<C: Coordinator> {
    state: Mutex<State<C>>,
    epoch: LeaderEpoch,
    /// There may be new commands or another deadline.
    changed: Notify,
}

struct State<C: Coordinator> {
    /// `None` after it has resigned.
    driver: Option<AsyncDriver<C>>,
    commands: VecDeque<(ProposalId, CommandOf<C>)>,
    started: Instant,
}

type AsyncDriver<C> = Driver<C, oneshot::Sender<<C as Coordinator>::Reply>, Replicating<AppliedOf<C>>>;

impl<C: Coordinator> Clone for Runtime<C> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

impl<C: Coordinator> Runtime<C> {
    /// Loads a coordinator from `store`, and runs it until [`resign`](Self::resign).
    pub fn start(
        settings: C::Settings,
        epoch: LeaderEpoch,
        store: &C::Store,
        log: impl Log<C::Store>,
    ) -> Self {
        let runtime = Self::load(settings, epoch, store);
        tokio::spawn(runtime.clone().run(log));
        runtime
    }

    pub(super) fn load(settings: C::Settings, epoch: LeaderEpoch, store: &C::Store) -> Self {
        let driver = Some(AsyncDriver::<C>::load(settings, epoch, Time::ZERO, store));
        let mut state = State { driver, commands: VecDeque::new(), started: Instant::now() };
        // Takes the outputs of loading.
        let _ = state.step(|_, _| ());
        Self { shared: Arc::new(Shared { state: Mutex::new(state), epoch, changed: Notify::new() }) }
    }

    /// Passes a request to the coordinator, and waits for the reply.
    ///
    /// # Errors
    /// [`CoordinatorError::Overloaded`], and [`CoordinatorError::NotCoordinator`] after [`resign`](Self::resign).
    pub async fn handle(&self, request: C::Request) -> Result<C::Reply, CoordinatorError> {
        let (waiter, reply) = oneshot::channel();
        {
            let _wake = WakeOnDrop(&self.shared.changed);
            let mut state = self.lock();
            if state.commands.len() >= COMMANDS_MAX {
                return Err(CoordinatorError::Overloaded);
            }
            state.step(|driver, now| driver.handle(now, request, waiter))?;
        }
        reply.await.map_err(|_| CoordinatorError::NotCoordinator)
    }

    /// Uses the coordinator for something that is answered at once. Backpressure does not apply.
    ///
    /// # Errors
    /// [`CoordinatorError::NotCoordinator`] after [`resign`](Self::resign).
    pub fn with<T>(&self, call: impl FnOnce(&mut C, Time) -> T) -> Result<T, CoordinatorError> {
        let _wake = WakeOnDrop(&self.shared.changed);
        self.lock().step(|driver, now| call(driver.coordinator(), now))
    }

    /// Ends the coordinator. Requests that wait are refused, and so are all further ones.
    pub fn resign(&self) {
        let mut state = self.lock();
        if let Some(driver) = state.driver.take() {
            driver.resign().for_each(|(waiter, reply)| deliver(waiter, reply));
        }
        state.commands.clear();
        drop(state);
        self.shared.changed.notify_one();
    }

    /// The leader epoch in which it runs.
    pub fn epoch(&self) -> LeaderEpoch {
        self.shared.epoch
    }

    /// Passes commands on, reports their outcomes and does what is due, until the coordinator has resigned.
    pub(super) async fn run(self, log: impl Log<C::Store>) {
        loop {
            while let Some((proposal, command)) = self.next_command() {
                let receipt = log.replicate(Entry { epoch: self.epoch(), at: LogTime::now(), command }).await;
                if let Some(driver) = &mut self.lock().driver {
                    driver.proposed(proposal, receipt);
                }
            }
            let Some(deadline) = self.next_deadline() else {
                // The panic of a client's task only closes its connection. That of this task ends the broker, which
                // would otherwise go on leading a partition that has no coordinator.
                assert!(!self.shared.state.is_poisoned(), "a coordinator panicked while handling a request");
                return;
            };
            tokio::select! {
                () = self.shared.changed.notified() => {}
                () = poll_fn(|context| self.poll_oldest(context)) => {}
                () = until(deadline) => {
                    let _ = self.lock().step(|driver, now| driver.coordinator().tick(now));
                }
            }
        }
    }

    fn next_command(&self) -> Option<(ProposalId, CommandOf<C>)> {
        self.lock().commands.pop_front()
    }

    /// `None` after the coordinator has resigned.
    fn next_deadline(&self) -> Option<Option<Instant>> {
        let mut state = self.lock();
        let deadline = state.driver.as_mut()?.coordinator().next_deadline();
        Some(deadline.map(|deadline| state.started + deadline.since(Time::ZERO)))
    }

    /// Needs no waker while nothing is in flight, because only the task that polls proposes.
    fn poll_oldest(&self, context: &mut Context<'_>) -> Poll<()> {
        let polled =
            self.lock().step(|driver, now| driver.poll_oldest(now, |receipt| receipt.as_mut().poll(context)));
        polled.unwrap_or(Poll::Ready(()))
    }

    fn lock(&self) -> MutexGuard<'_, State<C>> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<C: Coordinator> State<C> {
    /// Calls the driver, and takes all its actions.
    fn step<T>(&mut self, call: impl FnOnce(&mut AsyncDriver<C>, Time) -> T) -> Result<T, CoordinatorError> {
        // Taken out, so that a coordinator that panics halfway through a change is never used again.
        let mut driver = self.driver.take().ok_or(CoordinatorError::NotCoordinator)?;
        let now = Time::from_micros(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX));
        let result = call(&mut driver, now);
        while let Some(action) = driver.next_action() {
            match action {
                Action::Answer(waiter, reply) => deliver(waiter, reply),
                Action::Replicate(proposal, command) => self.commands.push_back((proposal, command)),
            }
        }
        self.driver = Some(driver);
        Ok(result)
    }
}

/// Wakes the runtime's task after a call, also after one that panics.
struct WakeOnDrop<'a>(&'a Notify);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

fn deliver<Reply>(waiter: Option<oneshot::Sender<Reply>>, reply: Reply) {
    if let Some(waiter) = waiter {
        // The client may have closed its connection.
        let _ = waiter.send(reply);
    }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => pending().await,
    }
}
