//! Checks that each bug makes a difference.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::thread;

use raft_core_mutated::mutant;

#[path = "driver/mutated.rs"]
mod mutated;

const STEPS: usize = 3_000;

/// A number for each line of a history, up to its end or to a panic. Returns `false` after a panic.
fn history(seed: u64, bug: Option<u16>) -> (Vec<u64>, bool) {
    let mut lines = Vec::new();
    mutant::set(bug);
    let played = catch_unwind(AssertUnwindSafe(|| {
        mutated::driver::play(seed, STEPS, mutated::driver::Record::Said, &mut |line| {
            lines.push(number(&line))
        });
    }));
    mutant::set(None);
    (lines, played.is_ok())
}

fn number(line: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    line.hash(&mut hasher);
    hasher.finish()
}

/// Removes the bugs that change the history of one of these seeds.
fn remove_noticed(seeds: impl Iterator<Item = u64>, left: &Mutex<BTreeSet<u16>>) {
    let left = || left.lock().unwrap();
    for seed in seeds.take_while(|_| !left().is_empty()) {
        let truth = history(seed, None);
        assert!(truth.1, "seed {seed} panics without a bug");
        for bug in mutant::ALL.iter().map(|mutant| mutant.number).filter(|bug| left().contains(bug)) {
            if history(seed, Some(bug)) != truth {
                left().remove(&bug);
            }
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_bug_changes_a_history() {
    std::panic::set_hook(Box::new(|_| {}));
    let left = Mutex::new(mutant::ALL.iter().map(|mutant| mutant.number).collect());
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for first in 0..threads as u64 {
            let left = &left;
            scope.spawn(move || remove_noticed((first..1_000).step_by(threads), left));
        }
    });
    let left = left.into_inner().unwrap();
    drop(std::panic::take_hook());
    assert!(left.is_empty(), "these bugs make no difference: {left:?}");
}
