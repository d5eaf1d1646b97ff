//! Remembers the last batches of each idempotent producer, to recognise retries.
//!
//! The rules are Kafka's (KIP-98, `ProducerAppendInfo`). A producer numbers the records that it sends to a partition.
//! The partition remembers the last [`WINDOW`] batches of each producer, because a client has at most that many in
//! flight.
//!
//! A command of the leader forgets idle producers: see `ages`. If there are too many all the same, the partition forgets
//! the one whose last batch is oldest in the log. One with an open transaction is never forgotten.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::RangeBounds;

use parking_lot::{Mutex, MutexGuard};
use raft_core::LogIndex;
use serde::{Deserialize, Serialize};

use super::ages::Ages;
use crate::record::Offset;
use crate::service::ActiveProducer;

/// How many batches of a producer are remembered.
pub const WINDOW: usize = 5;

/// How many producers a partition remembers until an [`AgeProducers`](crate::partition::AgeProducers) says otherwise.
pub const PRODUCERS_MAX: usize = 100_000;

/// The epoch of a producer that has an id, but no epoch. As in Kafka, its retries are recognised, but its sequences may have
/// gaps.
pub(crate) const NO_EPOCH: i16 = -1;

/// How many first batches a partition expects. If there is one more, all are forgotten.
const EXPECTED_MAX: usize = 1024;

/// A producer's id. Never negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct ProducerId(i64);

impl ProducerId {
    /// Converts an id from the wire. `None` if it is negative, which means that the producer is not idempotent.
    pub(crate) const fn new(id: i64) -> Option<Self> {
        if id < 0 { None } else { Some(Self(id)) }
    }

    /// Returns the number for the wire.
    pub(crate) const fn as_i64(self) -> i64 {
        self.0
    }
}

/// The producer and the sequences of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerSequence {
    /// The producer's id.
    pub(crate) producer: ProducerId,
    /// The producer's epoch. A batch with a lower epoch than the last one is refused.
    pub(crate) epoch: i16,
    /// Sequence of the first record.
    pub(crate) base_sequence: i32,
    /// Sequence of the last record. Smaller than the first one if the numbers have wrapped.
    pub(crate) last_sequence: i32,
}

/// The sequence `count` records after `sequence`. After [`i32::MAX`] comes 0.
pub(crate) const fn sequence_plus(sequence: i32, count: u32) -> i32 {
    ((sequence as i64 + count as i64) % (i32::MAX as i64 + 1)) as i32
}

/// Whether `sequence` comes after `other`, also if the numbers have wrapped in between.
pub(crate) const fn is_after(sequence: i32, other: i32) -> bool {
    let ahead = sequence.wrapping_sub(other) & i32::MAX;
    ahead != 0 && ahead < 1 << 30
}

/// A batch that the partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remembered {
    /// Sequence of the first record.
    pub(crate) base_sequence: i32,
    /// Sequence of the last record.
    pub(crate) last_sequence: i32,
    /// Offset of the first record.
    pub(crate) base_offset: Offset,
    /// Index of its log entry.
    pub(crate) index: LogIndex,
}

impl Remembered {
    /// What the partition remembers of a batch at this offset and log index.
    pub(crate) const fn of(numbered: &ProducerSequence, base_offset: Offset, index: LogIndex) -> Self {
        let ProducerSequence { base_sequence, last_sequence, .. } = *numbered;
        Self { base_sequence, last_sequence, base_offset, index }
    }
}

/// A producer's current epoch, and its last batches in this epoch, oldest first. It has between one and [`WINDOW`]
/// batches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Window {
    epoch: i16,
    batches: VecDeque<Remembered>,
}

/// What to do with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Append it: it is the next one.
    Next,
    /// Do not append it: it is already in the log, as this batch.
    Duplicate(Remembered),
    /// Refuse it: a newer instance of the producer has taken over.
    StaleEpoch {
        /// The current epoch.
        current: i16,
    },
    /// An earlier batch is missing.
    Early {
        /// The producer's next sequence.
        expected: i32,
    },
    /// The batch is older than the remembered ones, or an earlier batch is lost.
    OutOfOrder {
        /// The producer's next sequence.
        expected: i32,
    },
}

