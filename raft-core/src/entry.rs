//! Entries with their payloads, for the two replicas that keep a log in memory.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::effect::{Content, LogChange};
use crate::id::{LogId, LogIndex};
use crate::membership::Membership;
use crate::message::Message;

/// The payload of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Payload<C> {
    /// Nothing. Each leader begins its term with such an entry.
    Noop,
    /// A command of the application.
    Command(C),
    /// A new membership.
    Membership(Membership),
}

/// One entry of a log, with its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry<C> {
    /// The term and index.
    pub id: LogId,
    /// The payload.
    pub payload: Payload<C>,
}

/// The entries of [`crate::Raft::log`], in order and without a gap.
#[derive(Clone, Debug)]
pub(crate) struct Entries<C>(VecDeque<Entry<C>>);

impl<C> Entries<C> {
    pub(crate) fn new(entries: Vec<Entry<C>>) -> Self {
        Self(entries.into())
    }

    pub(crate) fn len(&self) -> u64 {
        self.0.len() as u64
    }

    /// The entries whose index is greater than `index`.
    pub(crate) fn after(&self, index: LogIndex) -> impl DoubleEndedIterator<Item = &Entry<C>> {
        let skipped = self.0.front().map_or(0, |first| index.since(first.id.index.prev()));
        self.0.range(skipped.min(self.len()) as usize..)
    }

    /// Carries out a change of the log. `given` are the entries of the message or proposal that caused the change.
    pub(crate) fn store(&mut self, change: LogChange, given: &mut impl Iterator<Item = Entry<C>>) {
        match change {
            LogChange::Unchanged => {}
            LogChange::Append { cut, entries, content } => {
                if let Some(after) = cut {
                    while self.0.back().is_some_and(|entry| entry.id.index > after) {
                        self.0.pop_back();
                    }
                }

                let id = entries.last_id();
                match content {
                    Content::Noop => self.0.push_back(Entry { id, payload: Payload::Noop }),
                    Content::Membership(membership) => {
                        self.0.push_back(Entry { id, payload: Payload::Membership(membership) });
                    }
                    Content::Payloads => {
                        let is_new = |entry: &Entry<C>| entry.id.index > entries.before().index;
                        self.0.extend(given.filter(is_new).take(entries.len() as usize));
                    }
                }
            }
            LogChange::Restart { .. } => self.0.clear(),
        }
    }

    /// Drops the entries up to `to`, inclusive.
    pub(crate) fn compact(&mut self, to: LogIndex) {
        while self.0.front().is_some_and(|entry| entry.id.index <= to) {
            self.0.pop_front();
        }
    }
}

/// Fills in the memberships of a received append from its entries. Returns `None` if `entries` are not the entries that
/// the append describes.
pub(crate) fn with_memberships<C>(mut message: Message, entries: &[Entry<C>]) -> Option<Message> {
    if let Message::Append(append) = &mut message {
        let before = append.entries.before().index;
        let is_described = |(entry, nth): (&Entry<C>, u64)| {
            entry.id.index == before.plus(nth) && append.entries.contains(entry.id)
        };
        if append.entries.len() != entries.len() as u64 || !entries.iter().zip(1..).all(is_described) {
            return None;
        }
        append.memberships = memberships_of(entries);
    }
    Some(message)
}

pub(crate) fn memberships_of<C>(entries: &[Entry<C>]) -> Vec<(LogIndex, Membership)> {
    let of = |entry: &Entry<C>| match &entry.payload {
        Payload::Membership(membership) => Some((entry.id.index, membership.clone())),
        _ => None,
    };
    entries.iter().filter_map(of).collect()
}
