//! A host whose state is in a simulated database, and the mistakes that such a host can make.

use std::cell::Cell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};

use raft_core::conformance::{self, History, Host, Input, Start};
use raft_core::durable::{
    DiskMachine, DurableReplica, Export, Flush, Import, Machine, Output, Packet, Record, RestoreError,
    StateMachine, Task, Write,
};
use raft_core::{DiskId, LogId, Message, NodeId, Raft, ReplicaId, Time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    DoesNotSyncFlushes,
    /// Stores the state and the applied id in two transactions.
    FlushesTheIdSeparately,
    ExportsTheLiveState,
    KeepsAnUnfinishedImport,
    DeletesTheStateBeforeTheCommit,
    CommitsTheIdSeparately,
    CommitsWithoutTheId,
    KeepsItsCache,
    RunsNoTasks,
}

thread_local! {
    pub(crate) static MISTAKE: Cell<Option<Mistake>> = const { Cell::new(None) };
}

fn makes(mistake: Mistake) -> bool {
    MISTAKE.get() == Some(mistake)
}

#[derive(Clone, Default)]
pub(crate) struct Database(Arc<Mutex<Contents>>);

#[derive(Clone, Default)]
struct Contents {
    history: History,
    applied: LogId,
    owner: Option<ReplicaId>,
    imported: Vec<u8>,
    /// What the running machine has applied.
    live: History,
    /// The number of transactions until the power fails.
    fails_after: Option<u8>,
}

impl Database {
    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap()
    }

    fn transact(&self, change: impl FnOnce(&mut Contents)) {
        let mut contents = self.lock();
        if contents.fails_after != Some(0) {
            contents.fails_after = contents.fails_after.map(|count| count - 1);
            change(&mut contents);
        }
    }

    fn replace(&self, history: History, applied: LogId, is_atomic: bool) {
        self.transact(|contents| {
            contents.history = history;
            contents.applied = if is_atomic { applied } else { contents.applied };
        });
        self.transact(|contents| contents.applied = applied);
    }

    pub(crate) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.lock().clone())))
    }

    pub(crate) fn open(&self) -> Cache {
        let mut contents = self.lock();
        contents.fails_after = None;
        contents.live = contents.history.clone();
        Cache { history: contents.history.clone(), applied: contents.applied, database: self.clone() }
    }
}

/// The state, with the changes that are not durable yet.
pub(crate) struct Cache {
    pub(crate) history: History,
    applied: LogId,
    database: Database,
}

impl Machine for Cache {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, id: LogId, command: &u64) -> u64 {
        self.applied = id;
        self.database.lock().live.push(*command);
        self.history.push(*command)
    }

    fn command_bytes(_: &u64) -> usize {
        8
    }
}

impl DiskMachine for Cache {
    fn applied(&self) -> LogId {
        self.applied
    }

    fn owner(&self) -> Option<ReplicaId> {
        self.database.lock().owner
    }

    fn claim(&mut self, owner: ReplicaId) -> Result<(), RestoreError> {
        self.applied = LogId::ZERO;
        self.database.replace(self.history.clone(), self.applied, true);
        self.database.transact(|contents| contents.owner = Some(owner));
        Ok(())
    }

    fn flush(&mut self) -> Flush {
        let history = self.history.clone();
        let applied = self.applied;
        let database = self.database.clone();

        Box::new(move || {
            if !makes(Mistake::DoesNotSyncFlushes) {
                database.replace(history, applied, !makes(Mistake::FlushesTheIdSeparately));
            }
            Ok(())
        })
    }

    fn export(&self, chunk_bytes: usize) -> Export {
        let view = self.history.snapshot();
        let database = self.database.clone();

        Box::new((0..).map_while(move |nth| {
            let live = makes(Mistake::ExportsTheLiveState).then(|| database.lock().live.snapshot());
            live.as_ref().unwrap_or(&view).chunks(chunk_bytes).nth(nth).map(|chunk| Ok(chunk.to_vec()))
        }))
    }

    fn import(&mut self) -> Box<dyn Import> {
        if !makes(Mistake::KeepsAnUnfinishedImport) {
            self.database.transact(|contents| contents.imported.clear());
        }
        Box::new(self.database.clone())
    }

    fn imported(&mut self) {
        if !makes(Mistake::KeepsItsCache) {
            *self = self.database.open();
        }
    }
}

