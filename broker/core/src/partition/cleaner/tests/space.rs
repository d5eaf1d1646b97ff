//! Passes on a disk that is short of space.

use manager_metadata::TopicSettings;

use super::*;

/// A replica with the default policy, whose batches have about 1,000 bytes.
fn replica() -> Replica {
    let mut replica = Replica::new();
    replica.policy = Policy::of(&TopicSettings::default());
    replica.tuning = Tuning { pressed_bytes: 1_000, cheap_bytes: 1_000, retry_ms: 5_000, ..replica.tuning };
    replica
}

fn write_keys(replica: &mut Replica, keys: impl Iterator<Item = usize>) {
    keys.for_each(|key| replica.write(&format!("{key:04}={}", "x".repeat(925))));
}

fn log_bytes(replica: &Replica) -> u64 {
    replica.log.values().map(|entry| entry.payload.len() as u64).sum()
}

fn obstacle(replica: &Replica) -> Option<Ending> {
    replica.schedule.obstacle(&replica.state, &replica.policy, &replica.tuning, replica.now)
}

/// A clean table of 100 keys. One update has arrived during its pass.
fn table() -> Replica {
    let mut replica = replica();
    write_keys(&mut replica, (0..100).chain(0..100));
    replica.free_bytes = 150_000;
    let pass = replica.clean_partly(1);
    write_keys(&mut replica, 0..1);
    assert_eq!(replica.finish(pass), Ok(Ending::Finished));
    replica
}

#[test]
fn a_table_of_a_third_of_the_disk_never_fills_it_although_no_record_settles() {
    const DISK: u64 = 300_000;
    let mut replica = replica();
    replica.tuning.settle_ms = u64::MAX;
    let mut keys = (0..100).chain((0..).map(|nth| nth * 37 % 100));
    while replica.view().high_watermark < Offset::new(2_000) {
        write_keys(&mut replica, keys.by_ref().take(5));
        replica.free_bytes = DISK - log_bytes(&replica);
        let Some((job, mut pass)) = replica.begin() else { continue };
        let ending = loop {
            match replica.next_step(&mut pass) {
                Ok(step) => drop(replica.propose(step)),
                Err(result) => break result,
            }
            assert!(log_bytes(&replica) + pass.space_needed() <= DISK);
            // Producers take what the pass leaves to them.
            if replica.last.index.as_u64().is_multiple_of(4)
                && log_bytes(&replica) + pass.space_needed() + 15_000 < DISK
            {
                write_keys(&mut replica, keys.by_ref().take(1));
            }
        };
        assert_eq!(ending, Ok(Ending::Finished));
        replica.schedule.ended(&job, ending, &replica.tuning, replica.now);
    }
}

#[test]
fn the_dirty_records_of_other_partitions_make_a_pass_due_at_an_eighth() {
    let mut replica = table();
    replica.free_bytes = 1_000_000;
    write_keys(&mut replica, 1..12);
    replica.dirty_on_disk = 950_000;
    assert!(replica.due().is_none());
    write_keys(&mut replica, 12..13);
    assert!(replica.due().is_some());
    replica.dirty_on_disk = 850_000;
    assert!(replica.due().is_none());
}

#[test]
fn a_first_pass_needs_no_room_for_survivors_that_come_after_what_it_frees() {
    let mut replica = replica();
    write_keys(&mut replica, (0..100).chain(0..100));
    replica.free_bytes = 2_000;
    let before = log_bytes(&replica);
    let (_, mut pass) = replica.begin().unwrap();
    while let Ok(step) = replica.next_step(&mut pass) {
        replica.propose(step);
        assert!(log_bytes(&replica) <= before + 2_000);
    }
    assert_eq!(replica.state.compaction().dirty_bytes, 0);
}

#[test]
fn a_pass_without_room_is_an_obstacle_and_runs_as_soon_as_it_fits() {
    let mut replica = table();
    write_keys(&mut replica, 1..21);
    replica.free_bytes = 50_000;
    let Some(Ok(ending @ Ending::NoRoom { needed })) = replica.try_clean() else { panic!("it has room") };
    assert!((80_000..90_000).contains(&needed), "{needed}");
    assert_eq!((replica.due().is_none(), obstacle(&replica)), (true, Some(ending)));
    replica.free_bytes = needed;
    replica.clean();
    assert_eq!(obstacle(&replica), None);
}

#[test]
fn the_third_failed_attempt_is_an_obstacle_until_no_pass_is_due() {
    let mut replica = table();
    write_keys(&mut replica, 1..60);
    for expected in [None, None, Some(Ending::Unconfirmed)] {
        let job = replica.due().unwrap();
        replica.schedule.ended(&job, Ok(Ending::Unconfirmed), &replica.tuning, replica.now);
        assert_eq!(obstacle(&replica), expected);
        replica.now += 5_000;
    }
    replica.free_bytes = u64::MAX;
    assert_eq!((replica.due().is_none(), obstacle(&replica)), (true, None));
}
