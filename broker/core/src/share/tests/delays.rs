//! Backoff, releases with a delay, and records whose timestamps delay them.

use super::*;
use crate::record::{Batches, contents};

const SECOND: Duration = Duration::from_secs(1);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);
const BACKOFF: SharePolicy = SharePolicy { retry_backoff: SECOND, ..POLICY };

impl Bench {
    /// One batch with these timestamps, in a topic whose delay is 0.
    pub(super) fn scheduled(timestamps: &[i64], attributes: i16, policy: SharePolicy) -> Self {
        let batch = sample::batch(&Sample {
            timestamps: timestamps.to_vec(),
            attributes,
            value: vec![7; 50],
            ..Sample::default()
        });
        let bench = Self::with_log(
            CommittedRead { batches: vec![batch], aborted: Vec::new() },
            timestamps.len() as i64,
            policy,
        );
        Self { topic_delay: Some(Duration::ZERO), ..bench }
    }

    fn delay_of(&self, offset: i64) -> Option<(u16, i64)> {
        match self.group().state(Offset::new(offset)) {
            RecordState::Delayed(Delay { failures, due_ms }) => Some((failures, due_ms)),
            _ => None,
        }
    }
}

#[test]
fn the_backoff_doubles_up_to_its_maximum_and_the_last_failure_is_archived_at_once() {
    let mut bench = Bench::new(&[1], SharePolicy { retry_backoff_max: 5 * SECOND, ..BACKOFF });
    for (delivery, seconds) in [(1, 1), (2, 2), (3, 4), (4, 5)] {
        assert_eq!(bench.acquire(ANN, 1), [(0, 0, delivery)]);
        bench.settle(ANN, 0..1, Release);
        bench.pass(seconds * SECOND);
        assert_eq!(bench.acquire(ANN, 1), []);
        bench.pass(SECOND / 10);
    }
    assert_eq!(bench.acquire(ANN, 1), [(0, 0, 5)]);
    bench.settle(ANN, 0..1, Release);
    assert_eq!((bench.start(), bench.progress().archived), (1, 1));
}

#[test]
fn no_backoff_overflows_or_falls_below_the_first() {
    let longest = SharePolicy { retry_backoff: WEEK, retry_backoff_max: WEEK, ..POLICY };
    assert_eq!([25, u16::MAX].map(|failures| longest.backoff(failures)), [WEEK; 2]);
    assert_eq!(SharePolicy { retry_backoff: WEEK, ..POLICY }.backoff(2), WEEK);
}

#[test]
fn an_expired_lock_and_a_closed_connection_back_off_and_a_returned_record_does_not() {
    let mut bench = Bench::new(&[3], BACKOFF);
    assert_eq!((bench.acquire(ANN, 2), bench.acquire(BOB, 1)), (vec![(0, 1, 1)], vec![(2, 2, 1)]));
    bench.settle(ANN, 0..1, Return);
    bench.leader.release(bench.moment(), BOB, SessionEnd::Lost);
    bench.pass(LOCK);
    bench.commit();
    assert_eq!([0, 1, 2].map(|offset| bench.delay_of(offset)), [None, Some((1, 31_100)), Some((1, 1_100))]);
    assert_eq!(bench.acquire(ANN, 1), [(0, 0, 1)]);
}

#[test]
fn a_delay_replaces_the_backoff_and_neither_a_repeat_nor_a_new_leader_moves_it() {
    let mut bench = Bench::new(&[1], BACKOFF);
    bench.acquire(ANN, 1);
    bench.remarks.delay = Some(60 * SECOND);
    bench.settle(ANN, 0..1, Release);
    bench.pass(30 * SECOND);
    assert_eq!(bench.acknowledge(ANN, 0..1, Release), lost(0));
    bench.elect();
    let ranges = vec![(offsets(0..1), Accept)];
    let old = Acknowledgements { owner: ANN, leased_in: Some(epoch(1)), ranges, remarks: Remarks::default() };
    assert_eq!(
        bench.leader.acknowledge(bench.moment(), bench.of, &old),
        lost(0),
        "a delayed record is not settled"
    );
    bench.pass(30 * SECOND);
    assert_eq!((bench.acquire(BOB, 1), bench.delay_of(0)), (vec![], Some((1, 60_100))));
    bench.pass(SECOND);
    assert_eq!(bench.acquire(BOB, 1), [(0, 0, 2)]);
    bench.settle(BOB, 0..1, Accept);
    assert_eq!(bench.start(), 1);
}

