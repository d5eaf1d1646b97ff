//! A rate and a limit on running jobs, for all workers together.

use manager_metadata::configs::DeliveryLimits;

use super::order::ORDERED;
use super::*;
use crate::service::share::ShareProgress;

const MILLI: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const SESSION: LockOwner = LockOwner::session(3);

pub(super) fn limited(rate: &str, max_running: Option<u32>, policy: SharePolicy) -> SharePolicy {
    let limits =
        PartitionLimits::new(DeliveryLimits { rate: rate.parse().expect("a rate"), max_running }, 0, 1);
    SharePolicy { local: LocalPolicy { limits, ..policy.local }, ..policy }
}

fn backlog(rate: &str) -> Bench {
    let policy = SharePolicy { max_record_locks: 50_000, ..limited(rate, None, POLICY) };
    Bench::new(&[2_000], policy)
}

impl Bench {
    /// So many workers each ask for up to `most` jobs, once in each `pause`. Returns how many jobs they get in `time`.
    fn work_for(&mut self, time: Duration, pause: Duration, (workers, most): (u32, u64)) -> u64 {
        let end = self.now.after(time);
        let mut jobs = 0;

        while self.now < end {
            for _ in 0..workers {
                let acquired =
                    self.acquire_with(SESSION, AcquireLimit { is_strict: false, ..strictly(most) });
                jobs += acquired.count();
                for (first, last, _) in listed(&acquired) {
                    self.settle(SESSION, first..last + 1, Accept);
                }
            }
            self.pass(pause);
        }
        jobs
    }

    fn limits_in_effect(&self) -> (bool, bool) {
        let queue = self.leader.queue(self.of).expect("the group has begun");
        let mut progress = ShareProgress { locked: queue.locked(), ..self.progress() };
        queue.report_limits(self.now, &mut progress);
        (progress.is_at_rate_limit, progress.is_at_running_limit)
    }
}

#[test]
fn ten_seconds_have_the_rate_with_any_number_of_workers_also_after_a_pause() {
    for (rate, expected) in [("1/s", 10..=10), ("10/s", 100..=102), ("3000/m", 495..=510)] {
        for (pause, workers) in [(7, (1, 1)), (130, (1, 500)), (31, (20, 1))] {
            let mut bench = backlog(rate);
            for _ in 0..2 {
                let jobs = bench.work_for(10 * SECOND, pause * MILLI, workers);
                assert!(expected.contains(&jobs), "{jobs} jobs at {rate} for {workers:?}");
                bench.pass(600 * SECOND);
            }
        }
    }
}

#[test]
fn a_rate_above_that_of_the_timer_is_reached_in_batches() {
    let jobs = backlog("1500/s").work_for(SECOND, 10 * MILLI, (1, 100));
    assert_eq!(jobs, 301 + 1_485, "the slack, and 990 ms");
}

#[test]
fn elections_add_no_job_to_the_rate() {
    let mut bench = backlog("10/s");
    let mut jobs = 0;
    for _ in 0..4 {
        jobs += bench.work_for(2_500 * MILLI, 10 * MILLI, (3, 10));
        bench.elect();
    }
    assert_eq!(jobs, 27 + 3 * 24);
}

#[test]
fn a_slow_rate_holds_through_an_election_and_a_reset_and_its_timer_wakes_the_workers() {
    let mut bench = backlog("1/m");
    assert_eq!(bench.acquire(SESSION, 9), [(0, 0, 1)]);

    bench.pass(SECOND);
    bench.elect();
    bench.of.reset += 1;
    bench.leader.begin(bench.of, Offset::new(5), bench.policy);
    bench.commit();
    assert_eq!(bench.leader.next_deadline(), Some(Time::ZERO.after(61 * SECOND)));

    bench.pass(60 * SECOND - MILLI);
    assert_eq!(bench.leader.wanted(7, &bench.view), None);
    assert_eq!(bench.limits_in_effect(), (true, false));

    bench.now = bench.now.after(MILLI);
    assert!(bench.leader.tick(bench.moment(), Offset::ZERO));
    assert_eq!(bench.acquire(SESSION, 9), [(5, 5, 1)]);

    bench.pass(61 * SECOND);
    assert_eq!(bench.limits_in_effect(), (false, false), "no worker asks");
}

#[test]
fn a_new_rate_applies_at_once() {
    let mut bench = backlog("1/h");
    assert_eq!(bench.work_for(SECOND, 10 * MILLI, (1, 9)), 1);

    bench.leader.configure(7, limited("2/s", None, POLICY));
    bench.pass(Duration::ZERO);
    assert_eq!(bench.work_for(2 * SECOND, 10 * MILLI, (1, 9)), 4);

    bench.leader.configure(7, POLICY);
    assert_eq!(bench.acquire(ANN, 9), [(5, 13, 1)]);
}

#[test]
fn an_ordered_group_obeys_both_limits() {
    let mut bench = Bench::keyed("abcdef", limited("5/s", Some(3), ORDERED));
    assert_eq!(bench.take(ANN, 9), [0, 1]);

    bench.pass(SECOND);
    assert_eq!(bench.take(BOB, 9), [2]);
    bench.elect();
    bench.pass(SECOND);
    assert_eq!(bench.take(BOB, 9), [0; 0]);

    bench.end(ANN, 0, Accept);
    assert_eq!(bench.take(BOB, 9), [3]);
}

#[test]
fn a_new_limit_counts_the_running_jobs_also_after_an_election_and_a_lost_session() {
    let mut bench = Bench::new(&[9], POLICY);
    bench.acquire(SESSION, 2);
    bench.acquire(ANN, 2);

    bench.policy = limited("unlimited", Some(3), POLICY);
    bench.leader.configure(7, bench.policy);
    bench.leader.release(bench.moment(), SESSION, SessionEnd::Lost);
    bench.commit();
    bench.elect();
    assert_eq!(bench.acquire(BOB, 9), []);
    assert_eq!(bench.limits_in_effect(), (false, true));

    bench.settle(ANN, 2..4, Accept);
    assert_eq!(bench.acquire(BOB, 9), [(4, 4, 1)]);
}

#[test]
fn a_late_renewal_locks_no_job_beyond_the_limit() {
    let mut bench = Bench::new(&[2], limited("unlimited", Some(1), POLICY));
    bench.remarks = Remarks { delay: Some(SECOND), ..Remarks::default() };
    bench.acquire(ANN, 1);
    bench.settle(ANN, 0..1, Release);
    assert_eq!(bench.acquire(BOB, 9), [(1, 1, 1)]);

    bench.pass(2 * SECOND);
    bench.remarks = Remarks { names_record: true, lock: Some(LOCK), ..Remarks::default() };
    assert_eq!(bench.acknowledge(ANN, 0..1, Renew), lost(0));
}

#[test]
fn the_shares_of_the_partitions_add_up_to_the_limits() {
    let limits = DeliveryLimits { rate: "10/s".parse().expect("a rate"), max_running: Some(5) };
    let shares = [0, 1, 2].map(|number| PartitionLimits::new(limits, number, 3));

    assert_eq!(shares.map(|share| share.max_running), [Some(2), Some(2), Some(1)]);
    assert_eq!(shares.map(|share| share.interval), [Some(300 * MILLI); 3]);
}
