//! Partitions whose old records are only in the bucket.

use std::time::{Duration, Instant};

use broker_core::partition::{BeginPass, LogBounds, Periods, Upkeep};

use super::*;

fn tiered(objects: &[&str]) -> Leader {
    let mut leader = Leader::new();
    leader.policy.local_retention = EMPTY_DISKS;
    objects.iter().for_each(|records| leader.upload(records));
    leader
}

#[test]
fn the_log_drops_what_is_uploaded_and_a_new_replica_reads_it_from_the_bucket() {
    let mut leader = tiered(&["a=1 b=2", "c=3", "d=4", "e=5", "f=6"]);
    assert!(leader.log.is_empty());
    leader.write("g=7");
    leader.fail_over(&leader.snapshot(), 1);
    assert_eq!((leader.table().as_str(), leader.state.local_start()), ("0..6", Offset::new(6)));
    assert_eq!(leader.text(), "0:a=1 1:b=2 2:c=3 3:d=4 4:e=5 5:f=6 6:g=7");
    assert_eq!(leader.state.epoch_at(Offset::ZERO), LeaderEpoch::from_wire(1));
}

#[test]
fn retention_counts_each_record_once_and_needs_no_object() {
    let mut leader = tiered(&["a=1 a=2"]);
    leader.policy.local_retention = None;
    leader.upload("a=3 a=4");
    leader.store.objects().clear();
    let local = leader.state.tiers(|tiers| tiers.stable_bytes_from(tiers.local_start()));
    let start_for =
        |bytes, ms| leader.state.start_for(Retention { bytes, ms }, leader.now).map(Offset::as_i64);
    assert_eq!([local + 1, local].map(|bytes| start_for(Some(bytes), None)), [None, Some(2)]);
    assert_eq!([205, 203, 100].map(|ms| start_for(None, Some(ms))), [None, Some(2), Some(4)]);
}

#[test]
fn an_object_without_timestamps_is_as_old_as_its_upload() {
    let mut leader = tiered(&[]);
    leader.propose(sample::batch(&Sample { timestamps: vec![-1], ..Sample::default() }));
    leader.work();
    let start_after =
        |ms: i64| leader.state.start_for(Retention { bytes: None, ms: Some(50) }, leader.now + ms);
    assert_eq!([49, 50].map(start_after), [None, Some(Offset::new(1))]);
}

#[test]
fn an_idle_partition_discards_a_log_that_has_no_record_of_its_own() {
    let leader = tiered(&["a=1"]);
    let (view, periods) =
        (*leader.machine.watch().borrow(), Periods { segment: Duration::MAX, retention: None });
    let log = LogBounds { applied: leader.last.index, ..LogBounds::default() };
    assert!(Upkeep::default().observe(Instant::now(), &view, &leader.state, log, periods).discard);
}

#[test]
fn a_tiered_partition_that_becomes_compacted_keeps_its_tombstones() {
    let mut leader = tiered(&["a=1"]);
    leader.policy.local_retention = None;
    leader.upload("a b=1");
    assert!(!leader.clean(false));
    leader.command(Command::BeginPass(BeginPass { number: 1, limit: Offset::new(3), horizon: Offset::ZERO }));
    assert!(!leader.state.compaction().is_running);
    leader.command(Command::StartAt(Offset::new(1)));
    assert!(leader.clean(false));
}

#[test]
fn a_compacted_partition_that_becomes_tiered_revives_no_key() {
    let mut leader = Leader::new();
    ["a=1", "a b=1"].into_iter().for_each(|it| leader.upload(it));
    assert!(leader.clean(true) && leader.clean(true));
    leader.command(Command::LocalStartAt(Offset::new(1)));
    assert_eq!(leader.text(), "2:b=1");
    leader.policy.local_retention = EMPTY_DISKS;
    leader.work();
    assert_eq!((leader.text().as_str(), leader.state.local_start()), ("2:b=1", Offset::new(3)));
}

#[test]
fn retention_reaches_the_records_of_a_partition_with_little_traffic() {
    let mut leader = tiered(&[]);
    leader.policy.retention_ms = Some(2_000);
    leader.policy.segment_ms = 1_000;
    (0..40).for_each(|_| leader.upload("a=1"));

    // Each upload takes 102 ms. So 20 records have expired, and an object spans 10 records at most.
    let start = leader.state.start_for(Retention { bytes: None, ms: Some(2_000) }, leader.now).unwrap();
    assert!((11..=21).contains(&start.as_i64()), "{start}");
    assert!(leader.table().split(' ').count() < 20, "small objects are still merged: {}", leader.table());
}

#[test]
fn the_first_upload_of_old_records_is_split_by_their_time() {
    let mut leader = tiered(&[]);
    leader.policy.retention_ms = Some(10_000);
    leader.policy.segment_ms = 1_000;
    for _ in 0..3 {
        leader.write("a=1 a=2");
        leader.now += 1_000;
    }
    leader.work();
    assert_eq!(leader.table(), "0..2 2..4 4..6");
}
