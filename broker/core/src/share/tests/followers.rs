//! A receive from a FIFO queue locks several records of one key.

use super::order::{ORDERED, keyed};
use super::*;
use crate::service::share::LockEnd;
use crate::share::scan::{Purpose, Scan};

const NONE: [i64; 0] = [];

impl Bench {
    fn lock_with_followers(&mut self, owner: LockOwner, records: u64) -> Option<(Acquired, u64)> {
        while self.scan(Purpose::Followers) || self.scan(Purpose::ReadAhead) {}

        let limit = AcquireLimit { with_followers: true, ..strictly(records) };
        self.leader.acquire_ready(self.moment(), (7, owner), &self.view, limit, None)
    }

    fn receive_fifo(&mut self, owner: LockOwner, records: u64) -> Vec<i64> {
        let locked = self.lock_with_followers(owner, records);
        self.deliver(locked)
    }
}

#[test]
fn one_key_fills_the_response_before_the_next_key_has_its_turn() {
    let mut bench = Bench::keyed("abab-ac", ORDERED);
    assert_eq!(bench.receive_fifo(ANN, 4), [0, 1, 2, 5]);
    assert_eq!(bench.receive_fifo(BOB, 9), [4, 6], "the job at offset 3 waits for the job at offset 1");
}

#[test]
fn each_receive_of_a_long_backlog_is_full() {
    let mut bench = Bench::keyed(&"a".repeat(30), ORDERED);
    for first in [0, 10, 20] {
        assert_eq!(bench.receive_fifo(ANN, 99), Vec::from_iter(first..first + 10));
        bench.settle(ANN, first..first + 10, Accept);
    }
}

#[test]
fn a_key_resumes_at_its_first_unfinished_record_once_all_locks_have_ended() {
    for has_elections in [false, true] {
        let mut bench = Bench::keyed("aaaaa", ORDERED);
        assert_eq!(bench.receive_fifo(ANN, 4), [0, 1, 2, 3]);

        for (offset, kind) in [(0, Accept), (1, Release), (2, Accept), (3, Release)] {
            if has_elections {
                bench.elect();
            }
            assert_eq!(bench.receive_fifo(BOB, 9), NONE);
            assert_eq!(bench.take(BOB, 9), NONE);
            bench.end(ANN, offset, kind);
        }
        assert_eq!(bench.receive_fifo(BOB, 9), [1, 3, 4]);
    }
}

#[test]
fn a_running_follower_blocks_its_key_before_a_new_leader_has_read_that_far() {
    let mut bench = Bench::keyed("aa", ORDERED);
    bench.receive_fifo(ANN, 2);
    bench.end(ANN, 0, Release);
    bench.elect();

    let read = CommittedRead { batches: vec![keyed(0, "a", &[])], aborted: Vec::new() };
    let offer = Offer::new(offsets(0..2), read, None).expect("a whole batch");
    bench.leader.change(7, |queue| queue.absorb(Scan::new(offer, 9, None, Purpose::Deliver)));
    bench.leader.check_invariants();
    assert_eq!(bench.leader.acquire_ready(bench.moment(), (7, BOB), &bench.view, strictly(9), None), None);

    bench.end(ANN, 1, Accept);
    assert_eq!(bench.receive_fifo(BOB, 9), [0]);
}

#[test]
fn running_followers_block_their_key_after_the_log_has_deleted_them() {
    let mut bench = Bench::keyed("aaaa", ORDERED);
    bench.receive_fifo(ANN, 3);
    bench.view.log_start = Offset::new(3);
    bench.elect();

    for offset in 0..3 {
        assert_eq!(bench.receive_fifo(BOB, 9), NONE);
        bench.end(ANN, offset, Accept);
    }
    assert_eq!(bench.receive_fifo(BOB, 9), [3]);
}

#[test]
fn no_follower_passes_a_delayed_record() {
    let mut bench = Bench::keyed("aaa", ORDERED);
    bench.receive_fifo(ANN, 2);
    bench.end(ANN, 0, Release);
    bench.remarks.delay = Some(LOCK);
    bench.end(ANN, 1, Release);

    assert_eq!(bench.receive_fifo(BOB, 9), [0]);
}

#[test]
fn a_last_delivery_has_no_followers_and_follows_no_record() {
    let mut bench = Bench::keyed("aaa", SharePolicy { delivery_count_limit: 3, ..ORDERED });
    for _ in 0..2 {
        assert_eq!(bench.receive_fifo(ANN, 2), [0, 1]);
        bench.settle(ANN, 0..2, Release);
    }

    assert_eq!(bench.receive_fifo(ANN, 9), [0]);
    bench.end(ANN, 0, Release);
    assert_eq!(bench.receive_fifo(ANN, 9), [1]);
}

#[test]
fn a_queue_that_holds_failed_jobs_delivers_one_job_of_a_key() {
    let local = LocalPolicy { holds_failed: true, ..ORDERED.local };
    assert_eq!(Bench::keyed("aab", SharePolicy { local, ..ORDERED }).receive_fifo(ANN, 9), [0, 2]);
}

#[test]
fn a_retry_before_the_delivery_does_not_separate_a_record_from_its_followers() {
    let mut bench = Bench::keyed("aa", ORDERED);
    let locked = bench.lock_with_followers(ANN, 2);
    bench.end_locks(0..1, LockEnd::Retry);

    assert_eq!(bench.deliver(locked), [0, 1]);
}
