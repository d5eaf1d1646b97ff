//! The example `database`: its rate, and what the size of its state costs.

use std::path::Path;
use std::time::{Duration, Instant};

use raft_net::{DiskGroup, NodeConfig};

use crate::seats::{Command, SEATS, Seats, book};
use crate::{CLIENTS, Result, founders};

const ROUND: Duration = Duration::from_secs(4);
const ROW_BYTES: usize = 1_000;
/// So many rows go through Raft, so that the log has its usual length and has lost its beginning.
const REPLICATED_ROWS: u32 = 50_000;

fn open(config: &NodeConfig) -> Result<Seats> {
    std::fs::create_dir_all(&config.dir)?;
    Ok(Seats::open(&config.dir.join("seats.redb"))?)
}

async fn start(config: NodeConfig) -> Result<DiskGroup<Seats>> {
    let seats = open(&config)?;
    Ok(raft_net::start_on_disk(config, seats).await?.1.with_timeout(Duration::from_secs(300)))
}

fn booking(seat: u32, bytes: usize) -> Command {
    Command::Book { seat, guest: "x".repeat(bytes) }
}

/// Three replicas beside one database that commits each command, in turns.
pub(crate) async fn rate(home: &Path) -> Result<()> {
    let mut groups = Vec::new();
    for config in founders(home, 3)? {
        groups.push(start(config).await?);
    }
    let plain = Seats::open(&home.join("plain.redb"))?;
    let mut next = 0;
    for round in 0..3 {
        let (began, first) = (Instant::now(), next);
        while began.elapsed() < ROUND {
            // With redb's default commit, which is faster than that of the example.
            let transaction = plain.0.begin_write()?;
            book(&mut transaction.open_table(SEATS)?, booking(next, 20))?;
            transaction.commit()?;
            next += 1;
        }
        let alone = f64::from(next - first) / began.elapsed().as_secs_f64();
        let groups = groups.clone();
        let submit = move |nth| groups[nth as usize % 3].submit(booking(round << 24 | nth, 20));
        let replicated = crate::rate(CLIENTS, ROUND, submit).await?;
        println!(
            "three replicas: {replicated:.0} commands/s; one commit each, without Raft: {alone:.0}/s; ratio {:.1}",
            replicated / alone
        );
    }
    for group in groups {
        group.node().stop().await;
    }
    Ok(())
}

/// Fills a node, and measures it in processes of their own, so that each has its own peak of memory.
pub(crate) async fn size(home: &Path, megabytes: u32) -> Result<()> {
    let config = founders(home, 1)?.remove(0);
    let seats = open(&config)?;
    for megabyte in REPLICATED_ROWS / 1_000..megabytes {
        let transaction = seats.begin()?;
        let mut table = transaction.open_table(SEATS)?;
        (0..1_000)
            .try_for_each(|row| book(&mut table, booking(megabyte * 1_000 + row, ROW_BYTES)).map(drop))?;
        drop(table);
        transaction.commit()?;
    }
    drop(seats);
    let group = start(config).await?;
    for first in (0..REPLICATED_ROWS).step_by(500) {
        let calls: tokio::task::JoinSet<_> =
            (first..first + 500).map(|seat| group.submit(booking(seat, ROW_BYTES))).collect();
        calls.join_all().await.into_iter().try_for_each(|answer| answer.map(drop))?;
    }
    group.node().stop().await;
    for task in ["restart", "restart-after-crash", "restart-after-crash", "restart-after-crash", "copy"] {
        print!("{megabytes} MB, {task}: ");
        let output =
            std::process::Command::new(std::env::current_exe()?).args(["child", task]).arg(home).output()?;
        print!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

/// Prints the time until a linearizable read is answered: after a start, or on a new replica. Then it ends like a crash.
pub(crate) async fn child(task: &str, home: &Path) -> Result<()> {
    let config = founders(home, 1)?.remove(0);
    let mut began = Instant::now();
    let first = start(config.clone()).await?;
    first.read_barrier().await?;
    let group = if task == "copy" {
        began = Instant::now();
        start(NodeConfig::learner(2, home.join("2"), config.founders, ([127, 0, 0, 1], 0).into())).await?
    } else {
        first.clone()
    };
    group.read(|seats| seats.guest(REPLICATED_ROWS)).await??.ok_or("a row is missing")?;
    let (time, status) = (began.elapsed(), std::fs::read_to_string("/proc/self/status")?);
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    println!("{:.3} s, peak memory {}", time.as_secs_f64(), peak.trim());
    std::process::exit(0)
}
