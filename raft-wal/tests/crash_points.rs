//! Crashes before and after every disk request, with every combination of what a disk can have kept of the unsynced
//! writes.
//!
//! `CRASH_SEEDS=20` tries that many scripts instead of two.

use bytes::Bytes;
use raft_core::Configuration;
use raft_wal::memory_disk::{MemoryDisk, RandomSource, Survival};
use raft_wal::{DiskRequest, Fs, Lanes, Options};

use crate::support::world::World;
use crate::support::{Rng, command, group, open, read_all, run, small};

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
#[ignore = "slow: .ci/run runs it"]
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

#[test]
fn medium_writes_of_several_groups_share_one_sync_and_survive_a_crash_at_any_point() {
    let options = Options { journaled_bytes: 200, ..small() };
    let entries = [command(1, 1, vec![1; 10]), command(1, 2, vec![2; 900])];
    for (groups, in_journal) in [(1, false), (2, true), (6, true)] {
        let fs = MemoryDisk::new();
        let (mut wal, _) = open(&fs, options.clone()).unwrap();
        run(&mut wal, &fs, |batch| {
            for number in 0..groups {
                batch.create(group(number), &Configuration::none(), Bytes::new());
                batch.append(group(number), entries[0].clone());
            }
        });
        let mut batch = wal.batch();
        (0..groups).for_each(|number| batch.append(group(number), entries[1].clone()));
        wal.submit(batch).unwrap();
        let requests = wal.flush().unwrap().requests;
        let synced = requests.iter().filter(|it| matches!(it, DiskRequest::SyncData { .. }));
        let synced: Vec<bool> = synced.map(|it| it.path().parent().unwrap().ends_with("journal")).collect();
        assert_eq!(synced, [in_journal]);
        for (nth, request) in requests.iter().enumerate() {
            fs.execute(request).unwrap();
            let least = if nth + 1 == requests.len() { 2 } else { 1 };
            for seed in 0..30 {
                let copy = fs.fork();
                copy.cut_power(Survival::Subset, &mut Rng::new(seed));
                let (reopened, states) = open(&copy, options.clone()).unwrap();
                assert!(states.iter().all(|state| state.damage.is_none() && state.doubt.is_none()));
                for found in (0..groups).map(|number| read_all(&reopened, group(number))) {
                    assert!(
                        found.len() >= least && entries.starts_with(&found),
                        "{groups} groups, request {nth}"
                    );
                }
            }
        }
    }
}

/// Three groups write an entry that is too large for the journal, in the order that `arrange` gives. Returns whether all logs are
/// intact after a crash at any point, and complete after the last one.
fn survives_in_lanes(arrange: impl FnOnce(Lanes) -> Vec<DiskRequest>) -> bool {
    let (fs, options) = (MemoryDisk::new(), Options { journaled_bytes: 0, ..small() });
    let entries = [command(1, 1, vec![1; 900])];
    let (mut wal, _) = open(&fs, options.clone()).unwrap();
    run(&mut wal, &fs, |batch| {
        (0..3).for_each(|number| batch.create(group(number), &Configuration::none(), Bytes::new()));
    });
    let mut batch = wal.batch();
    (0..3).for_each(|number| batch.append(group(number), entries[0].clone()));
    wal.submit(batch).unwrap();
    let lanes = Lanes::of(wal.flush().unwrap().requests);
    assert_eq!(lanes.lanes.len(), 3);
    let requests = arrange(lanes);
    requests.iter().enumerate().all(|(nth, request)| {
        fs.execute(request).unwrap();
        let least = usize::from(nth + 1 == requests.len());
        (0..10).all(|seed| {
            let copy = fs.fork();
            copy.cut_power(Survival::Subset, &mut Rng::new(seed));
            let (reopened, states) = open(&copy, options.clone()).unwrap();
            let mut logs = (0..3).map(|number| read_all(&reopened, group(number)));
            states.iter().all(|state| state.damage.is_none() && state.doubt.is_none())
                && logs.all(|found| found.len() >= least && entries.starts_with(&found))
        })
    })
}

#[test]
fn lanes_survive_a_crash_in_any_order_but_not_if_the_journal_overtakes_one() {
    for seed in 0..12 {
        let mut rng = Rng::new(seed);
        assert!(survives_in_lanes(|lanes| lanes.interleave(|bound| rng.below(bound))), "seed {seed}");
    }
    let overtaken = |mut lanes: Lanes| {
        lanes.after.extend(lanes.lanes.pop().unwrap());
        lanes.interleave(|_| 0)
    };
    assert!(!survives_in_lanes(overtaken));
}

#[test]
fn a_round_runs_beside_large_writes_unless_it_names_them() {
    let (fs, options) = (MemoryDisk::new(), Options { journaled_bytes: 200, ..small() });
    let (mut wal, _) = open(&fs, options.clone()).unwrap();
    let entry = |number, index| command(1, index, vec![1; if number == 0 { 10 } else { 1800 }]);
    run(&mut wal, &fs, |batch| {
        (0..2).for_each(|number| batch.create(group(number), &Configuration::none(), Bytes::new()));
        (0..2).for_each(|number| batch.append(group(number), entry(number, 1)));
    });
    let (mut rng, mut beside) = (Rng::new(1), Vec::new());
    // Every second large entry begins a segment.
    for index in 2..=5 {
        let mut batch = wal.batch();
        (0..2).for_each(|number| batch.append(group(number), entry(number, index)));
        wal.submit(batch).unwrap();
        wal.mark();
        let flush = wal.flush().unwrap();
        let lanes = Lanes::of(flush.requests);
        beside.push(!lanes.lanes.is_empty());
        for request in lanes.interleave(|bound| rng.below(bound)) {
            fs.execute(&request).unwrap();
            for _ in 0..10 {
                let copy = fs.fork();
                copy.cut_power(Survival::Subset, &mut rng);
                let (reopened, states) = open(&copy, options.clone()).unwrap();
                assert!(states.iter().all(|state| state.damage.is_none() && state.doubt.is_none()));
                assert!((0..2).all(|number| read_all(&reopened, group(number)).len() as u64 >= index - 1));
            }
        }
        wal.completed(flush.round);
    }
    assert_eq!(beside, [true, false, true, false]);
}
