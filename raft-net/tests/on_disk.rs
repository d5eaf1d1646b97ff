//! State machines on disk: each command once, no reload at a restart, and snapshots only for those who need one.

use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use raft_core::{GroupId, LogId};
use raft_net::log_machine::{Body, CannotApply, GroupSpec};
use raft_net::sans_io::{Frame, FrameBody, Limits, Run, Worker};
use raft_net::testing::{self, Step, Violation, steps};
use raft_net::{
    Batch, Checkpoint, DiskGroup, DiskMachine, LogMachine, NodeBuilder, NodeConfig, Refusal, WriteState,
};
use tokio::task::JoinSet;

use crate::by_hand::{GROUP, Net};
use crate::common::{Cluster, TIMEOUT, id, until};
use crate::kit::found;

#[derive(Clone, Default)]
struct Content {
    tape: Vec<u64>,
    checkpoint: Option<Checkpoint>,
}

/// A database whose transactions are durable only after a sync. It counts what the node asks of it.
#[derive(Default)]
struct Storage {
    now: Content,
    synced: Content,
    commands: usize,
    transactions: usize,
    snapshots: usize,
    restores: usize,
    is_full: bool,
    forgets_checkpoints: bool,
}

#[derive(Clone, Default)]
struct Tape(Arc<Mutex<Storage>>);

impl Tape {
    fn with<T>(&self, look: impl FnOnce(&mut Storage) -> T) -> T {
        look(&mut self.0.lock().unwrap())
    }

    fn numbers(&self) -> Vec<u64> {
        self.with(|storage| storage.now.tape.clone())
    }

    fn lose_unsynced(&self) {
        self.with(|storage| storage.now = storage.synced.clone());
    }
}

impl DiskMachine for Tape {
    type Command = u64;
    type Answer = u64;

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        Ok(self.with(|storage| storage.now.checkpoint.clone()))
    }

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        let mut tape = self.numbers();
        let checkpoint = batch.apply(|_, number| {
            tape.push(number);
            Ok(tape.len() as u64)
        })?;
        self.with(|storage| {
            if storage.is_full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            storage.commands += tape.len() - storage.now.tape.len();
            storage.transactions += 1;
            storage.now =
                Content { tape, checkpoint: Some(checkpoint).filter(|_| !storage.forgets_checkpoints) };
            Ok(())
        })
    }

    fn sync(&mut self) -> io::Result<()> {
        self.with(|storage| storage.synced = storage.now.clone());
        Ok(())
    }

    fn snapshot(&self) -> io::Result<WriteState> {
        self.with(|storage| storage.snapshots += 1);
        let tape = self.numbers();
        Ok(Box::new(move |out| Ok(serde_json::to_writer(out, &tape)?)))
    }

    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        let content = Content { tape: serde_json::from_reader(state)?, checkpoint: Some(checkpoint) };
        self.with(|storage| (storage.now, storage.restores) = (content, storage.restores + 1));
        Ok(())
    }
}

/// Every other restart loses the transactions that were not synced. After the others, the state may be ahead of the log.
fn reopen(left: Option<Tape>) -> Tape {
    left.inspect(|tape| {
        if tape.with(|storage| storage.transactions % 2 == 0) {
            tape.lose_unsynced();
        }
    })
    .unwrap_or_default()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn each_command_is_applied_once_through_any_faults(seed: u64, (nodes, steps) in (1..=5_u64).prop_flat_map(|n| (Just(n), steps(n, 0..9_u64, 0..120)))) {
        let mut cluster = testing::Cluster::on_disk(seed, nodes, reopen, Tape::numbers);
        cluster.run(steps);
        cluster.check()?;
    }
}

#[test]
fn a_machine_that_does_not_store_its_checkpoint_is_found() {
    let forgetful =
        || Tape(Arc::new(Mutex::new(Storage { forgets_checkpoints: true, ..Storage::default() })));
    let new =
        |seed| testing::Cluster::on_disk(seed, 3, move |left| left.unwrap_or_else(forgetful), Tape::numbers);
    let (violation, _) = found(new, |step| step);
    assert!(matches!(violation, Violation::Diverged { .. } | Violation::Fenced { .. }), "{violation}");
}

