//! The real partition, cleaner, uploader and restore, on a log and a store in memory.

mod cache;
mod formats;
mod restores;
mod tiers;
mod uploads;

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_core::link::{CheckedCopy, CopyStep, LinkState};
use broker_core::partition::cleaner::{self, Action, Pass};
use broker_core::partition::{
    BatchRead, Command, ObjectId, ObjectName, PartitionMachine, PartitionState, Retention, WantedEntries,
};
use broker_core::record::{Batches, LeaderEpoch, Offset, contents};
use broker_core::service::{CommittedRead, ReadLimit};
use broker_core::testing::sample::{self, Keyed, Sample};
use bytes::Bytes;
use raft_core::{GroupId, LogId, LogIndex, Term};
use raft_net::{Body, LogMachine, Prepared};
use raft_wal::{Entry, EntryKind};

use crate::ClusterFolder;
use crate::restore::{Replay, ReplayError};
use crate::state::PartitionEntry;
use crate::testing::{MemoryStore, at_once};
use crate::upload::{Job, NewObject, Policy, Schedule, Tuning, Upload};

const GROUP: GroupId = GroupId::new(7, 1);
const TUNING: Tuning = Tuning {
    interval_ms: 100,
    sweep_ms: 10_000,
    margin_ms: 10,
    retry_ms: 0,
    object_bytes: 10_000,
    chunk_bytes: 150,
    merge_rows: 4,
};
const EMPTY_DISKS: Option<Retention> = Some(Retention { bytes: Some(0), ms: None });

struct Leader {
    machine: PartitionMachine,
    state: Arc<PartitionState>,
    log: BTreeMap<LogIndex, Entry>,
    last: LogId,
    store: Arc<MemoryStore>,
    folder: ClusterFolder,
    schedule: Schedule,
    tuning: Tuning,
    policy: Policy,
    attempts: u64,
    now: i64,
}

impl Leader {
    fn new() -> Self {
        Self::with(TUNING)
    }

    fn with(tuning: Tuning) -> Self {
        let (machine, store) = (PartitionMachine::new(10), Arc::new(MemoryStore::default()));
        let (last, now) = (LogId::new(Term::new(1), LogIndex::ZERO), 1_000_000);
        Self {
            state: machine.state(),
            machine,
            log: BTreeMap::new(),
            last,
            folder: store.folder(),
            store,
            schedule: Schedule::new(LeaderEpoch::from_term(last.term), tuning, now),
            tuning,
            policy: Policy { is_backed_up: true, local_retention: None },
            attempts: 0,
            now,
        }
    }

    /// The log drops every entry as soon as it may.
    fn commit(&mut self, body: Body) {
        self.last.index = self.last.index.next();
        self.machine.appended(self.last, &body);
        self.machine.apply(self.last, &body).unwrap();
        let (kind, payload) = match body {
            Body::Batch(batch) => (EntryKind::Batch, batch),
            Body::Command(command) => (EntryKind::Command, command),
            Body::Noop => (EntryKind::Noop, Bytes::new()),
        };
        self.log.insert(self.last.index, Entry { id: self.last, kind, payload: payload.into() });
        self.log = self.log.split_off(&self.machine.needs_from().unwrap());
    }

    fn command(&mut self, command: Command) {
        self.commit(Body::Command(command.to_bytes()));
    }

    fn propose(&mut self, batch: Bytes) {
        let Prepared::Append(batch) =
            self.machine.prepare(LogId::new(self.last.term, self.last.index.next()), batch)
        else {
            panic!("not appended")
        };
        self.commit(Body::Batch(batch));
    }

    /// Writes a batch for each record of a text such as `a=1 b=2 a`, in which a key alone is a tombstone.
    fn write(&mut self, records: &str) {
        for text in records.split_whitespace() {
            let (key, value) =
                text.split_once('=').map_or((text, None), |(key, value)| (key, Some(value.into())));
            let record = Keyed { key: Some(key.into()), value, timestamp: self.now, header: None };
            self.propose(sample::keyed(&Sample::default(), &[record]));
        }
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut state = Vec::new();
        self.machine.snapshot().unwrap()(&mut state).unwrap();
        state
    }

