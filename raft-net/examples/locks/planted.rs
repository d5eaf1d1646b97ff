//! Plants six bugs in the service, and checks that the test of `tests.rs` finds and shrinks each.
//!
//! `PLANTED_SEEDS=10` repeats each search with so many seeds of proptest. Nine in ten must succeed.

use std::cell::Cell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Instant;

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestError, TestRunner};
use raft_core::LogId;
use raft_net::StateMachine;
use raft_net::testing::{Step, Violation, stories};
use serde::{Deserialize, Serialize};

use crate::machine::{Answer, Command, Locks};
use crate::table::Operation;
use crate::tests::{Service, answers, commands, config, first, retries_agree, service, tokens_are_unique};

const MAX_STEPS: usize = 15;

const EXPIRES_IN_HASH_ORDER: u8 = 0;
const CACHES_SHORTEST_TTL: u8 = 1;
const EXPIRED_LEASE_KEEPS_WAITING: u8 = 2;
const TOKENS_FROM_THE_INDEX: u8 = 3;
const FORGETS_REQUESTS: u8 = 4;
/// The machine is sound, but the restore adopts the backup unchanged.
const COUNTERS_NOT_RAISED: u8 = 5;

thread_local! {
    /// Each `HashSet` has another key. Unlike their keys, these repeat in each run of the test.
    static HASH_KEY: Cell<u64> = const { Cell::new(0) };
}

#[derive(Clone, Serialize, Deserialize)]
struct Planted<const BUG: u8> {
    locks: Locks,
    /// Neither a snapshot nor the view contains this cache.
    #[serde(skip)]
    shortest_ttl: Option<u64>,
}

impl<const BUG: u8> StateMachine for Planted<BUG> {
    type Command = Command;
    type Answer = Answer;

    fn apply(&mut self, at: LogId, mut command: Command) -> Answer {
        let table = &mut self.locks.table;

        match (BUG, &mut command) {
            (EXPIRES_IN_HASH_ORDER, Command::Expire(leases)) => {
                let key = HASH_KEY.replace(HASH_KEY.get() + 1);
                leases.sort_by_key(|lease| BuildHasherDefault::<DefaultHasher>::new().hash_one((key, lease)));
            }
            (CACHES_SHORTEST_TTL, Command::Request(_, Operation::Grant { ttl_millis, .. })) => {
                self.shortest_ttl = self.shortest_ttl.into_iter().chain([*ttl_millis]).min();
            }
            (CACHES_SHORTEST_TTL, Command::Expire(leases)) if self.shortest_ttl.is_none() => leases.clear(),
            (EXPIRED_LEASE_KEEPS_WAITING, Command::Expire(leases)) => {
                let is_holder = |lease: &str| table.locks.values().any(|lock| lock.holder.lease == lease);
                let waiters: Vec<_> = leases.extract_if(.., |(lease, _)| !is_holder(lease)).collect();
                table.leases.retain(|name, lease| !waiters.contains(&(name.clone(), lease.renewal)));
            }
            // An entry gives fewer than 100 tokens.
            (TOKENS_FROM_THE_INDEX, _) => table.last_token = 100 * at.index.as_u64(),
            (FORGETS_REQUESTS, _) => self.locks.sessions = first().0.sessions,
            _ => {}
        }

        self.locks.apply(at, command)
    }
}

fn assert_found<const BUG: u8>(is_expected: fn(&Violation) -> bool) {
    assert_shrunk::<BUG>(|mut cluster, steps| {
        cluster.run(steps);
        cluster.check().is_err_and(|violation| is_expected(&violation))
    });
}

fn assert_shrunk<const BUG: u8>(shows_bug: impl Fn(Service, Vec<Step<Command>>) -> bool) {
    let seeds: u64 = std::env::var("PLANTED_SEEDS").map_or(1, |seeds| seeds.parse().unwrap());
    let run = |seed, steps| {
        let first = || Planted::<BUG> { locks: first().0, shortest_ttl: None };
        prop_assert!(!shows_bug(service(seed, first, |planted| planted.locks.clone()), steps));
        Ok(())
    };

    let is_found = |search: &u64| {
        let began = Instant::now();
        let config =
            ProptestConfig { rng_seed: RngSeed::Fixed(*search), failure_persistence: None, ..config() };
        let inputs = (any::<u64>().no_shrink(), stories(3, commands()));
        let result = TestRunner::new(config).run(&inputs, |(seed, steps)| run(seed, steps));

        let Err(TestError::Fail(_, (_, steps))) = result else { return false };
        println!("bug {BUG}, seed {search}: {} steps after {:.1?}: {steps:?}", steps.len(), began.elapsed());
        steps.len() <= MAX_STEPS
    };

    let found = (0..seeds).filter(is_found).count() as u64;
    assert!(10 * found >= 9 * seeds, "found and shrunk with {found} of {seeds} seeds");
}

#[test]
fn leases_that_expire_in_the_order_of_a_hash_set_are_found() {
    assert_found::<EXPIRES_IN_HASH_ORDER>(|violation| {
        matches!(
            violation,
            Violation::NotDeterministic { .. }
                | Violation::Diverged { .. }
                | Violation::SnapshotLosesState { .. }
        )
    });
}

#[test]
fn a_cache_that_a_snapshot_loses_is_found() {
    assert_found::<CACHES_SHORTEST_TTL>(|violation| {
        matches!(violation, Violation::SnapshotLosesState { .. } | Violation::Diverged { .. })
    });
}

#[test]
fn an_expired_waiter_that_gets_the_lock_is_found() {
    assert_found::<EXPIRED_LEASE_KEEPS_WAITING>(|violation| {
        matches!(violation, Violation::Invariant { number: 1, .. })
    });
}

#[test]
fn tokens_that_fall_after_a_restore_are_found() {
    assert_found::<TOKENS_FROM_THE_INDEX>(|violation| {
        matches!(violation, Violation::Invariant { number: 2, .. })
    });
}

#[test]
fn a_retry_that_is_applied_again_is_found() {
    assert_shrunk::<FORGETS_REQUESTS>(|mut cluster, steps| !retries_agree(&answers(&mut cluster, steps)));
}

#[test]
fn tokens_that_a_restore_issues_again_are_found() {
    assert_shrunk::<COUNTERS_NOT_RAISED>(|mut cluster, steps| {
        !tokens_are_unique(&answers(&mut cluster, steps))
    });
}
