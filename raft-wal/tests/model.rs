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
