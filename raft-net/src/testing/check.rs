//! Holds what the replicas and the clients have seen against a replay of the log on one machine.
//!
//! The log decides the order of all commands, so linearizability needs no search for an order.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use raft_core::{Fault, GroupId, LogId, LogIndex};
use raft_wal::Entry;

use super::host::replica_id;
use super::replica::{NewReplica, Replica};
use crate::machine::checkpoint::Owner;
use crate::machine::dedup::{Dedup, body_of};
use crate::machine::worker::Runner;
use crate::machine::{CannotApply, WriteState, catch_panic};
use crate::outcome::Outcome;
use crate::request::Origin;

/// What [`Cluster::check`](super::Cluster::check) has found. `index` names an entry of the log, and 0 the first state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// A command makes the machine panic or fail.
    #[error("entry {index} cannot be applied: {why}")]
    ApplyFailed {
        /// The entry.
        index: u64,
        /// The error or the message of the panic.
        why: String,
    },
    /// Two machines with equal states come to different states or answers. Look for a clock, random numbers, a global variable
    /// or the order of a hash map.
    #[error("apply is not deterministic: entry {index} leads to {difference}")]
    NotDeterministic {
        /// The entry.
        index: u64,
        /// Both results.
        difference: String,
    },
    /// A snapshot does not bring the state back. Look for `#[serde(skip)]`.
    #[error("a snapshot loses state after entry {index}: {difference}")]
    SnapshotLosesState {
        /// The last entry of the snapshot.
        index: u64,
        /// The state and what was restored, or why nothing was.
        difference: String,
    },
    /// A snapshot includes a command that was applied while it was written, so a restart applies that twice. Look for a lock or
    /// a cell behind an `Arc`.
    #[error("a snapshot that was taken before entry {index} changes with that entry: {difference}")]
    SnapshotChanges {
        /// The entry.
        index: u64,
        /// The snapshot before and after.
        difference: String,
    },
    /// A replica has another state than the log leads to.
    #[error("node {node} has diverged at entry {index}: {difference}")]
    Diverged {
        /// The node.
        node: u64,
        /// The last entry that it had applied.
        index: u64,
        /// Both states.
        difference: String,
    },
    /// A client got a result that no order of the calls explains.
    #[error("the history is not linearizable: a client of node {node} {seen}")]
    NotLinearizable {
        /// The node that the client has called.
        node: u64,
        /// What it got, and why that is wrong.
        seen: String,
    },
    /// A replica has stopped. A [`tracing`] subscriber shows the cause.
    #[error("node {node} is fenced: {fault}")]
    Fenced {
        /// The node.
        node: u64,
        /// The kind of the fault.
        fault: Fault,
    },
    /// A minute after all faults have ended, there is no leader, or a replica has not caught up.
    #[error("the cluster has not recovered a minute after its last fault")]
    Stalled,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    /// With the id that the node has given it.
    Command(Option<(Origin, u64)>),
    Read,
}

pub(super) struct Recorded<V> {
    host: usize,
    pub(super) request: Request,
    pub(super) outcome: Option<Outcome>,
    /// The state that a read has returned.
    view: Option<V>,
}

/// What has happened in a cluster.
pub(super) struct History<V> {
    /// The committed entries, from the first.
    pub(super) log: Vec<Entry>,
    pub(super) calls: Vec<Recorded<V>>,
    /// The calls in the order of time: each when it began, and again with the length of the log when it ended.
    events: Vec<(usize, Option<usize>)>,
    /// The states of the replicas, by applied index, host and life.
    states: BTreeMap<(LogIndex, usize, u64), Option<V>>,
}

impl<V> Default for History<V> {
    fn default() -> Self {
        Self { log: Vec::new(), calls: Vec::new(), events: Vec::new(), states: BTreeMap::new() }
    }
}

impl<V> History<V> {
    pub(super) fn begin(&mut self, host: usize, request: Request) -> usize {
        self.events.push((self.calls.len(), None));
        self.calls.push(Recorded { host, request, outcome: None, view: None });
        self.calls.len() - 1
    }

    pub(super) fn end(&mut self, call: usize, outcome: Outcome, view: Option<V>) {
        self.events.push((call, Some(self.log.len())));
        (self.calls[call].outcome, self.calls[call].view) = (Some(outcome), view);
    }

