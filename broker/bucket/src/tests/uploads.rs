//! What a leader uploads, merges and deletes, and what it vouches for.

use super::*;

#[test]
fn records_wait_for_the_interval_or_a_full_object_and_an_idle_partition_asks_nothing() {
    let mut leader = Leader::with(Tuning { object_bytes: 300, ..TUNING });
    assert_eq!(leader.work(), 0);
    leader.write("a=1");
    leader.wait(98);
    assert_eq!(leader.run_next(), None);
    leader.write("a=2 a=3 a=4 a=5 a=6");
    while leader.run_next().is_some() {}
    assert_eq!(leader.table(), "0..5");
    leader.work();
    assert_eq!((leader.table().as_str(), leader.work()), ("0..5 5..6", 0));
}

#[test]
fn a_leader_vouches_only_for_uploaded_records_and_for_times_that_it_has_outlasted() {
    let mut leader = Leader::new();
    leader.wait(50);
    assert_eq!(leader.entry().complete_ms, Some(leader.now - 10));
    let written_at = leader.now;
    leader.write("a=1");
    leader.wait(50);
    assert_eq!(leader.entry().complete_ms, Some(written_at));
    leader.work();
    leader.wait(1);
    let before_pause = leader.entry().complete_ms;
    assert_eq!(before_pause, Some(leader.now - 10));
    leader.now += 5_000;
    leader.wait(10);
    assert_eq!(leader.entry().complete_ms, before_pause);
    leader.fail_over(&leader.snapshot(), 1);
    leader.wait(50);
    assert_eq!(leader.entry().complete_ms, None, "it has not seen the objects yet");
}

#[test]
fn an_upload_counts_once_in_its_own_epoch_and_only_from_the_log_start_on() {
    let mut leader = Leader::new();
    leader.write("a=1 a=2 a=3");
    let (first, second) = (leader.put(), leader.put());
    leader.command(Command::StartAt(Offset::new(1)));
    leader.commit(Body::Command(second));
    let table = (leader.table(), leader.row(0));
    leader.commit(Body::Command(first));
    assert_eq!((leader.table(), leader.row(0)), table);
    assert_eq!(table.0, "1..3");

    leader.write("a=4");
    let forwarded = leader.put();
    leader.fail_over(&leader.snapshot(), 1);
    leader.commit(Body::Command(forwarded));
    leader.command(Command::LocalStartAt(Offset::new(4)));
    assert_eq!((leader.table().as_str(), leader.state.local_start()), ("1..3", Offset::new(3)));

    let overtaken = leader.put();
    leader.command(Command::StartAt(Offset::new(4)));
    leader.commit(Body::Command(overtaken));
    assert_eq!(leader.table(), "");
}

#[test]
fn a_read_without_records_ends_the_upload() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    leader.command(Command::LocalStartAt(Offset::new(1)));
    (0..3).for_each(|_| leader.upload("a=2"));
    leader.lose(0);

    leader.upload("a=3");
    assert_eq!(leader.status().failure.unwrap(), "this broker cannot read the records starting at offset 0");
    assert_eq!(leader.table(), "0..1 1..2 2..3 3..4");
}

#[test]
fn small_objects_are_merged_and_go_in_the_second_sweep() {
    let mut leader = Leader::new();
    (0..4).for_each(|_| leader.upload("a=1"));
    assert_eq!(leader.table(), "0..1 1..2 2..3 3..4");
    leader.upload("a=1");
    leader.sweep();
    assert_eq!((leader.table().as_str(), leader.objects()), ("0..5", 5));
    leader.sweep();
    assert_eq!(leader.objects(), 1);
}

#[test]
fn a_sweep_spares_an_object_whose_command_is_in_flight_and_all_without_a_state_file() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    leader.write("a=2");
    let in_flight = leader.put();
    leader.command(Command::StartAt(Offset::new(1)));
    leader.policy.is_backed_up = false;
    let sweep = |leader: &mut Leader| {
        leader.now += 10_000;
        leader.run_next().unwrap();
        leader.objects()
    };
    assert_eq!([sweep(&mut leader), sweep(&mut leader)], [2, 2]);

    leader.round();
    assert_eq!(sweep(&mut leader), 1);
    leader.commit(Body::Command(in_flight));
    assert_eq!(leader.table(), "1..2");
}

#[test]
fn an_object_that_the_bucket_has_lost_is_uploaded_again_or_reported() {
    let mut leader = Leader::new();
    leader.upload("a=1");
    leader.command(Command::LocalStartAt(Offset::new(1)));
    ["a=2", "a=3"].into_iter().for_each(|it| leader.upload(it));
    leader.lose(1);
    leader.sweep();
    leader.wait(20);
    assert_eq!(leader.restored(leader.entry()).unwrap(), "0:a=1 1:a=2 2:a=3");
    assert!(leader.entry().complete_ms.is_some());

    leader.lose(0);
    leader.sweep();
    leader.wait(20);
    assert_eq!((leader.status().lost, leader.entry().complete_ms), (Some(leader.row(0)), None));
    leader.command(Command::StartAt(Offset::new(1)));
    leader.work();
    leader.wait(20);
    assert!(leader.status().lost.is_none() && leader.entry().complete_ms.is_some());
}

#[test]
fn trimming_one_lost_object_reveals_the_next_and_gives_no_recovery_point() {
    let mut leader = Leader::new();
    for end in 1..=2 {
        leader.upload("a=1");
        leader.command(Command::LocalStartAt(Offset::new(end)));
    }
    let second = leader.row(1);
    leader.lose(0);
    leader.lose(1);
    leader.sweep();

    leader.command(Command::StartAt(Offset::new(1)));
    leader.wait(20);
    assert_eq!(leader.entry().complete_ms, None);

    leader.run_next();
    assert_eq!(leader.status().lost, Some(second));
}

#[test]
fn a_topic_that_opts_out_keeps_only_what_its_disks_lack() {
    let mut leader = Leader::new();
    ["a=1", "a=2"].into_iter().for_each(|it| leader.upload(it));
    leader.command(Command::LocalStartAt(Offset::new(1)));
    leader.policy.is_backed_up = false;
    leader.upload("a=3");
    (0..2).for_each(|_| leader.sweep());
    assert_eq!((leader.text().as_str(), leader.objects()), ("0:a=1 1:a=2 2:a=3", 1));
}

#[test]
fn the_cleaner_waits_for_uploads_and_the_objects_follow_it() {
    let mut leader = Leader::with(Tuning { object_bytes: 1_000, ..TUNING });
    leader.write("a=1 a=2");
    assert!(!leader.clean(true));
    leader.upload(&"a=3 ".repeat(10));
    leader.write("a=4");
    assert!(leader.clean(true));
    assert_eq!(leader.text(), "11:a=3 12:a=4");
    leader.wait(101);
    assert!(!leader.clean(true), "a rewrite is due");
    leader.work();
    assert_eq!(leader.restored(leader.entry()).unwrap(), "11:a=3 12:a=4");
}

#[test]
fn a_merge_that_a_pass_has_overtaken_is_given_up() {
    let mut leader = Leader::with(Tuning { object_bytes: 2_000, ..TUNING });
    leader.upload("a=1 b=1 c=1 d=1");
    ["a", "b=2", "b=3", "b=4"].into_iter().for_each(|it| leader.upload(it));
    leader.write("b=5");
    let table = leader.table();

    leader.before_read =
        Some(|leader| assert!(leader.clean(false) && leader.clean(false) && !leader.text().contains('a')));
    leader.wait(101);
    assert_eq!((leader.run_next(), leader.table()), (Some(0), table));
    assert!(leader.before_read.is_none());
}
