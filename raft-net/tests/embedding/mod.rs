//! Typed groups at their edges: where a state comes from, and what happens while it loads, fails or is upgraded.

mod deployments;
mod first_state;
mod following;
mod founding;
mod hopeless;
mod isolation;
mod leading;
mod observers;
mod operations;
mod ordered;
mod queries;
mod released;
mod releasing;
mod remote;
mod reserved_ids;
mod simulated_queries;
mod upgrades;

use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{Configuration, GroupId, LogId};
use raft_net::{
    Batch, Checkpoint, DiskGroup, DiskMachine, Group, NodeBuilder, NodeHandle, StateMachine, WriteState,
};
use serde::{Deserialize, Serialize};

use crate::common::{Cluster, DEADLINE, TIMEOUT, id, until};
use crate::gate::Gate;

const ROOT: GroupId = GroupId::ROOT;
const SHARD: GroupId = GroupId::new(1, 1);
/// For a request that must not succeed.
const BRIEFLY: Duration = Duration::from_millis(400);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sum(u64);

impl StateMachine for Sum {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, _: LogId, number: u64) -> u64 {
        self.0 += number;
        self.0
    }
}

#[derive(Default)]
struct Storage {
    sum: u64,
    checkpoint: Option<Checkpoint>,
    fails_to_apply: bool,
    fails_to_snapshot: bool,
    fails_to_restore: bool,
    snapshots: usize,
}

/// A sum in a database. Its clones share the storage, and the gates of its slow methods.
#[derive(Clone, Default)]
struct Db {
    storage: Arc<Mutex<Storage>>,
    applying: Arc<Gate>,
    loading: Arc<Gate>,
    restoring: Arc<Gate>,
    streaming: Arc<Gate>,
}

impl Db {
    fn with_sum(sum: u64) -> Self {
        Self { storage: Arc::new(Mutex::new(Storage { sum, ..Storage::default() })), ..Self::default() }
    }

    fn with<T>(&self, look: impl FnOnce(&mut Storage) -> T) -> T {
        look(&mut self.storage.lock().unwrap())
    }

    fn sum(&self) -> u64 {
        self.with(|storage| storage.sum)
    }
}

impl DiskMachine for Db {
    type Command = u64;
    type Answer = u64;

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        self.loading.pass();
        Ok(self.with(|storage| storage.checkpoint.clone()))
    }

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        self.applying.pass();
        let mut sum = Sum(self.sum());
        let checkpoint = batch.apply(|at, number| Ok(sum.apply(at, number)))?;
        self.with(|storage| match storage.fails_to_apply {
            true => Err(io::Error::other("the database is locked")),
            false => Ok((storage.sum, storage.checkpoint) = (sum.0, Some(checkpoint))),
        })
    }

    fn snapshot(&self) -> io::Result<WriteState> {
        self.with(|storage| storage.snapshots += 1);
        if self.with(|storage| storage.fails_to_snapshot) {
            return Err(io::Error::other("no room for a copy"));
        }
        let (sum, gate) = (self.sum(), self.streaming.clone());
        Ok(Box::new(move |out| {
            gate.pass();
            out.write_all(&sum.to_le_bytes())
        }))
    }

    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        self.restoring.pass();
        if self.with(|storage| storage.fails_to_restore) {
            return Err(io::Error::other("no room for the copy"));
        }
        let mut sum = [0; 8];
        state.read_exact(&mut sum)?;
        self.with(|storage| (storage.sum, storage.checkpoint) = (u64::from_le_bytes(sum), Some(checkpoint)));
        Ok(())
    }
}

/// A [`Db`] with canonical snapshots, in a program of this version.
struct Wrapped<const VERSION: u32>(Db);

impl<const VERSION: u32> DiskMachine for Wrapped<VERSION> {
    type Command = u64;
    type Answer = u64;
    const VERSION: u32 = VERSION;
    const HAS_CANONICAL_SNAPSHOTS: bool = true;

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        self.0.checkpoint()
    }

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        let mut sum = Sum(self.0.sum());
        let checkpoint = batch.apply(|at, number| Ok(sum.apply(at, number)))?;
        self.0.restore(checkpoint, &mut &sum.0.to_le_bytes()[..])
    }

    fn snapshot(&self) -> io::Result<WriteState> {
        self.0.snapshot()
    }

    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        self.0.restore(checkpoint, state)
    }

    fn upgrade_command(old: raft_net::Stored<'_>) -> Option<u64> {
        old.decode()
    }

    /// Only even numbers, so that a test sees which version the group writes.
    fn downgrade_command(number: u64) -> Option<raft_net::Downgraded> {
        raft_net::Downgraded::new(0, &number).filter(|_| number.is_multiple_of(2))
    }
}

fn builder(cluster: &Cluster, node: u64) -> NodeBuilder {
    NodeBuilder::new(cluster.config(node)).io_threads(crate::common::io_threads_of(node))
}

async fn in_memory<M: StateMachine>(cluster: &Cluster, node: u64, state: M) -> Group<M> {
    builder(cluster, node).start(state).await.unwrap().1.with_timeout(DEADLINE)
}

async fn on_disk(cluster: &Cluster, node: u64, db: &Db) -> DiskGroup<Db> {
    builder(cluster, node).start_on_disk(db.clone()).await.unwrap().1.with_timeout(DEADLINE)
}

/// Three founders that know each other.
async fn three_sums(cluster: &Cluster) -> Vec<Group<Sum>> {
    let mut groups = Vec::new();
    for node in 1..=3 {
        groups.push(in_memory(cluster, node, Sum(0)).await);
    }
    for group in &groups {
        group.read_barrier().await.unwrap();
        until("meets the others", group.node(), |node| node.live().len() == 2).await;
    }
    groups
}

/// Three founders on disk, of which the first leads.
async fn three_dbs(cluster: &Cluster, interval: u64) -> (Vec<Db>, Vec<DiskGroup<Db>>) {
    let (dbs, mut groups) = (vec![Db::default(), Db::default(), Db::default()], Vec::new());
    for (node, db) in (1..).zip(&dbs) {
        let started = builder(cluster, node).snapshot_interval(interval).start_on_disk(db.clone());
        groups.push(started.await.unwrap().1.with_timeout(DEADLINE));
    }
    groups[0].node().set_priority(ROOT, 2).await;
    groups[0].leadership().await.unwrap();
    (dbs, groups)
}

fn voters(nodes: &[&NodeHandle]) -> Configuration {
    Configuration::new(nodes.iter().map(|node| node.replica())).unwrap()
}

fn votes(node: &NodeHandle, group: GroupId, voter: u64) -> bool {
    node.membership(group).unwrap().voters().voter_on(id(voter)).is_some()
}

async fn until_fenced(node: &NodeHandle, group: GroupId) -> String {
    until("is fenced", node, |node| node.status(group).is_some_and(|status| status.fenced.is_some())).await;
    node.health(group).await.unwrap().fenced.unwrap()
}

async fn stop(nodes: impl IntoIterator<Item = &NodeHandle>) {
    for node in nodes {
        node.stop().await;
    }
}
