//! A partition of `broker`, and the idempotent producers that write to it.
//!
//! A producer has up to five batches in flight. It repeats the oldest one without an answer, and never gives up. So the
//! partition must have each batch once and in order. Some answers are lost. The producer then pauses, and the leader that
//! gets the repeated batch may have started from a snapshot meanwhile.
//!
//! A producer that the partition has forgotten for being idle stops.

use std::collections::{BTreeMap, VecDeque};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_core::partition::cleaner::Policy;
use broker_core::partition::{
    AgeProducers, Answer, BatchRefusal, BeginPass, Command, DateIds, Keep, PRODUCERS_MAX, PartitionMachine,
    PartitionState, Seal, WINDOW, producers_of,
};
use broker_core::record::{BatchHeader, HEADER_BYTES, MAGIC, Offset};
use broker_core::service::{CompactionStatus, PartitionView, ProducerIdentity};
use broker_core::share::Settle;
use bytes::{BufMut, Bytes, BytesMut};
use raft_core::{LogId, LogIndex, SoftState};
use raft_net::log_machine::{Body, CannotApply, Prepared};
use raft_net::{LogMachine, WriteState};
use tokio::sync::watch;

use super::compaction::Ledger;
use super::faulty::partition::{End, FaultyPartition};
use super::producer_ages::Arrivals;
use super::{Effect, Hosted, Model, Readers, Verdict, demand, encode};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::{Rng, mix};

/// One in so many answers is lost.
const LOST: u64 = 5;
/// How many batches others send before a producer repeats one whose answer was lost.
const PAUSE: usize = 40;
/// One in so many commands is a seal.
const SEALS: u64 = 4;
/// One in so many of the others ages the producers.
const AGINGS: u64 = 3;

/// What a partition shares with its readers.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) state: Arc<PartitionState>,
    pub(crate) view: watch::Receiver<PartitionView>,
}

/// The real partition. Clients see the offsets of its first and next record, retention sees its last seal, cleaners see
/// their progress, and operators its producers.
pub(super) fn host(mutant: Option<Mutant>) -> Hosted {
    let real = PartitionMachine::new(PRODUCERS_MAX);
    let (shared, end) = (Shared { state: real.state(), view: real.watch() }, End::default());
    let (seen, appended_end) = (shared.clone(), end.clone());
    let view = move |machine: &dyn LogMachine| {
        let PartitionView { log_start, mut high_watermark, .. } = *seen.view.borrow();
        if mutant == Some(Mutant::RecordsAboveCommitServed) {
            high_watermark = Offset::new(appended_end.load(Ordering::Relaxed));
        }
        let CompactionStatus { written_bytes, is_running, .. } = seen.state.compaction();
        let producers = producers_of(&machine.query(&[])).unwrap_or_default();
        let producers: Vec<i64> = producers.iter().map(|producer| producer.id).collect();
        encode(&((log_start, high_watermark, seen.state.last_seal(), (written_bytes, is_running)), producers))
    };
    let hosted = match mutant {
        Some(
            mutant @ (Mutant::SnapshotWithoutProducers
            | Mutant::SnapshotWithoutSeals
            | Mutant::SnapshotWithoutPasses
            | Mutant::SnapshotWithoutShareGroups
            | Mutant::SnapshotWithoutJobIds),
        ) => {
            let forgets = PartitionMachine::new(if mutant == Mutant::SnapshotWithoutProducers {
                0
            } else {
                PRODUCERS_MAX
            });
            Hosted::new(Forgetful { real, forgets, mutant }, view)
        }
        Some(
            mutant @ (Mutant::RecordsAboveCommitServed
            | Mutant::RepeatedBatchAtAnotherOffset
            | Mutant::StepOfEarlierPassApplied
            | Mutant::LogDroppedUnderPass
            | Mutant::CommandOfOldTermApplied
            | Mutant::CommandOfOldResetApplied
            | Mutant::ProducerAgedByTimestamps
            | Mutant::DelayAboveSettled
            | Mutant::ReplacedJobRedriven
            | Mutant::SeveralReplacementsCancelNothing
            | Mutant::UncommittedJobIdsIgnored),
        ) => Hosted::new(FaultyPartition { real, end, mutant, pass: 0 }, view),
        _ => Hosted::new(real, view),
    };
    Hosted { readers: Readers { partition: Some(shared), ..Readers::default() }, ..hosted }
}

