//! The operator's commands, which a node reads from its standard input.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use raft_core::{LogId, NodeId};
use raft_net::Group;
use tokio::runtime::Handle;

use crate::Result;
use crate::machine::Locks;

const ADD_TIMEOUT: Duration = Duration::from_secs(30);

/// Answers each line with a line. The node keeps running when the input ends.
pub(crate) fn spawn(locks: Group<Locks>) {
    let runtime = Handle::current();

    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(std::io::Result::ok) {
            match runtime.block_on(run(&locks, &line)) {
                Ok(answer) => println!("ok {answer}"),
                Err(why) => println!("error: {why}"),
            }
        }
    });
}

async fn run(locks: &Group<Locks>, line: &str) -> Result<String> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["backup", path] => Ok(back_up(locks, Path::new(path)).await?.index.to_string()),
        ["add", node] => {
            locks.node().add_voter(locks.id(), NodeId::new(node.parse()?), None, ADD_TIMEOUT).await?;
            Ok(node.to_owned())
        }
        ["leader"] => {
            locks.read_barrier().await?;
            let leader = locks.status().and_then(|status| status.leader).ok_or("no leader is known")?;
            Ok(leader.to_string())
        }
        _ => Err("type: backup FILE, add NODE, or leader".into()),
    }
}

/// Replaces the file only with a complete backup.
async fn back_up(locks: &Group<Locks>, path: &Path) -> Result<LogId> {
    let path = std::path::absolute(path)?;
    let directory = path.parent().ok_or("give the path of a file")?;
    let mut unfinished = path.clone().into_os_string();
    unfinished.push(".new");

    let file = File::create(&unfinished)?;
    let last = locks.export(file.try_clone()?).await?;
    file.sync_all()?;

    std::fs::rename(&unfinished, &path)?;
    File::open(directory)?.sync_all()?;
    Ok(last)
}
