//! The answers of a node that stops submitting leave the checkpoints.

use std::cell::RefCell;
use std::io::{self, Read};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use proptest::prelude::*;
use raft_net::testing::{Cluster, Step, all_steps};
use raft_net::{Batch, Checkpoint, DiskMachine, WriteState};

const ANSWER_BYTES: usize = 4 << 10;

/// The number of commands, and the checkpoint. A command is the length of its answer.
#[derive(Clone, Default)]
struct Reports(Arc<Mutex<(u64, Option<Checkpoint>)>>);

impl Reports {
    fn count(&self) -> u64 {
        self.0.lock().unwrap().0
    }

    fn checkpoint_bytes(&self) -> usize {
        self.0.lock().unwrap().1.as_ref().map_or(0, |checkpoint| checkpoint.as_bytes().len())
    }
}

impl DiskMachine for Reports {
    type Command = usize;
    type Answer = String;

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        Ok(self.0.lock().unwrap().1.clone())
    }

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        let mut count = self.count();
        let checkpoint = batch.apply(|_, bytes| {
            count += 1;
            Ok("x".repeat(bytes))
        })?;

        *self.0.lock().unwrap() = (count, Some(checkpoint));
        Ok(())
    }

    fn snapshot(&self) -> io::Result<WriteState> {
        let count = self.count();
        Ok(Box::new(move |out| Ok(serde_json::to_writer(out, &count)?)))
    }

    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        *self.0.lock().unwrap() = (serde_json::from_reader(state)?, Some(checkpoint));
        Ok(())
    }
}

struct Service {
    cluster: Cluster<usize, String, u64>,
    machines: Vec<Reports>,
    leader: u64,
    follower: u64,
}

impl Service {
    fn start() -> Self {
        let opened = Rc::new(RefCell::new(Vec::new()));
        let list = opened.clone();
        let open = move |left: Option<Reports>| {
            left.unwrap_or_else(|| {
                let machine = Reports::default();
                list.borrow_mut().push(machine.clone());
                machine
            })
        };

        let cluster = Cluster::on_disk(1, 3, open, Reports::count);
        let leader = cluster.leader().unwrap();
        Self { cluster, machines: opened.take(), leader, follower: leader % 3 + 1 }
    }

    /// Has 64 commands in flight at once, and lets them be applied.
    fn burst(&mut self, submit: impl Fn(usize) -> Step<usize>) {
        self.cluster.run((0..64).map(|_| submit(ANSWER_BYTES)));
        self.cluster.step(Step::Run(300));
        assert!(self.largest_checkpoint() > 64 * ANSWER_BYTES);
    }

    fn largest_checkpoint(&self) -> usize {
        self.machines.iter().map(Reports::checkpoint_bytes).max().unwrap()
    }

    fn assert_released_within(&mut self, millis: u64) {
        self.cluster.step(Step::Run(millis));
        assert!(self.largest_checkpoint() < 100, "a checkpoint has {} bytes", self.largest_checkpoint());
    }

    fn applied(&self) -> u64 {
        self.cluster.health(self.leader).unwrap().applied.as_u64()
    }

    fn bytes_sent_within(&mut self, millis: u64) -> u64 {
        let before = self.cluster.sent_bytes();
        self.cluster.step(Step::Run(millis));
        self.cluster.sent_bytes() - before
    }
}

#[test]
fn one_entry_releases_the_answers_of_an_idle_node_and_the_group_falls_asleep() {
    for submit in [Step::Submit, Step::SubmitRemote] {
        for is_leader in [false, true] {
            let mut service = Service::start();
            let node = if is_leader { service.leader } else { service.follower };
            service.cluster.step(Step::Run(5_000));
            let asleep = service.bytes_sent_within(5_000);

            service.burst(|bytes| submit(node, bytes));
            let applied = service.applied();
            service.assert_released_within(2_500);

            service.cluster.step(Step::Run(5_000));
            assert!(service.bytes_sent_within(5_000) <= asleep + asleep / 20);
            assert_eq!(service.applied(), applied + 1);
        }
    }
}

#[test]
fn small_answers_cost_no_entry() {
    let mut service = Service::start();
    let applied = service.applied();

    service.cluster.run([Step::Submit(service.follower, 1_000), Step::Run(10_000)]);
    assert_eq!(service.applied(), applied + 1);
}

#[test]
fn answers_are_released_while_another_node_keeps_the_worker_busy() {
    let mut service = Service::start();
    let Service { leader, follower, .. } = service;
    service.burst(|bytes| Step::Submit(follower, bytes));

    for _ in 0..40 {
        service.cluster.run([Step::SlowApply(leader, 150), Step::Submit(leader, 0), Step::Run(100)]);
    }
    assert!(service.largest_checkpoint() < 200);
}

#[test]
fn answers_are_kept_while_their_node_waits_for_them() {
    let mut service = Service::start();
    let follower = service.follower;
    service.cluster.step(Step::SlowApply(follower, 4_500));
    service.burst(|bytes| Step::Submit(follower, bytes));

    service.cluster.step(Step::Run(4_000));
    assert!(service.largest_checkpoint() > 64 * ANSWER_BYTES);
    service.assert_released_within(2_000);
}

#[test]
fn a_new_leader_releases_the_answers_of_a_node_that_has_restarted() {
    let mut service = Service::start();
    let leader = service.leader;
    service.burst(|bytes| Step::Submit(leader, bytes));

    service.cluster.run([Step::Crash(leader), Step::Run(5_000), Step::Restart(leader)]);
    service.assert_released_within(3_000);
    assert_eq!(service.cluster.check(), Ok(64));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(20))]

    #[test]
    fn large_answers_are_right_through_any_faults(seed: u64, steps in all_steps(3, Just(ANSWER_BYTES), 0..80)) {
        let mut cluster = Cluster::on_disk(seed, 3, Option::unwrap_or_default, Reports::count);
        cluster.run(steps);
        cluster.check()?;
    }
}
