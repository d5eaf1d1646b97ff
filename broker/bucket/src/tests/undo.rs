//! The undo window, and the erasure of deleted records after it.

use super::*;
use crate::state::{BrokerState, Stamp, Writer};

fn at(time_ms: i64) -> Choice {
    Choice { at_ms: Some(time_ms), ..Choice::default() }
}

fn until(time_ms: i64) -> Choice {
    Choice { until_ms: Some(time_ms), ..Choice::default() }
}

#[test]
fn trimmed_records_come_back_within_the_window_also_across_elections() {
    let mut leader = Leader::new();
    leader.policy.keep.undo_ms = 100_000;
    ["a=1 a=2", "a=3 a=4"].into_iter().for_each(|it| leader.back_up(it));
    let then = leader.now;
    leader.command(Command::StartAt(Offset::new(3)));
    leader.back_up("a=5");

    let sweep_and_elect = |leader: &mut Leader| {
        leader.sweep();
        leader.fail_over(&leader.snapshot(), 1);
        (0..2).for_each(|_| leader.back_up(""));
    };
    (0..9).for_each(|_| sweep_and_elect(&mut leader));
    assert_eq!(leader.restore(&Choice::default()).unwrap(), "3:a=4 4:a=5");
    assert_eq!(leader.restore(&at(then)).unwrap(), "0:a=1 1:a=2 2:a=3 3:a=4 4:a=5");

    (0..4).for_each(|_| sweep_and_elect(&mut leader));
    let (records, gaps) = leader.restore_past_gaps(&at(then));
    assert_eq!(records, "3:a=4 4:a=5");
    assert!(gaps[0].starts_with("the offsets 0 to 2 were deleted"), "{gaps:?}");
    assert!(leader.restore(&at(then)).is_err());
}

/// A table with the values of one time, later garbage, and a rewrite of its objects.
fn compacted_after_garbage() -> (Leader, i64) {
    let mut leader = Leader::with(Tuning { object_bytes: 1_000, ..TUNING });
    leader.is_compacted = true;
    leader.back_up("a=good b=good");
    let then = leader.now;

    leader.now += 1;
    leader.back_up(&format!("b {}", "a=bad ".repeat(6)));
    assert!(leader.clean(true));
    leader.back_up("");
    assert!(leader.clean(true));
    leader.back_up("");
    assert_eq!(leader.text(), "8:a=bad");
    (leader, then)
}

#[test]
fn compacted_values_come_back_together_with_their_tombstones() {
    let (leader, then) = compacted_after_garbage();
    assert!(!leader.restore(&Choice::default()).unwrap().contains("good"));
    assert!(leader.restore(&at(then)).unwrap().starts_with("0:a=good 1:b=good 2:b 3:a=bad"));
    assert_eq!(leader.restore(&until(then)).unwrap(), "0:a=good 1:b=good");
}

#[test]
fn after_the_window_a_restore_says_that_the_cleaner_has_removed_values() {
    let (mut leader, then) = compacted_after_garbage();
    (0..2).for_each(|_| leader.sweep());

    for choice in [at(then), until(then)] {
        let error = leader.restore(&choice).unwrap_err().to_string();
        assert!(error.contains("were compacted after the chosen time"), "{error}");
    }
    assert_eq!(leader.restore_past_gaps(&until(then)).0, "");
}

#[test]
fn until_cuts_inside_a_batch_and_believes_timestamps_only_between_two_state_files() {
    let mut leader = Leader::new();
    let write = |leader: &mut Leader, timestamps: &[i64]| {
        let record = |timestamp: &i64| Keyed {
            key: Some("k".into()),
            value: None,
            timestamp: *timestamp,
            header: None,
        };
        leader.propose(sample::keyed(&Sample::default(), &Vec::from_iter(timestamps.iter().map(record))));
    };
    let from_the_future = leader.now + DAY_MS;
    write(&mut leader, &[from_the_future]);
    leader.back_up("");

    let then = leader.now + 5;
    write(&mut leader, &[then - 1, from_the_future, then, then + 1]);
    leader.back_up("");
    assert_eq!(leader.restore(&until(then)).unwrap(), "0:k 1:k 2:k 3:k");

    let later = leader.now;
    leader.back_up("");
    write(&mut leader, &[5]);
    leader.back_up("");
    assert_eq!(leader.restore(&until(later)).unwrap(), "0:k 1:k 2:k 3:k 4:k");
}

#[test]
fn until_leaves_out_the_records_of_a_later_state_file_with_a_lower_tick() {
    let mut leader = Leader::new();
    leader.back_up("a=good");
    let then = leader.now;
    let timeline = leader.timelines().remove(0);
    let last = timeline.files.iter().find(|file| !file.is_catalog()).unwrap();

    leader.now += 1;
    leader.back_up("a=bad");
    let later = leader.timelines().remove(0).files.into_iter().find(|file| !file.is_catalog()).unwrap();

    // Another broker reports the partition, and has not seen the latest heads of the catalog's writer.
    let folder = &timeline.folder;
    let state: BrokerState = at_once(folder.read_state(&later)).unwrap().unwrap();
    let stamp = Stamp { tick: last.stamp.tick.map(|tick| tick - 1), time_ms: leader.now };
    at_once(folder.write_state(Writer::Broker(2), stamp, 0, &state)).unwrap();
    leader.store.objects().remove(&format!("{}{last}", folder.states())).unwrap();

    assert_eq!(leader.restore(&until(then)).unwrap(), "0:a=good");
}

#[test]
fn until_a_time_before_the_first_catalog_restores_no_offsets_of_groups() {
    let mut leader = Leader::new();
    leader.committed = Some(1);
    leader.back_up("a=1");

    let positions = leader.backup(TimelineId::FIRST, &until(5)).unwrap().positions;
    assert!(positions.committed.is_empty() && positions.has_gaps);
    assert_eq!(leader.restore(&until(5)).unwrap(), "");
}

#[test]
fn a_trimmed_record_leaves_an_object_that_other_records_keep() {
    for local_retention in [None, EMPTY_DISKS] {
        let mut leader = Leader::new();
        leader.policy.local_retention = local_retention;
        ["a=secret b=1", "c=1"].into_iter().for_each(|it| leader.back_up(it));
        leader.command(Command::StartAt(Offset::new(1)));
        leader.wait(1);

        (0..3).for_each(|_| leader.sweep());
        assert!(!leader.bucket_has("secret"));
        assert_eq!((leader.table().as_str(), leader.objects()), ("1..2 2..3", 2));
        assert_eq!([leader.text(), leader.restore(&Choice::default()).unwrap()], ["1:b=1 2:c=1"; 2]);
        assert!(!leader.store.objects().keys().any(|key| key.contains("garbage")));
    }
}

#[test]
fn a_compacted_value_leaves_the_bucket_at_the_erasure_deadline() {
    let mut leader = Leader::new();
    leader.policy.keep.erasure_ms = 50_000;
    leader.back_up("a=secret b=1 a=2");
    assert!(leader.clean(true));

    (0..4).for_each(|_| leader.sweep());
    assert!(leader.restore(&Choice::default()).unwrap().contains("secret"), "no rewrite is due yet");
    (0..3).for_each(|_| leader.sweep());
    assert!(!leader.bucket_has("secret"));
    assert_eq!(leader.restore(&Choice::default()).unwrap(), "1:b=1 2:a=2");
}
