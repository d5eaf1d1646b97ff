//! A leader keeps a job from its workers while the job's replacement may enter the log.

use std::sync::Arc;

use raft_core::{LogId, Term};
use raft_net::LogMachine;
use raft_net::log_machine::{Body, Prepared};

use super::order::ORDERED;
use super::*;
use crate::partition::{
    DeduplicationPolicy, DeduplicationWindow, FollowJobs, FollowedQueue, PartitionMachine, ReplacementPermit,
};
use crate::record::builder::NewRecord;
use crate::record::named::{self, BatchIds, set_identity};
use crate::service::PartitionError;

/// A partition in which each job's offset is its deduplication id.
struct Partition {
    machine: PartitionMachine,
    last: u64,
}

fn job(offset: i64) -> NewRecord {
    let mut job = NewRecord { timestamp_ms: Some(0), ..NewRecord::of("job") };
    set_identity(&mut job, offset.to_string());
    job
}

fn replacement(offset: i64) -> Bytes {
    named::unwrap(&named::encode_replacement(&[job(offset)])).expect("the prefix")
}

impl Partition {
    fn new() -> Self {
        let policy = DeduplicationPolicy {
            window: DeduplicationWindow { window_ms: 1_000, max_count: 10 },
            follow: FollowJobs { queue: FollowedQueue::Group(7), max_unfinished: 10 },
        };
        let mut partition = Self { machine: PartitionMachine::new(1), last: 0 };
        let id = partition.next_id();
        partition.machine.apply(id, &Body::Command(policy.command(0).to_bytes())).expect("a known command");

        assert!(partition.propose(named::unwrap(&named::encode(&[0, 1, 2].map(job))).expect("the prefix")));
        partition
    }

    fn next_id(&mut self) -> LogId {
        self.last += 1;
        LogId::new(Term::new(1), LogIndex::new(self.last))
    }

    fn propose(&mut self, batch: Bytes) -> bool {
        let id = self.next_id();
        let Prepared::Append(batch) = self.machine.prepare(id, batch) else { return false };
        let body = Body::Batch(batch);
        self.machine.appended(id, &body);
        self.machine.apply(id, &body).is_ok()
    }

    fn reserve(&self, bench: &mut Bench, offset: i64) -> Result<Arc<ReplacementPermit>, PartitionError> {
        let ids = BatchIds::of(&replacement(offset)).expect("a valid id");
        let permit = self.machine.state().permit_replacement(&ids, 7, LeaderEpoch::from_term(Term::new(1)));
        let permit = permit.ok_or(PartitionError::IdInFlight)?;

        bench.leader.change(7, |queue| queue.reserve(&permit)).expect("the group has begun")?;
        permit.open();
        Ok(permit)
    }
}

/// The request has ended, with whatever outcome.
fn end(bench: &mut Bench, permit: Arc<ReplacementPermit>) {
    permit.revoke();
    let issued = bench.leader.issued();
    let committed = bench.leader.committed();
    bench.leader.change(7, |queue| queue.end_replacement(&permit, issued, committed));
}

#[test]
fn a_replaced_job_is_never_delivered() {
    let mut partition = Partition::new();
    let mut bench = Bench::new(&[3], POLICY);
    let permit = partition.reserve(&mut bench, 1).expect("the job waits");
    assert_eq!(bench.acquire(ANN, 3), [(0, 0, 1)]);
    assert_eq!(bench.leader.wanted(7, &bench.view), None);

    assert!(partition.propose(replacement(1)));
    end(&mut bench, permit);
    assert_eq!(bench.acquire(ANN, 3), [(2, 2, 1)]);
}

#[test]
fn after_an_unknown_outcome_the_job_waits_until_the_replacement_cannot_enter_the_log() {
    let mut partition = Partition::new();
    let mut bench = Bench::new(&[3], POLICY);
    let permit = partition.reserve(&mut bench, 0).expect("the job waits");

    end(&mut bench, permit);
    assert_eq!(bench.acquire(ANN, 3), []);
    assert_eq!(partition.reserve(&mut bench, 0).map(drop), Err(PartitionError::IdInFlight));
    assert!(!partition.propose(replacement(0)));

    bench.commit();
    assert_eq!(bench.acquire(ANN, 3), [(0, 2, 1)]);
}

#[test]
fn a_replacement_that_is_appended_while_its_request_ends_still_cancels_the_job() {
    let mut partition = Partition::new();
    let mut bench = Bench::new(&[3], POLICY);
    let permit = partition.reserve(&mut bench, 0).expect("the job waits");
    let id = partition.next_id();
    let Prepared::Append(batch) = partition.machine.prepare(id, replacement(0)) else { panic!("refused") };

    end(&mut bench, permit);
    partition.machine.appended(id, &Body::Batch(batch));
    bench.commit();
    assert_eq!(bench.acquire(ANN, 3), [(1, 2, 1)]);
}

#[test]
fn a_running_job_is_not_replaced_although_no_replica_knows_its_lock() {
    let partition = Partition::new();
    let mut bench = Bench::new(&[3], POLICY);
    bench.acquire(ANN, 1);
    assert!(matches!(partition.reserve(&mut bench, 0), Err(PartitionError::NotReplaced(_))));

    bench.acknowledge(ANN, 0..1, Release).expect("the lock");
    assert_eq!(partition.reserve(&mut bench, 0).map(drop), Err(PartitionError::IdInFlight));
    bench.commit();
    assert!(partition.reserve(&mut bench, 0).is_ok());
}

#[test]
fn an_ordered_group_reserves_the_job_too_even_after_a_reset() {
    let partition = Partition::new();
    let mut bench = Bench::new(&[3], ORDERED);
    let permit = partition.reserve(&mut bench, 0).expect("the job waits");
    bench.leader.begin(Subscription { group: 7, reset: 2 }, Offset::ZERO, ORDERED);
    bench.commit();
    assert_eq!(bench.leader.wanted(7, &bench.view), None);

    end(&mut bench, permit);
    bench.commit();
    assert_eq!(bench.leader.wanted(7, &bench.view).map(|(wanted, _)| wanted), Some(offsets(0..3)));
}
