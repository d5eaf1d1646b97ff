//! Transactions in one partition: what it takes, what `read_committed` sees, and what compaction and retention leave.

use proptest::prelude::*;

use super::*;
use crate::participant::Begin;
use crate::partition::{Answer, BatchRefusal, Step, UseTransactions, producers_of};
use crate::record::Visibility;
use crate::service::transaction::{Marker, Txn};
use crate::service::{CommittedRead, ProducerIdentity};

const TRANSACTIONAL: i16 = 1 << 4;

fn txn(id: i64, number: u64) -> Txn {
    Txn { producer: ProducerIdentity { id, epoch: 0 }, number }
}

fn refused(why: BatchRefusal) -> Option<Answer> {
    Some(Answer::Refused(why))
}

impl Replica {
    fn with_transactions() -> Self {
        let mut replica = Self::new();
        replica.commit(Body::Command(UseTransactions { closed_max: 10 }.to_bytes()));
        replica
    }

    fn open(&mut self, txn: Txn) -> Option<Answer> {
        let asked_at = self.state.markers().unwrap_or_default();
        Answer::from_bytes(&self.propose(Step::Begin(Begin { txn, asked_at }).to_bytes()))
    }

    fn send(&mut self, attributes: i16, producer: i64, sequence: i32, record: &str) -> Option<Answer> {
        let sample = Sample { attributes, producer: (producer, 0, sequence), ..Sample::default() };
        Answer::from_bytes(&self.propose(sample::keyed(&sample, &[self.record(record)])))
    }

    /// Opens the transaction if necessary, and writes the producer's next record.
    fn write_in(&mut self, txn: Txn, record: &str) {
        assert_eq!(self.open(txn), Some(Answer::Stepped));
        let producers = producers_of(&self.machine.query(b"")).unwrap();
        let next = producers.iter().find(|it| it.id == txn.producer.id).map_or(0, |it| it.last_sequence + 1);
        assert!(matches!(
            self.send(TRANSACTIONAL, txn.producer.id, next, record),
            Some(Answer::Appended { .. })
        ));
    }

    fn mark(&mut self, txn: Txn, commit: bool) {
        self.propose(Step::End { marker: Marker { txn, commit, epoch: 0 }, time_ms: self.now }.to_bytes());
    }

    fn begin_read(&self, from: i64, bytes: usize) -> BatchRead<'_> {
        let mut read = BatchRead::new(
            &self.state,
            Offset::new(from),
            self.view().last_stable,
            ReadLimit::AtLeastOneBatch(bytes),
        );
        while let Some(wanted) = read.wanted() {
            read.take(&self.entries(wanted)).unwrap();
        }
        read
    }

    fn aborted(&self, from: i64, bytes: usize) -> Vec<(i64, i64)> {
        let aborted = self.begin_read(from, bytes).finish_committed().unwrap().aborted;
        aborted.iter().map(|it| (it.producer, it.first_offset.as_i64())).collect()
    }

    /// What a `read_committed` consumer gets from this offset on, such as `1:b=2`.
    fn committed_from(&self, mut from: i64, bytes: usize) -> Vec<String> {
        let mut seen = Vec::new();
        while from < self.view().last_stable.as_i64() {
            let CommittedRead { batches, aborted } = self.begin_read(from, bytes).finish_committed().unwrap();
            assert!(!batches.is_empty());
            let mut visibility = Visibility::new(aborted.iter().map(|it| (it.first_offset, it.producer)));
            for batch in batches.into_iter().flat_map(Batches::new).map(Result::unwrap) {
                let is_shown = visibility.shows(&batch);
                for it in contents(&batch, u64::MAX)
                    .unwrap()
                    .map(Result::unwrap)
                    .filter(|it| is_shown && it.offset.as_i64() >= from)
                {
                    let text = |bytes: Option<Bytes>| String::from_utf8(bytes.unwrap().into()).unwrap();
                    seen.push(format!("{}:{}={}", it.offset, text(it.key), text(it.value)));
                }
                from = batch.end_offset().as_i64();
            }
        }
        seen
    }

    fn committed(&self) -> String {
        self.committed_from(self.view().log_start.as_i64(), 1 << 20).join(" ")
    }
}

