//! A replicated key-value store. Three nodes run in this process, with TCP on localhost and logs on disk.
//!
//! Run it with `cargo run -p raft-net --example kv`. It writes some keys, stops the leader, writes more, starts the
//! node again and shows that it has caught up. Then it cuts that node off while a cache follows the node's replica. It
//! uses free ports and a temporary directory.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use raft_core::{LogId, NodeId};
use raft_net::{Applied, Cut, Founders, Group, NodeBuilder, NodeConfig, StartError, StateMachine};
use raft_wal::OpenError;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// How long a node may take to start again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

/// The age up to which a node serves local reads.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The state machine: a map, which is the same on all nodes.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Store(BTreeMap<String, String>);

#[derive(Serialize, Deserialize)]
struct Put {
    key: String,
    value: String,
}

impl StateMachine for Store {
    type Command = Put;
    /// The old value.
    type Answer = Option<String>;

    fn apply(&mut self, _: LogId, Put { key, value }: Put) -> Option<String> {
        self.0.insert(key, value)
    }
}

/// Starts a node. If it ran a moment ago, its directory and its port may still be in use, so try again.
async fn run(id: NodeId, home: &Path, founders: &Founders) -> Result<Group<Store>> {
    let config = NodeConfig::founder(id.as_u64(), home.join(format!("node-{id}")), founders.clone());
    let began = Instant::now();
    loop {
        // A short log, so that a node that was cut off needs a snapshot.
        match NodeBuilder::new(config.clone()).snapshot_interval(1024).start(Store::default()).await {
            Ok((_, store)) => return Ok(store),
            Err(StartError::Log(OpenError::Locked { .. }) | StartError::Bind { .. })
                if began.elapsed() < RESTART_TIMEOUT =>
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Writes through any node. The node forwards the command to the leader.
async fn put(store: &Group<Store>, key: &str, value: &str) -> Result<()> {
    store.submit(Put { key: key.to_owned(), value: value.to_owned() }).await?;
    Ok(())
}

/// Reads the number of keys and the colour on any node. The answer includes every write that was done before.
async fn get(store: &Group<Store>) -> Result<(usize, String)> {
    Ok(store.read(|store| (store.0.len(), store.0["colour"].clone())).await?)
}

/// Keeps a copy of the state in `cache`, until the replica is closed or fenced. A real cache would be a search index or
/// the like.
async fn follow(store: Group<Store>, cache: watch::Sender<Store>) {
    let mut stream = store.applied();
    loop {
        match store.read_with_index(Store::clone).await {
            Ok((state, index)) => {
                cache.send_replace(state);
                stream.skip_through(index);
            }
            Err(_) if store.health().await.is_none_or(|health| health.fenced.is_some()) => return,
            Err(_) => {
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        }

        // Any other event means that the stream has left out commands, so the outer loop reads the state again.
        while let Some(Applied::Command { command, .. }) = stream.recv().await {
            cache.send_modify(|cache| drop(cache.0.insert(command.key, command.value)));
        }
    }
}

/// Whether this node may serve local reads, and a cache that follows its replica.
async fn is_ready(store: &Group<Store>) -> bool {
    store.health().await.is_some_and(|health| {
        health.is_loaded && health.fenced.is_none() && health.staleness.is_some_and(|age| age < MAX_AGE)
    })
}

/// Cuts a node off while the others write. The node must notice that its cache is old, and the cache must catch up.
async fn cut_off(victim: NodeId, nodes: &BTreeMap<NodeId, Group<Store>>) -> Result<()> {
    let store = &nodes[&victim];
    let others: Vec<_> = nodes.values().filter(|other| other.node().id() != victim).collect();
    let (sender, mut cache) = watch::channel(Store::default());
    let follower = tokio::spawn(follow(store.clone(), sender));
    cache.wait_for(|cache| cache.0.contains_key("colour")).await?;

    for other in &others {
        store.node().cut(other.node().id(), Some(Cut::Both)).await;
    }
    while is_ready(store).await {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    // The others drop this write from their logs, so it reaches the cache only through a snapshot.
    put(others[0], "missed", "yes").await?;
    let missed = others[0].status().ok_or("the group is not open")?.applied;
    while others.iter().any(|other| other.status().is_some_and(|status| status.start <= missed.next())) {
        put(others[0], "filler", &"x".repeat(500)).await?;
    }
    assert!(!is_ready(store).await, "a node that misses writes is not ready");

    for other in &others {
        store.node().cut(other.node().id(), None).await;
    }
    store.read_barrier().await?;
    put(others[0], "colour", "blue").await?;
    let cached = cache.wait_for(|cache| cache.0["colour"] == "blue").await?.clone();
    assert_eq!(cached.0, store.read(Store::clone).await?.0);
    while !is_ready(store).await {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    store.node().stop().await;
    Ok(follower.await?)
}

/// Waits until one of the nodes leads and serves. Returns it.
async fn leader(nodes: &BTreeMap<NodeId, Group<Store>>) -> NodeId {
    loop {
        let serves = |store: &&Group<Store>| store.status().is_some_and(|status| status.serving);
        if let Some(store) = nodes.values().find(serves) {
            return store.node().id();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn show(title: &str, nodes: &BTreeMap<NodeId, Group<Store>>) -> Result<()> {
    println!("\n{title}\n  node  role      term  applied  keys  colour");
    for (id, store) in nodes {
        let (keys, colour) = get(store).await?;
        let Some(now) = store.status() else { continue };
        let (id, role, term) = (id.as_u64(), now.role.to_string(), now.term.as_u64());
        println!("  {id:>4}  {role:<8}  {term:>4}  {:>7}  {keys:>4}  {colour}", now.applied.as_u64());
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    let home = tempfile::tempdir()?;
    // Hold all three ports at once, so that they differ, and release them before the nodes listen there.
    let free_port = || TcpListener::bind("127.0.0.1:0");
    let ports = [free_port()?, free_port()?, free_port()?];
    let [a, b, c] = &ports;
    let founders = format!("1={},2={},3={}", a.local_addr()?, b.local_addr()?, c.local_addr()?);
    let founders: Founders = founders.parse()?;
    drop(ports);

    let mut nodes = BTreeMap::new();
    for id in founders.ids() {
        nodes.insert(id, run(id, home.path(), &founders).await?);
    }
    let first = leader(&nodes).await;
    for (key, value) in [("colour", "red"), ("shape", "round"), ("size", "small")] {
        put(&nodes[&first], key, value).await?;
    }
    show("three nodes, three keys", &nodes).await?;

    // Dropping the last handle stops a node. The others elect a new leader.
    nodes.remove(&first);
    let second = leader(&nodes).await;
    for (key, value) in [("colour", "green"), ("weight", "light")] {
        put(&nodes[&second], key, value).await?;
    }
    show(&format!("node {first} is gone, one value has changed, one key is new"), &nodes).await?;

    nodes.insert(first, run(first, home.path(), &founders).await?);
    let caught_up = get(&nodes[&first]).await?;
    show(&format!("node {first} is back and has caught up"), &nodes).await?;

    cut_off(first, &nodes).await?;
    println!("\nnode {first} was cut off and not ready, and its cache has caught up");

    for store in nodes.values() {
        store.node().stop().await;
    }
    match caught_up == (4, "green".to_owned()) {
        true => Ok(()),
        false => Err(format!("node {first} has not caught up: {caught_up:?}").into()),
    }
}

#[cfg(test)]
#[test]
fn the_killed_node_catches_up_and_the_example_ends_by_itself() {
    main().unwrap();
}
