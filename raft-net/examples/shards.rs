//! One node of a store of counters, whose shards split and move. `docs/embedding.md` explains this program.
//!
//! Start each node with `shards ID DIRECTORY 1=HOST:PORT,2=HOST:PORT,...`, and type commands. Repeat one that fails, on the same node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{Configuration, GroupId, LogId, NodeId};
use raft_net::{Group, NodeBuilder, NodeConfig, StateMachine};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The root group: each shard by its first key, with the node that founds it and those that host it. It has none until it is founded.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Map(BTreeMap<u32, (u64, BTreeSet<u64>)>);

impl StateMachine for Map {
    /// A shard, a node, and whether that hosts it from now on.
    type Command = (u32, u64, bool);
    type Answer = (u64, BTreeSet<u64>);

    fn apply(&mut self, _: LogId, (shard, node, hosts): Self::Command) -> Self::Answer {
        let entry = self.0.entry(shard).or_insert((node, BTreeSet::new()));
        let _ = if hosts { entry.1.insert(node) } else { entry.1.remove(&node) };
        entry.clone()
    }
}

/// The counters below `end`. It keeps what it has split off until that is a group of its own.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Shard {
    end: u32,
    counters: BTreeMap<u32, u64>,
    split_off: BTreeMap<u32, Shard>,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u32, u64),
    Split(u32),
    Forget(u32),
}

impl StateMachine for Shard {
    type Command = Command;
    /// The new count, or what is split off.
    type Answer = (Option<u64>, Option<Shard>);

    fn apply(&mut self, _: LogId, command: Command) -> Self::Answer {
        match command {
            Command::Add(key, _) if key >= self.end => (None, None),
            Command::Add(key, n) => {
                let count = self.counters.entry(key).or_default();
                *count = count.saturating_add(n);
                (Some(*count), None)
            }
            Command::Split(at) if at < self.end => {
                let (end, counters) = (std::mem::replace(&mut self.end, at), self.counters.split_off(&at));
                self.split_off.insert(at, Shard { end, counters, ..Shard::default() });
                (None, self.split_off.get(&at).cloned())
            }
            Command::Split(at) => (None, self.split_off.get(&at).cloned()),
            Command::Forget(at) => (None, self.split_off.remove(&at).and(None)),
        }
    }
}

/// Sends a command to the shard that has a key.
async fn send(map: &Group<Map>, key: u32, command: Command) -> Result<(Option<u64>, Option<Shard>)> {
    let shard = map.read(|map| map.0.range(..=key).rfind(|(_, it)| !it.1.is_empty()).map(|it| *it.0)).await?;
    let shard = GroupId::new(shard.ok_or("there is no shard yet: split 0")?, 1);
    Ok(map.node().remote::<Shard>(shard).submit(command).await?)
}

/// Makes the keys from `at` on a shard on this node. Each step is safe to repeat.
async fn split(map: &Group<Map>, at: u32) -> Result<()> {
    let (node, me, group) = (map.node(), map.node().id().as_u64(), GroupId::new(at, 1));
    if map.read(|map| map.0.get(&at).is_none_or(|it| it.1.is_empty())).await? {
        let (founder, _) = map.submit((at, me, false)).await?;
        (founder == me).then_some(()).ok_or(format!("node {founder} has begun this split"))?;
        let keys = match at.checked_sub(1) {
            Some(before) => {
                send(map, before, Command::Split(at)).await?.1.ok_or("its shard is being split")?
            }
            None => Shard { end: u32::MAX, ..Shard::default() },
        };
        node.close_group(group).await;
        node.open_group_from(group, keys).await?;
        map.submit((at, me, true)).await?;
    }
    send(map, at.saturating_sub(1), Command::Forget(at)).await.map(drop)
}

/// Gives this node a vote in a shard, in place of the node `from` unless that is 0.
async fn take(map: &Group<Map>, shard: u32, from: u64) -> Result<()> {
    let (node, replaces) = (map.node(), (from > 0).then_some(NodeId::new(from)));
    map.read(|map| map.0.get(&shard).cloned()).await?.filter(|it| !it.1.is_empty()).ok_or("no such shard")?;
    map.submit((shard, node.id().as_u64(), true)).await?;
    let _ = host(map).await; // The task in `main` may open it first.
    let (group, timeout) = (GroupId::new(shard, 1), Duration::from_secs(10));
    let _ = node.add_observer(group, node.id(), timeout).await; // In case it has had a vote before.
    node.add_voter(group, node.id(), replaces, timeout).await?;
    Ok(map.submit((shard, from, false)).await.map(drop)?)
}

/// Opens the shards that this node should host, and removes the others.
async fn host(map: &Group<Map>) -> Result<()> {
    let node = map.node();
    for (shard, (_, hosts)) in map.read(|map| map.0.clone()).await? {
        let group = GroupId::new(shard, 1);
        if hosts.contains(&node.id().as_u64()) && node.health(group).await.is_none() {
            node.host_group(group, &Configuration::none(), Shard::default()).await?;
        } else if !hosts.is_empty() && !hosts.contains(&node.id().as_u64()) {
            node.remove_group(group).await;
        }
    }
    Ok(())
}

async fn run(map: &Group<Map>, line: &str) -> Result<u64> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["add", key, n] => {
            let (count, _) = send(map, key.parse()?, Command::Add(key.parse()?, n.parse()?)).await?;
            Ok(count.ok_or("its shard is being split")?)
        }
        ["split", at] => split(map, at.parse()?).await.map(|()| 0),
        ["take", shard, from] => take(map, shard.parse()?, from.parse()?).await.map(|()| 0),
        _ => Err("type: add KEY N, split KEY, or take SHARD NODE".into()),
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let [_, id, dir, founders] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: shards ID DIRECTORY FOUNDERS".into());
    };
    let config = NodeConfig::founder(id.parse()?, dir, founders.parse()?);
    let (node, map) = NodeBuilder::new(config).start(Map::default()).await?;
    let (hosting, mut changes) = (map.clone(), map.changes());
    tokio::spawn(async move { while host(&hosting).await.is_err() || changes.changed().await.is_ok() {} });
    for line in std::io::stdin().lines() {
        match run(&map, &line?).await {
            Ok(count) => println!("ok {count}"),
            Err(why) => println!("error: {why}"),
        }
    }
    node.stop().await;
    Ok(())
}
