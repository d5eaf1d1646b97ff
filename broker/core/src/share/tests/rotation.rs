//! Records that keep failing take turns with the other records.

use std::collections::BTreeMap;

use manager_metadata::groups::GroupConfigs;
use proptest::prelude::*;

use super::*;

const UNLIMITED: SharePolicy = SharePolicy {
    delivery_count_limit: u16::MAX,
    local: LocalPolicy { takes_turns_after: Some(3), max_backoff_records: Some(10_000), ..POLICY.local },
    ..POLICY
};

impl Bench {
    /// Acquires up to `most` records, and accepts those that do not fail. Returns the offsets of all.
    fn attempt(&mut self, most: u64, fails: impl Fn(i64) -> bool, lets_expire: bool) -> Vec<i64> {
        let all: Vec<_> =
            self.acquire(ANN, most).into_iter().flat_map(|(first, last, _)| first..=last).collect();

        let answered = all.iter().filter(|at| !(lets_expire && fails(**at)));
        let ranges: Vec<_> =
            answered.map(|&at| (at..at + 1, if fails(at) { Release } else { Accept })).collect();
        self.acknowledge_all(ANN, &ranges).expect("Ann has the locks");
        self.pass(LOCK);
        self.commit();
        all
    }
}

#[test]
fn after_three_failures_a_record_alternates_with_the_later_records() {
    for lets_expire in [false, true] {
        let mut bench = Bench::new(&[5], UNLIMITED);
        let order: Vec<_> = (0..14).flat_map(|_| bench.attempt(1, |at| at < 2, lets_expire)).collect();
        assert_eq!(order, [0, 0, 0, 0, 1, 0, 1, 0, 1, 0, 2, 1, 3, 0]);
    }
}

#[test]
fn a_new_leader_knows_which_records_keep_failing() {
    let mut bench = Bench::new(&[3], UNLIMITED);
    (0..3).for_each(|_| assert_eq!(bench.attempt(1, |at| at == 0, false), [0]));

    bench.elect();
    let order: Vec<_> = (0..4).flat_map(|_| bench.attempt(1, |at| at == 0, false)).collect();
    assert_eq!(order, [0, 1, 0, 2]);
}

#[test]
fn neighbours_that_keep_failing_stop_no_queue_however_many_they_are() {
    let mut bench = Bench::new(&[30_001], UNLIMITED);
    let is_delivered = (0..100).any(|_| bench.attempt(2_000, |at| at < 30_000, true).contains(&30_000));
    assert!(is_delivered && bench.leader.at_delay_bound().is_empty());
}

#[test]
fn too_many_ranges_of_failing_records_stop_the_reading_until_some_succeed() {
    let local = LocalPolicy { max_backoff_records: Some(1), ..UNLIMITED.local };
    let mut bench = Bench::new(&[100], SharePolicy { local, ..UNLIMITED });
    let newest = (0..400).flat_map(|_| bench.attempt(1, |at| at % 2 == 0, false)).max();
    assert_eq!((newest, bench.leader.at_delay_bound()), (Some(38), vec![bench.of]));

    (0..100).for_each(|_| drop(bench.attempt(1, |_| false, false)));
    assert_eq!(bench.start(), 100);
}

#[test]
fn a_group_with_kafkas_limit_on_deliveries_keeps_kafkas_order() {
    let turns = |delivery_count_limit| {
        SharePolicy::from(&GroupConfigs { delivery_count_limit, ..GroupConfigs::default() })
            .local
            .takes_turns_after
    };
    assert_eq!([5, 6, u16::MAX].map(turns), [None, Some(3), Some(3)]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Each record fails up to eight times, or always.
    #[test]
    fn each_record_is_delivered_until_it_succeeds_whatever_else_fails(
        failures in proptest::collection::vec(prop_oneof![0..9u32, Just(u32::MAX)], 1..20),
        most in 1..6u64,
        lets_expire in any::<bool>(),
    ) {
        let mut bench = Bench::new(&[failures.len() as i64], UNLIMITED);
        let mut deliveries = BTreeMap::<i64, u32>::new();

        for _ in 0..13 * failures.len() {
            let fails = |at: i64| deliveries.get(&at).copied().unwrap_or(0) < failures[at as usize];
            for at in bench.attempt(most, fails, lets_expire) {
                *deliveries.entry(at).or_default() += 1;
            }
        }
        for (at, failures) in (0..).zip(failures) {
            prop_assert_eq!(bench.group().state(Offset::new(at)) == RecordState::Settled, failures < u32::MAX);
        }
    }
}
