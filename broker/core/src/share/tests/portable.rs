//! The state of a group, read in one cluster and installed in another.

use manager_metadata::groups::{ShareStart, StartAt};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const BACKOFF: SharePolicy = SharePolicy { retry_backoff: SECOND, ..POLICY };
/// Jobs 1 and 7 are scheduled.
const TIMESTAMPS: [i64; 10] = [0, 5_000, 0, 0, 0, 0, 0, 9_000, 0, 0];

impl Bench {
    fn state(&self) -> QueueState {
        self.ledger.queue_state(7, ShareStart { reset: 1, at: StartAt::Earliest }).expect("a start")
    }

    /// Installs a state without committing it.
    fn install(&mut self, state: &QueueState) {
        self.leader.change(7, |queue| queue.install(state, self.view.high_watermark, self.wall_ms));
    }
}

fn copy(policy: SharePolicy) -> Bench {
    Bench::scheduled(&TIMESTAMPS, 0, policy)
}

/// Jobs 0, 2 and 5 are finished, 3 is in backoff, 4 is running, and 8 is cancelled ahead of the read position.
fn source() -> Bench {
    let mut source = copy(BACKOFF);
    source.acquire(ANN, 5);
    source.acknowledge_all(ANN, &[(0..1, Accept), (2..3, Accept), (3..4, Release), (5..6, Reject)]).unwrap();
    source.leader.cancel(source.of, Offset::new(8)).unwrap();
    source.commit();
    source
}

#[test]
fn only_unsettled_jobs_run_in_the_copy_and_each_at_its_time() {
    for has_election in [false, true] {
        let mut copy = copy(BACKOFF);
        copy.install(&source().state());
        copy.commit();
        assert_eq!(copy.state(), source().state());
        if has_election {
            copy.elect();
        }

        copy.install(&source().state());
        assert!(!copy.leader.has_changes(), "a repetition writes nothing");
        assert_eq!(copy.acquire(ANN, 9), [(4, 4, 1), (6, 6, 1), (9, 9, 1)]);
        copy.commit();

        for (seconds, job) in [(2, (3, 3, 2)), (3, (1, 1, 1)), (4, (7, 7, 1))] {
            copy.pass(seconds * SECOND);
            assert_eq!(copy.acquire(ANN, 9), [job]);
        }
    }
}

#[test]
fn a_standby_follows_its_source_and_an_older_state_changes_nothing() {
    let mut source = source();
    let mut copy = copy(BACKOFF);
    let older = source.state();
    copy.install(&older);
    copy.commit();

    source.pass(6 * SECOND);
    source.acquire(ANN, 2);
    source.settle(ANN, 1..2, Accept);
    source.settle(ANN, 3..4, Release);
    assert_eq!(source.state().settled_beyond(&copy.state()), 1);

    for state in [source.state(), older] {
        copy.install(&state);
        copy.commit();
        assert_eq!(copy.state(), source.state());
    }
}

#[test]
fn offsets_beyond_the_end_of_the_copy_stay_free_for_new_jobs() {
    let state = source().state();
    let mut copy = copy(BACKOFF);
    copy.view.high_watermark = Offset::new(4);
    copy.install(&state);
    copy.commit();

    assert_eq!(copy.state(), state.within(0..4));
    assert_eq!(state.settled_beyond(&copy.state()), 2);
    assert_eq!([0..0, 2..9, 20..30].map(|records| state.within(records).start()), [0, 3, 20]);
}

#[test]
fn a_lower_delivery_limit_drops_no_job_and_a_running_job_keeps_its_lock() {
    let mut copy = copy(SharePolicy { delivery_count_limit: 1, ..POLICY });
    copy.acquire(BOB, 1);
    copy.commit();
    copy.install(&source().state());
    copy.commit();
    copy.settle(BOB, 0..1, Renew);

    copy.pass(2 * SECOND);
    assert_eq!(copy.acquire(ANN, 1), [(3, 3, 1)]);
}