/// A partition whose snapshots lack the producers, the seals, the passes, the share groups or the job ids: they are
/// those of another machine, which remembers none.
struct Forgetful {
    real: PartitionMachine,
    forgets: PartitionMachine,
    mutant: Mutant,
}

impl LogMachine for Forgetful {
    fn prepare(&mut self, at: LogId, batch: Bytes) -> Prepared {
        self.real.prepare(at, batch)
    }

    fn knows(&self, command: &[u8]) -> bool {
        self.real.knows(command)
    }

    fn appended(&mut self, id: LogId, body: &Body) {
        self.real.appended(id, body);
        self.forgets.appended(id, body);
    }

    fn truncated(&mut self, after: LogIndex) {
        self.real.truncated(after);
        self.forgets.truncated(after);
    }

    fn apply(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        let is_forgotten = match (self.mutant, body) {
            (Mutant::SnapshotWithoutProducers, Body::Command(command)) => {
                AgeProducers::from_bytes(command).is_some()
            }
            (Mutant::SnapshotWithoutSeals, Body::Command(command)) => Seal::from_bytes(command).is_some(),
            (Mutant::SnapshotWithoutPasses, Body::Command(command)) => {
                BeginPass::from_bytes(command).is_some()
            }
            (Mutant::SnapshotWithoutShareGroups, Body::Command(command)) => {
                Settle::from_bytes(command).is_some()
            }
            (Mutant::SnapshotWithoutJobIds, Body::Command(command)) => DateIds::from_bytes(command).is_some(),
            _ => false,
        };
        self.forgets.apply(id, if is_forgotten { &Body::Noop } else { body })?;
        self.real.apply(id, body)
    }

    fn query(&self, query: &[u8]) -> Bytes {
        self.real.query(query)
    }

    fn snapshot(&self) -> Option<WriteState> {
        self.forgets.snapshot()
    }

    fn needs_from(&self) -> Option<LogIndex> {
        self.real.needs_from()
    }

    fn restore(&mut self, state: &mut dyn Read) -> Result<(), CannotApply> {
        let mut bytes = Vec::new();
        state.read_to_end(&mut bytes).map_err(|error| CannotApply(error.to_string()))?;
        self.forgets.restore(&mut &bytes[..])?;
        self.real.restore(&mut &bytes[..])
    }

    fn needs_prompt_commits(&self) -> bool {
        self.real.needs_prompt_commits()
    }

    fn role_changed(&mut self, state: SoftState) {
        self.real.role_changed(state);
    }
}

/// Such a command changes nothing that clients see.
fn is_of_bucket(command: &[u8]) -> bool {
    matches!(
        Command::from_bytes(command),
        Some(
            Command::Uploaded(_)
                | Command::UploadedTo(..)
                | Command::ForgetUploads(_)
                | Command::LocalStartAt(_)
        )
    )
}

/// A batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Batch {
    pub(crate) producer: i64,
    pub(crate) sequence: i32,
    pub(crate) records: i32,
}

impl Batch {
    /// Its records. A few keys are frequent, many are rare, and some records are tombstones or have no key.
    fn records(self) -> Vec<u8> {
        let mut records = Vec::new();
        for delta in 0..self.records as u8 {
            let [key, kind, value, ..] =
                mix((self.producer << 32 | i64::from(self.sequence + i32::from(delta))) as u64).to_le_bytes();
            // Each number is small, so that it is one byte: twice its value, and 1 for null.
            let key: &[u8] = if key == 0 { &[1] } else { &[2, key % if key < 128 { 6 } else { 60 }] };
            let value: &[u8] = if kind < 64 { &[1] } else { &[2, value] };
            let record = [&[0, 0, 2 * delta], key, value, &[0]].concat();
            records.push(2 * record.len() as u8);
            records.extend(record);
        }
        records
    }

    fn encode(self) -> Bytes {
        let timestamp = if self.producer % 2 == 0 { i64::from(self.sequence) } else { -1 };
        self.encode_as(ProducerIdentity { id: self.producer, epoch: 0 }, self.sequence, 0, timestamp)
    }

