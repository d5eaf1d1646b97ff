//! What a pass keeps, and what happens when something comes between its steps.

use super::*;
use crate::partition::{Answer, BatchRefusal, Keep, MAX_STEP_BYTES, Seal};
use crate::record::{BatchError, CheckedBatch, MAX_BATCH_BYTES, RecordRules};

#[test]
fn an_empty_key_is_a_key_an_empty_value_is_a_value_and_records_without_keys_go() {
    let mut replica = Replica::new();
    replica.write("=1 null=1 a=1, =2 null=2 null a=, z=1");
    replica.clean();
    replica.now += 2 * DAY_MS;
    replica.write("z=2");
    replica.clean();
    assert_eq!(replica.text(), "3:=2 6:a= 8:z=2");
}

#[test]
fn a_last_record_without_a_key_stays_until_the_next_pass() {
    let mut replica = Replica::new();
    replica.write("null=1 null=2");
    replica.clean();
    assert_eq!(replica.text(), "1:null=2");
    replica.write("a=1");
    replica.clean();
    assert_eq!(replica.text(), "2:a=1");
}

#[test]
fn a_tombstone_stays_for_its_retention_after_the_end_of_its_first_pass() {
    let mut replica = Replica::new();
    replica.write("a=1, a, b=1, c=1");
    replica.now += 5 * DAY_MS;
    let pass = replica.clean_partly(1);
    replica.now += 5 * DAY_MS;
    replica.finish(pass).unwrap();
    replica.now += DAY_MS;
    replica.write("c=2");
    replica.clean();
    assert_eq!(replica.text(), "1:a 2:b=1 4:c=2");
    replica.now += 1;
    replica.clean();
    assert_eq!(replica.text(), "2:b=1 4:c=2");
}

#[test]
fn the_last_offset_stays_as_an_expired_tombstone_and_makes_no_further_pass_due() {
    let mut replica = Replica::new();
    replica.write("a=1 b=1, a b");
    for left in ["2:a 3:b", "3:b"] {
        replica.clean();
        assert_eq!(replica.text(), left);
        replica.now += 2 * DAY_MS;
    }
    assert!(replica.due().is_none());
    replica.write("c=1");
    replica.clean();
    assert_eq!(replica.text(), "4:c=1");
}

#[test]
fn no_tombstone_goes_early_or_much_later_although_the_partition_remembers_only_64_passes() {
    let mut replica = Replica::new();
    replica.tuning = Tuning { chunk_bytes: 1 << 20, merge_bytes: 1 << 20, ..replica.tuning };
    replica.policy.delete_retention_ms = 200_000;
    for second in 0..500 {
        replica.write(&format!("key-{second}"));
        replica.clean();
        let left = replica.records_from(Offset::ZERO, 1 << 20).len();
        assert!((second + 1).min(201) <= left && left <= 215, "{left} after {second} s");
        replica.now += 1_000;
    }
}

#[test]
fn a_repeated_step_and_one_of_an_earlier_pass_change_nothing() {
    let mut replica = Replica::new();
    replica.write("a=1, b=1");
    let (job, mut pass) = replica.begin().unwrap();
    let first = replica.next_step(&mut pass).unwrap();
    replica.propose(first.clone());
    replica.propose(first.clone());
    assert_eq!(replica.finish((job, pass)), Ok(Ending::Finished));
    replica.write("a=2");
    let (job, mut pass) = replica.begin().unwrap();
    let second = replica.next_step(&mut pass).unwrap();
    replica.propose(first);
    replica.propose(second);
    assert_eq!(replica.finish((job, pass)), Ok(Ending::Finished));
    assert_eq!(replica.text(), "1:b=1 2:a=2");
}

#[test]
fn a_step_that_retention_has_overtaken_fails_and_the_pass_goes_on_from_the_new_start() {
    let mut replica = Replica::new();
    replica.write("a=1, b=1 c=1, d=1, d=2");
    let (job, mut pass) = replica.begin().unwrap();
    let overtaken = replica.next_step(&mut pass).unwrap();
    replica.start_at(2);
    replica.propose(overtaken);
    assert_eq!(replica.state.compaction().written_bytes, 0);
    assert_eq!(replica.finish((job, pass)), Ok(Ending::Finished));
    assert_eq!(replica.text(), "2:c=1 4:d=2");
}

