//! A group whose locks are all in use.

use super::*;

const TWO_LOCKS: SharePolicy =
    SharePolicy { max_record_locks: 2, lock_duration: Duration::from_secs(600), ..POLICY };

fn ask(bench: &mut Bench, owner: LockOwner) -> Vec<(i64, i64, u16)> {
    let now = bench.now;
    bench.leader.change(bench.of.group, |queue| queue.note_request(now));
    bench.acquire(owner, 2)
}

fn is_locked_out_after(bench: &mut Bench, seconds: u64) -> bool {
    bench.pass(Duration::from_secs(seconds));
    bench.leader.queue(bench.of).expect("the group has begun").is_locked_out(bench.now)
}

#[test]
fn a_group_is_locked_out_once_a_worker_has_long_found_no_free_lock() {
    let mut bench = Bench::new(&[5], TWO_LOCKS);
    assert_eq!(ask(&mut bench, ANN), [(0, 1, 1)]);
    assert!(!is_locked_out_after(&mut bench, 100), "no worker is free");

    assert_eq!(ask(&mut bench, BOB), []);
    assert!(!is_locked_out_after(&mut bench, 34));
    assert_eq!(ask(&mut bench, BOB), []);
    assert!(is_locked_out_after(&mut bench, 1));

    bench.settle(ANN, 0..1, Accept);
    assert!(!is_locked_out_after(&mut bench, 0));
}

#[test]
fn a_full_group_that_makes_progress_is_not_locked_out() {
    let mut bench = Bench::new(&[20], TWO_LOCKS);

    for first in (0..18).step_by(2) {
        assert_eq!(ask(&mut bench, ANN), [(first, first + 1, 1)]);
        assert_eq!(ask(&mut bench, BOB), []);
        assert!(!is_locked_out_after(&mut bench, 30));
        bench.settle(ANN, first..first + 2, Accept);
    }
}

#[test]
fn a_kafka_consumer_may_work_on_its_batch_for_a_whole_lock_duration() {
    let consumer = LockOwner(u128::MAX);
    assert!(consumer.is_session());

    let mut bench = Bench::new(&[5], TWO_LOCKS);
    ask(&mut bench, consumer);
    assert_eq!(ask(&mut bench, BOB), []);
    assert!(!is_locked_out_after(&mut bench, 599));

    bench.settle(consumer, 0..2, Renew);
    assert!(is_locked_out_after(&mut bench, 6));
}
