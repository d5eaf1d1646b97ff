//! Lets requests that wait for the same thing share one call to a leader.
//!
//! No timer collects them. A request goes at once if fewer than [`Part::IN_FLIGHT`] calls are on their way, and otherwise with all
//! others that wait when one of those returns.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;

use flotilla_ops::task;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::gateway::Gateway;

/// The work of one request.
pub(crate) trait Part: Sized + Send + 'static {
    /// Parts with the same key can share a call.
    type Key: Clone + Eq + Hash + Send + Sync;
    type Outcome: Send;
    /// The most calls for one key.
    const IN_FLIGHT: usize = 1;
    /// Whether a new caller first lets the runtime serve the requests that have arrived already, so that they join its call.
    const GATHERS: bool = false;

    /// The share of a call that it takes, of `room` in all. One part always fits.
    fn size(&self) -> usize;
    fn room(gateway: &Gateway, key: &Self::Key) -> usize;
    /// Makes the call, and returns the outcome of each part.
    fn call<'a>(
        gateway: &'a Arc<Gateway>,
        key: &'a Self::Key,
        parts: Vec<Self>,
    ) -> BoxFuture<'a, Vec<Self::Outcome>>;

    /// Gets the outcome of a part whose request has gone during the call.
    fn unclaimed(_: &Arc<Gateway>, _: &Self::Key, _: Self::Outcome) {}
}

/// The parts that wait, for each key with a call on its way.
pub(crate) struct Coalescer<P: Part>(Mutex<HashMap<P::Key, Line<P>>>);

struct Line<P: Part> {
    waiting: VecDeque<(P, oneshot::Sender<P::Outcome>)>,
    callers: usize,
    /// Whether a caller has started, and has not taken its first parts yet.
    is_gathering: bool,
}

impl<P: Part> Default for Coalescer<P> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<P: Part> Coalescer<P> {
    /// Queues a part. Returns whether another caller must start.
    fn push(&self, key: &P::Key, part: P, sender: oneshot::Sender<P::Outcome>) -> bool {
        let mut lines = self.0.lock();
        let empty = || Line { waiting: VecDeque::new(), callers: 0, is_gathering: false };
        let line = lines.entry(key.clone()).or_insert_with(empty);
        // A caller that has not taken its parts yet takes this one too.
        let starts = line.callers < P::IN_FLIGHT && (line.waiting.is_empty() || line.callers == 0);
        line.callers += usize::from(starts);
        line.is_gathering |= starts;
        line.waiting.push_back((part, sender));
        starts
    }

    /// The parts of the next call, without those whose requests have gone. If there are none, the caller has ended.
    fn take(&self, key: &P::Key, mut room: usize) -> (Vec<P>, Vec<oneshot::Sender<P::Outcome>>) {
        let mut lines = self.0.lock();
        let mut parts = Vec::new();
        let mut senders = Vec::new();

        let Some(line) = lines.get_mut(key) else { return (parts, senders) };
        line.is_gathering = false;
        line.waiting.retain(|(_, sender)| !sender.is_closed());
        while line.waiting.front().is_some_and(|(part, _)| parts.is_empty() || part.size() <= room)
            && let Some((part, sender)) = line.waiting.pop_front()
        {
            room = room.saturating_sub(part.size());
            parts.push(part);
            senders.push(sender);
        }
        line.callers = line.callers.saturating_sub(usize::from(parts.is_empty()));
        if line.callers == 0 {
            lines.remove(key);
        }
        (parts, senders)
    }

    /// Whether a call for this key is about to leave. A part that joins it waits for no other call.
    pub(crate) fn is_gathering(&self, key: &P::Key) -> bool {
        self.0.lock().get(key).is_some_and(|line| line.is_gathering)
    }
}

/// Fails the parts that wait if their caller panics, so that its key is not stuck.
struct Caller<'a, P: Part>(&'a Coalescer<P>, &'a P::Key);