/// The leader commits nothing until the follower has a snapshot, so it must take that of what it has applied already.
#[test]
fn a_restarted_leader_serves_the_only_follower_that_is_left() {
    for seed in 0..12 {
        let mut cluster = testing::Cluster::on_disk(seed, 3, Option::unwrap_or_default, Tape::numbers);
        cluster.step(Step::Crash(3));
        (0..20 + seed).for_each(|number| cluster.run([Step::Submit(1, number), Step::Run(100)]));
        cluster.run([
            Step::Run(1_000),
            Step::Crash(2),
            Step::PowerCut(1),
            Step::Restart(1),
            Step::Restart(3),
        ]);
        let call = cluster.submit(3, 7);
        cluster.step(Step::Run(5_000));
        assert_eq!(cluster.outcome(call), Some(Ok(21 + seed)), "seed {seed}");
        cluster.check().unwrap();
    }
}

/// The log of a machine on disk starts after markers, which must not cost a slow follower a second snapshot.
#[test]
fn a_follower_that_loads_slowly_under_steady_writes_needs_one_snapshot() {
    let mut transfers = 0;
    for seed in 0..6 {
        let view = |tape: &Tape| tape.with(|storage| (storage.now.tape.len(), storage.restores));
        let mut cluster = testing::Cluster::on_disk(seed, 3, Option::unwrap_or_default, view);
        cluster.run([Step::Crash(3), Step::Run(8_000)]);
        let leader = cluster.leader().unwrap();
        let writes =
            |count| (0..count).flat_map(move |number| [Step::Submit(leader, number), Step::Run(100)]);

        cluster.run(writes(30));
        cluster.run([Step::Restart(3), Step::Run(5), Step::SlowLoad(3, 8_000)]);
        cluster.run(writes(120));

        let (commands, restores) = cluster.state(3).unwrap();
        assert!(commands == 150 && restores <= 1, "seed {seed}: {commands} commands, {restores} restores");
        transfers += restores;
    }
    assert!(transfers > 0);
}

/// A machine on disk that ignores its commands.
struct Indifferent;

impl LogMachine for Indifferent {
    fn worker(&mut self) -> Option<Box<dyn Worker>> {
        Some(Box::new(Self))
    }

    fn apply(&mut self, _: LogId, _: &Body) -> Result<Bytes, CannotApply> {
        unreachable!("the worker applies all entries")
    }
}

impl Worker for Indifferent {
    fn apply(&mut self, run: &mut Run<'_>) -> Result<(), CannotApply> {
        run.apply(|_, _| Ok(Bytes::new()))
    }

    fn snapshot(&mut self) -> io::Result<WriteState> {
        Ok(Box::new(|out| out.write_all(b"state")))
    }

    fn restore(&mut self, _: Checkpoint, _: &mut dyn Read) -> Result<(), CannotApply> {
        Ok(())
    }

    fn is_on_disk(&self) -> bool {
        true
    }
}

/// A replica with a hole in its log fetches a snapshot from any member, while it keeps acknowledging new entries.
#[test]
fn a_snapshot_that_no_leader_has_offered_is_kept_while_a_replica_fetches_it() {
    let limits = Limits { snapshot_interval: 200, ..Limits::default() };
    let mut net = Net::with(3, limits, raft_wal::Options::default());
    net.kill(1);
    net.boot(1);
    let spec = GroupSpec { group: GROUP, genesis: None, note: Bytes::new(), machine: Box::new(Indifferent) };
    let now = net.now;
    net.node(1).open_group(now, spec).unwrap();
    net.connect_all();

    let write = |net: &mut Net| {
        net.submit(2, "a command ");
        net.run(Duration::from_secs(2));
    };
    write(&mut net);
    net.snapshot(1);
    let last = net.node(1).core(GROUP).unwrap().log().last_id();

    for offset in 0..20 {
        let content = FrameBody::StateRequest { last, offset };
        net.wire.push_back(Frame { group: GROUP, from: id(3), to: id(1), content });
        write(&mut net);
    }
    assert_eq!(net.log_start(1), last.index.as_u64());

    (0..16).for_each(|_| write(&mut net));
    assert!(net.log_start(1) > last.index.as_u64());
}

async fn start(config: NodeConfig, tape: &Tape) -> DiskGroup<Tape> {
    NodeBuilder::new(config).snapshot_interval(1_000).start_on_disk(tape.clone()).await.unwrap().1
}

