//! Planned changes of the leader while Kafka clients run jobs.

use super::Necessity::{Optional, Required};
use super::Readiness::{Ready, Staying, Waiting};
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const KAFKA: LockOwner = LockOwner::session(1);

fn with_running_job(policy: SharePolicy) -> Bench {
    let mut bench = Bench::new(&[10], policy);
    assert_eq!(bench.acquire(KAFKA, 1), [(0, 0, 1)]);
    bench
}

fn ask(bench: &mut Bench, necessity: Necessity) -> Readiness {
    bench.leader.ask_handover(bench.now, necessity)
}

/// Asks once a second while the worker renews its job.
fn ask_for(bench: &mut Bench, necessity: Necessity, seconds: usize) -> Vec<Readiness> {
    let round = |_| {
        let readiness = ask(bench, necessity);
        bench.pass(SECOND);
        bench.settle(KAFKA, 0..1, Renew);
        readiness
    };
    (0..seconds).map(round).collect()
}

#[test]
fn a_handover_pauses_the_deliveries_until_the_running_jobs_are_settled() {
    for necessity in [Optional, Required] {
        let mut bench = with_running_job(POLICY);
        assert_eq!(ask_for(&mut bench, necessity, 8), [Waiting; 8]);

        bench.settle(KAFKA, 0..1, Accept);
        assert_eq!(bench.acquire(KAFKA, 1), []);
        assert_eq!(ask(&mut bench, necessity), Ready);
        assert_eq!(bench.acquire(KAFKA, 1), [], "no job may begin before the transfer");
    }
}

#[test]
fn the_jobs_of_leases_hold_up_no_handover() {
    let mut bench = Bench::new(&[10], POLICY);
    bench.acquire(ANN, 1);
    assert_eq!(ask(&mut bench, Required), Ready);
}

#[test]
fn a_required_handover_waits_for_one_lock_duration_despite_renewals() {
    let mut bench = with_running_job(POLICY);
    assert_eq!(ask_for(&mut bench, Required, 30), [Waiting; 30]);
    assert_eq!(bench.leader.held_up_handover(bench.now), Some(Required));
    assert_eq!(ask(&mut bench, Required), Ready);
}

#[test]
fn an_optional_handover_interrupts_no_job_and_pauses_ever_more_rarely() {
    let mut bench = with_running_job(POLICY);
    let answers = ask_for(&mut bench, Optional, 7_000);
    assert!(!answers.contains(&Ready));

    let paused: Vec<_> = (0..answers.len()).filter(|second| answers[*second] == Waiting).collect();
    let expected = [0, 120, 600, 2_520, 6_120].into_iter().flat_map(|start| start..start + 10);
    assert_eq!(paused, expected.collect::<Vec<_>>());
    assert_eq!(bench.leader.held_up_handover(bench.now), Some(Optional));
}

#[test]
fn a_partition_that_stays_delivers_and_takes_a_moment_without_jobs() {
    let mut bench = with_running_job(POLICY);
    assert_eq!(ask_for(&mut bench, Optional, 11).last(), Some(&Staying));
    assert_eq!(bench.acquire(KAFKA, 1), [(1, 1, 1)]);

    bench.settle(KAFKA, 0..2, Accept);
    assert_eq!(ask(&mut bench, Optional), Ready);
}

#[test]
fn a_long_job_spares_its_queue_the_pause_for_an_optional_handover() {
    let mut bench = with_running_job(SharePolicy { lock_duration: 43_200 * SECOND, ..POLICY });
    bench.pass(11 * SECOND);
    assert_eq!(ask(&mut bench, Optional), Staying);
}

#[test]
fn deliveries_resume_when_the_host_stops_asking() {
    let mut bench = with_running_job(POLICY);
    assert_eq!(ask(&mut bench, Required), Waiting);
    assert_eq!(bench.leader.next_deadline(), Some(bench.now.after(6 * SECOND)));

    bench.pass(6 * SECOND);
    assert_eq!(bench.acquire(KAFKA, 1), [(1, 1, 1)]);
    assert_eq!(bench.leader.held_up_handover(bench.now), None);
}

#[test]
fn deliveries_resume_after_a_failed_transfer() {
    let mut bench = Bench::new(&[10], POLICY);
    assert_eq!(ask(&mut bench, Optional), Ready);

    bench.leader.begin_handover();
    bench.leader.end_handover();
    assert_eq!(bench.acquire(KAFKA, 1), [(0, 0, 1)]);
}

#[test]
fn an_optional_handover_neither_ends_nor_prolongs_the_pause_of_a_required_one() {
    let mut bench = with_running_job(POLICY);
    ask_for(&mut bench, Required, 20);

    let answers = ask_for(&mut bench, Optional, 5);
    assert_eq!(answers, [Waiting; 5]);
    assert_eq!(bench.acquire(KAFKA, 1), [(1, 1, 1)]);
}

#[test]
fn a_lock_that_a_kafka_client_got_from_an_earlier_leader_holds_up_no_handover() {
    let ordered = SharePolicy { local: LocalPolicy { is_ordered: true, ..POLICY.local }, ..POLICY };
    let mut bench = with_running_job(POLICY);
    bench.leader.configure(bench.of.group, ordered);
    bench.commit();
    assert_eq!(ask(&mut bench, Required), Waiting);

    bench.elect();
    assert_eq!(bench.leader.locked(bench.of.group), 1);
    assert_eq!(ask(&mut bench, Required), Ready);
}
