//! The commands that a replica applies, as a stream.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use raft_core::{LogId, LogIndex};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::machine::feed::{Event, Subscription};
use crate::versions::{Codec, decode_answer};

/// A change of a replica's state. See [`Group::applied`](crate::Group::applied).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Applied<C, A> {
    /// A command was applied. Reads of this replica see its effect.
    Command {
        /// Its place in the log, which is the same on all replicas.
        at: LogId,
        /// The command, converted to the version of this program.
        command: C,
        /// What the machine has answered.
        answer: A,
    },
    /// A snapshot has replaced the state, and the commands in it are left out. Read the state again.
    Restored {
        /// The last entry that the snapshot includes.
        at: LogId,
    },
    /// Changes are left out here, because 16 MiB of them waited in this stream. Read the state again.
    Lagged,
    /// A command was applied whose answer postcard cannot write or read.
    Unreadable {
        /// Its place in the log.
        at: LogId,
    },
}

/// The changes of a replica's state, in the order of the log. It ends when the replica is fenced, closed or removed, or when the
/// node stops.
pub struct AppliedStream<C, A> {
    subscription: Subscription,
    commands: Codec<C>,
    /// The changes up to this entry are left out.
    skipped: LogIndex,
    answers: PhantomData<fn() -> A>,
}

impl<C, A> std::fmt::Debug for AppliedStream<C, A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AppliedStream").finish_non_exhaustive()
    }
}

impl<C: Serialize + DeserializeOwned, A: DeserializeOwned> AppliedStream<C, A> {
    pub(crate) fn new(subscription: Subscription, commands: Codec<C>) -> Self {
        Self { subscription, commands, skipped: LogIndex::ZERO, answers: PhantomData }
    }

    /// Leaves out the changes up to the entry at `index`, inclusive. Pass the index of
    /// [`read_with_index`](crate::Group::read_with_index), and the stream continues exactly after the state that you have read.
    pub fn skip_through(&mut self, index: LogIndex) {
        self.skipped = index;
    }

    /// The next change, for programs that do not use the trait [`Stream`](futures_core::Stream). Cancel safe.
    pub async fn recv(&mut self) -> Option<Applied<C, A>> {
        poll_fn(|context| futures_core::Stream::poll_next(Pin::new(self), context)).await
    }

    fn decode(&self, event: Event) -> Applied<C, A> {
        match event {
            Event::Command { at, command, answer } => {
                match (self.commands.decode(&command), decode_answer(self.commands.version, &answer)) {
                    (Ok(command), Ok(answer)) => Applied::Command { at, command, answer },
                    _ => Applied::Unreadable { at },
                }
            }
            Event::Restored { at } => Applied::Restored { at },
            Event::Lagged => Applied::Lagged,
        }
    }
}

impl<C: Serialize + DeserializeOwned, A: DeserializeOwned> futures_core::Stream for AppliedStream<C, A> {
    type Item = Applied<C, A>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match std::task::ready!(self.subscription.poll(context)) {
                Some(Event::Command { at, .. } | Event::Restored { at })
                    if at.index > LogIndex::ZERO && at.index <= self.skipped => {}
                event => return Poll::Ready(event.map(|event| self.decode(event))),
            }
        }
    }
}