#[test]
fn the_oldest_open_transaction_holds_the_last_stable_offset_also_after_a_failover() {
    let mut replica = Replica::with_transactions();
    replica.write("a=0");
    replica.write_in(txn(1, 0), "b=1");
    replica.write_in(txn(2, 0), "c=2");
    replica.mark(txn(2, 0), false);
    replica.write("d=4");
    replica.fail_over();
    assert_eq!((replica.view().last_stable.as_i64(), replica.committed()), (1, "0:a=0".into()));
    replica.write_in(txn(1, 0), "e=5");
    replica.mark(txn(1, 0), true);
    assert_eq!(
        (replica.view().last_stable.as_i64(), replica.committed()),
        (7, "0:a=0 1:b=1 4:d=4 5:e=5".into())
    );
}

#[test]
fn a_batch_is_taken_only_within_its_own_open_transaction() {
    let mut replica = Replica::new();
    assert_eq!(replica.open(txn(1, 0)), refused(BatchRefusal::NotOpen));
    replica = Replica::with_transactions();
    assert_eq!(replica.send(TRANSACTIONAL, 1, 0, "a=0"), refused(BatchRefusal::NotOpen));
    replica.write_in(txn(1, 0), "a=0");
    assert_eq!(replica.send(0, 1, 1, "a=1"), refused(BatchRefusal::OutsideTransaction));
    replica.mark(txn(1, 0), false);
    assert_eq!(replica.open(txn(1, 0)), refused(BatchRefusal::NotOpen));
    assert_eq!(replica.send(TRANSACTIONAL, 1, 0, "a=0"), refused(BatchRefusal::NotOpen));
    replica.write_in(txn(1, 1), "a=2");
    assert_eq!(replica.send(TRANSACTIONAL, 1, 0, "a=0"), refused(BatchRefusal::OutsideTransaction));
    assert_eq!(replica.send(TRANSACTIONAL, 1, 1, "a=2"), Some(Answer::Appended { base_offset: 2 }));
    replica.mark(txn(1, 0), false);
    assert_eq!((replica.view().last_stable.as_i64(), replica.view().high_watermark.as_i64()), (2, 3));
}

#[test]
fn a_marker_takes_an_offset_and_is_none_of_the_five_remembered_batches() {
    let mut replica = Replica::with_transactions();
    for sequence in 0..5 {
        replica.send(0, 1, sequence, "a=0");
    }
    replica.write_in(txn(1, 0), "a=5");
    replica.mark(txn(1, 0), true);
    assert_eq!(replica.send(0, 1, 1, "a=0"), Some(Answer::Appended { base_offset: 1 }));
    assert_eq!(replica.send(0, 1, 6, "a=7"), Some(Answer::Appended { base_offset: 7 }));
}

#[test]
fn a_marker_that_is_lost_with_its_leader_leaves_the_transaction_open() {
    let (mut replica, producer) = (Replica::with_transactions(), txn(1, 0).producer);
    replica.write_in(txn(1, 0), "a=0");
    let at = LogId::new(replica.last.term, replica.last.index.next());
    let end = Step::End { marker: Marker { txn: txn(1, 0), commit: true, epoch: 0 }, time_ms: 0 }.to_bytes();
    let Prepared::Append(marker) = replica.machine.prepare(at, end.clone()) else { panic!("it is appended") };
    replica.machine.appended(at, &Body::Batch(marker));
    assert!(!replica.state.is_open(producer) && replica.view().last_stable == Offset::ZERO);
    assert!(
        matches!(replica.machine.prepare(at, end), Prepared::Append(_)),
        "a second copy waits for the first"
    );
    replica.machine.truncated(replica.last.index);
    assert!(replica.state.is_open(producer));
}

#[test]
fn a_producer_with_an_open_transaction_is_not_forgotten() {
    let mut replica = Replica::with_transactions();
    replica.write_in(txn(1, 0), "a=0");
    for producer in 100..130 {
        replica.send(0, producer, 0, "b=0");
    }
    assert_eq!(replica.send(TRANSACTIONAL, 1, 0, "a=0"), Some(Answer::Appended { base_offset: 0 }));
    let producers = producers_of(&replica.machine.query(b"")).unwrap();
    let open: Vec<_> =
        producers.iter().filter_map(|it| Some((it.id, it.transaction?.first_offset))).collect();
    assert_eq!((producers.len(), open), (10, vec![(1, Offset::ZERO)]));
}

