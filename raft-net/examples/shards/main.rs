//! One node of a store of counters, whose shards split and move. `docs/embedding.md` explains this program.
//!
//! Start each node with `shards ID DIRECTORY 1=HOST:PORT,2=HOST:PORT,... [HOST:PORT_FOR_CLIENTS]`, and type commands.
//! Begin with `split 0` or with `restore`. A shard is named by its first key.
//!
//! | command | effect |
//! |---|---|
//! | `add KEY N`, `get KEY` | adds to a counter, or reads it. The port for clients accepts only these two |
//! | `split KEY` | makes the keys from `KEY` on a new shard. This node is its only voter until others take it |
//! | `take SHARD NODE` | gives this node a vote in a shard, in place of `NODE` unless that is 0 |
//! | `replicas` | lists the shards that have a replica on this node |
//! | `backup DIRECTORY` | writes a backup of all shards |
//! | `restore DIRECTORY` | founds all shards of a backup on this node, in a new cluster |
//!
//! If a command fails or is interrupted, repeat it on the same node. The exception is an `add` with an unknown outcome,
//! which may have been applied. The example `locks` shows how sessions make such a command safe to repeat.
//!
//! The service does not authenticate its clients.

mod backups;
mod clients;
mod host;
mod map;
mod shard;
mod splits;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use raft_core::NodeId;
use raft_net::{NodeBuilder, NodeConfig};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::host::Host;
use crate::map::Map;

type Result<T, E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// The least time between two passes over the map.
const PASS_INTERVAL: Duration = Duration::from_millis(250);
const COMMANDS: &str =
    "type: add KEY N, get KEY, split KEY, take SHARD NODE, replicas, backup DIRECTORY, or restore DIRECTORY";

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let ([id, directory, founders] | [id, directory, founders, _]) = &arguments[..] else {
        return Err("usage: shards ID DIRECTORY FOUNDERS [HOST:PORT_FOR_CLIENTS]".into());
    };

    let config = NodeConfig::founder(id.parse()?, directory, founders.parse()?);
    let (node, map) = NodeBuilder::new(config).start(Map::default()).await?;
    let mut host = Host::start(map.clone()).await?;
    let listener = match arguments.get(3) {
        Some(address) => Some(TcpListener::bind(address).await?),
        None => None,
    };

    let listening = async {
        match listener {
            Some(listener) => clients::listen(listener, map).await,
            None => std::future::pending().await,
        }
    };
    let result = tokio::select! {
        result = listening => result,
        result = operate(&mut host) => result,
    };

    node.stop().await;
    result
}

/// Runs the typed commands until the input ends. Between them, it follows each change of the map.
async fn operate(host: &mut Host) -> Result<()> {
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| sender.blocking_send(line)));

    let mut changes = host.map.changes();
    let mut passes = tokio::time::interval(PASS_INTERVAL);
    let mut is_settled = false;
    loop {
        tokio::select! {
            line = lines.recv() => {
                let Some(line) = line else { return Ok(()) };
                println!("{}", clients::describe(run(host, &line?).await));
                // A backup may leave a replica behind without changing the map.
                is_settled = false;
            }
            changed = changes.changed(), if is_settled => {
                changed?;
                is_settled = false;
            }
            _ = passes.tick(), if !is_settled => {
                changes.mark_unchanged();
                is_settled = settle(host).await.unwrap_or_else(|why| {
                    eprintln!("this node cannot follow the map yet, and will try again: {why}");
                    false
                });
                passes.reset();
            }
        }
    }
}

/// Does what the map asks of this node. Returns whether nothing is left to do.
async fn settle(host: &mut Host) -> Result<bool> {
    let map = host.map.read(Map::clone).await?;
    let is_done = host.follow(&map).await?;
    host.finish_splits(&map).await?;
    Ok(is_done)
}

async fn run(host: &mut Host, line: &str) -> Result<String> {
    let number = match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["add" | "get", ..] => return Ok(clients::run(&host.map, line).await?.to_string()),
        ["replicas"] => return Ok(format!("{:?}", host.replicas.keys())),
        ["split", start] => host.split(start.parse()?).await.map(|()| 0)?,
        ["take", start, "0"] => host.take(start.parse()?, None).await.map(|()| 0)?,
        ["take", start, old] => {
            host.take(start.parse()?, Some(NodeId::new(old.parse()?))).await.map(|()| 0)?
        }
        ["backup", directory] => host.back_up(Path::new(directory)).await?,
        ["restore", directory] => host.restore(Path::new(directory)).await?,
        _ => return Err(COMMANDS.into()),
    };
    Ok(number.to_string())
}
