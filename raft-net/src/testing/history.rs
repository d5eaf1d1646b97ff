//! What has happened in a cluster: its log, the calls of its clients, and the states of its replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogIndex};
use raft_wal::Entry;

use super::conversions::Meant;
use super::program::Backup;
use crate::node::Route;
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
    /// A remote query. See [`Cluster::query`](super::Cluster::query).
    Query(C, Option<Result<A, RequestError>>),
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
    pub(super) route: Route,
    /// Whether the client's types are no types of the cluster's programs.
    pub(super) is_foreign: bool,
    pub(super) outcome: Option<Outcome>,
    /// The state that a read has returned.
    pub(super) view: Option<V>,
}

impl<V> Recorded<V> {
    pub(super) fn is_query(&self) -> bool {
        matches!(self.route, Route::Remote(caller) if caller.is_querying())
    }
}

/// What has happened in a cluster.
pub(super) struct History<V> {
    /// One for each group that the cluster has run. The last is the present one.
    pub(super) eras: Vec<Era<V>>,
    pub(super) calls: Vec<Recorded<V>>,
}

/// What has happened in one group.
pub(super) struct Era<V> {
    pub(super) group: GroupId,
    pub(super) first_voters: Configuration,
    /// The backup that the group has adopted.
    pub(super) backup: Option<Backup>,
    /// The committed entries, from the first, and when each was committed.
    pub(super) log: Vec<Entry>,
    pub(super) committed_at: Vec<Micros>,
    /// The calls in the order of time: each when it began, and again with the length of the log when it ended.
    pub(super) events: Vec<(usize, Option<usize>)>,
    /// The states of the replicas, by applied index, host and life.
    pub(super) states: BTreeMap<(LogIndex, usize, u64), Option<V>>,
}

impl<V> Era<V> {
    pub(super) fn new(group: GroupId, first_voters: Configuration) -> Self {
        Self {
            group,
            first_voters,
            backup: None,
            log: Vec::new(),
            committed_at: Vec::new(),
            events: Vec::new(),
            states: BTreeMap::new(),
        }
    }

    /// The last entry that was committed before this time.
    pub(super) fn committed_before(&self, time: Micros) -> LogIndex {
        LogIndex::new(self.committed_at.partition_point(|at| *at < time) as u64)
    }
}

impl<V> History<V> {
    pub(super) fn new(first_voters: Configuration) -> Self {
        Self { eras: vec![Era::new(GroupId::ROOT, first_voters)], calls: Vec::new() }
    }

    pub(super) fn era(&self) -> &Era<V> {
        self.eras.last().expect("a history begins with the root group")
    }

    pub(super) fn era_mut(&mut self) -> &mut Era<V> {
        self.eras.last_mut().expect("a history begins with the root group")
    }

    pub(super) fn begin(&mut self, now: Micros, host: usize, request: Request) -> usize {
        let call = self.calls.len();
        self.era_mut().events.push((call, None));
        self.calls.push(Recorded {
            host,
            began: now,
            ended: None,
            request,
            command: None,
            downgraded: None,
            route: Route::Replica,
            is_foreign: false,
            outcome: None,
            view: None,
        });
        call
    }

    pub(super) fn end(&mut self, now: Micros, call: usize, outcome: Outcome, view: Option<V>) {
        let era = self.era_mut();
        era.events.push((call, Some(era.log.len())));
        let call = &mut self.calls[call];
        (call.ended, call.outcome, call.view) = (Some(now), Some(outcome), view);
    }

    /// What the clients with other types have meant.
    pub(super) fn meant(&self) -> Meant {
        let meant = |call: &Recorded<V>| match call.request {
            Request::Command(id) if call.is_foreign => id.zip(call.command.clone()),
            _ => None,
        };
        self.calls.iter().filter_map(meant).collect()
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
        self.era_mut().states.entry((applied, host, life)).or_insert_with(view);
    }
}