impl<P: Part> Drop for Caller<'_, P> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.0.lock().remove(self.1);
        }
    }
}

/// Passes on an outcome that has arrived, if its request is dropped before it runs again.
struct Claim<T, F: FnMut(T)> {
    receiver: oneshot::Receiver<T>,
    unclaimed: F,
}

impl<T, F: FnMut(T)> Drop for Claim<T, F> {
    fn drop(&mut self) {
        self.receiver.close();
        if let Ok(outcome) = self.receiver.try_recv() {
            (self.unclaimed)(outcome);
        }
    }
}

impl<P: Part> Coalescer<P> {
    /// Has `part` done in a call, which goes on if this request is dropped. `None` if the outcome is unknown.
    pub(crate) async fn run(
        self: &Arc<Self>,
        gateway: &Arc<Gateway>,
        key: P::Key,
        part: P,
    ) -> Option<P::Outcome> {
        let (sender, receiver) = oneshot::channel();
        if self.push(&key, part, sender) {
            tokio::spawn(task::isolated(self.clone().call_for_all(gateway.clone(), key.clone())));
        }

        let mut claim = Claim { receiver, unclaimed: |outcome| P::unclaimed(gateway, &key, outcome) };
        (&mut claim.receiver).await.ok()
    }

    async fn call_for_all(self: Arc<Self>, gateway: Arc<Gateway>, key: P::Key) {
        let _caller = Caller(&self, &key);
        if P::GATHERS {
            tokio::task::yield_now().await;
        }

        loop {
            let (parts, senders) = self.take(&key, P::room(&gateway, &key));
            if parts.is_empty() {
                return;
            }
            for (sender, outcome) in senders.into_iter().zip(P::call(&gateway, &key, parts).await) {
                if let Err(outcome) = sender.send(outcome) {
                    P::unclaimed(&gateway, &key, outcome);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A part of this size.
    impl Part for usize {
        type Key = ();
        type Outcome = ();
        const IN_FLIGHT: usize = 2;

        fn size(&self) -> usize {
            *self
        }

        fn room(_: &Gateway, (): &()) -> usize {
            unreachable!()
        }

        fn call<'a>(_: &'a Arc<Gateway>, (): &'a (), _: Vec<Self>) -> BoxFuture<'a, Vec<()>> {
            unreachable!()
        }
    }

    #[tokio::test]
    async fn an_outcome_is_unclaimed_unless_its_request_has_received_it() {
        let mut unclaimed = Vec::new();
        for is_received in [true, false] {
            let (sender, receiver) = oneshot::channel();
            let mut claim = Claim { receiver, unclaimed: |outcome| unclaimed.push(outcome) };
            sender.send(is_received).expect("the request waits");
            if is_received {
                assert_eq!((&mut claim.receiver).await, Ok(true));
            }
        }
        assert_eq!(unclaimed, [false]);
    }

    #[test]
    fn parts_that_wait_share_a_call_as_far_as_they_fit_and_nothing_stays_behind() {
        let coalescer = Coalescer::<usize>::default();
        let mut requests = Vec::new();
        let mut push = |part| {
            let (sender, outcome) = oneshot::channel();
            // The request of this one has gone.
            requests.extend((part != 5).then_some(outcome));
            coalescer.push(&(), part, sender)
        };
        let take = || coalescer.take(&(), 10).0;
        assert!(push(1) && !push(2) && coalescer.is_gathering(&()));
        assert_eq!(take(), [1, 2]);
        assert!(push(99), "a second caller");
        assert_eq!(take(), [99]);
        assert_eq!([4, 5, 6, 7].map(&mut push), [false; 4]);
        assert!(!coalescer.is_gathering(&()), "these wait for a call to return");
        assert_eq!([take(), take(), take()], [vec![4, 6], vec![7], vec![]]);
        assert!(!coalescer.0.lock().is_empty() && take().is_empty() && coalescer.0.lock().is_empty());
    }
}
