//! A state machine that blocks holds up its own group, and nothing else.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Configuration, GroupId, LogId};
use raft_net::log_machine::{Body, CannotApply, GroupSpec, Outcome};
use raft_net::sans_io::Typed;
use raft_net::{Group, LogMachine, NodeBuilder, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::by_hand::{GROUP, Net};
use crate::common::{Cluster, TIMEOUT, until};
use crate::gate::Gate;

#[derive(Default, Serialize, Deserialize)]
struct Count(u64, #[serde(skip)] Arc<Gate>);

impl Clone for Count {
    fn clone(&self) -> Self {
        self.1.pass();
        Self(self.0, self.1.clone())
    }
}

impl StateMachine for Count {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, _: LogId, (): ()) -> u64 {
        self.1.pass();
        self.0 += 1;
        self.0
    }
}

/// Three nodes, each with a root group behind the gate, and a neighbour.
async fn start(cluster: &Cluster, gate: &Arc<Gate>) -> (Vec<Group<Count>>, Vec<Group<Count>>) {
    let (mut slow, mut fast) = (Vec::new(), Vec::new());
    for node in 1..=3 {
        slow.push(NodeBuilder::new(cluster.config(node)).start(Count(0, gate.clone())).await.unwrap().1);
    }
    let voters = Configuration::new(slow.iter().map(|group| group.node().replica())).unwrap();
    for group in &slow {
        group.read(|_| ()).await.unwrap();
        fast.push(group.node().host_group(GroupId::new(1, 1), &voters, Count::default()).await.unwrap());
    }
    (slow, fast)
}

/// On one thread, so that a read which blocks it would stop the test.
#[tokio::test]
async fn a_blocked_apply_stops_neither_replication_nor_a_neighbour() {
    let (cluster, gate) = (Cluster::new(3), Arc::<Gate>::default());
    let (slow, fast) = start(&cluster, &gate).await;
    let before = slow[0].status().unwrap().commit.as_u64();
    gate.set_closed(true);
    let mut calls: JoinSet<_> = [slow[0].submit(())].into_iter().collect();
    until("sees all replicas blocked", slow[0].node(), |_| gate.arrivals() == 3).await;
    let reader = slow[1].clone();
    let read = tokio::spawn(async move { reader.read(|count| count.0).await });

    slow.iter().for_each(|group| drop(calls.spawn(group.submit(()))));
    for (count, (slow, fast)) in (1..).zip(slow.iter().zip(&fast)) {
        assert_eq!(fast.submit(()).await, Ok(count));
        until("commits", slow.node(), |_| slow.status().unwrap().commit.as_u64() >= before + 4).await;
    }
    assert!(!read.is_finished() && calls.try_join_next().is_none());

    gate.set_closed(false);
    let mut answers: Vec<u64> = calls.join_all().await.into_iter().map(Result::unwrap).collect();
    answers.sort_unstable();
    assert_eq!(answers, [1, 2, 3, 4]);
    assert!(read.await.unwrap().unwrap() >= 1);
}

#[tokio::test]
async fn a_slow_clone_does_not_stop_a_neighbour() {
    let (cluster, gate) = (Cluster::new(3), Arc::<Gate>::default());
    let (slow, fast) = start(&cluster, &gate).await;
    gate.set_closed(true);
    slow[0].node().take_snapshot(GroupId::ROOT).await;
    until("begins the clone", slow[0].node(), |_| gate.arrivals() == 1).await;
    assert_eq!(fast[0].submit(()).await, Ok(1));
    gate.set_closed(false);
    until("has the snapshot", slow[0].node(), |node| node.counts().snapshots_taken == 1).await;
}

/// All replicas capture their state at the same entry, so all workers are blocked at once.
#[test]
fn slow_snapshots_cause_no_election_and_refuse_no_command() {
    let mut net = Net::new();
    let gate = Arc::<Gate>::default();
    for id in 1..=3 {
        net.kill(id);
        net.boot(id);
        let machine = Box::new(Typed::new(Count(0, gate.clone())).0);
        let spec = GroupSpec { group: GROUP, genesis: None, note: Bytes::new(), machine };
        let now = net.now;
        net.node(id).open_group(now, spec).unwrap();
    }
    net.connect_all();
    let leader = net.leader();
    net.run(Duration::from_secs(1));
    let terms = |net: &mut Net| [1, 2, 3].map(|id| net.node(id).core(GROUP).unwrap().hard_state().term);
    let before = terms(&mut net);

    for millis in [600, 1_200] {
        for station in net.stations.values_mut() {
            station.holds_states = true;
            station.node.take_snapshot(GROUP);
        }

        let mut tickets = Vec::new();
        for _ in 0..millis / 50 {
            tickets.push(net.submit(leader % 3 + 1, ""));
            net.run(Duration::from_millis(50));
        }
        assert!(net.stations.values().all(|station| station.states.len() == 1));

        net.stations.values_mut().for_each(|station| station.holds_states = false);
        net.run(Duration::from_millis(300));
        let is_done = |ticket| matches!(net.answer(leader % 3 + 1, ticket), Some(Outcome::Done(_)));
        assert!(tickets.into_iter().all(is_done));
        assert_eq!(terms(&mut net), before);
    }
}

/// Works on each command for longer than a group may keep the node's thread.
struct Busy;

impl LogMachine for Busy {
    fn apply(&mut self, _: LogId, _: &Body) -> Result<Bytes, CannotApply> {
        let began = std::time::Instant::now();
        while began.elapsed() < Duration::from_millis(11) {
            std::thread::yield_now();
        }
        Ok(Bytes::new())
    }
}

#[tokio::test]
async fn a_node_takes_turns_while_a_log_machine_replays_its_log() {
    let cluster = Cluster::new(1);
    let node = cluster.start(1).await;
    for _ in 0..30 {
        crate::common::add(&node, 1).await;
    }
    node.stop().await;
    let node = NodeBuilder::new(cluster.config(1)).start_log_machine(Box::new(Busy)).await.unwrap();
    let changes = node.changes();
    node.logs().submit(GroupId::ROOT, Bytes::new(), TIMEOUT).await.into_result().unwrap();
    assert!(*changes.borrow() >= 30, "the status was published after each entry");
    node.stop().await;
}
