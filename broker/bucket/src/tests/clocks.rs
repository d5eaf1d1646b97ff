//! Wall clocks that jump, or that differ between brokers.

use super::*;

const MINUTES_10: i64 = 600_000;

fn committed(backup: &Backup) -> i64 {
    backup.positions.committed["billing"][0].offset.as_i64()
}

#[test]
fn a_clock_that_was_ahead_hides_no_later_topic() {
    let mut leader = Leader::new();
    leader.ahead_ms = DAY_MS;
    leader.back_up("a=1");
    leader.ahead_ms = 0;
    leader.more_topics.push(("late", GroupId::new(8, 1)));
    leader.back_up("a=2");

    let backup =
        leader.backup(TimelineId::FIRST, &Choice { now_ms: Some(leader.now), ..Choice::default() }).unwrap();
    assert_eq!((backup.catalog.topics.len(), backup.gaps.len(), backup.warnings.len()), (2, 0, 0));
    assert!(backup.point_ms <= leader.now);

    let session = leader.uploader.as_ref().unwrap().session();
    assert_eq!(at_once(session.expire(&|_| false, leader.policy.keep, leader.moment())), Ok(4));
}

#[test]
fn a_jump_in_either_direction_moves_no_recovery_point_past_a_waiting_record() {
    for jump_ms in [MINUTES_10, -MINUTES_10] {
        let mut leader = Leader::new();
        leader.back_up("a=1");
        leader.write("a=2");
        let written_ms = leader.now;

        leader.ahead_ms = jump_ms;
        leader.wait(50);
        leader.committed = Some(2);
        leader.round();

        let backup = leader.backup(TimelineId::FIRST, &Choice::default()).unwrap();
        assert!(backup.point_ms <= written_ms.min(written_ms + jump_ms));
        assert_eq!(committed(&backup), 0);
    }
}

#[test]
fn a_coordinator_with_a_slow_clock_makes_no_group_skip_work() {
    let mut leader = Leader::new();
    let mut coordinator = leader.with_peer();
    coordinator.ahead_ms = -MINUTES_10;
    let mut commit = |leader: &mut Leader, offset| {
        coordinator.now = leader.now;
        coordinator.committed = Some(offset);
        coordinator.round();
        leader.round();
        leader.wait(20);
        leader.round();
    };

    leader.back_up("a=1");
    commit(&mut leader, 1);
    leader.write("a=2");
    commit(&mut leader, 2);

    let backup = leader.backup(TimelineId::FIRST, &Choice::default()).unwrap();
    assert_eq!(committed(&backup), 1);
    assert!(backup.point_ms < leader.now - MINUTES_10 + 100, "the slowest clock labels the point");
}

#[test]
fn a_clock_that_jumps_ahead_shortens_no_undo_window_and_expires_no_file() {
    let mut leader = Leader::new();
    leader.policy.keep.undo_ms = DAY_MS as u64;
    leader.back_up("a=1");
    leader.command(Command::StartAt(Offset::new(1)));
    leader.sweep();

    leader.ahead_ms = 30 * DAY_MS;
    (0..3).for_each(|_| leader.sweep());
    let files = leader.timelines()[0].files.len();
    let session = leader.uploader.as_ref().unwrap().session();
    for _ in 0..2 {
        at_once(session.expire(&|_| true, leader.policy.keep, leader.moment())).unwrap();
    }
    assert_eq!((leader.objects(), leader.timelines()[0].files.len()), (1, files));
}

#[test]
fn a_time_does_not_select_a_later_file_from_a_clock_that_was_behind() {
    let mut leader = Leader::new();
    leader.back_up("a=1");
    let then = Choice { at_ms: Some(leader.now), ..Choice::default() };

    leader.command(Command::StartAt(Offset::new(1)));
    leader.ahead_ms = -MINUTES_10;
    leader.back_up("");
    assert_eq!(leader.restore(&then).unwrap(), "0:a=1");
}