    /// Its records under any header.
    pub(crate) fn encode_as(
        self,
        sender: ProducerIdentity,
        sequence: i32,
        attributes: i16,
        timestamp: i64,
    ) -> Bytes {
        let records = self.records();
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + records.len());
        bytes.put_i64(0); // The base offset, which the partition sets.
        bytes.put_i32((HEADER_BYTES - 12 + records.len()) as i32);
        bytes.put_i32(-1); // The leader epoch, too.
        bytes.put_i8(MAGIC);
        bytes.put_u32(0);
        bytes.put_i16(attributes);
        bytes.put_i32(self.records - 1);
        bytes.put_i64(timestamp);
        bytes.put_i64(timestamp);
        bytes.put_i64(sender.id);
        bytes.put_i16(sender.epoch);
        bytes.put_i32(sequence);
        bytes.put_i32(self.records);
        bytes.put_slice(&records);
        let crc = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes.freeze()
    }
}

#[derive(Debug, Default)]
struct Producer {
    next_sequence: i32,
    /// The last batches, from the oldest one without an answer on, and whether each is answered.
    open: VecDeque<(Batch, bool)>,
    /// It pauses until so many batches were sent.
    pauses_until: usize,
}

#[derive(Debug, Default)]
pub(super) struct Producers {
    producers: BTreeMap<i64, Producer>,
    sent: BTreeMap<u64, Batch>,
    /// The offset of each batch in the log.
    offsets: BTreeMap<Batch, i64>,
    /// The next sequence in the log, by producer.
    next: BTreeMap<i64, i32>,
    start: i64,
    end: i64,
    /// The end at the last seal.
    sealed: Option<Offset>,
    /// `None` unless the partition is compacted.
    ledger: Option<Ledger>,
    /// Whether the last entry was one of a cleaner.
    is_cleaning: bool,
    arrivals: Arrivals,
    /// Whether the partition remembers other producers than it should.
    has_other_producers: bool,
}

impl Producers {
    pub(super) fn new(compaction: Option<Policy>) -> Self {
        Self { ledger: compaction.map(|policy| Ledger::new(policy.delete_retention_ms)), ..Self::default() }
    }

    /// Follows an entry of a cleaner. Returns whether it is one.
    fn cleaned(&mut self, Effect { number, change, .. }: &Effect) -> Result<bool, String> {
        let Some(ledger) = self.ledger.as_mut().filter(|_| !self.sent.contains_key(number)) else {
            return Ok(false);
        };
        match (Keep::decode(change), BeginPass::from_bytes(change)) {
            (Some((keep, chunk)), _) => ledger.kept(*number, keep, &change.slice_ref(chunk))?,
            (None, Some(pass)) => ledger.begun(pass),
            (None, None) => return Ok(false),
        }
        Ok(true)
    }

    fn append(&mut self, batch: Batch, bytes: &Bytes, answer: &[u8]) -> Verdict {
        let header = BatchHeader::parse(bytes).map_err(|error| error.to_string())?;
        let next = self.next.entry(batch.producer).or_default();
        if self.arrivals.was_forgotten(batch.producer) {
            *next = batch.sequence;
        }
        self.arrivals.note(batch.producer, self.end);
        demand!(batch.sequence >= *next, "has {batch:?} twice, the second time at {}", header.base_offset);
        demand!(batch.sequence == *next, "has {batch:?}, and not all batches before it: {next} is next");
        *next += batch.records;
        let expected = Answer::Appended { base_offset: self.end };
        let found = Answer::from_bytes(answer);
        demand!(
            header.base_offset == self.end && found == Some(expected),
            "has {batch:?} at {} and answers with {found:?}, but {} is the next offset",
            header.base_offset,
            self.end
        );
        self.offsets.insert(batch, self.end);
        self.end += i64::from(batch.records);
        self.ledger.as_mut().map_or(Ok(()), |ledger| ledger.appended(bytes))
    }
}

impl Model for Producers {
    fn invariant(&self) -> Invariant {
        match (self.has_other_producers, self.is_cleaning) {
            (true, _) => Invariant::X25,
            (false, true) => Invariant::X10,
            (false, false) => Invariant::X7,
        }
    }

