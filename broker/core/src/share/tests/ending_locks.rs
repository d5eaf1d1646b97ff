//! An operator sees when a lock ends, and ends it earlier.

use super::*;
use crate::service::share::LockEnd;

const WITH_BACKOFF: SharePolicy = SharePolicy { retry_backoff: Duration::from_secs(60), ..POLICY };

impl Bench {
    pub(super) fn end_locks(&mut self, range: Range<i64>, end: LockEnd) -> u64 {
        let records = self.leader.change(self.of.group, |queue| queue.end_locks(&offsets(range), end));
        self.commit();
        records.expect("the group has begun")
    }

    fn lock_ends(&self) -> Vec<Option<i64>> {
        let queue = self.leader.queue(self.of).expect("the group has begun");
        let ranges = queue.unfinished(self.moment(), &offsets(0..3), 9, &JobQuery::default());
        ranges.iter().map(|range| range.locked_until_ms).collect()
    }
}

#[test]
fn a_list_has_the_end_of_each_lock() {
    let mut bench = Bench::new(&[3], WITH_BACKOFF);
    bench.acquire(ANN, 1);
    bench.acquire_with(BOB, AcquireLimit { lock: Some(20 * LOCK), ..strictly(1) });
    bench.pass(LOCK / 3);
    bench.commit();
    assert_eq!(bench.lock_ends(), [Some(30_000), Some(600_000), None]);

    bench.elect();
    assert_eq!(bench.lock_ends(), [Some(40_000), Some(600_000), None]);
}

#[test]
fn a_retry_counts_the_attempt_and_grants_another_at_once() {
    let mut bench = Bench::new(&[2], SharePolicy { delivery_count_limit: 1, ..WITH_BACKOFF });
    bench.acquire(ANN, 1);
    assert_eq!(bench.end_locks(0..2, LockEnd::Retry), 1);
    assert_eq!(bench.acknowledge(ANN, 0..1, Accept), lost(0));
    assert_eq!(bench.acquire(BOB, 1), [(0, 0, 2)]);

    // An election does not use up the granted attempt.
    bench.pass(LOCK / 3);
    bench.commit();
    bench.elect();
    assert_eq!(bench.end_locks(0..1, LockEnd::Retry), 1);
    assert_eq!(bench.acquire(ANN, 1), [(0, 0, 2)]);
}

#[test]
fn a_cancelled_job_never_returns_and_its_neighbours_keep_their_locks() {
    let mut bench = Bench::new(&[3], WITH_BACKOFF);
    bench.acquire(ANN, 3);
    assert_eq!(bench.end_locks(1..2, LockEnd::Cancel), 1);
    assert_eq!(bench.end_locks(1..2, LockEnd::Cancel), 0);
    assert_eq!(bench.acknowledge(ANN, 1..2, Release), lost(1));
    bench.settle(ANN, 0..1, Accept);

    bench.elect();
    assert_eq!(bench.acquire(BOB, 3), [(2, 2, 1)]);
}

#[test]
fn a_selection_that_ends_before_it_starts_ends_no_lock() {
    let mut bench = Bench::new(&[3], WITH_BACKOFF);
    bench.acquire(ANN, 3);
    assert_eq!(bench.end_locks(Range { start: 2, end: 1 }, LockEnd::Cancel), 0);
}