impl Window {
    /// A window with the first batch of a producer.
    pub(crate) fn opened_by(epoch: i16, batch: Remembered) -> Self {
        let mut batches = VecDeque::with_capacity(WINDOW);
        batches.push_back(batch);
        Self { epoch, batches }
    }

    /// Adds the next batch. If its epoch is a new one, the older batches are dropped.
    pub(crate) fn push(&mut self, epoch: i16, batch: Remembered) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
        if self.batches.len() == WINDOW {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    /// Judges a batch of this producer.
    pub(crate) fn check_sequence(&self, batch: &ProducerSequence) -> Verdict {
        if batch.epoch < self.epoch {
            return Verdict::StaleEpoch { current: self.epoch };
        }
        if batch.epoch > self.epoch {
            return next_is(0, batch);
        }
        let same = |seen: &&Remembered| {
            seen.base_sequence == batch.base_sequence && seen.last_sequence == batch.last_sequence
        };
        // Sequences repeat after 2^31 records, so the newest batch is compared first.
        match self.batches.iter().rev().find(same) {
            Some(seen) => Verdict::Duplicate(*seen),
            None if self.epoch == NO_EPOCH => Verdict::Next,
            None => {
                next_is(self.batches.back().map_or(0, |last| sequence_plus(last.last_sequence, 1)), batch)
            }
        }
    }
}

fn next_is(expected: i32, batch: &ProducerSequence) -> Verdict {
    if batch.base_sequence == expected {
        Verdict::Next
    } else if is_after(batch.base_sequence, expected) {
        Verdict::Early { expected }
    } else {
        Verdict::OutOfOrder { expected }
    }
}

/// Whether these are producers of a partition, sorted by their last batches: each has between one and [`WINDOW`] batches.
pub(crate) fn are_sound(stored: &[(ProducerId, Window)]) -> bool {
    let last = |(_, window): &(ProducerId, Window)| window.batches.back().map(|last| last.base_offset);
    let is_sound = |(producer, window): &(ProducerId, Window)| {
        producer.0 >= 0 && (1..=WINDOW).contains(&window.batches.len())
    };
    let distinct: HashSet<_> = stored.iter().map(|(producer, _)| producer).collect();
    stored.iter().all(is_sound)
        && stored.is_sorted_by(|one, next| last(one) < last(next))
        && distinct.len() == stored.len()
}

/// The producers of a partition, shared between its state machine and the tasks that append to it.
#[derive(Debug, Default)]
pub(crate) struct SharedProducers(Mutex<Producers>);

/// What [`SharedProducers`] holds.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    pub(crate) table: ProducerTable,
    pub(crate) ages: Option<Ages>,
    /// Whether a batch has caused a first [`AgeProducers`](crate::partition::AgeProducers) on this replica.
    pub(crate) is_aging_claimed: bool,
    pub(crate) forgotten: Forgotten,
    /// The epoch and the sequence with which producers that are not in the table may begin. Not replicated.
    pub(crate) expected: HashMap<ProducerId, (i16, i32)>,
}

/// The producers that this replica has forgotten for being idle. Not replicated.
#[derive(Debug, Default)]
pub(crate) struct Forgotten {
    /// How many there were since the replica was opened.
    pub(crate) count: usize,
    /// The id, the epoch and the last sequence of the newest. [`ProducerHistory`](crate::partition::ProducerHistory) bounds them.
    last: Vec<(i64, i16, i32)>,
}

impl Forgotten {
    pub(crate) fn extend(&mut self, producers: Vec<ActiveProducer>) {
        self.count += producers.len();
        self.last.extend(producers.iter().map(|it| (it.id, it.epoch, it.last_sequence)));
    }

    pub(crate) fn len(&self) -> usize {
        self.last.len()
    }

    pub(crate) fn find(&self, producer: ProducerId) -> Option<ActiveProducer> {
        let &(id, epoch, last_sequence) = self.last.iter().rfind(|(id, ..)| *id == producer.0)?;
        Some(ActiveProducer { id, epoch, last_sequence, transaction: None })
    }

    pub(crate) fn keep_newest(&mut self, count: usize) {
        self.last.drain(..self.last.len().saturating_sub(count));
        self.last.shrink_to_fit();
    }
}

impl SharedProducers {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Producers> {
        self.0.lock()
    }
}

