//! What has happened in a cluster: its log, the calls of its clients, and the states of its replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_core::LogIndex;
use raft_wal::Entry;

use crate::outcome::{Outcome, RequestError};
use crate::request::Origin;
use crate::simulation::Micros;

/// A call of a client. See [`Cluster::history`](super::Cluster::history).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operation<C, A, V> {
    /// The node that the client has called.
    pub node: u64,
    /// When the call began, on the simulated clock.
    pub began: Duration,
    /// When it ended. `None` while it is pending.
    pub ended: Option<Duration>,
    /// What was called, and what it has returned.
    pub called: Called<C, A, V>,
}

/// The request and the result of an [`Operation`]. The result is `None` while the call is pending.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Called<C, A, V> {
    /// A command.
    Submit(C, Option<Result<A, RequestError>>),
    /// A read, linearizable or local.
    Read(Option<Result<V, RequestError>>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    /// With the id that the node has given it.
    Command(Option<(Origin, u64)>),
    Read,
}

pub(super) struct Recorded<V> {
    pub(super) host: usize,
    pub(super) began: Micros,
    pub(super) ended: Option<Micros>,
    pub(super) request: Request,
    /// The command as the test has given it, and what the node submits if the group does not take its own version yet.
    pub(super) command: Option<Bytes>,
    pub(super) downgraded: Option<Bytes>,
    pub(super) outcome: Option<Outcome>,
    /// The state that a read has returned.
    pub(super) view: Option<V>,
}

/// What has happened in a cluster.
pub(super) struct History<V> {
    /// The committed entries, from the first.
    pub(super) log: Vec<Entry>,
    pub(super) calls: Vec<Recorded<V>>,
    /// The calls in the order of time: each when it began, and again with the length of the log when it ended.
    pub(super) events: Vec<(usize, Option<usize>)>,
    /// The states of the replicas, by applied index, host and life.
    pub(super) states: BTreeMap<(LogIndex, usize, u64), Option<V>>,
}

impl<V> Default for History<V> {
    fn default() -> Self {
        Self { log: Vec::new(), calls: Vec::new(), events: Vec::new(), states: BTreeMap::new() }
    }
}

impl<V> History<V> {
    pub(super) fn begin(&mut self, now: Micros, host: usize, request: Request) -> usize {
        self.events.push((self.calls.len(), None));
        let (ended, command, downgraded, outcome, view) = Default::default();
        self.calls.push(Recorded { host, began: now, ended, request, command, downgraded, outcome, view });
        self.calls.len() - 1
    }

    pub(super) fn end(&mut self, now: Micros, call: usize, outcome: Outcome, view: Option<V>) {
        self.events.push((call, Some(self.log.len())));
        let call = &mut self.calls[call];
        (call.ended, call.outcome, call.view) = (Some(now), Some(outcome), view);
    }

    /// Ends the pending calls of a host.
    pub(super) fn abandon(&mut self, now: Micros, host: usize, outcome: &Outcome) {
        for call in self.calls.iter_mut().filter(|call| call.host == host) {
            call.ended.get_or_insert(now);
            call.outcome.get_or_insert_with(|| outcome.clone());
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.calls.iter().all(|call| call.outcome.is_some())
    }

    pub(super) fn saw(
        &mut self,
        host: usize,
        life: u64,
        applied: LogIndex,
        view: impl FnOnce() -> Option<V>,
    ) {
        self.states.entry((applied, host, life)).or_insert_with(view);
    }
}
