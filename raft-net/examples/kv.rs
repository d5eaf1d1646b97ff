//! A replicated key-value store. Three nodes run in this process, with TCP on localhost and logs on disk.
//!
//! Run it with `cargo run -p raft-net --example kv`. It writes some keys, stops the leader, writes more, starts the
//! node again and shows that it has caught up. Then it exits with code 0. It uses free ports and a temporary directory.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use raft_core::{LogId, NodeId};
use raft_net::{Founders, Group, NodeBuilder, NodeConfig, StartError, StateMachine};
use raft_wal::OpenError;
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// How long a node may take to start again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);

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
        match NodeBuilder::new(config.clone()).start(Store::default()).await {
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
