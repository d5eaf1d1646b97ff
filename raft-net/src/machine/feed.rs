//! Tells the handles of a typed machine what it applies. The machine never waits for them.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use raft_core::LogId;
use tokio::sync::{mpsc, watch};

/// The most bytes of events that wait for one subscriber, besides one event of any size.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// What an event counts beside its content.
const EVENT_BYTES: usize = 128;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Command { at: LogId, command: Bytes, answer: Bytes },
    Restored { at: LogId },
    Lagged,
}

impl Event {
    fn bytes(&self) -> usize {
        let Self::Command { command, answer, .. } = self else { return EVENT_BYTES };
        EVENT_BYTES + command.len() + answer.len()
    }
}

#[derive(Debug)]
struct Subscribers {
    /// `None` once the machine applies nothing more.
    queues: Mutex<Option<Vec<Queue>>>,
    /// Spares the machine the lock while there is no subscriber.
    has_any: AtomicBool,
    is_closed: AtomicBool,
}

#[derive(Debug)]
struct Queue {
    events: mpsc::UnboundedSender<Event>,
    bytes: Arc<AtomicUsize>,
    is_lagging: bool,
}

impl Subscribers {
    fn lock(&self) -> MutexGuard<'_, Option<Vec<Queue>>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    /// Returns whether the subscriber is still there.
    fn push(&mut self, event: &Event) -> bool {
        let is_full = self.bytes.load(Ordering::Relaxed) > QUEUED_BYTES_MAX;
        if std::mem::replace(&mut self.is_lagging, is_full) && is_full {
            return !self.events.is_closed();
        }
        let event = if is_full { Event::Lagged } else { event.clone() };
        self.bytes.fetch_add(event.bytes(), Ordering::Relaxed);
        self.events.send(event).is_ok()
    }
}

/// The machine's end. Dropping it ends all subscriptions.
#[derive(Debug)]
pub(crate) struct Publisher {
    subscribers: Arc<Subscribers>,
    changed: watch::Sender<()>,
}

/// The end of the handles.
#[derive(Clone, Debug)]
pub(crate) struct Feed {
    subscribers: Arc<Subscribers>,
    changes: watch::Receiver<()>,
}

/// The events from some moment on.
#[derive(Debug)]
pub(crate) struct Subscription {
    events: mpsc::UnboundedReceiver<Event>,
    bytes: Arc<AtomicUsize>,
}

impl Publisher {
    pub(crate) fn new() -> (Arc<Self>, Feed) {
        let (queues, has_any, is_closed) = (Mutex::new(Some(Vec::new())), false.into(), false.into());
        let subscribers = Arc::new(Subscribers { queues, has_any, is_closed });
        let (changed, changes) = watch::channel(());
        (Arc::new(Self { subscribers: subscribers.clone(), changed }), Feed { subscribers, changes })
    }

    /// The state has changed by these events, and readers can see that.
    pub(crate) fn publish(&self, events: impl IntoIterator<Item = Event>) {
        if self.subscribers.has_any.load(Ordering::SeqCst)
            && let Some(queues) = &mut *self.subscribers.lock()
        {
            for event in events {
                queues.retain_mut(|queue| queue.push(&event));
            }
            self.subscribers.has_any.store(!queues.is_empty(), Ordering::SeqCst);
        }
        self.changed.send_replace(());
    }

    /// The machine applies nothing more. Those who wait for a change wake once, and find out why.
    pub(crate) fn end(&self) {
        *self.subscribers.lock() = None;
        self.changed.send_replace(());
    }

    /// The group was closed or removed. Another machine may take its place.
    pub(crate) fn close(&self) {
        self.subscribers.is_closed.store(true, Ordering::SeqCst);
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        *self.subscribers.lock() = None;
    }
}

impl Feed {
    /// Signals each later change.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        let mut changes = self.changes.clone();
        changes.mark_unchanged();
        changes
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.subscribers.is_closed.load(Ordering::Relaxed)
    }

    pub(crate) fn subscribe(&self) -> Subscription {
        let ((sender, events), bytes) = (mpsc::unbounded_channel(), Arc::<AtomicUsize>::default());
        if let Some(queues) = &mut *self.subscribers.lock() {
            queues.retain(|queue| !queue.events.is_closed());
            queues.push(Queue { events: sender, bytes: bytes.clone(), is_lagging: false });
            self.subscribers.has_any.store(true, Ordering::SeqCst);
        }
        Subscription { events, bytes }
    }
}

impl Subscription {
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let event = std::task::ready!(self.events.poll_recv(context));
        self.bytes.fetch_sub(event.as_ref().map_or(0, Event::bytes), Ordering::Relaxed);
        Poll::Ready(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_subscriber_learns_once_that_it_has_missed_events_and_then_gets_further_ones() {
        let (publisher, feed) = Publisher::new();
        let (mut subscription, command) = (feed.subscribe(), Bytes::from(vec![0; QUEUED_BYTES_MAX / 2]));
        let event = Event::Command { at: LogId::ZERO, command, answer: Bytes::new() };
        let mut next = || subscription.poll(&mut Context::from_waker(std::task::Waker::noop()));
        publisher.publish(vec![event; 5]);
        assert!(matches!(
            [next(), next()],
            [Poll::Ready(Some(Event::Command { .. })), Poll::Ready(Some(Event::Command { .. }))]
        ));
        assert!(matches!([next(), next()], [Poll::Ready(Some(Event::Lagged)), Poll::Pending]));
        publisher.publish([Event::Restored { at: LogId::ZERO }]);
        drop(publisher);
        assert!(matches!([next(), next()], [Poll::Ready(Some(Event::Restored { .. })), Poll::Ready(None)]));
    }
}