#[test]
fn a_read_lists_exactly_the_aborted_transactions_that_overlap_it_by_first_offset() {
    let mut replica = Replica::with_transactions();
    replica.write_in(txn(1, 0), "a=0");
    replica.write_in(txn(2, 0), "a=1");
    replica.mark(txn(2, 0), false);
    replica.write_in(txn(2, 1), "a=3");
    replica.mark(txn(1, 0), false);
    replica.mark(txn(2, 1), true);
    assert_eq!(replica.aborted(0, 1 << 20), [(1, 0), (2, 1)]);
    assert_eq!(replica.aborted(0, 1), [(1, 0)]);
    assert_eq!(replica.aborted(2, 1), [(1, 0), (2, 1)]);
    assert_eq!(replica.aborted(3, 1 << 20), [(1, 0)]);
    assert_eq!(replica.aborted(5, 1 << 20), []);
    replica.start_at(3);
    assert_eq!((replica.state.aborted_count(), replica.committed()), (1, "3:a=3".into()));
}

#[test]
fn neither_aborted_nor_open_records_win_a_key_and_markers_leave_with_their_records() {
    let mut replica = Replica::with_transactions();
    replica.write("a=kept, b=kept");
    replica.write_in(txn(1, 0), "a=aborted");
    replica.write_in(txn(2, 0), "b=open");
    replica.mark(txn(1, 0), false);
    replica.clean();
    assert_eq!((replica.committed(), replica.state.aborted_count()), ("0:a=kept 1:b=kept".into(), 1));
    assert!(!replica.text().contains("aborted"));
    replica.mark(txn(2, 0), true);
    replica.write("c=last");
    replica.clean();
    assert_eq!((replica.text(), replica.state.aborted_count()), ("0:a=kept 3:b=open 6:c=last".into(), 0));
}

#[test]
fn a_read_that_a_pass_has_overtaken_is_repeated() {
    let mut replica = Replica::with_transactions();
    replica.write_in(txn(1, 0), "a=aborted");
    replica.mark(txn(1, 0), false);
    let state = replica.state.clone();
    let mut read = BatchRead::new(&state, Offset::ZERO, Offset::new(2), ReadLimit::AtMost(1 << 20));
    read.take(&replica.entries(read.wanted().unwrap())).unwrap();
    replica.clean();
    assert_eq!(read.finish_committed(), None);
}

proptest! {
    #[test]
    fn a_consumer_sees_only_committed_records_and_the_last_one_of_each_key(
        steps in proptest::collection::vec((0..8_u8, 0..3_i64, 0..3_u8), 1..80),
        bytes in prop_oneof![Just(1), Just(200), Just(1 << 20)],
    ) {
        let mut replica = Replica::with_transactions();
        let (mut numbers, mut open, mut committed) = ([0; 3], <[Vec<_>; 3]>::default(), BTreeMap::new());
        for (kind, id, key) in steps {
            let (txn, offset) = (txn(id, numbers[id as usize]), replica.view().high_watermark.as_i64());
            match kind {
                0..=2 => {
                    replica.write_in(txn, &format!("{key}=v"));
                    open[id as usize].push((offset, key));
                }
                3 | 4 => {
                    replica.mark(txn, kind == 3);
                    numbers[id as usize] += 1;
                    committed.extend(std::mem::take(&mut open[id as usize]).into_iter().filter(|_| kind == 3));
                }
                5 => replica.fail_over(),
                6 => prop_assert!(replica.try_clean().is_none_or(|ending| ending.is_ok())),
                _ => if let Some((_, mut pass)) = replica.begin() && let Ok(step) = replica.next_step(&mut pass) {
                    replica.propose(step);
                },
            }
            let stable = open.iter().flatten().map(|it| it.0).min().unwrap_or(replica.view().high_watermark.as_i64());
            prop_assert_eq!(replica.view().last_stable.as_i64(), stable);
            let mut seen = replica.committed_from(0, bytes);
            for (offset, key) in committed.range(..stable) {
                let found = seen.first().is_some_and(|first| *first == format!("{offset}:{key}=v"));
                prop_assert!(found || committed.range(offset + 1..stable).any(|(_, later)| later == key), "{} is lost", offset);
                seen.drain(..usize::from(found));
            }
            prop_assert_eq!(seen, Vec::<String>::new());
        }
    }
}