#[test]
fn a_new_leader_copies_only_the_rest_of_a_pass() {
    let mut replica = Replica::new();
    replica.write("a=1, b=1, c=1, d=1, c=2");
    drop(replica.clean_partly(2));
    replica.fail_over();
    replica.clean();
    let status = replica.state.compaction();
    assert_eq!((status.passes, status.written_bytes, status.dirty_bytes), (1, status.clean_bytes, 0));
    assert_eq!(replica.text(), "0:a=1 1:b=1 3:d=1 4:c=2");
}

#[test]
fn a_pass_goes_on_after_a_step_was_refused_for_a_full_disk() {
    let mut replica = Replica::new();
    replica.write("a=1, b=1, c=1, b=2");
    replica.free_bytes = 100;
    assert!(matches!(replica.try_clean(), Some(Ok(Ending::NoRoom { .. }))));
    replica.free_bytes = 1_000;
    let (job, mut pass) = replica.clean_partly(1);
    drop(replica.next_step(&mut pass));
    assert_eq!(replica.finish((job, pass)), Ok(Ending::Interrupted));
    replica.free_bytes = 100;
    replica.clean();
    assert_eq!(replica.text(), "0:a=1 2:c=1 3:b=2");
}

#[test]
fn a_hundred_times_the_keys_of_the_map_take_one_pass_and_about_a_hundred_rounds() {
    let mut replica = Replica::new();
    replica.tuning = Tuning { map_keys: 20, chunk_bytes: 1 << 20, ..replica.tuning };
    let keys = |value| (0..2_000).map(|key| format!("{key}={value}")).collect::<Vec<_>>().join(" ");
    replica.write(&format!("{}, {}", keys(1), keys(2)));
    let bytes = replica.state.compaction().dirty_bytes;
    let (_, pass) = replica.clean_partly(1);
    let status = replica.state.compaction();
    assert_eq!((status.passes, status.dirty_bytes), (1, 0));
    assert_eq!(replica.records_from(Offset::ZERO, 1).len(), 2_000);
    assert!((100..300).contains(&(pass.work().read / bytes)), "{} rounds", pass.work().read / bytes);
}

#[test]
fn a_producer_that_repeats_a_batch_which_was_cleaned_away_gets_its_first_offset() {
    let mut replica = Replica::new();
    replica.write("z=1");
    let batch = sample::keyed(&Sample { producer: (7, 0, 0), ..Sample::default() }, &[replica.record("a=1")]);
    replica.propose(batch.clone());
    replica.write("a=2");
    replica.clean();
    replica.fail_over();
    assert_eq!(Answer::from_bytes(&replica.propose(batch)), Some(Answer::Appended { base_offset: 1 }));
    assert_eq!(replica.text(), "0:z=1 2:a=2");
}

#[test]
fn a_batch_beyond_64_mib_is_refused_and_a_stored_one_stops_the_cleaner_until_it_is_deleted() {
    let mut replica = Replica::new();
    let huge = Keyed { value: Some(vec![0; 65 << 20]), ..replica.record("b") };
    let batch = sample::keyed(&Sample { attributes: 4, ..Sample::default() }, &[huge, replica.record("a=2")]);
    let rules = RecordRules { needs_key: true, ..RecordRules::default() };
    let checked = CheckedBatch::parse(batch.clone(), MAX_BATCH_BYTES).unwrap();
    assert!(matches!(
        checked.validate(rules, false, replica.now, u64::MAX),
        Err(BatchError::Decompress { .. })
    ));
    replica.write("a=1");
    replica.propose(batch);
    replica.write("a=3, a=4");
    let error = replica.try_clean().unwrap().unwrap_err();
    assert!(
        error.to_string().contains("ends at offset 2") && error.to_string().contains("64 MiB"),
        "{error}"
    );
    assert!(replica.due().is_none() && replica.schedule.stopped() == Some(&error));
    assert_eq!(replica.state.compaction().written_bytes, 0);
    replica.start_at(3);
    replica.clean();
    assert_eq!((replica.text().as_str(), replica.schedule.stopped()), ("4:a=4", None));
}

