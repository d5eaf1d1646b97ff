//! Crashes before and after every disk request, with every combination of what a disk can have kept of the unsynced
//! writes.
//!
//! `CRASH_SEEDS=20` tries that many scripts instead of two.

use raft_wal::memory_disk::{RandomSource, Survival};

use crate::support::Rng;
use crate::support::world::World;

/// More decisions than these are drawn by lot: all combinations of ten are 1,024.
const DECISIONS: usize = 10;

/// Takes every combination of decisions, one after the other.
struct Combinations {
    /// The decisions of the present combination.
    taken: Vec<bool>,
    next: usize,
    rng: Rng,
}

impl RandomSource for Combinations {
    /// The disk asks with bound 1,000 whether a sector or a name survives, and with others for facts that it does not
    /// need here.
    fn below(&mut self, bound: u64) -> u64 {
        if bound != 1000 {
            return 0;
        }
        let nth = self.next;
        self.next += 1;
        if nth >= DECISIONS {
            return self.rng.below(bound);
        }
        if nth == self.taken.len() {
            self.taken.push(false);
        }
        if self.taken[nth] { 0 } else { 999 }
    }
}

impl Combinations {
    /// Moves on to the next combination. Returns `false` after the last one.
    fn advance(&mut self) -> bool {
        self.next = 0;
        while self.taken.pop_if(|taken| *taken).is_some() {}
        self.taken.last_mut().is_some_and(|last| !std::mem::replace(last, true))
    }
}

/// Cuts the power in every way, and opens the log each time. Returns the number of ways.
fn crash_in_every_way(world: &World) -> u64 {
    let mut ways = Combinations { taken: Vec::new(), next: 0, rng: world.rng.clone() };
    for count in 1.. {
        let mut copy = world.fork();
        copy.fs.cut_power(Survival::Subset, &mut ways);
        drop(copy.open());
        if !ways.advance() {
            return count;
        }
    }
    0
}

#[test]
fn no_crash_loses_what_was_reported_durable_or_leaves_a_false_doubt() {
    let seeds = std::env::var("CRASH_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(2);
    let (mut all_points, mut all_ways) = (0, 0);
    for seed in 0..seeds {
        let mut world = World::new(seed);
        let mut wal = world.open();
        let (mut points, mut ways) = (0, 0);
        for nth in 0..5 {
            world.submit(&mut wal);
            if nth % 2 == 1 {
                wal.mark();
            }
            while !world.is_acknowledged() {
                ways += crash_in_every_way(&world);
                points += 1;
                world.execute(&mut wal, 1);
            }
        }
        println!("seed {seed}: {points} crash points, {ways} crashes");
        all_points += points;
        all_ways += ways;
    }
    assert!(all_points > 20 * seeds && all_ways > 1000 * seeds, "there is too little to crash");
}