    /// The oldest records go, the newest ones are sealed, or the producers age.
    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let offset = self.end - rng.tailed(0, 10) as i64;
        // A compacted partition must keep enough records to clean.
        let offset =
            if self.ledger.is_some() { offset.min(self.start + rng.tailed(0, 5) as i64) } else { offset };
        if number.is_multiple_of(SEALS) {
            return Seal { time_ms: offset }.to_bytes();
        }
        if number.is_multiple_of(AGINGS) {
            return Arrivals::command(self.end, self.sent.len()).to_bytes();
        }
        Command::StartAt(Offset::new(offset)).to_bytes()
    }

    fn batch(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let sent = self.sent.len();
        let ready = self.producers.iter().filter(|(_, producer)| producer.pauses_until <= sent);
        let ready: Vec<i64> =
            ready.map(|(id, _)| *id).filter(|id| !self.arrivals.was_forgotten(*id)).collect();
        let new = self.producers.len() as i64;
        let id = rng.pick(&ready).copied().filter(|_| rng.chance(900)).unwrap_or(new);
        let producer = self.producers.entry(id).or_default();
        let is_repeated = producer.open.len() == WINDOW || rng.chance(400);
        let batch = match producer.open.front().filter(|_| is_repeated) {
            Some((oldest, _)) => *oldest,
            None => {
                let records = rng.between(1, 5) as i32;
                let batch = Batch { producer: id, sequence: producer.next_sequence, records };
                producer.next_sequence += records;
                producer.open.push_back((batch, false));
                batch
            }
        };
        self.sent.insert(number, batch);
        batch.encode()
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        self.is_cleaning = true;
        self.is_cleaning = self.cleaned(effect)?;
        let aging = AgeProducers::from_bytes(&effect.change);
        match self.sent.get(&effect.number) {
            None if self.is_cleaning => {}
            Some(batch) => self.append(*batch, &effect.change, &effect.answer)?,
            None if aging.is_some() => aging.into_iter().for_each(|command| self.arrivals.age(command)),
            None if Seal::from_bytes(&effect.change).is_some() => self.sealed = Some(Offset::new(self.end)),
            None if is_of_bucket(&effect.change) => {}
            None => {
                let Some(Command::StartAt(offset)) = Command::from_bytes(&effect.change) else {
                    return Err(format!("applies {:?}, which no one has sent", effect.change));
                };
                self.start = self.start.max(offset.as_i64().min(self.end));
                self.ledger.iter_mut().for_each(|ledger| ledger.started_at(self.start as usize));
            }
        }
        let passes = self.ledger.as_ref().map(Ledger::view).unwrap_or_default();
        let bounds = (Offset::new(self.start), Offset::new(self.end), self.sealed, passes);
        demand!(effect.view.starts_with(&encode(&bounds)), "has other bounds than {bounds:?}");
        let producers = self.arrivals.remembered();
        self.has_other_producers = effect.view != encode(&(bounds, &producers));
        demand!(!self.has_other_producers, "remembers other producers than {producers:?}");
        Ok(())
    }

    fn ledger(&mut self) -> Option<&mut Ledger> {
        self.ledger.as_mut()
    }

    fn records(&self) -> Option<&Ledger> {
        self.ledger.as_ref()
    }

    fn answered(&mut self, number: u64, answer: &[u8]) -> Verdict {
        self.is_cleaning = false;
        let batch = self.sent.get(&number).filter(|batch| !self.arrivals.was_forgotten(batch.producer));
        let Some(batch) = batch else { return Ok(()) };
        let offset = self.offsets.get(batch);
        match Answer::from_bytes(answer) {
            Some(Answer::Appended { base_offset }) => {
                demand!(offset == Some(&base_offset), "says that {batch:?} is at {base_offset}: {offset:?}");
                let sent = self.sent.len();
                let Some(producer) = self.producers.get_mut(&batch.producer) else { return Ok(()) };
                if number.is_multiple_of(LOST) {
                    producer.pauses_until = sent + PAUSE;
                } else {
                    let open = producer.open.iter_mut().find(|(open, _)| open == batch);
                    open.into_iter().for_each(|(_, is_answered)| *is_answered = true);
                    while producer.open.front().is_some_and(|(_, is_answered)| *is_answered) {
                        producer.open.pop_front();
                    }
                }
                Ok(())
            }
            // A batch before it was refused, because the leader had changed or was busy.
            Some(Answer::Refused(BatchRefusal::Early { .. })) => Ok(()),
            other => Err(format!("answers {batch:?} with {other:?}")),
        }
    }
}