    /// Ends the pending calls of a host.
    pub(super) fn abandon(&mut self, host: usize, outcome: &Outcome) {
        for call in self.calls.iter_mut().filter(|call| call.host == host) {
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

impl<V: PartialEq + Debug> History<V> {
    pub(super) fn check(&self, new_replica: &NewReplica<V>) -> Result<(), Violation> {
        let replay = Replay::of(&self.log, new_replica)?;
        for ((applied, host, _), state) in &self.states {
            let index = applied.as_u64();
            if let Some(difference) =
                state.as_ref().and_then(|state| differ(state, replay.states.get(index as usize)?))
            {
                return Err(Violation::Diverged { node: *host as u64 + 1, index, difference });
            }
        }
        self.check_clients(&replay)
    }

    fn check_clients(&self, replay: &Replay<V>) -> Result<(), Violation> {
        let mut places = BTreeMap::new();
        for (index, entry) in (1..).zip(&self.log) {
            if let Some((_, Some(request))) = body_of(entry) {
                places.entry((request.origin, request.sequence)).or_insert(index);
            }
        }
        // The last entry whose effect a client has seen, now and when each call began.
        let (mut seen, mut floors) = (0, vec![0; self.calls.len()]);
        for (number, committed) in self.events.iter().copied() {
            let Some(committed) = committed else {
                floors[number] = seen;
                continue;
            };
            let (call, floor) = (&self.calls[number], floors[number]);
            let wrong = |seen: String| Violation::NotLinearizable { node: call.host as u64 + 1, seen };
            let place =
                if let Request::Command(Some(id)) = call.request { places.get(&id).copied() } else { None };
            let index = match (&call.outcome, &call.view, place) {
                (Some(Outcome::Refused(_)), _, Some(index)) => {
                    return Err(wrong(format!("was refused, and its command is entry {index}")));
                }
                (Some(Outcome::Done(_)), Some(view), _) => {
                    let found = (floor..=committed).find(|index| replay.states[*index] == *view);
                    let known = &replay.states[floor];
                    found.ok_or_else(|| {
                        wrong(format!("has read {view:?}, after a client had seen {known:?}"))
                    })?
                }
                (Some(Outcome::Done(answer)), _, Some(index)) if *answer != replay.answers[index - 1] => {
                    let right = &replay.answers[index - 1];
                    return Err(wrong(format!(
                        "got {answer:?} for entry {index}, whose answer is {right:?}"
                    )));
                }
                (Some(Outcome::Done(_)), _, Some(index)) if index > floor => index,
                (Some(Outcome::Done(_)), ..) if matches!(call.request, Request::Command(_)) => {
                    return Err(wrong(format!(
                        "got an answer to a command that is not in the log after entry {floor}"
                    )));
                }
                _ => 0,
            };
            seen = seen.max(index);
        }
        Ok(())
    }
}

fn differ<T: PartialEq + Debug>(found: &T, expected: &T) -> Option<String> {
    (found != expected).then(|| format!("{found:?} in place of {expected:?}"))
}

/// The log, applied by a machine that meets no fault.
struct Replay<V> {
    /// The first state, and the one after each entry.
    states: Vec<V>,
    answers: Vec<Bytes>,
}

impl<V: PartialEq + Debug> Replay<V> {
    /// Applies the log twice, and takes two snapshots before each entry. One is written at once, the other after the entry.
    fn of(log: &[Entry], new_replica: &NewReplica<V>) -> Result<Self, Violation> {
        let [mut main, mut twin, mut early, mut late] = [(); 4].map(|()| Machine::new(new_replica));
        let mut replay = Self { states: Vec::new(), answers: Vec::new() };
        for index in 0.. {
            let failed = |why: CannotApply| Violation::ApplyFailed { index: index + 1, why: why.0 };
            let lost = |difference: String| Violation::SnapshotLosesState { index, difference };
            let state = main.view().map_err(failed)?;
            let other = twin.view().map_err(failed)?;
            differ(&other, &state)
                .map_or(Ok(()), |difference| Err(Violation::NotDeterministic { index, difference }))?;
            let restored =
                main.snapshot().and_then(|write| early.restore(write)).map_err(|why| lost(why.0))?;
            differ(&restored, &state).map_or(Ok(()), |difference| Err(lost(difference)))?;
            replay.states.push(state);

            let Some(entry) = log.get(index as usize) else { break };
            let (index, pending) = (index + 1, main.snapshot());
            let answer = main.apply(entry).map_err(failed)?;
            if let Some(difference) = differ(&twin.apply(entry).map_err(failed)?, &answer) {
                return Err(Violation::NotDeterministic {
                    index,
                    difference: format!("the answer {difference}"),
                });
            }
            let written_late = pending.and_then(|write| late.restore(write)).map_err(|why| lost(why.0))?;
            differ(&written_late, &restored)
                .map_or(Ok(()), |difference| Err(Violation::SnapshotChanges { index, difference }))?;
            replay.answers.push(answer);
        }
        Ok(replay)
    }
}

/// A replica without a node.
struct Machine<V> {
    replica: Box<dyn Replica<V>>,
    runner: Runner,
}

impl<V> Machine<V> {
    fn new(new_replica: &NewReplica<V>) -> Self {
        let mut replica = new_replica();
        let worker = replica.boot().worker().expect("typed machines have workers");
        Self {
            replica,
            runner: Runner::new(worker, Owner { disk: replica_id(0).disk, group: GroupId::ROOT }),
        }
    }

    fn view(&self) -> Result<V, CannotApply> {
        self.replica.view().ok_or_else(|| CannotApply("the state machine panicked".into()))
    }

    fn apply(&mut self, entry: &Entry) -> Result<Bytes, CannotApply> {
        self.runner.push(vec![entry.clone()]);
        let mut ran = self.runner.apply(&mut || false);
        ran.failure.map_or_else(|| Ok(ran.applied.remove(0).response), |(_, why)| Err(why))
    }

    fn snapshot(&mut self) -> Result<WriteState, CannotApply> {
        Ok(self.runner.snapshot()?.1)
    }

    /// Writes a snapshot, restores it here, and returns the state.
    fn restore(&mut self, write: WriteState) -> Result<V, CannotApply> {
        let mut bytes = Vec::new();
        catch_panic(|| write(&mut bytes).map_err(|error| CannotApply(error.to_string())))?;
        self.runner.restore(LogId::ZERO, Dedup::default(), &mut bytes.as_slice())?;
        self.view()
    }
}