#[test]
fn a_step_carries_the_largest_batch_and_the_cleaner_stops_at_one_that_no_step_holds() {
    let mut replica = Replica::new();
    replica.tuning = Tuning { settle_ms: 0, cheap_bytes: u64::MAX, ..Tuning::default() };
    replica.write(&format!("a={}", "x".repeat(200_000)));
    replica.write(&format!("b={}", "x".repeat(MAX_BATCH_BYTES - 75)));
    let mut sizes = replica.log.values().map(|entry| entry.payload.len());
    assert_eq!(sizes.next_back(), Some(MAX_BATCH_BYTES));
    replica.clean();
    assert!(replica.log.values().all(|entry| entry.payload.len() <= MAX_STEP_BYTES));
    replica.tuning.step_bytes = MAX_BATCH_BYTES;
    replica.write("c=1");
    assert!(matches!(replica.try_clean(), Some(Err(CleanerError::TooLarge { .. }))));
    assert_eq!(replica.records_from(Offset::ZERO, 1).len(), 3);
}

#[test]
fn neither_a_client_nor_a_cleaner_without_a_pass_can_append_a_step() {
    let mut replica = Replica::new();
    replica.write("a=1");
    let (from, to) = (Offset::ZERO, Offset::new(1));
    let step = Keep { pass: 1, from, to, time_ms: 0, source_bytes: 0, tombstone_bytes: 0 }.encode(&[0; 100]);
    assert_eq!(CheckedBatch::parse(step.clone(), MAX_BATCH_BYTES), Err(BatchError::Magic { found: -128 }));
    assert_eq!(Answer::from_bytes(&replica.propose(step)), Some(Answer::Refused(BatchRefusal::NoBatch)));
}

#[test]
fn the_format_of_a_snapshot_follows_the_log_alone() {
    let mut replica = Replica::new();
    replica.write("a=1, a=2");
    assert_eq!(replica.snapshot()[0], 1);
    replica.commit(Body::Command(Seal { time_ms: 1 }.to_bytes()));
    assert_eq!(replica.snapshot()[0], 2);
    drop(replica.clean_partly(1));
    assert_eq!(replica.snapshot()[0], 3);
}

/// The second pass of a partition, after its first step.
fn in_second_pass() -> Replica {
    let mut replica = Replica::new();
    replica.write("a=1 b=1, c=1, d=1, b");
    replica.clean();
    replica.write("c=2");
    drop(replica.clean_partly(1));
    replica
}

/// These bytes must stay readable. A new format gets a new fixture.
#[test]
fn the_entries_and_the_snapshot_of_level_6_are_still_read() {
    let fixture = include_str!("level-6.hex");
    let decode = |hex: &str| -> Bytes {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
    };
    let encode = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let written = in_second_pass();
    let entries =
        written.log.values().map(|it| format!("{} {} {}\n", it.id.index, it.kind, encode(&it.payload)));
    assert_eq!(format!("{}\n{}", encode(&written.snapshot()), entries.collect::<String>()), fixture);

    let (mut replica, mut lines) = (Replica::new(), fixture.lines());
    replica.machine.restore(&mut &decode(lines.next().unwrap())[..]).unwrap();
    for line in lines {
        let [index, kind, payload] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        replica.last.index = LogIndex::new(index.parse().unwrap());
        let kind = if kind == "batch" { EntryKind::Batch } else { EntryKind::Command };
        replica
            .log
            .insert(replica.last.index, Entry { id: replica.last, kind, payload: decode(payload).into() });
    }
    assert_eq!(replica.text(), "0:a=1 2:c=1 3:d=1 4:b 5:c=2");
    replica.clean();
    assert_eq!(replica.text(), "0:a=1 3:d=1 4:b 5:c=2");
    replica.now += 2 * DAY_MS;
    replica.clean();
    assert_eq!(replica.text(), "0:a=1 3:d=1 5:c=2");
}
