//! Random operations on a log and on a simple model of it, with restarts and power cuts.
//!
//! Everything reported complete survives, and a recovered log has the state after one of its operations, never a part
//! of one. The same holds for term and vote, which are checked apart because they survive the removal of their group.
//! No crash puts a log in doubt.

use proptest::prelude::*;

use crate::support::world::World;
use crate::support::{crash, open};

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_log_equals_its_model_also_after_restarts(seed in any::<u64>()) {
        let mut world = World::new(seed);
        for _ in 0..4 {
            let mut wal = world.open();
            for _ in 0..world.rng.below(15) {
                world.submit(&mut wal);
                if world.rng.one_in(3) {
                    let count = world.rng.below(30) as usize;
                    world.execute(&mut wal, count);
                }
            }
            world.execute(&mut wal, usize::MAX);
            world.check_dump();
            assert!(world.is_acknowledged());
        }
    }

    #[test]
    fn everything_reported_complete_survives_a_power_cut(seed in any::<u64>()) {
        survive_power_cuts(seed);
    }
}

/// In the first four of these histories, an acknowledged write was lost: see `a_group_that_will_be_removed_keeps_its_entries_until_then`
/// in `journal.rs`. In the others, a power cut brought back a deleted segment, whose number a later one had got, and the next
/// opening mixed the two.
#[test]
fn histories_that_once_went_wrong() {
    [4_271_232_913_282_915_969, 3007, 3920, 4034, 3086, 4304, 5008].into_iter().for_each(survive_power_cuts);
}

/// The process died before it had synced the first round of the disk. The next opening took that round into the checkpoint, a
/// power cut made the journal blank again, and the log was refused.
#[test]
fn a_first_round_that_was_never_synced_is_no_damage() {
    survive_power_cuts(11_666_306_792_273_127_691);
}

fn survive_power_cuts(seed: u64) {
    let mut world = World::new(seed);
    for _ in 0..6 {
        let mut wal = world.open();
        for _ in 0..world.rng.below(10) {
            world.submit(&mut wal);
            if world.rng.one_in(2) {
                let count = world.rng.below(20) as usize;
                world.execute(&mut wal, count);
            }
            if world.rng.one_in(4) {
                wal.mark();
            }
        }
        let count = world.rng.below(20) as usize;
        world.execute(&mut wal, count);
        world.die(wal);
        // Sometimes only the process dies, and the page cache survives.
        if !world.rng.one_in(4) {
            crash(&world.fs, &mut world.rng);
        }
        // Sometimes the next opening ends in a power cut too.
        if world.rng.one_in(3) {
            let _ = open(&world.fs, world.options.clone());
            crash(&world.fs, &mut world.rng);
        }
    }
    world.open();
}