    /// Another replica takes over from a snapshot, so many terms later.
    fn fail_over(&mut self, snapshot: &[u8], terms: u64) {
        self.machine = PartitionMachine::new(10);
        self.machine.restore(&mut &snapshot[..]).unwrap();
        assert_eq!(self.snapshot(), snapshot);
        (self.state, self.last.term) = (self.machine.state(), Term::new(self.last.term.as_u64() + terms));
        self.schedule = Schedule::new(LeaderEpoch::from_term(self.last.term), self.tuning, self.now);
        self.commit(Body::Noop);
    }

    fn read(&self, from: Offset) -> CommittedRead {
        let limit = ReadLimit::AtLeastOneBatch(1);
        if let Some(read) = self.state.locate_remote(from) {
            let batches = read.take(at_once(self.folder.chunk(GROUP, read)).unwrap(), limit).unwrap();
            return CommittedRead { batches, aborted: Vec::new() };
        }
        let mut read = BatchRead::new(&self.state, from, self.machine.appended_end(), limit);
        while let Some(WantedEntries { first, last, .. }) = read.wanted() {
            read.take(&self.log.range(first..=last).map(|(_, entry)| entry.clone()).collect::<Vec<_>>())
                .unwrap();
        }
        read.finish_committed().unwrap()
    }

    /// What a consumer gets.
    fn text(&self) -> String {
        let (mut from, mut records) = (self.state.tiers(|tiers| tiers.start()), BTreeMap::new());
        while from < self.machine.appended_end() {
            from = add_records(&mut records, self.read(from).batches.concat().into());
        }
        joined(&records)
    }

    /// Lets time pass, with a look in each millisecond.
    fn wait(&mut self, ms: i64) {
        for _ in 0..ms {
            self.now += 1;
            self.state.tiers(|tiers| self.schedule.observe(tiers, self.now));
        }
    }

    fn next(&mut self) -> Option<Job> {
        self.state.tiers(|tiers| self.schedule.next(tiers, self.policy, self.now))
    }

    fn build(&mut self, mut upload: Upload) -> Option<NewObject> {
        while let Some(from) = upload.wanted() {
            upload.feed(self.read(from)).unwrap();
        }
        self.attempts += 1;
        upload.finish(
            &self.state,
            GROUP,
            ObjectId { epoch: self.schedule.epoch(), counter: self.attempts },
            self.now,
        )
    }

    /// PUTs the object that is due, and returns its command.
    fn put(&mut self) -> Bytes {
        self.wait(101);
        loop {
            match self.next().expect("an upload is due") {
                Job::Upload(upload) => {
                    let NewObject { name, parts, command } = self.build(*upload).unwrap();
                    at_once(self.folder.store.put(&self.folder.object(GROUP, name), parts)).unwrap();
                    return command;
                }
                other => self.run(other),
            }
        }
    }

    fn run(&mut self, job: Job) {
        match job {
            Job::Submit(command) => self.commit(Body::Command(command)),
            Job::Upload(upload) => {
                let NewObject { name, parts, command } = self.build(*upload).unwrap();
                at_once(self.folder.store.put(&self.folder.object(GROUP, name), parts)).unwrap();
                self.commit(Body::Command(command));
            }
            Job::Sweep(sweep) => {
                self.schedule.published(self.now);
                for name in self
                    .schedule
                    .swept(sweep.classify(at_once(self.folder.objects(GROUP)).unwrap()), self.now)
                {
                    self.store.objects().remove(&self.folder.object(GROUP, name));
                }
            }
        }
        self.state.tiers(|tiers| self.schedule.ended(true, tiers, self.now));
    }

    /// Waits for an interval, and does all that is due. Returns the number of jobs.
    fn work(&mut self) -> usize {
        self.wait(101);
        let mut jobs = 0;
        while let Some(job) = self.next() {
            self.run(job);
            jobs += 1;
            assert!(jobs < 100);
        }
        if let Some(command) = self.state.tiers(|tiers| self.schedule.drop_due(tiers, self.policy, self.now))
        {
            self.commit(Body::Command(command));
        }
        jobs
    }

    fn upload(&mut self, records: &str) {
        self.write(records);
        self.work();
    }

    fn sweep(&mut self) {
        self.now += self.tuning.sweep_ms as i64;
        self.work();
    }

