//! Polls the futures of the broker's own steps, in an order that only the seed decides.
//!
//! A future cannot borrow the cluster. It leaves an *effect* with its [`Io`], and the executor runs that right after the poll. An
//! effect that replies at once takes no time, as a plain call would. Any other wake is an event.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use broker_core::clock::{Clock, Sleep};
use parking_lot::Mutex;
use raft_core::Time;
use tokio::sync::oneshot;

use super::Cluster;
use super::tasks::{Place, Then};
use crate::full::plan::Micros;
use crate::invariant::Checked;

type Effect = Box<dyn FnOnce(&mut Cluster) -> Checked + Send>;
/// Ends with what to do with its result.
type Spawned = Pin<Box<dyn Future<Output = Then<()>>>>;

#[derive(Default)]
pub(super) struct Executor {
    futures: BTreeMap<u64, (Place, Spawned)>,
    last_id: u64,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    now: Micros,
    effects: Vec<Effect>,
    /// Sorted, because Tokio's channels wake in a random order.
    woken: BTreeSet<u64>,
}

/// The way of a future to the cluster.
#[derive(Clone)]
pub(super) struct Io {
    shared: Arc<Mutex<Shared>>,
    place: Place,
    /// How late a timer may be.
    slack: Micros,
}

struct Wakes(Arc<Mutex<Shared>>, u64);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.lock().woken.insert(self.1);
    }
}

impl Io {
    /// Has the cluster do something, and waits for its reply. That may never come, as when the process dies.
    pub(super) fn ask<T: Send + 'static, F>(&self, effect: F) -> impl Future<Output = T> + use<T, F>
    where
        F: FnOnce(&mut Cluster, Then<T>) -> Checked + Send + 'static,
    {
        let (sender, reply) = oneshot::channel();
        self.run(move |it| {
            let respond = move |_: &mut Cluster, answer| {
                drop(sender.send(answer));
                Ok(())
            };
            effect(it, Box::new(respond))
        });
        async { if let Ok(answer) = reply.await { answer } else { pending().await } }
    }

    /// Looks at the cluster.
    pub(super) async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&mut Cluster) -> T + Send + 'static,
    ) -> T {
        let looking = self.ask(|it, respond| {
            let found = look(it);
            respond(it, found)
        });
        looking.await
    }

    /// Has the cluster do something.
    pub(super) fn run(&self, effect: impl FnOnce(&mut Cluster) -> Checked + Send + 'static) {
        self.shared.lock().effects.push(Box::new(effect));
    }

    pub(super) fn with_slack(self, slack: Micros) -> Self {
        Self { slack, ..self }
    }
}

impl Clock for Io {
    fn now(&self) -> Time {
        Time::from_micros(self.shared.lock().now)
    }

    fn sleep(&self, time: Duration) -> Sleep {
        let (place, slack) = (self.place, self.slack);
        Box::pin(self.ask(move |it, respond| {
            let delay = time.as_micros() as Micros + it.transactions.rng.below(slack + 1);
            it.after(place, delay, |it| respond(it, ()));
            Ok(())
        }))
    }
}

impl Cluster {
    /// For the futures of the process on a host.
    pub(super) fn io(&self, host: usize) -> Io {
        Io { shared: self.executor.shared.clone(), place: self.place(host), slack: 0 }
    }

    /// Runs a future in the process on a host, from now on. `then` gets its result.
    pub(super) fn spawn<T: 'static>(
        &mut self,
        host: usize,
        future: impl Future<Output = T> + 'static,
        then: impl FnOnce(&mut Self, T) -> Checked + 'static,
    ) -> Checked {
        let spawned = Box::pin(async move {
            let result = future.await;
            Box::new(move |it: &mut Self, ()| then(it, result)) as Then<()>
        });
        self.executor.last_id += 1;
        self.executor.futures.insert(self.executor.last_id, (self.place(host), spawned));
        self.poll(self.executor.last_id)
    }

    fn poll(&mut self, id: u64) -> Checked {
        let Some((place, mut future)) = self.executor.futures.remove(&id) else { return Ok(()) };
        let waker = Waker::from(Arc::new(Wakes(self.executor.shared.clone(), id)));
        loop {
            self.show_leaders();
            self.show_commits(place);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            let effects = std::mem::take(&mut self.executor.shared.lock().effects);
            effects.into_iter().try_for_each(|effect| effect(self))?;
            let is_woken = self.executor.shared.lock().woken.remove(&id);
            match polled {
                Poll::Ready(then) => return then(self, ()),
                Poll::Pending if !self.is_alive(place) => return Ok(()),
                Poll::Pending if !is_woken => break,
                Poll::Pending => {}
            }
        }
        self.executor.futures.insert(id, (place, future));
        Ok(())
    }

    /// An event begins.
    pub(super) fn show_time(&self) {
        self.executor.shared.lock().now = self.now;
    }

    /// An event has ended.
    pub(super) fn schedule_woken(&mut self) {
        let woken = std::mem::take(&mut self.executor.shared.lock().woken);
        for id in woken {
            if let Some((place, _)) = self.executor.futures.get(&id) {
                self.soon(*place, move |it| it.poll(id));
            }
        }
    }

    /// A process has died.
    pub(super) fn drop_futures(&mut self, host: usize) {
        self.executor
            .futures
            .retain(|_, (place, _)| !matches!(place, Place::Process { host: at, .. } if *at == host));
    }
}
