//! One node of a replicated SQLite database, with backup and restore. `docs/embedding.md` explains this program.
//!
//! Start node 1 with `sqlite 1 DIRECTORY 1=HOST:PORT`. It begins with the `ledger.db` in that directory if there is one, or with a
//! backup that you name as a further argument. Start other nodes with their own ids and directories, and type commands on any.

mod ledger;

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use raft_core::{GroupId, NodeId};
use raft_net::{DiskGroup, Founders, NodeBuilder, NodeConfig};

use ledger::{Ledger, Pay};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

async fn start(
    id: u64,
    dir: &Path,
    founders: Founders,
    backup: Option<&String>,
) -> Result<DiskGroup<Ledger>> {
    std::fs::create_dir_all(dir)?;
    let (mut ledger, log) = (Ledger::open(&dir.join("ledger.db"))?, dir.join("raft"));
    if let Some(backup) = backup {
        if log.exists() {
            return Err("restore a backup only into a new directory".into());
        }
        raft_net::restore_backup(&mut ledger, File::open(backup)?)?;
    }
    let builder = if founders.contains(NodeId::new(id)) {
        let config = NodeConfig { admit_learners: true, ..NodeConfig::founder(id, log, founders) };
        NodeBuilder::new(config).adopt_state()
    } else {
        NodeBuilder::new(NodeConfig::learner(id, log, founders, ([127, 0, 0, 1], 0).into()))
    };
    // A short log, so that a node that was away needs a snapshot.
    Ok(builder.snapshot_interval(4096).start_on_disk(ledger).await?.1)
}

async fn run(ledger: &DiskGroup<Ledger>, line: &str) -> Result<String> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["pay", id, cents] => {
            Ok(ledger.submit(Pay { id: id.parse()?, cents: cents.parse()? }).await?.to_string())
        }
        ["total"] => {
            let (count, cents) = ledger.read(Ledger::total).await??;
            Ok(format!("{count} {cents}"))
        }
        ["add", node] => {
            let timeout = Duration::from_secs(30);
            ledger.node().add_voter(GroupId::ROOT, NodeId::new(node.parse()?), None, timeout).await?;
            Ok(node.to_owned())
        }
        ["backup", path] => {
            let file = File::create(path)?;
            let last = ledger.export(file.try_clone()?).await?;
            file.sync_all()?;
            Ok(last.index.to_string())
        }
        _ => Err("type: pay ID CENTS, total, add NODE, or backup FILE".into()),
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let [_, id, dir, founders, backup @ ..] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: sqlite ID DIRECTORY 1=HOST:PORT [BACKUP]".into());
    };
    let ledger = start(id.parse()?, Path::new(dir), founders.parse()?, backup.first()).await?;
    for line in std::io::stdin().lines() {
        match run(&ledger, &line?).await {
            Ok(answer) => println!("ok {answer}"),
            Err(why) => println!("error: {why}"),
        }
    }
    ledger.node().stop().await;
    Ok(())
}
