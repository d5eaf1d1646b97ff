//! A backup that is completed on request, without waiting for the interval and the margin.

use super::*;
use crate::upload::Completion;

/// Neither the interval nor the margin passes during a test.
fn patient() -> Leader {
    Leader::with(Tuning { interval_ms: 1_000_000, margin_ms: 1_000_000, ..TUNING })
}

fn complete(leader: &mut Leader) -> Completion {
    let uploader = leader.uploader.clone().unwrap();
    while uploader.complete() == Completion::Running {
        leader.run_next().expect("a job is due");
    }
    uploader.complete()
}

fn vouch(leader: &Leader) -> bool {
    let uploader = leader.uploader.as_ref().unwrap();
    uploader.vouch(uploader.claim(leader.moment()))
}

fn restored_offset(leader: &Leader) -> Option<Offset> {
    let backup = leader.backup(leader.cluster.timeline, &Choice::default()).unwrap();
    Some(backup.positions.committed.get("billing")?[0].offset)
}

#[test]
fn a_completed_backup_has_the_last_records_and_offsets() {
    let mut leader = patient();
    leader.write("a=1 b=2");
    leader.committed = Some(2);
    assert!(!vouch(&leader), "nothing is uploaded");

    assert_eq!(complete(&mut leader), Completion::Done);
    leader.round();
    assert!(vouch(&leader));
    leader.round();

    assert_eq!(leader.restore(&Choice::default()).unwrap(), "0:a=1 1:b=2");
    assert_eq!(restored_offset(&leader), Some(Offset::new(2)));
}

#[test]
fn the_offsets_of_another_broker_need_a_round_in_which_its_head_is_seen() {
    let mut leader = patient();
    let mut coordinator = leader.with_peer();
    leader.write("a=1");
    coordinator.committed = Some(1);
    assert_eq!(complete(&mut leader), Completion::Done);

    let mut offsets = Vec::new();
    for _ in 0..2 {
        leader.round();
        coordinator.round();
        assert!(vouch(&leader));
        leader.round();
        offsets.push(restored_offset(&leader));
    }
    assert_eq!(offsets, [Some(Offset::ZERO), Some(Offset::new(1))]);
}

#[test]
fn an_older_sample_does_not_take_a_confirmed_recovery_point_back() {
    let mut leader = Leader::new();
    leader.wait(5);
    assert!(vouch(&leader));
    let confirmed_ms = leader.now;

    leader.wait(6);
    leader.round();
    assert_eq!(leader.status().published_ms, Some(confirmed_ms));
}

#[test]
fn a_completion_reports_a_store_that_fails() {
    let mut leader = patient();
    leader.write("a=1");
    leader.faulty.faults().refused_puts = Some("partitions".to_owned());

    assert!(matches!(complete(&mut leader), Completion::Failed(why) if why.contains("refused")));
    assert!(!vouch(&leader));
}