    /// Runs a pass that keeps no old tombstone. With `is_held`, the backup has a say. Returns whether one was due.
    fn clean(&mut self, is_held: bool) -> bool {
        let tuning =
            cleaner::Tuning { settle_ms: 0, chunk_bytes: 1, merge_bytes: 0, ..cleaner::Tuning::default() };
        let policy = cleaner::Policy {
            delete_retention_ms: 0,
            min_lag_ms: 0,
            max_lag_ms: u64::MAX,
            min_dirty_ratio: 0.0,
            segment_bytes: 1,
            segment_ms: 1,
            retention_ms: None,
        };
        let mut schedule = cleaner::Schedule::default();
        self.now += 1;
        (0..2).for_each(|_| schedule.observe(&self.state, &tuning, self.now));
        schedule.observe_backup(is_held.then(|| self.state.tiers(|tiers| self.tuning.cleanable_end(tiers))));
        let Some(job) = schedule.due(&self.state, &policy, &tuning, self.now) else { return false };
        let mut pass = Pass::new(job, &self.state, tuning, u64::MAX, [7; 16]);
        loop {
            match pass.advance(&self.state, self.now).unwrap() {
                Action::Read(offset) => pass.feed(self.read(offset).batches).unwrap(),
                Action::Submit(command) => self.commit(Body::Command(command)),
                Action::Propose(step) => self.propose(step),
                Action::Yield => {}
                Action::End(_) => return true,
            }
        }
    }

    /// The offsets of the rows, such as `0..2 2..3`.
    fn table(&self) -> String {
        self.state.tiers(|tiers| {
            tiers.objects().map(|row| format!("{}..{}", row.from, row.name.to)).collect::<Vec<_>>().join(" ")
        })
    }

    fn row(&self, number: usize) -> ObjectName {
        self.state.tiers(|tiers| tiers.objects().nth(number).unwrap().name)
    }

    fn lose(&self, number: usize) {
        self.store.objects().remove(&self.folder.object(GROUP, self.row(number)));
    }

    fn entry(&self) -> PartitionEntry {
        let (start, end) = self.state.tiers(|tiers| (tiers.start(), tiers.uploaded_end()));
        PartitionEntry { epoch: self.schedule.epoch(), start, end, ..PartitionEntry::default() }
    }

    fn restored(&self, entry: PartitionEntry) -> Result<String, ReplayError> {
        Restoring::default().go_on(&self.folder, entry, usize::MAX)
    }
}

/// A copy that is being restored.
#[derive(Default)]
struct Restoring {
    state: LinkState,
    records: BTreeMap<Offset, String>,
}

impl Restoring {
    fn take(&mut self, replay: &mut Replay, steps: usize) -> Result<String, ReplayError> {
        for _ in 0..steps {
            let Some((step, bytes)) = at_once(replay.next())? else { break };
            assert_eq!((step.from, CheckedCopy::parse(bytes.clone()).unwrap().step), (self.state.end, step));
            add_records(&mut self.records, bytes.slice_ref(CopyStep::decode(&bytes).unwrap().1));
            self.state = self.state.after(&step);
            self.records = self.records.split_off(&self.state.start);
        }
        Ok(joined(&self.records))
    }

    fn go_on(
        &mut self,
        folder: &ClusterFolder,
        entry: PartitionEntry,
        steps: usize,
    ) -> Result<String, ReplayError> {
        self.take(&mut Replay::new(folder.clone(), GROUP, entry, self.state), steps)
    }
}

/// Returns the offset after the batches.
fn add_records(records: &mut BTreeMap<Offset, String>, batches: Bytes) -> Offset {
    let text = |bytes: Bytes| String::from_utf8(bytes.into()).unwrap();
    let mut end = Offset::ZERO;
    for batch in Batches::new(batches).map(Result::unwrap) {
        for it in contents(&batch, u64::MAX).unwrap().map(Result::unwrap) {
            let value = it.value.map(|value| format!("={}", text(value))).unwrap_or_default();
            records.insert(it.offset, format!("{}:{}{value}", it.offset, text(it.key.unwrap())));
        }
        end = batch.end_offset();
    }
    end
}

fn joined(records: &BTreeMap<Offset, String>) -> String {
    records.values().cloned().collect::<Vec<_>>().join(" ")
}
