//! Inline turns: the thread that has an input runs the node's turn itself, instead of waking the node's task.
//!
//! To wake a thread costs more than the turn for a small record. So the driver is behind a mutex, and a connection's reader,
//! the disk thread and a proposer may take it. If they cannot, they queue their input for the task. An inline turn wakes the
//! task only if it leaves something to do: an earlier deadline, work to join, or a failure.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use raft_core::Time;
use raft_wal::Round;

use super::{Driver, Input};
use crate::frame::Frame;
use crate::runtime::event::InlineTurns;
use crate::runtime::inbox::Request;

/// After inline turns have taken this long together, inputs queue until the task has run. So a busy connection cannot keep the
/// node's thread from the other connections.
const INLINE_BUDGET: Duration = Duration::from_millis(10);

/// The driver, for all threads that may run its turns. Empty until the node's task runs, and once that ends.
#[derive(Default)]
pub(crate) struct SharedDriver(Mutex<Option<Box<Driver>>>);

/// The access of the node's task. Dropping it drops the driver, also if the task panics.
pub(super) struct Owner<'a>(&'a SharedDriver);

/// What inline turns may do. The task sets it after each of its own turns.
pub(super) struct Allowance {
    /// When the task wakes by itself.
    pub(super) wakes_at: Time,
    pub(super) spent: Duration,
}

impl SharedDriver {
    pub(super) fn own(&self, driver: Driver) -> Owner<'_> {
        *self.lock() = Some(Box::new(driver));
        Owner(self)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Box<Driver>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports a durable round, on the disk thread. `false` if the task must take it.
    pub(super) fn disk_done(&self, round: Round) -> bool {
        // This thread has nothing to do before the next turn, so it may as well wait for the lock.
        let mut driver = self.lock();
        let driver = driver.as_mut().filter(|driver| driver.allowance.is_some());
        driver.map(|driver| driver.inline_turn(|driver| driver.take(Input::Disk(Ok(round))))).is_some()
    }
}

impl InlineTurns for SharedDriver {
    fn receive(&self, serial: u64, frames: &mut Vec<Frame>) {
        if let Ok(Some(driver)) = self.0.try_lock().as_deref_mut()
            && driver.allowance.is_some()
            && driver.inputs.events.is_empty()
        {
            // On an I/O thread, the work that the turn starts must still belong to the node's runtime.
            let runtime = driver.runtime.clone();
            let _context = runtime.enter();
            driver.inline_turn(|driver| frames.drain(..).for_each(|frame| driver.on_frame(serial, frame)));
        }
    }

    fn write(&self, request: Request) -> Option<Request> {
        let mut driver = self.0.try_lock();
        let Ok(Some(driver)) = driver.as_deref_mut() else { return Some(request) };
        // While other requests are in flight, writes queue, so that one turn sends several.
        if driver.allowance.is_none() || !driver.inputs.requests.is_empty() || !driver.callers.is_empty() {
            return Some(request);
        }
        let (runtime, span) = (driver.runtime.clone(), driver.shared.span.clone());
        let _context = (runtime.enter(), span.enter());
        driver.inline_turn(|driver| driver.on_request(request));
        None
    }
}

impl Owner<'_> {
    /// Works on the driver.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Driver) -> T) -> T {
        let mut driver = self.0.lock();
        let driver = driver.as_mut().expect("only the owner takes the driver out");
        if let Some(panic) = driver.panic.take() {
            resume_unwind(panic);
        }
        work(driver)
    }

    pub(super) fn into_driver(self) -> Box<Driver> {
        self.0.lock().take().expect("only the owner takes the driver out")
    }
}

impl Drop for Owner<'_> {
    fn drop(&mut self) {
        let driver = self.0.lock().take();
        drop(driver);
    }
}

impl Driver {
    /// Hands in an input and runs a turn. A panic goes to the node's task, which ends as if it had panicked itself.
    fn inline_turn(&mut self, hand_in: impl FnOnce(&mut Self)) {
        let Some(Allowance { wakes_at, spent }) = self.allowance.take() else { return };
        let jobs = self.jobs();
        let began = Instant::now();
        let turn = catch_unwind(AssertUnwindSafe(|| {
            hand_in(self);
            self.node.older_copy().is_none().then(|| self.turn())
        }));
        self.shared.counters.busy.turn(began.elapsed());

        match turn {
            Ok(Some(took)) => {
                let spent = spent + took;
                let is_settled = !self.has_failed && self.jobs() == jobs && self.next_deadline() >= wakes_at;
                if is_settled && spent < INLINE_BUDGET {
                    self.allowance = Some(Allowance { wakes_at, spent });
                    return;
                }
            }
            Ok(None) => {}
            Err(panic) => self.panic = Some(panic),
        }
        self.shared.wake.notify_one();
    }

    /// How many threads and tasks the node's task must join.
    fn jobs(&self) -> usize {
        self.reads.len() + self.states.len() + self.maintenance.len() + self.storing.len() + self.tasks.len()
    }
}