#[test]
fn a_new_leader_cuts_the_retry_of_one_whose_clock_was_a_year_ahead() {
    let mut bench = Bench::new(&[1], BACKOFF);
    bench.wall_ms = 52 * WEEK.as_millis() as i64;
    bench.acquire(ANN, 1);
    bench.settle(ANN, 0..1, Release);
    bench.wall_ms = 0;
    bench.elect();
    assert_eq!(bench.leader.next_due_ms(), Some(WEEK.as_millis() as i64));
}

#[test]
fn a_member_gets_only_the_due_records_of_a_batch_in_each_codec_and_mode() {
    for (attributes, is_strict) in [(0, true), (0, false), (4, true), (4, false)] {
        let mut bench = Bench::scheduled(&[0, 5_000, -1, i64::MAX, 4_950], attributes, POLICY);
        let acquired = bench.acquire_with(ANN, AcquireLimit { is_strict, ..strictly(3) });
        assert_eq!(listed(&acquired), [(0, 0, 1), (2, 2, 1)]);
        if attributes == 0 {
            let batch = Batches::new(acquired.batches[0].clone()).next().unwrap().unwrap();
            assert_eq!(contents(&batch, 0).unwrap().count(), 2);
        }
        bench.pass(5 * SECOND);
        assert_eq!(bench.acquire(BOB, 9), [], "their delay is not committed yet");
        bench.commit();
        assert_eq!(
            [1, 3, 4].map(|offset| bench.delay_of(offset)),
            [5_000, i64::MAX, 5_000].map(|at| Some((0, at)))
        );
        bench.topic_delay = Some(WEEK);
        bench.pass(Duration::ZERO);
        assert_eq!(
            bench.acquire(BOB, 9),
            [(1, 1, 1), (4, 4, 1)],
            "a record that has come due is not delayed again"
        );
        assert_eq!(bench.progress().retried, 0);
    }
}

#[test]
fn at_the_bound_due_records_go_on_and_new_ones_wait() {
    let far = WEEK.as_millis() as i64;
    let mut bench =
        Bench::scheduled(&[0, far, far, far, 0], 0, SharePolicy { max_delayed_records: 2, ..BACKOFF });
    assert_eq!(bench.acquire(ANN, 9), [(0, 0, 1)]);
    bench.settle(ANN, 0..1, Release);
    bench.policy.max_delayed_records = 1;
    bench.elect();
    assert_eq!((bench.leader.at_delay_bound(), bench.delay_of(3)), (vec![bench.of], None));
    bench.pass(2 * SECOND);
    assert_eq!(bench.acquire(ANN, 9), [(0, 0, 2)]);
    assert_eq!(bench.leader.wanted(bench.of.group, &bench.view), None);
    bench.pass(WEEK);
    bench.commit();
    assert_eq!(bench.acquire(BOB, 9), [(1, 2, 1)], "a lower bound has dropped nothing");
}

#[test]
fn delayed_records_that_the_log_deletes_expire_and_leave_the_bound() {
    let mut bench =
        Bench::scheduled(&[9_000, 9_000, 9_000, 0], 0, SharePolicy { max_delayed_records: 2, ..POLICY });
    assert_eq!(bench.acquire(ANN, 9), []);
    bench.commit();
    bench.view.log_start = Offset::new(2);
    bench.pass(SECOND);
    let expired = bench.leader.next_settle().expect("a command").changes.remove(0).transition;
    assert_eq!(expired, Transition::Records(offsets(0..2), Outcome::Expired));
    bench.commit();
    assert_eq!((bench.start(), bench.acquire(ANN, 9)), (2, vec![(3, 3, 1)]));
    bench.commit();
    bench.pass(8 * SECOND);
    assert_eq!(bench.acquire(ANN, 9), [(2, 2, 1)]);
}

#[test]
fn a_reset_drops_all_delays() {
    let mut bench = Bench::new(&[1], BACKOFF);
    bench.acquire(ANN, 1);
    bench.acknowledge(ANN, 0..1, Release).expect("it has the lock");
    bench.of.reset += 1;
    bench.leader.begin(bench.of, Offset::ZERO, BACKOFF);
    bench.commit();
    assert_eq!((bench.leader.next_due_ms(), bench.acquire(BOB, 1)), (None, vec![(0, 0, 1)]));
}

#[test]
fn the_reason_of_a_rejection_outlasts_its_leader() {
    let mut bench = Bench::new(&[1], SharePolicy { has_dead_letters: true, ..POLICY });
    bench.acquire(ANN, 1);
    bench.remarks.reason = Some("why".to_owned());
    bench.settle(ANN, 0..1, Reject);
    bench.elect();
    assert_eq!(bench.leader.archiving(9)[0].records, [(Offset::ZERO, Cause::Explained(1, "why".to_owned()))]);
}
