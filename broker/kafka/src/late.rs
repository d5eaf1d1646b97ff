//! Keeps a late request of the old transaction protocol from counting for the next transaction (KAFKA-17754).
//!
//! Such a request names its producer and its epoch, but not its transaction. A client that gets no response closes the connection,
//! repeats the request on a new one, and goes on, while the network may still deliver the first. So a request does not count if its
//! connection is closed, or if the same producer has since ended a transaction, or committed offsets, over a newer one. The broker
//! closes the connection instead of answering. A client that still uses it then repeats the request, as after any disconnect.
//!
//! Produce needs none of this: a late batch is a duplicate by its sequence, or has an epoch that the producer has given up.

use std::collections::HashMap;
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;

use broker_core::service::transaction::{Protocol, TxnProducer};
use parking_lot::Mutex;

/// A producer is remembered until at least this many others have been noted.
const REMEMBERED: usize = 28_000;

/// The age of a connection, and whether its client still uses it.
#[derive(Debug)]
pub(crate) struct Standing {
    /// Newer connections have greater numbers.
    number: u64,
    is_closed: AtomicBool,
}

impl Standing {
    /// That of a connection which has just been accepted.
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self { number: NEXT.fetch_add(1, Ordering::Relaxed), is_closed: AtomicBool::new(false) }
    }

    /// The client has closed the connection, or its sending half.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

/// The requests that can be late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// AddPartitionsToTxn and AddOffsetsToTxn. Until their transaction has ended, a late one changes nothing.
    Add,
    /// TxnOffsetCommit. A client may send it over another connection than the others.
    CommitOffsets,
    End,
}

/// A request that its client has given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a transactional request arrived too late: its producer closed this connection, or continued on a newer connection"
)]
pub(crate) struct Late;

/// The newest connection of each recent producer.
#[derive(Debug, Default)]
pub(crate) struct Newest {
    /// Keys are hashes, which keeps long transactional ids out of the memory. A collision would cost a client one disconnect.
    hasher: RandomState,
    /// The current generation, and the one before.
    generations: Mutex<[HashMap<u64, u64>; 2]>,
}

impl Newest {
    /// Does the work of a request, and drops it as soon as the request is late. It may wait inside this broker, too.
    ///
    /// # Errors
    /// [`Late`]. Whatever the work has proposed until then belongs to the transaction that the client meant.
    pub(crate) async fn unless_late<T>(
        &self,
        connection: &Standing,
        sender: &TxnProducer,
        step: Step,
        work: impl Future<Output = T>,
    ) -> Result<T, Late> {
        if sender.protocol == Protocol::V2 {
            return Ok(work.await);
        }
        let TxnProducer { id, identity, .. } = sender;
        let key = self.hasher.hash_one((id, identity.id, identity.epoch, step == Step::CommitOffsets));
        if step != Step::Add {
            self.note(key, connection.number);
        }
        let mut work = pin!(work);
        poll_fn(|context| {
            if connection.is_closed.load(Ordering::Relaxed) || self.get(key) > Some(connection.number) {
                return Poll::Ready(Err(Late));
            }
            work.as_mut().poll(context).map(Ok)
        })
        .await
    }

    fn get(&self, key: u64) -> Option<u64> {
        self.generations.lock().iter().filter_map(|generation| generation.get(&key).copied()).max()
    }

    fn note(&self, key: u64, connection: u64) {
        let [current, previous] = &mut *self.generations.lock();
        let known = [current.get(&key), previous.get(&key)].into_iter().flatten();
        let newest = known.copied().fold(connection, u64::max);
        if current.len() >= REMEMBERED {
            *previous = std::mem::take(current);
        }
        current.insert(key, newest);
    }
}

#[cfg(test)]
mod tests {
    use broker_core::service::ProducerIdentity;
    use broker_core::service::transaction::TransactionalId;
    use tokio::sync::oneshot;

    use super::*;

    /// A TxnOffsetCommit waits for the transaction coordinator, whose answer may name the next transaction.
    #[tokio::test]
    async fn a_request_that_is_overtaken_inside_the_broker_does_not_go_on() {
        let (newest, old, new) = (Newest::default(), Standing::new(), Standing::new());
        let identity = ProducerIdentity { id: 1, epoch: 0 };
        let sender = TxnProducer { id: TransactionalId::new("tx"), identity, protocol: Protocol::V1 };
        let (answer, joined) = oneshot::channel();
        let (first, second) = tokio::join!(
            biased;
            newest.unless_late(&old, &sender, Step::CommitOffsets, joined),
            newest.unless_late(&new, &sender, Step::CommitOffsets, async { answer.send(()) }),
        );
        assert_eq!((first, second), (Err(Late), Ok(Ok(()))));
    }

    #[test]
    fn old_producers_are_forgotten() {
        let newest = Newest::default();
        (0..=2 * REMEMBERED as u64).for_each(|key| newest.note(key, 7));
        assert_eq!((newest.get(0), newest.get(REMEMBERED as u64)), (None, Some(7)));
    }
}
