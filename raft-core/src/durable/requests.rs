//! The proposals and reads that wait for an answer.
//!
//! All requests have the same timeout, and later requests have greater keys. So the first request of each map is also
//! the next to expire.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::machine::Machine;
use super::output::{Outcome, Output, Refusal};
use crate::effect::ReadId;
use crate::id::{LogId, LogIndex, Time};

/// A request whose entry is in the log.
#[derive(Debug)]
pub(super) enum Proposal<R> {
    Command(R),
    Change(R),
}

impl<R> Proposal<R> {
    /// The answer for an entry that was applied. `response` is `None` for an entry without a command.
    pub(super) fn done<M: Machine>(self, response: Option<M::Response>) -> Output<'static, M, R> {
        match self {
            Self::Command(request) => {
                Output::Proposal { request, outcome: response.map_or(Outcome::Unknown, Outcome::Done) }
            }
            Self::Change(request) => Output::Change { request, outcome: Outcome::Done(()) },
        }
    }

    pub(super) fn refused<M: Machine>(self, why: Refusal) -> Output<'static, M, R> {
        match self {
            Self::Command(request) => Output::Proposal { request, outcome: Outcome::Refused(why) },
            Self::Change(request) => Output::Change { request, outcome: Outcome::Refused(why) },
        }
    }

    pub(super) fn unknown<M: Machine>(self) -> Output<'static, M, R> {
        match self {
            Self::Command(request) => Output::Proposal { request, outcome: Outcome::Unknown },
            Self::Change(request) => Output::Change { request, outcome: Outcome::Unknown },
        }
    }
}

/// The proposals by term and index, each with its deadline.
#[derive(Debug)]
pub(super) struct Proposals<R>(BTreeMap<LogId, (Time, Proposal<R>)>);

impl<R> Proposals<R> {
    pub(super) fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn insert(&mut self, id: LogId, deadline: Time, proposal: Proposal<R>) {
        self.0.insert(id, (deadline, proposal));
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.0.values().next().map(|(deadline, _)| *deadline)
    }

    pub(super) fn take(&mut self, id: LogId) -> Option<Proposal<R>> {
        self.0.remove(&id).map(|(_, proposal)| proposal)
    }

    /// Takes a proposal that can no longer be committed, now that the entry `applied` is.
    ///
    /// Example: entry 7 of term 3 is applied. A proposal of term 2 at index 6 still waits, so another entry was applied at
    /// its index. A proposal of term 2 at index 9 is lost too, because terms never fall along a log.
    pub(super) fn take_superseded(&mut self, applied: LogId) -> Option<Proposal<R>> {
        Some(self.0.first_entry().filter(|first| *first.key() < applied)?.remove().1)
    }

    pub(super) fn take_expired(&mut self, now: Time) -> Option<Proposal<R>> {
        Some(self.0.first_entry().filter(|first| first.get().0 <= now)?.remove().1)
    }

    /// Takes the proposals up to `index`, inclusive, in any term.
    pub(super) fn take_through(&mut self, index: LogIndex) -> Vec<Proposal<R>> {
        let covered: Vec<LogId> = self.0.keys().copied().filter(|id| id.index <= index).collect();
        covered.into_iter().filter_map(|id| self.take(id)).collect()
    }
}

#[derive(Debug)]
pub(super) struct Reads<R> {
    last_id: u64,
    waiting: BTreeMap<ReadId, Read<R>>,
    /// The confirmed reads among `waiting`, by the index that each must see.
    confirmed: BTreeSet<(LogIndex, ReadId)>,
}

#[derive(Debug)]
struct Read<R> {
    request: R,
    deadline: Time,
    /// `None` until the leader has confirmed the read.
    index: Option<LogIndex>,
}

impl<R> Reads<R> {
    pub(super) fn new() -> Self {
        Self { last_id: 0, waiting: BTreeMap::new(), confirmed: BTreeSet::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn insert(&mut self, deadline: Time, request: R) -> ReadId {
        self.last_id += 1;
        let id = ReadId(self.last_id);
        self.waiting.insert(id, Read { request, deadline, index: None });
        id
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.waiting.values().next().map(|read| read.deadline)
    }

    pub(super) fn confirm(&mut self, id: ReadId, index: LogIndex) {
        if let Some(read) = self.waiting.get_mut(&id) {
            read.index = Some(index);
            self.confirmed.insert((index, id));
        }
    }

    pub(super) fn take(&mut self, id: ReadId) -> Option<R> {
        let read = self.waiting.remove(&id)?;
        if let Some(index) = read.index {
            self.confirmed.remove(&(index, id));
        }
        Some(read.request)
    }

    /// Takes a read that may be served from the state after the entry `applied`.
    pub(super) fn take_ready(&mut self, applied: LogIndex) -> Option<R> {
        let (_, id) = *self.confirmed.first().filter(|(index, _)| *index <= applied)?;
        self.take(id)
    }

    pub(super) fn first_expired(&self, now: Time) -> Option<ReadId> {
        self.waiting.first_key_value().filter(|(_, read)| read.deadline <= now).map(|(id, _)| *id)
    }
}