impl Producers {
    /// Lets an unknown producer begin with this epoch and sequence.
    pub(crate) fn expect(&mut self, producer: ProducerId, epoch: i16, sequence: i32) {
        if self.expected.len() >= EXPECTED_MAX {
            self.expected.clear();
        }
        self.expected.insert(producer, (epoch, sequence));
    }
}

impl ActiveProducer {
    /// Whether all batches before one with this epoch and base sequence are committed.
    pub fn has_all_before(&self, epoch: i16, sequence: i32) -> bool {
        self.epoch == epoch && !is_after(sequence, sequence_plus(self.last_sequence, 1))
    }
}

/// The committed windows of all producers of a partition.
#[derive(Clone, Debug)]
pub(crate) struct ProducerTable {
    capacity: usize,
    /// Replaces `capacity`, once the log has said so.
    pub(crate) limit: Option<usize>,
    windows: HashMap<ProducerId, Window>,
    /// Producers by the base offset of their last batch.
    by_age: BTreeMap<Offset, ProducerId>,
}

impl Default for ProducerTable {
    fn default() -> Self {
        Self::new(PRODUCERS_MAX)
    }
}

impl ProducerTable {
    /// An empty table for at most `capacity` producers, and at least one.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity: capacity.max(1), limit: None, windows: HashMap::new(), by_age: BTreeMap::new() }
    }

    /// The number of producers.
    pub(crate) fn len(&self) -> usize {
        self.windows.len()
    }

    /// The last batches of a producer.
    pub(crate) fn window(&self, producer: ProducerId) -> Option<&Window> {
        self.windows.get(&producer)
    }

    /// All producers, the one that has written last first.
    pub(crate) fn newest(&self) -> impl Iterator<Item = ActiveProducer> {
        self.by_age.values().rev().filter_map(|producer| self.active(*producer))
    }

    /// The producers whose last batch begins at one of these offsets, oldest first.
    pub(crate) fn last_written_in(
        &self,
        offsets: impl RangeBounds<Offset>,
    ) -> impl Iterator<Item = ProducerId> {
        self.by_age.range(offsets).map(|(_, producer)| *producer)
    }

    /// Removes producers, and frees their memory. Returns what they have written last.
    pub(crate) fn forget(&mut self, producers: &[ProducerId]) -> Vec<ActiveProducer> {
        let forgotten = producers.iter().filter_map(|producer| self.active(*producer)).collect();
        for window in producers.iter().filter_map(|producer| self.windows.remove(producer)) {
            if let Some(last) = window.batches.back() {
                self.by_age.remove(&last.base_offset);
            }
        }
        self.windows.shrink_to(2 * self.windows.len());
        forgotten
    }

    /// The epoch and the last sequence of a producer.
    pub(crate) fn active(&self, producer: ProducerId) -> Option<ActiveProducer> {
        let window = self.windows.get(&producer)?;
        let last_sequence = window.batches.back()?.last_sequence;
        Some(ActiveProducer { id: producer.as_i64(), epoch: window.epoch, last_sequence, transaction: None })
    }

    /// All producers with their last batches, sorted by these.
    pub(crate) fn store(&self) -> Vec<(ProducerId, Window)> {
        let window = |producer: &ProducerId| Some((*producer, self.windows.get(producer)?.clone()));
        self.by_age.values().filter_map(window).collect()
    }

    /// Replaces all producers by those of a snapshot.
    pub(crate) fn restore(&mut self, stored: Vec<(ProducerId, Window)>) {
        let last =
            |(producer, window): &(ProducerId, Window)| Some((window.batches.back()?.base_offset, *producer));
        self.by_age = stored.iter().filter_map(last).collect();
        self.windows = stored.into_iter().collect();
    }

    /// Adds the next committed batch. If there are now too many producers, forgets the one whose last batch is oldest,
    /// among those that are not `pinned`.
    pub(crate) fn note(
        &mut self,
        batch: &ProducerSequence,
        base_offset: Offset,
        index: LogIndex,
        pinned: impl Fn(ProducerId) -> bool,
    ) {
        let remembered = Remembered::of(batch, base_offset, index);
        match self.windows.get_mut(&batch.producer) {
            Some(window) => {
                if let Some(last) = window.batches.back() {
                    self.by_age.remove(&last.base_offset);
                }
                window.push(batch.epoch, remembered);
            }
            None => {
                self.windows.insert(batch.producer, Window::opened_by(batch.epoch, remembered));
            }
        }
        self.by_age.insert(base_offset, batch.producer);
        while self.windows.len() > self.limit.unwrap_or(self.capacity) {
            let Some((&at, &oldest)) =
                self.by_age.iter().find(|(at, producer)| **at != base_offset && !pinned(**producer))
            else {
                break;
            };
            self.by_age.remove(&at);
            self.windows.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer: i64, epoch: i16, base_sequence: i32, records: u32) -> ProducerSequence {
        let last_sequence = sequence_plus(base_sequence, records - 1);
        ProducerSequence { producer: ProducerId(producer), epoch, base_sequence, last_sequence }
    }

    fn noted(batches: &[ProducerSequence]) -> ProducerTable {
        let mut table = ProducerTable::new(2);
        for (at, batch) in (1..).zip(batches) {
            let offset = Offset::new(i64::from(at) * 100);
            table.note(batch, offset, LogIndex::new(at as u64), |_| false);
        }
        table
    }

    fn verdict_of(table: &ProducerTable, batch: ProducerSequence) -> Verdict {
        table.window(batch.producer).map_or(Verdict::Next, |window| window.check_sequence(&batch))
    }

    #[test]
    fn the_last_five_batches_are_duplicates_and_the_one_before_is_too_old() {
        let sent: Vec<ProducerSequence> = (0..6).map(|n| batch(1, 0, n * 10, 10)).collect();
        let table = noted(&sent);
        assert_eq!(verdict_of(&table, sent[0]), Verdict::OutOfOrder { expected: 60 });
        for (at, again) in sent.iter().enumerate().skip(1) {
            let Verdict::Duplicate(seen) = verdict_of(&table, *again) else {
                panic!("batch {at} is not recognised")
            };
            assert_eq!(seen.base_offset.as_i64(), (at as i64 + 1) * 100);
        }
        assert_eq!(verdict_of(&table, batch(1, 0, 60, 1)), Verdict::Next);
        assert_eq!(verdict_of(&table, batch(1, 0, 61, 1)), Verdict::Early { expected: 60 });
        assert_eq!(verdict_of(&table, batch(1, 0, 50, 9)), Verdict::OutOfOrder { expected: 60 });
    }

    #[test]
    fn zero_comes_after_the_largest_sequence_number() {
        assert_eq!(sequence_plus(i32::MAX, 1), 0);
        assert_eq!(sequence_plus(i32::MAX - 1, 3), 1);
        let table = noted(&[batch(1, 0, i32::MAX - 1, 3)]);
        assert_eq!(verdict_of(&table, batch(1, 0, 1, 1)), Verdict::Next);
        assert!(matches!(verdict_of(&table, batch(1, 0, i32::MAX - 1, 3)), Verdict::Duplicate(_)));
        let table = noted(&[batch(1, 0, i32::MAX, 1)]);
        assert_eq!(verdict_of(&table, batch(1, 0, 0, 4)), Verdict::Next);
    }

    #[test]
    fn a_higher_epoch_starts_at_zero_and_fences_the_lower_ones() {
        let table = noted(&[batch(1, 3, 0, 5)]);
        assert_eq!(verdict_of(&table, batch(1, 4, 5, 1)), Verdict::Early { expected: 0 });
        assert_eq!(verdict_of(&table, batch(1, 4, 0, 1)), Verdict::Next);
        let table = noted(&[batch(1, 3, 0, 5), batch(1, 4, 0, 1)]);
        assert_eq!(verdict_of(&table, batch(1, 3, 0, 5)), Verdict::StaleEpoch { current: 4 });
        assert_eq!(verdict_of(&table, batch(1, 4, 1, 1)), Verdict::Next);
    }

    #[test]
    fn the_producer_whose_last_batch_is_oldest_is_forgotten_first() {
        let table = noted(&[batch(1, 0, 0, 1), batch(2, 0, 0, 1), batch(1, 0, 1, 1), batch(3, 0, 7, 1)]);
        assert_eq!(table.len(), 2);
        let newest: Vec<_> = table.newest().map(|it| (it.id, it.epoch, it.last_sequence)).collect();
        assert_eq!(newest, [(3, 0, 7), (1, 0, 1)]);
        assert!(table.window(ProducerId(2)).is_none());
        assert!(table.window(ProducerId(1)).is_some() && table.window(ProducerId(3)).is_some());
    }
}
