//! Passes on a disk that is short of space.

use manager_metadata::TopicSettings;

use super::*;
use crate::partition::Seal;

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

/// Writes a table of a third of the disk, and then updates without end. None of them settles. Before each pass and each of its
/// steps, producers write `burst` records, unless that takes the space that the cleaner needs.
fn update_a_large_table(burst: usize, steps_per_leader: usize, updates: impl Iterator<Item = usize>) {
    const DISK: u64 = 300_000;
    const RESERVE: u64 = 10_000;
    let mut replica = replica();
    replica.tuning.settle_ms = u64::MAX;
    let mut headroom = Headroom::default();
    let mut keys = (0..100).chain(updates);
    let mut produce = |replica: &mut Replica, records: usize, aside: u64| {
        for _ in 0..records {
            if log_bytes(replica) + aside + RESERVE < DISK {
                write_keys(replica, keys.by_ref().take(1));
                // The log drops whole blocks, and one of 64 KiB would be a fifth of this disk.
                replica.commit(Body::Command(Seal { time_ms: replica.now }.to_bytes()));
            }
        }
    };
    while replica.view().high_watermark < Offset::new(800) {
        let before = replica.last;
        let is_crowded = |aside| log_bytes(&replica) + aside + RESERVE >= DISK;
        let kept = headroom.round(&replica.state.compaction(), is_crowded);
        produce(&mut replica, burst.max(5), kept);
        replica.free_bytes = DISK - log_bytes(&replica);
        let Some((job, mut pass)) = replica.begin() else {
            assert_ne!(replica.last, before, "the disk is full, and no pass is due");
            continue;
        };
        let ending = (0..steps_per_leader).find_map(|_| {
            let aside = pass.space_needed(&replica.state, DISK - log_bytes(&replica), kept);
            produce(&mut replica, burst, aside);
            let ending = replica.next_step(&mut pass).map(|step| replica.propose(step)).err();
            assert!(log_bytes(&replica) <= DISK, "{:?}", replica.state.compaction());
            ending
        });
        let Some(ending) = ending else {
            replica.fail_over();
            continue;
        };
        assert!(matches!(ending, Ok(Ending::Finished | Ending::Skipped { .. })), "{ending:?}");
        replica.schedule.ended(&job, ending, &replica.tuning, replica.now);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_table_of_a_third_of_the_disk_stays_compacted_however_fast_it_is_updated() {
    for (burst, steps_per_leader) in [(0, usize::MAX), (1, usize::MAX), (300, usize::MAX), (300, 70)] {
        update_a_large_table(burst, steps_per_leader, (0..).map(|nth| nth * 37 % 100));
        update_a_large_table(burst, steps_per_leader, (0..3).cycle());
    }
}

#[test]
fn a_pass_that_begins_before_the_log_has_shrunk_keeps_the_headroom() {
    let mut replica = table();
    write_keys(&mut replica, 1..21);
    let headroom = Headroom::default().round(&replica.state.compaction(), |_| true);
    assert!(headroom > 100_000, "{headroom}");

    replica.free_bytes = 10_000;
    let (_, pass) = replica.begin().unwrap();
    assert_eq!(pass.space_needed(&replica.state, 10_000, headroom), headroom);

    // Producers have already been given the space of a table that does not fit.
    assert_eq!(pass.space_needed(&replica.state, 10_000, 0), 5_000);
}

#[test]
fn producers_that_have_used_their_share_get_nothing_that_a_step_frees() {
    let mut replica = table();
    write_keys(&mut replica, 1..60);
    replica.free_bytes = 100_000;
    let (_, pass) = replica.clean_partly(90);
    assert!(pass.space_needed(&replica.state, 60_000, 0) < 60_000);

    write_keys(&mut replica, 0..50);
    let needed = pass.space_needed(&replica.state, 10_000, 0);
    assert!((110_000..115_000).contains(&needed), "{needed}");
}

#[test]
fn a_resumed_pass_on_a_full_disk_keeps_room_for_the_next_one() {
    let mut replica = table();
    write_keys(&mut replica, 1..21);
    replica.free_bytes = 100_000;
    replica.clean_partly(70);
    replica.fail_over();

    replica.free_bytes = 10_000;
    let (_, pass) = replica.clean_partly(1);
    let needed = pass.space_needed(&replica.state, 10_000, 0);
    assert!((110_000..115_000).contains(&needed), "{needed}");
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
