//! Final decisions of a leader whose broker has old group configs.

use super::*;

const NEWER: SharePolicy = SharePolicy { as_of: LogIndex::new(9), ..POLICY };

fn state(bench: &Bench, offset: i64) -> RecordState {
    bench.group().state(Offset::new(offset))
}

#[test]
fn a_rejected_record_gets_its_letter_if_only_the_managers_know_the_dead_letter_topic() {
    let mut bench = Bench::new(&[1], POLICY);
    bench.confirmed = Some(SharePolicy { has_dead_letters: true, ..NEWER });
    bench.acquire(ANN, 1);
    bench.settle(ANN, 0..1, Reject);
    assert_eq!(state(&bench, 0), RecordState::Archiving(Cause::Rejected(1)));
}

#[test]
fn one_config_check_covers_all_earlier_rejections_and_no_later_one() {
    let mut bench = Bench::new(&[4], POLICY);
    bench.acquire(ANN, 4);
    for (offset, kind) in [(0, Accept), (1, Reject), (2, Reject)] {
        bench.acknowledge(ANN, offset..offset + 1, kind).expect("locked");
    }
    let ready = |bench: &Bench| bench.leader.next_settle().map_or(0, |settle| settle.changes.len());
    assert_eq!(ready(&bench), 1);
    let check = bench.leader.next_config_check().expect("a check");
    bench.acknowledge(ANN, 3..4, Reject).expect("locked");
    bench.leader.end_config_check(check, Some(vec![(7, NEWER)]));
    assert_eq!(ready(&bench), 3);
    bench.commit();
    assert_eq!((bench.start(), bench.progress().archived), (4, 3));
}

#[test]
fn a_raised_limit_counts_although_the_broker_has_not_heard_of_it() {
    let mut bench = Bench::new(&[1], SharePolicy { delivery_count_limit: 2, ..POLICY });
    bench.confirmed = Some(SharePolicy { delivery_count_limit: 4, ..NEWER });
    for delivery in 1..=4 {
        bench.leader.configure(7, bench.policy);
        assert_eq!(bench.acquire(ANN, 1), [(0, 0, delivery)]);
        bench.settle(ANN, 0..1, Release);
    }
    assert_eq!((bench.start(), bench.progress().archived), (1, 1));
}

#[test]
fn without_the_managers_workers_go_on_and_nothing_is_final_even_for_the_next_leader() {
    for (limit, expected) in [(1, vec![]), (2, vec![(1, 1, 2)])] {
        let mut bench = Bench::new(&[3], SharePolicy { delivery_count_limit: 1, ..POLICY });
        bench.confirmed = None;
        bench.acquire(ANN, 2);
        bench.settle(ANN, 0..1, Reject);
        let number = bench.acknowledge(ANN, 1..2, Release).expect("locked");
        assert!(bench.leader.has_changes(), "an unconfirmed leader does not wait for each check");
        bench.commit();
        assert!(bench.leader.committed() >= number);
        bench.elect();
        assert_eq!(bench.acquire(ANN, 3), [(2, 2, 1)]);
        bench.settle(ANN, 2..3, Accept);
        assert_eq!(
            (state(&bench, 0), state(&bench, 1)),
            (RecordState::Archiving(Cause::Rejected(1)), RecordState::Available(1))
        );

        bench.confirmed = Some(SharePolicy { delivery_count_limit: limit, ..NEWER });
        bench.commit();
        assert_eq!(bench.progress().archived, u64::from(expected.is_empty()));
        assert_eq!(bench.acquire(ANN, 3), expected);
    }
}