impl Import for Database {
    fn write(&mut self, chunk: &[u8]) -> Result<(), RestoreError> {
        self.transact(|contents| contents.imported.extend(chunk));
        Ok(())
    }

    fn commit(&mut self, last: LogId) -> Result<(), RestoreError> {
        let mut history = History::default();
        history.restore(&self.lock().imported)?;
        if makes(Mistake::DeletesTheStateBeforeTheCommit) {
            self.transact(|contents| contents.history = History::default());
        }

        let applied = if makes(Mistake::CommitsWithoutTheId) { self.lock().applied } else { last };
        self.replace(history, applied, !makes(Mistake::CommitsTheIdSeparately));
        self.transact(|contents| contents.imported.clear());
        Ok(())
    }
}

pub(crate) struct DatabaseHost {
    replica: DurableReplica<Cache>,
    records: Vec<Record<u64>>,
    database: Database,
    /// The work in progress, oldest first. A crash loses it.
    work: VecDeque<Work>,
}

enum Work {
    Write(Write<u64>),
    Task(Task),
}

impl Host for DatabaseHost {
    type Disk = (Vec<Record<u64>>, Database);
    type Packet = Packet<u64>;

    const ACCEPTS_NEW_NODES: bool = true;

    fn format(node: NodeId, random: u128) -> (Self::Disk, DiskId) {
        let record = Record::format(node, random);
        let id = record.replica().disk;
        ((vec![record], Database::default()), id)
    }

    fn open((records, database): Self::Disk, Start { founders, options, seed, now, .. }: Start) -> Self {
        let replica = DurableReplica::open_on_disk(
            records.clone(),
            database.open(),
            &founders,
            options.into(),
            seed,
            now,
        );
        Self { replica: replica.unwrap(), records, database, work: VecDeque::new() }
    }

    fn handle(&mut self, now: Time, input: Input<Self::Packet>) {
        match input {
            Input::Tick => self.replica.tick(now),
            Input::Packet { packet, .. } => self.replica.receive(now, packet),
            Input::Propose(command) => self.replica.propose(now, command, command),
            Input::Read(read) => self.replica.read(now, read),
            Input::Change(change) => self.replica.change_membership(now, change, 0),
            Input::Snapshot => self.replica.take_snapshot(),
        }
    }

    fn sync(&mut self, now: Time) -> bool {
        match self.work.pop_front() {
            Some(Work::Task(task)) => self.replica.finished(now, task.run()),
            Some(Work::Write(write)) => {
                let Ok(receipt) = write.store(|record| {
                    self.records.retain(|_| !record.is_checkpoint());
                    self.records.push(record);
                    Ok::<(), Infallible>(())
                });
                self.replica.stored(now, receipt);
            }
            None => return false,
        }
        true
    }

    fn poll(&mut self, _: Time) -> Option<conformance::Output<Self::Packet>> {
        loop {
            match self.replica.poll()? {
                Output::Write(write) => self.work.push_back(Work::Write(write)),
                Output::Task(task) if !makes(Mistake::RunsNoTasks) => self.work.push_back(Work::Task(task)),
                Output::Send(packet) => return Some(conformance::Output::Send { to: packet.to(), packet }),
                Output::Proposal { request, outcome } => {
                    return Some(conformance::Output::Proposal { command: request, outcome });
                }
                Output::Read { request, state } => {
                    let state = state.ok().map(|cache| cache.history.clone());
                    return Some(conformance::Output::Read { read: request, state });
                }
                _ => {}
            }
        }
    }

    fn crash(self) -> Self::Disk {
        (self.records, self.database)
    }

    /// With four operations, the database has also written its cache by itself, and so may be ahead of the records.
    fn crash_within_write(mut self, operations: u8) -> Self::Disk {
        let Cache { history, applied, .. } = self.replica.stale_state();
        if operations == 4 {
            self.database.replace(history.clone(), *applied, true);
            return self.crash();
        }

        self.database.lock().fails_after = Some(operations);
        match self.work.pop_front() {
            Some(Work::Task(task)) => drop(task.run()),
            Some(Work::Write(write)) => self.records.push(write.record().clone()),
            None => {}
        }
        self.crash()
    }

    fn raft(&self) -> &Raft {
        self.replica.raft()
    }

    fn state(&self) -> &History {
        &self.replica.stale_state().history
    }

    fn message(packet: &Self::Packet) -> Option<Message> {
        packet.message().cloned()
    }
}
