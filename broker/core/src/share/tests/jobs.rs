//! Postponed, cancelled and dropped jobs, jitter, and the reasons of releases.

use std::collections::BTreeSet;

use super::*;
use crate::service::share::{JOB_IS_RUNNING, JobChange, JobState, LockEnd};
use crate::share::ledger::ALL;

const SECOND: Duration = Duration::from_secs(1);

impl ShareLeader {
    pub(super) fn cancel(&mut self, of: Subscription, offset: Offset) -> Result<(), String> {
        let (mut unchanged, _) =
            self.change_jobs(of, &JobChange::cancelling(offset), &ALL).expect("the group");
        unchanged.pop().map_or(Ok(()), |(_, why)| Err(why))
    }
}

impl Bench {
    fn cancel(&mut self, offset: i64) -> bool {
        let is_done = self.leader.cancel(self.of, Offset::new(offset)).is_ok();
        self.commit();
        is_done
    }

    fn proposed(&self) -> Vec<(i64, i64, Outcome)> {
        let changes = self.leader.next_settle().into_iter().flat_map(|settle| settle.changes);
        let outcomes = changes.filter_map(|change| match change.transition {
            Transition::Records(at, outcome) => Some((at.start.as_i64(), at.end.as_i64(), outcome)),
            _ => None,
        });
        outcomes.collect()
    }
}

#[test]
fn a_change_of_many_jobs_proposes_ranges_and_explains_each_job_that_it_leaves() {
    let change = |bench: &mut Bench, includes_running| {
        let offsets = vec![offsets(0..5_000), offsets(9_000..10_001)];
        let change = JobChange { offsets, action: LockEnd::Cancel, includes_running };
        let stored = bench.view.log_start..bench.view.high_watermark;
        bench.leader.change_jobs(bench.of, &change, &stored).expect("the group").0
    };
    let mut bench = Bench::new(&[1, 10_000], POLICY);
    assert_eq!(bench.acquire(ANN, 1), [(0, 0, 1)]);

    let left = [(0, JOB_IS_RUNNING), (10_000, "the partition has no such record")];
    assert_eq!(change(&mut bench, false), left.map(|(offset, why)| (Offset::new(offset), why.to_owned())));
    assert_eq!(bench.proposed(), [(1, 5_000, Outcome::Cancelled), (9_000, 10_000, Outcome::Cancelled)]);

    bench.commit();
    assert_eq!(change(&mut bench, true).len(), 6_000);
    assert_eq!(bench.proposed(), [(0, 1, Outcome::Cancelled)]);
}

#[test]
fn a_postponement_uses_up_no_delivery_and_its_last_time_outlasts_the_leader() {
    let mut bench = Bench::new(&[1], SharePolicy { delivery_count_limit: 2, ..POLICY });
    bench.remarks.delay = Some(SECOND);
    for _ in 0..5 {
        assert_eq!(bench.acquire(ANN, 1), [(0, 0, 1)]);
        bench.settle(ANN, 0..1, Postpone);
        bench.elect();
        bench.pass(SECOND);
        assert_eq!(bench.acquire(BOB, 1), []);
        bench.pass(SECOND / 10);
    }
    assert_eq!(bench.progress().retried, 0);
}

#[test]
fn a_cancelled_job_is_never_delivered_and_the_jobs_before_it_keep_their_times() {
    let mut bench = Bench::new(&[4], POLICY);
    bench.topic_delay = Some(SECOND);
    assert!(bench.cancel(2) && !bench.cancel(2));
    bench.elect();
    assert_eq!(bench.acquire(ANN, 9), []);
    bench.commit();

    assert!(bench.cancel(0));
    assert_eq!((bench.start(), bench.progress().lag), (1, 2));
    bench.pass(2 * SECOND);
    assert_eq!(bench.acquire(ANN, 9), [(1, 1, 1), (3, 3, 1)]);

    assert!(!bench.cancel(1), "it is running");
    bench.settle(ANN, 1..2, Accept);
    bench.settle(ANN, 3..4, Accept);
    assert_eq!((bench.start(), bench.group().states().count()), (4, 0));
}

#[test]
fn the_list_of_jobs_has_the_state_of_each_unfinished_one() {
    let mut bench = Bench::new(&[6], SharePolicy { retry_backoff: SECOND, ..POLICY });
    bench.acquire(ANN, 3);
    bench.settle(ANN, 0..1, Release);
    bench.settle(ANN, 1..2, Accept);
    bench.cancel(4);

    let ranges = bench.leader.queue(bench.of).unwrap().unfinished(
        bench.moment(),
        &offsets(0..6),
        9,
        &JobQuery::default(),
    );
    assert_eq!(
        ranges
            .into_iter()
            .map(|range| (range.offsets, range.state, range.attempts, range.due_ms))
            .collect::<Vec<_>>(),
        [
            (0..1, Some(JobState::Retrying), 1, Some(1_100)),
            (2..3, Some(JobState::Running), 1, None),
            (3..4, None, 0, None),
            (5..6, None, 0, None),
        ]
    );
}

