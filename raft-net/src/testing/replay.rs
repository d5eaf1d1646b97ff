//! Applies the log on machines that meet no fault, and so finds the mistakes of the machine itself.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use raft_core::{GroupId, LogId, LogIndex, Term};
use raft_wal::Entry;

use super::difference::differ;
use super::host::replica_id;
use super::program::{Program, Replica};
use super::violation::Violation;
use crate::machine::checkpoint::Owner;
use crate::machine::dedup::{Dedup, body_of};
use crate::machine::worker::Runner;
use crate::machine::{Body, CannotApply, WriteState, catch_panic};
use crate::request::RequestId;
use crate::versions::Stored;

/// The machines and kinds of commands that have passed a replay in a later second, in this process.
static WITHOUT_CLOCK: Mutex<BTreeSet<(&str, u8)>> = Mutex::new(BTreeSet::new());
/// Where the snapshots of a replay end. No log of a test gets there.
const RESTORED: LogId = LogId::new(Term::new(1 << 40), LogIndex::new(1 << 40));

/// A program, and the state before the first entry of a log.
pub(super) struct Start<'a, V> {
    pub(super) program: &'a Program<V>,
    pub(super) replica: Box<dyn Fn() -> Box<dyn Replica<V>> + 'a>,
}

impl<V> Start<'_, V> {
    pub(super) fn machine(&self) -> Machine<V> {
        Machine::new((self.replica)())
    }
}

/// The log, applied by a machine that meets no fault.
pub(super) struct Replay<V> {
    /// The first state, and the one after each entry.
    pub(super) states: Vec<V>,
    pub(super) answers: Vec<Bytes>,
    /// The first entry that had another effect after a restore. Any other violation explains the cause more exactly.
    pub(super) discontinuity: Option<Violation>,
}

impl<V: PartialEq + Debug> Replay<V> {
    /// Applies the log twice, and takes two snapshots before each entry. One is written at once, the other after the entry.
    /// The machine that has restored the first snapshot applies the entry too.
    pub(super) fn of(log: &[Entry], start: &Start<'_, V>) -> Result<Self, Violation> {
        let program = start.program;
        let [mut main, mut twin, mut early, mut late] = [(); 4].map(|()| start.machine());
        let mut replay = Self { states: Vec::new(), answers: Vec::new(), discontinuity: None };
        for index in 0.. {
            let failed = |why: CannotApply| Violation::ApplyFailed { index: index + 1, why: why.0 };
            let lost = move |difference: String| Violation::SnapshotLosesState { index, difference };
            let state = main.view().map_err(failed)?;
            let other = twin.view().map_err(failed)?;
            differ(&other, &state)
                .map_or(Ok(()), |difference| Err(Violation::NotDeterministic { index, difference }))?;
            let restored =
                main.snapshot().and_then(|write| early.restore(write)).map_err(|why| lost(why.0))?;
            differ(&restored, &state).map_or(Ok(()), |difference| Err(lost(difference)))?;
            early.check_checkpoint()?;
            replay.states.push(state);

            let Some(entry) = log.get(index as usize) else { break };
            let (index, pending) = (index + 1, main.snapshot());
            let request = body_of(entry).and_then(|(_, request)| request);
            let is_new = request.is_some_and(|request| !main.has_applied(request));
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
            if is_new {
                let continued = early.check_continues(entry, &answer, &main.view().map_err(failed)?);
                replay.discontinuity = replay.discontinuity.or(continued.err().map(lost));
                (program.check_answer)(program.version, &answer)
                    .map_err(|why| Violation::AnswerLost { index, why: why.to_string() })?;
            }
            replay.answers.push(answer);
        }
        replay.repeat_later(log, start)?;
        Ok(replay)
    }

