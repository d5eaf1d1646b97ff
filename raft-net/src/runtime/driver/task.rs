//! The node's task: waits for inputs that no [inline turn](super::inline) has taken, and for deadlines.
//!
//! It waits for one input and then takes all others that are there before it pumps the node. So a busier node writes
//! larger batches, without a timer that collects them. The task never waits for a peer or a caller.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use raft_core::Time;
use raft_wal::Flush;
use tokio::task::{JoinError, JoinSet};

use super::inline::Allowance;
use super::{Driver, Input};
use crate::outcome::Refusal;
use crate::runtime::disk::Batch;
use crate::runtime::event::Event;

/// The node is pumped after this many requests, or about this many frames.
const BURST: usize = 1024;
/// How often a busy task yields to the connections.
const YIELD_INTERVAL: Duration = Duration::from_millis(1);

/// What follows a turn of the task.
enum Next {
    Wait { until: Time },
    Pause(Duration),
    End,
}

/// The result of a thread that may block. `None` if the tokio runtime is stopping, and this task with it.
fn finished<T>(done: Result<T, JoinError>) -> Option<T> {
    match done {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        done => done.ok(),
    }
}

fn joined<T: 'static>(
    jobs: &mut JoinSet<T>,
    context: &mut Context<'_>,
    input: fn(T) -> Input,
) -> Option<Input> {
    let Poll::Ready(Some(done)) = jobs.poll_join_next(context) else { return None };
    Some(finished(done).map_or(Input::Wake, input))
}

fn ready<T>(poll: Poll<T>) -> Option<T> {
    if let Poll::Ready(value) = poll { Some(value) } else { None }
}

impl Driver {
    /// Runs the node until it is stopped, its disk fails, a task panics, or all handles are dropped.
    pub(crate) async fn run(self) {
        let (shared, inline, began) = (self.shared.clone(), self.inputs.inline.clone(), self.began);
        let owner = inline.own(self);
        let mut timer = pin!(tokio::time::sleep(Duration::ZERO));
        let mut yield_at = Time::ZERO;
        loop {
            let (next, turn_began) = owner.with(|driver| (driver.own_turn(), driver.turn_began));
            match next {
                Next::End => break,
                Next::Pause(time) => {
                    shared.set_paused(true);
                    tokio::time::sleep(time).await;
                    shared.set_paused(false);
                }
                Next::Wait { until } => {
                    // The connections share this thread. If the task never waited, timers would go on firing while pings
                    // and responses stay in the sockets.
                    if until <= turn_began && turn_began >= yield_at {
                        yield_at = turn_began.after(YIELD_INTERVAL);
                        tokio::task::yield_now().await;
                    }
                    let deadline = (began + Duration::from_micros(until.as_micros())).into();
                    if timer.deadline() != deadline {
                        timer.as_mut().reset(deadline);
                    }
                    tokio::select! {
                        biased;
                        () = poll_fn(|context| owner.with(|driver| driver.poll_input(context))) => {}
                        () = shared.wake.notified() => {}
                        () = &mut timer => {}
                    }
                }
            }
        }
        owner.into_driver().finish().await;
    }

    fn own_turn(&mut self) -> Next {
        self.allowance = None;
        self.drain();
        if !self.pause.is_zero() {
            return Next::Pause(std::mem::take(&mut self.pause));
        }
        self.check_for_older_copy();
        // After a failure, carry out no output: it may rely on what the disk has lost.
        if !self.has_failed {
            self.turn();
        }
        if self.has_failed || self.stopping.is_some() && self.node.is_disk_idle() {
            return Next::End;
        }
        let until = self.next_deadline();
        if self.stopping.is_none() && self.formation.is_none() && until > self.turn_began {
            self.allowance = Some(Allowance { wakes_at: until, spent: Duration::ZERO });
        }
        Next::Wait { until }
    }

    /// Takes one input.
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let allowance = self.allowance.take();
        let has_handles = self.stopping.is_none() || !self.inputs.requests.is_closed();
        let input = ready(self.disk.poll_done(context))
            .map(Input::Disk)
            .or_else(|| joined(&mut self.reads, context, Input::Read))
            .or_else(|| joined(&mut self.states, context, Input::State))
            .or_else(|| joined(&mut self.maintenance, context, Input::Maintained))
            .or_else(|| joined(&mut self.storing, context, Input::AddressesStored))
            .or_else(|| ready(self.tasks.poll_join_next(context))?.map(Input::TaskEnded))
            .or_else(|| ready(self.inputs.events.poll_recv(context))?.map(Input::Event))
            .or_else(|| {
                has_handles.then(|| ready(self.inputs.requests.poll_recv(context)))?.map(Input::Request)
            });
        let Some(input) = input else {
            self.allowance = allowance;
            return Poll::Pending;
        };
        self.take(input);
        Poll::Ready(())
    }

    /// Takes the requests and events that are there, alternately.
    fn drain(&mut self) {
        let mut frames_left = BURST;

        for _ in 0..BURST {
            let event = if frames_left > 0 { self.inputs.events.try_recv().ok() } else { None };
            if let Some(Event::Frames { frames, .. }) = &event {
                frames_left = frames_left.saturating_sub(frames.len());
            }

            let request = self.inputs.requests.try_recv().ok();
            if event.is_none() && request.is_none() {
                return;
            }
            if let Some(event) = event {
                self.take(Input::Event(event));
            }
            if let Some(request) = request {
                self.take(Input::Request(Some(request)));
            }
        }
    }

    /// Closes everything. After a clean stop the data directory and the port are free.
    async fn finish(mut self) {
        self.tasks.shutdown().await;
        self.inputs.requests.close();
        while let Ok(request) = self.inputs.requests.try_recv() {
            self.refuse(request, Refusal::Stopping);
        }
        self.refuse_backlog();
        self.connections.clear();
        self.is_status_stale = true;
        self.publish();
        // Before anything that may take long.
        self.published.resign();
        self.flush_addresses().await;
        while self.states.join_next().await.is_some() {}
        while let Some(done) = self.maintenance.join_next().await {
            finished(done).into_iter().for_each(|done| self.on_maintained(done));
        }
        if !self.has_failed
            && let Some(Flush { round, requests }) = self.node.wal_mut().close()
        {
            self.disk.write(Batch { round, requests });
            let _ = poll_fn(|context| self.disk.poll_done(context)).await;
        }
        self.disk.stop().await;
        drop(self.node);
        for answer in self.stopping.into_iter().flatten() {
            let _ = answer.send(());
        }
    }
}