/// Submits commands until the log has lost its beginning.
async fn fill(group: &DiskGroup<Tape>) -> u64 {
    let mut count = 0;
    while group.status().is_none_or(|status| status.start.as_u64() == 0) {
        count = group.submit(count).await.unwrap();
    }
    count
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_reloads_nothing_and_only_a_new_replica_costs_a_snapshot() {
    let (cluster, tapes) = (Cluster::new(1), [Tape::default(), Tape::default()]);
    let counts = |tape: &Tape| tape.with(|it| (it.commands as u64, it.snapshots, it.restores));
    let first = start(cluster.config(1), &tapes[0]).await;
    let count = fill(&first).await;
    first.node().stop().await;
    assert_eq!(Arc::strong_count(&tapes[0].0), 1, "the handle does not keep the machine open");
    assert_eq!(first.read_local(Tape::numbers).await, Err(Refusal::Stopping.into()));

    let first = start(cluster.config(1), &tapes[0]).await;
    assert_eq!(first.submit(0).await, Ok(count + 1));
    assert_eq!(counts(&tapes[0]), (count + 1, 0, 0));

    let second = start(cluster.config(2), &tapes[1]).await;
    first.node().add_voter(GroupId::ROOT, id(2), None, TIMEOUT).await.unwrap();
    assert_eq!(second.read(Tape::numbers).await, Ok(tapes[0].numbers()));
    assert_eq!([counts(&tapes[0]), counts(&tapes[1])], [(count + 1, 1, 0), (0, 0, 1)]);

    second.node().stop().await;
    let second = start(cluster.config(2), &tapes[1]).await;
    assert_eq!(second.submit(0).await, Ok(count + 2));
    assert_eq!(counts(&tapes[1]), (1, 0, 1));
    tokio::join!(first.node().stop(), second.node().stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_arrive_during_a_transaction_share_the_next() {
    let (cluster, tape) = (Cluster::new(1), Tape::default());
    let group = start(cluster.config(1), &tape).await;
    group.submit(0).await.unwrap();
    let (before, commit) = (tape.with(|it| it.transactions), group.status().unwrap().commit.as_u64());
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (begin, begun) = tokio::sync::oneshot::channel();
    let reader = group.clone();
    tokio::spawn(async move { reader.read(move |_| (begin.send(()), released.recv())).await });
    begun.await.unwrap();
    let calls: JoinSet<_> = (0..100).map(|number| group.submit(number)).collect();
    until("commits all", group.node(), |_| group.status().unwrap().commit.as_u64() == commit + 100).await;
    drop(release);
    assert!(calls.join_all().await.iter().all(Result::is_ok));
    assert!(tape.with(|it| it.transactions) - before < 10);
    group.node().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_transaction_fences_the_replica_and_a_restart_repeats_it() {
    let (cluster, tape) = (Cluster::new(1), Tape::default());
    let group = start(cluster.config(1), &tape).await;
    group.submit(1).await.unwrap();
    tape.with(|storage| storage.is_full = true);
    assert!(!group.submit(2).await.unwrap_err().is_refused());
    assert_eq!(group.read_local(Tape::numbers).await, Err(Refusal::Fenced(GroupId::ROOT).into()));
    assert!(group.leadership().await.is_none());
    group.node().stop().await;

    tape.with(|storage| storage.is_full = false);
    let group = start(cluster.config(1), &tape).await;
    assert_eq!(group.read(Tape::numbers).await, Ok(vec![1, 2]));
    group.node().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_that_does_not_fit_the_log_is_fenced_and_left_alone() {
    let (cluster, tape) = (Cluster::new(1), Tape::default());
    let group = start(cluster.config(1), &tape).await;
    let count = fill(&group).await;
    group.node().stop().await;
    let fenced = Err(Refusal::Fenced(GroupId::ROOT).into());

    let lost = start(cluster.config(1), &Tape::default()).await;
    assert_eq!(lost.read_local(Tape::numbers).await, fenced);
    lost.node().stop().await;

    cluster.wipe(1);
    let foreign = start(cluster.config(1), &tape).await;
    assert_eq!(foreign.read_local(Tape::numbers).await, fenced);
    assert_eq!(tape.numbers().len() as u64, count);
    foreign.node().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_group_can_be_on_disk() {
    let (cluster, tape, other) = (Cluster::new(1), Tape::default(), GroupId::new(1, 1));
    for count in 1..=2 {
        let node = cluster.start(1).await;
        let voters = raft_core::Configuration::new([node.replica()]).unwrap();
        let group = node.host_group_on_disk(other, &voters, tape.clone()).await.unwrap();
        assert_eq!(group.submit(0).await, Ok(count));
        node.stop().await;
    }
}