    /// Applies the log again in the next second of the real clock, if it has a kind of command that has not passed that yet.
    fn repeat_later(&self, log: &[Entry], start: &Start<'_, V>) -> Result<(), Violation> {
        let program = start.program;
        let has_variants = program.types.has_variants();
        let variant =
            |command: Bytes| Stored::open(&command).bytes().first().copied().filter(|_| has_variants);
        let kinds: BTreeSet<_> = log
            .iter()
            .filter_map(command_of)
            .map(|command| (program.name, variant(command).unwrap_or(0)))
            .collect();
        let passed = || WITHOUT_CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
        if passed().is_superset(&kinds) {
            return Ok(());
        }
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        std::thread::sleep(Duration::from_secs(now.as_secs() + 1) - now);
        let mut later = start.machine();
        for (index, entry) in (1..).zip(log) {
            let failed = |why: CannotApply| Violation::ApplyFailed { index, why: why.0 };
            let (answer, state) = (later.apply(entry).map_err(failed)?, later.view().map_err(failed)?);
            let difference = differ(&state, &self.states[index as usize]).or_else(|| {
                Some(format!("the answer {}", differ(&answer, &self.answers[index as usize - 1])?))
            });
            if let Some(difference) = difference {
                return Err(Violation::NotDeterministic {
                    index,
                    difference: format!("{difference}, a second later"),
                });
            }
        }
        passed().extend(kinds);
        Ok(())
    }
}

fn command_of(entry: &Entry) -> Option<Bytes> {
    if let Some((Body::Command(command), _)) = body_of(entry) { Some(command) } else { None }
}

/// A replica without a node.
pub(super) struct Machine<V> {
    pub(super) replica: Box<dyn Replica<V>>,
    runner: Runner,
}

impl<V> Machine<V> {
    pub(super) fn new(mut replica: Box<dyn Replica<V>>) -> Self {
        let worker = replica.boot(false).machine.worker().expect("typed machines have workers");
        Self {
            replica,
            runner: Runner::new(worker, Owner { disk: replica_id(0, 0).disk, group: GroupId::ROOT }),
        }
    }

    pub(super) fn has_applied(&self, request: RequestId) -> bool {
        self.runner.dedup().answer(request).is_some()
    }

    pub(super) fn view(&self) -> Result<V, CannotApply> {
        self.replica.view().ok_or_else(|| CannotApply("the state machine panicked".into()))
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Result<Bytes, CannotApply> {
        self.runner.push(vec![entry.clone()]);
        let mut ran = self.runner.apply(&mut || false);
        ran.failure.map_or_else(|| Ok(ran.applied.remove(0).response), |(_, why)| Err(why))
    }

    pub(super) fn query(&mut self, command: &[u8]) -> Option<Bytes> {
        self.runner.query(command).ok()
    }

    pub(super) fn snapshot(&mut self) -> Result<WriteState, CannotApply> {
        Ok(self.runner.snapshot(false)?.1)
    }

    /// Writes a snapshot, restores it here, and returns the state.
    pub(super) fn restore(&mut self, write: WriteState) -> Result<V, CannotApply> {
        let mut bytes = Vec::new();
        catch_panic(|| write(&mut bytes).map_err(|error| CannotApply(error.to_string())))?;
        self.runner.restore(RESTORED, Dedup::default(), &mut bytes.as_slice())?;
        self.view()
    }

    /// Applies the entry after a restored snapshot, and compares the results. That finds what both the snapshot and the
    /// view leave out.
    fn check_continues(&mut self, entry: &Entry, answer: &Bytes, state: &V) -> Result<(), String>
    where
        V: PartialEq + Debug,
    {
        let results = self.apply(entry).and_then(|answer| Ok((answer, self.view()?)));
        let difference = match results {
            Ok((own_answer, own_state)) => differ(&own_state, state)
                .or_else(|| Some(format!("the answer {}", differ(&own_answer, answer)?))),
            Err(why) => Some(format!("a failure: {why}")),
        };

        difference.map_or(Ok(()), |difference| {
            Err(format!("after a restore, the next entry leads to {difference}"))
        })
    }

    /// Makes sure that a machine on disk has the checkpoint of its last [`restore`](Self::restore).
    fn check_checkpoint(&mut self) -> Result<(), Violation> {
        let found = match self.runner.is_on_disk().then(|| self.runner.resume(false)) {
            None | Some(Ok(RESTORED)) => return Ok(()),
            Some(Ok(LogId::ZERO)) => "it has none".to_owned(),
            Some(Ok(last)) => format!("it has that of entry {}", last.index),
            Some(Err(why)) => why.0,
        };
        Err(Violation::WrongCheckpoint { found })
    }
}