#[test]
fn a_job_is_listed_while_its_delay_is_not_committed() {
    let mut bench = Bench::new(&[2], POLICY);
    bench.topic_delay = Some(SECOND);
    let states = |bench: &Bench| {
        let ranges = bench.leader.queue(bench.of).unwrap().unfinished(
            bench.moment(),
            &offsets(0..2),
            9,
            &JobQuery::default(),
        );
        ranges.iter().flat_map(|range| range.offsets.clone().map(|_| range.state)).collect::<Vec<_>>()
    };

    bench.acquire(ANN, 1);
    assert_eq!(states(&bench), [None; 2]);
    bench.commit();
    assert_eq!(states(&bench), [Some(JobState::Scheduled); 2]);
}

#[test]
fn a_job_keeps_its_attempts_while_its_release_is_not_committed() {
    let mut bench = Bench::new(&[1], POLICY);
    bench.acquire(ANN, 1);
    bench.settle(ANN, 0..1, Release);
    bench.acquire(ANN, 1);

    bench.acknowledge(ANN, 0..1, Release).unwrap();

    let ranges = bench.leader.queue(bench.of).unwrap().unfinished(
        bench.moment(),
        &offsets(0..1),
        9,
        &JobQuery::default(),
    );
    assert_eq!((ranges[0].state, ranges[0].attempts), (Some(JobState::Running), 2));
}

#[test]
fn the_last_reason_of_a_release_reaches_the_dead_letter() {
    let causes = |policy| {
        let mut bench =
            Bench::new(&[2], SharePolicy { has_dead_letters: true, delivery_count_limit: 2, ..policy });
        bench.acquire(ANN, 2);
        bench.settle(ANN, 0..1, Release);
        bench.remarks.reason = Some("timeout".to_owned());
        bench.settle(ANN, 1..2, Release);

        bench.acquire(ANN, 2);
        bench.pass(LOCK);
        bench.commit();
        assert_eq!(bench.leader.take_expired_locks(), [(7, 2)].into());
        bench.elect();
        bench.leader.archiving(9).remove(0).records.into_iter().map(|(_, cause)| cause).collect::<Vec<_>>()
    };
    assert_eq!(causes(POLICY), [Cause::Exhausted(2), Cause::ExhaustedBy(2, "timeout".to_owned())]);
}

#[test]
fn jitter_spreads_the_retries_of_a_batch_and_survives_the_managers_answer() {
    let local = LocalPolicy { jitter_percent: 50, ..POLICY.local };
    let mut bench = Bench::new(&[500], SharePolicy { retry_backoff: 10 * SECOND, local, ..POLICY });
    bench.confirmed = Some(SharePolicy { local: LocalPolicy::default(), ..bench.policy });
    bench.leader.request_config_check(7);
    bench.commit();

    bench.acquire(ANN, 500);
    bench.settle(ANN, 0..500, Release);
    let times = bench.group().states().map(|(_, state)| match state {
        RecordState::Delayed(delay) => delay.due_ms,
        state => panic!("{state:?}"),
    });
    let times: BTreeSet<_> = times.collect();
    assert!(times.len() > 40 && times.iter().all(|due_ms| (10_000..=15_100).contains(due_ms)), "{times:?}");
}

#[test]
fn waiting_jobs_that_the_log_deletes_are_reported_but_a_running_one_can_finish() {
    let mut bench = Bench::new(&[5], POLICY);
    bench.acquire(ANN, 1);
    bench.leader.start_at(7, Offset::new(4));
    assert_eq!(bench.proposed(), [(1, 4, Outcome::Expired)]);
    bench.settle(ANN, 0..1, Accept);
    assert_eq!(bench.start(), 4);
}

#[test]
fn a_gap_is_a_dropped_job_only_in_a_compacted_topic() {
    for (is_compacted, outcome) in [(true, Outcome::Compacted), (false, Outcome::Settled)] {
        let log = CommittedRead { batches: vec![batch(0..1), batch(3..4)], aborted: Vec::new() };
        let mut bench = Bench::with_log(log.clone(), 4, POLICY);
        let offer = Offer::new(offsets(0..4), log, None).unwrap().of_compacted(is_compacted);
        bench.leader.acquire(bench.moment(), 7, ANN, &offer, strictly(9));
        assert_eq!(bench.proposed(), [(1, 3, outcome)]);
    }
}

#[test]
fn a_purge_cancels_waiting_and_delayed_jobs_and_spares_running_and_later_ones() {
    let mut bench = Bench::new(&[6], SharePolicy { retry_backoff: SECOND, ..POLICY });
    bench.acquire(ANN, 2);
    bench.settle(ANN, 0..1, Release);

    assert_eq!(bench.leader.purge(7, Offset::new(5), Purge::Waiting), 4);
    bench.settle(ANN, 1..2, Accept);
    bench.elect();
    bench.pass(2 * SECOND);
    assert_eq!(bench.acquire(ANN, 9), [(5, 5, 1)]);
}

#[test]
fn a_pause_lets_running_jobs_finish_and_old_metadata_does_not_end_it() {
    let at = |version, is_paused| SharePolicy {
        local: LocalPolicy { version, is_paused, ..POLICY.local },
        ..POLICY
    };
    let mut bench = Bench::new(&[2], POLICY);
    bench.acquire(ANN, 1);

    bench.leader.configure(7, at(2, true));
    bench.leader.configure(7, at(1, false));
    assert_eq!(bench.acquire(BOB, 1), []);
    bench.settle(ANN, 0..1, Renew);
    bench.settle(ANN, 0..1, Accept);

    bench.leader.configure(7, at(3, false));
    assert_eq!(bench.acquire(BOB, 1), [(1, 1, 1)]);
}
