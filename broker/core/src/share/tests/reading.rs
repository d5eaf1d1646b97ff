//! Which offsets of a log a group gets.

use super::*;
use crate::record::{Batches, ControlBatch, excerpt, record_offsets};
use crate::service::transaction::AbortedTxn;

/// A batch of the offsets `all`, of which compaction has left these.
fn compacted(all: Range<i64>, left: &[i64]) -> Bytes {
    let whole = Batches::new(batch(all)).next().expect("one").expect("whole");
    excerpt(&whole, &left.iter().map(|at| offsets(*at..at + 1)).collect::<Vec<_>>())
}

/// KAFKA-19954, KAFKA-18494.
#[test]
fn a_new_leader_goes_on_in_the_middle_of_a_batch_between_settled_ranges() {
    let mut bench = Bench::new(&[10, 20], POLICY);
    bench.acquire(ANN, 16);
    bench
        .acknowledge_all(ANN, &[(0..3, Accept), (4..5, Release), (6..12, Accept), (14..15, Reject)])
        .expect("locked");
    bench.commit();
    bench.elect();
    let acquired = bench.acquire_with(BOB, strictly(100));
    assert_eq!(listed(&acquired), [(3, 3, 1), (4, 4, 2), (5, 5, 1), (12, 13, 1), (15, 19, 1)]);
    let sent = acquired
        .batches
        .iter()
        .cloned()
        .flat_map(Batches::new)
        .flat_map(|batch| record_offsets(&batch.expect("whole")));
    assert_eq!(sent.collect::<Vec<_>>(), [3..6, 12..14, 15..20].map(offsets));
    assert_eq!(bench.acquire(ANN, 100), []);
}

/// KAFKA-19476.
#[test]
fn records_that_retention_has_passed_stay_gone() {
    let mut bench = Bench::new(&[10], POLICY);
    bench.acquire(ANN, 4);
    bench.acknowledge(ANN, 0..2, Release).expect("locked");
    bench.view.log_start = Offset::new(6);
    assert_eq!((bench.acquire(BOB, 1), bench.progress().start_offset), (vec![(6, 6, 1)], Some(6)));
    bench.commit();
    bench.settle(ANN, 2..4, Accept);
    assert_eq!(bench.acquire(BOB, 1), [(7, 7, 1)]);
    bench.commit();
    assert_eq!((bench.start(), bench.progress().lag), (6, 4));
}

#[test]
fn offsets_that_compaction_has_removed_take_no_locks() {
    let batches = vec![compacted(5..500, &[5, 7, 8, 499]), batch(9_000..9_002)];
    let policy = SharePolicy { max_record_locks: 5, ..POLICY };
    let mut bench = Bench::with_log(CommittedRead { batches, aborted: Vec::new() }, 9_002, policy);
    assert_eq!(bench.acquire(ANN, 100), [(5, 5, 1), (7, 8, 1), (499, 499, 1), (9_000, 9_000, 1)]);
    bench.acknowledge_all(ANN, &[(5..6, Release), (7..9, Accept), (499..500, Accept)]).expect("locked");
    bench.commit();
    bench.log.batches.remove(0);
    assert_eq!(bench.acquire(ANN, 100), [(9_001, 9_001, 1)]);
    bench.commit();
    assert_eq!(bench.start(), 9_000);
}

#[test]
fn markers_are_skipped_and_aborted_records_with_read_committed() {
    let of_producer = |range: Range<i64>| {
        let sample = Sample { base_offset: range.start, timestamps: range.collect(), ..Sample::default() };
        sample::batch(&Sample { attributes: 0x10, producer: (9, 0, 0), ..sample })
    };
    let marker = |offset, commit| {
        ControlBatch { producer_id: 9, producer_epoch: 0, commit, timestamp_ms: 0 }
            .encode(Offset::new(offset), None)
    };
    let batches = vec![of_producer(0..2), marker(2, false), of_producer(3..5), marker(5, true)];
    let aborted = vec![AbortedTxn { producer: 9, first_offset: Offset::ZERO }];
    let mut bench =
        Bench::with_log(CommittedRead { batches: batches.clone(), aborted: Vec::new() }, 6, POLICY);
    assert_eq!(bench.acquire(ANN, 100), [(0, 1, 1), (3, 4, 1)]);

    let policy = SharePolicy { isolation: Isolation::ReadCommitted, ..POLICY };
    let mut bench = Bench::with_log(CommittedRead { batches, aborted }, 6, policy);
    bench.view.last_stable = Offset::ZERO;
    assert_eq!(bench.acquire(ANN, 100), []);
    bench.view.last_stable = Offset::new(6);
    assert_eq!(bench.acquire(ANN, 100), [(3, 4, 1)]);
    bench.settle(ANN, 3..5, Accept);
    assert_eq!((bench.start(), bench.progress().lag), (6, 0));
}

#[test]
fn a_read_that_began_after_an_available_record_acquires_nothing() {
    let mut bench = Bench::new(&[4, 8], POLICY);
    bench.acquire(ANN, 4);
    let (wanted, _) = bench.leader.wanted(7, &bench.view).expect("records");
    let offer = Offer::new(wanted, CommittedRead { batches: vec![batch(4..8)], aborted: Vec::new() }, None)
        .expect("whole");
    bench.settle(ANN, 0..4, Release);
    assert_eq!(bench.leader.acquire(bench.moment(), 7, BOB, &offer, strictly(8)), Acquired::default());
    assert_eq!(bench.acquire(BOB, 8), [(0, 3, 2), (4, 7, 1)]);
}
