//! Lets requests that wait for the same thing share one call to a leader.
//!
//! No timer collects them. A request goes at once if few others are on their way. Otherwise it waits until enough
//! requests have joined it, or until a call returns.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;

use flotilla_ops::task;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::gateway::Gateway;

/// A call costs far more than a part in it. So a further call starts only once the waiting parts, multiplied by this
/// factor, are as many as the parts on their way.
const WAITING_FACTOR: usize = 2;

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
    /// The parts of the calls that have not returned.
    on_their_way: usize,
    /// Whether a caller has started, and has not taken its first parts yet.
    is_gathering: bool,
}

impl<P: Part> Line<P> {
    fn is_worth_a_call(&self) -> bool {
        self.waiting.len() * WAITING_FACTOR >= self.on_their_way
    }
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
        let empty = || Line { waiting: VecDeque::new(), callers: 0, on_their_way: 0, is_gathering: false };
        let line = lines.entry(key.clone()).or_insert_with(empty);
        line.waiting.push_back((part, sender));

        // A caller that has not taken its parts yet takes this one too.
        let starts = line.callers < P::IN_FLIGHT && !line.is_gathering && line.is_worth_a_call();
        line.callers += usize::from(starts);
        line.is_gathering |= starts;
        starts
    }

    /// The parts of the next call, without those whose requests have gone. If there are none, the caller has ended.
    /// `returned` is the number of parts in the caller's last call.
    fn take(
        &self,
        key: &P::Key,
        mut room: usize,
        returned: usize,
    ) -> (Vec<P>, Vec<oneshot::Sender<P::Outcome>>) {
        let mut lines = self.0.lock();
        let mut parts = Vec::new();
        let mut senders = Vec::new();

        let Some(line) = lines.get_mut(key) else { return (parts, senders) };
        line.is_gathering = false;
        line.on_their_way = line.on_their_way.saturating_sub(returned);
        line.waiting.retain(|(_, sender)| !sender.is_closed());

        let is_worth_a_call = line.is_worth_a_call();
        while is_worth_a_call
            && line.waiting.front().is_some_and(|(part, _)| parts.is_empty() || part.size() <= room)
            && let Some((part, sender)) = line.waiting.pop_front()
        {
            room = room.saturating_sub(part.size());
            parts.push(part);
            senders.push(sender);
        }

        line.on_their_way += parts.len();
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

        let mut returned = 0;
        loop {
            let (parts, senders) = self.take(&key, P::room(&gateway, &key), returned);
            if parts.is_empty() {
                return;
            }

            returned = parts.len();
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
        let take = |returned| coalescer.take(&(), 10, returned).0;
        assert!(push(1) && !push(2) && coalescer.is_gathering(&()));
        assert_eq!(take(0), [1, 2]);
        assert!(push(99), "a second caller");
        assert_eq!(take(0), [99]);
        assert_eq!([4, 5, 6, 7].map(&mut push), [false; 4]);
        assert!(!coalescer.is_gathering(&()), "these wait for a call to return");
        assert_eq!([take(2), take(1), take(2)], [vec![4, 6], vec![7], vec![]]);
        assert!(!coalescer.0.lock().is_empty() && take(1).is_empty() && coalescer.0.lock().is_empty());
    }

    #[test]
    fn few_parts_wait_for_a_large_call_and_many_parts_do_not() {
        let coalescer = Coalescer::<usize>::default();
        let mut requests = Vec::new();
        let mut push = || {
            let (sender, outcome) = oneshot::channel();
            requests.push(outcome);
            coalescer.push(&(), 1, sender)
        };
        let take = |returned| coalescer.take(&(), 100, returned).0.len();

        assert_eq!([(); 6].map(|()| push()), [true, false, false, false, false, false]);
        assert_eq!(take(0), 6);
        assert_eq!([(); 3].map(|()| push()), [false, false, true]);
        assert_eq!(take(0), 3);

        assert!(!push());
        assert_eq!(take(3), 0, "the part is left to the first caller");
        assert_eq!([take(6), take(1)], [1, 0]);
        assert!(coalescer.0.lock().is_empty());
    }
}
