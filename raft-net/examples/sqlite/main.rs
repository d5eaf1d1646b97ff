//! One node of a replicated SQLite database, with backup and restore. `docs/embedding.md` explains this program.
//!
//! Start node 1 with `sqlite 1 DIRECTORY 1=HOST:PORT`. It begins with the `ledger.db` in that directory if there is one, or with a
//! backup that you name as a further argument. Start other nodes with their own ids and directories, and type commands on any.
//!
//! The other nodes take a free port at each start. Give real nodes fixed ports: two nodes that move at the same time
//! find each other only through a third node.

mod ledger;
mod sessions;

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use raft_core::{GroupId, LogId, NodeId};
use raft_net::{DiskGroup, Founders, NodeBuilder, NodeConfig};
use tempfile::NamedTempFile;

use ledger::{Answer, Command, Ledger};
use sessions::Request;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const USAGE: &str = "type: pay ID CENTS, total, open RANDOM, tip SESSION RANDOM SEQUENCE CENTS, tips, \
    add NODE, address, or backup FILE";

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

async fn submit(ledger: &DiskGroup<Ledger>, command: Command) -> Result<String> {
    Ok(match ledger.submit(command).await? {
        Answer::Paid { is_new } => is_new.to_string(),
        Answer::Opened { session } => session.to_string(),
        Answer::Tipped(count) => count?.to_string(),
    })
}

/// Replaces the previous backup only with a backup that is complete and durable.
async fn back_up(ledger: &DiskGroup<Ledger>, path: &Path) -> Result<LogId> {
    let dir = path.parent().ok_or("the backup needs a file name")?;
    let file = NamedTempFile::new_in(dir)?;
    let last = ledger.export(file.reopen()?).await?;

    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(dir)?.sync_all()?;
    Ok(last)
}

async fn run(ledger: &DiskGroup<Ledger>, line: &str) -> Result<String> {
    match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["pay", id, cents] => submit(ledger, Command::Pay { id: id.parse()?, cents: cents.parse()? }).await,
        ["open", random] => submit(ledger, Command::Open { random: random.parse()? }).await,
        ["tip", session, random, sequence, cents] => {
            let request =
                Request { session: session.parse()?, random: random.parse()?, sequence: sequence.parse()? };
            submit(ledger, Command::Tip { request, cents: cents.parse()? }).await
        }
        ["tips"] => {
            let (count, cents) = ledger.read(Ledger::tips).await??;
            Ok(format!("{count} {cents}"))
        }
        ["total"] => {
            let (count, cents) = ledger.read(Ledger::total).await??;
            Ok(format!("{count} {cents}"))
        }
        ["add", node] => {
            // If the node has voted with a disk that is lost, its new disk replaces the old disk.
            let id = NodeId::new(node.parse()?);
            ledger.node().add_voter(GroupId::ROOT, id, Some(id), Duration::from_secs(30)).await?;
            Ok(node.to_owned())
        }
        ["address"] => Ok(ledger.node().address().to_string()),
        ["backup", path] => Ok(back_up(ledger, &std::path::absolute(path)?).await?.index.to_string()),
        _ => Err(USAGE.into()),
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
