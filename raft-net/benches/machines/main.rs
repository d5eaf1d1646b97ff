//! What slow state machines, and those on disk, cost.
//!
//! `cargo bench -p raft-net --bench machines [-- slow|rate|size]` takes about three minutes, and 8 GB in the target directory.

#[path = "../../examples/database/seats.rs"]
mod seats;

mod database;
mod slow;

use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use raft_net::{Founders, NodeConfig, RequestError};
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const CLIENTS: usize = 300;

#[tokio::main]
async fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with("--")).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    if let ["child", task, dir] = words[..] {
        return database::child(task, Path::new(dir)).await;
    }
    let home = || tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"));
    let is_wanted = |part| words.is_empty() || words.contains(&part);
    if is_wanted("slow") {
        slow::measure(home()?.path()).await?;
    }
    if is_wanted("rate") {
        database::rate(home()?.path()).await?;
    }
    if is_wanted("size") {
        for megabytes in [100, 1_000] {
            database::size(home()?.path(), megabytes).await?;
        }
    }
    Ok(())
}

/// The founders of a cluster, on free ports.
fn founders(home: &Path, nodes: u64) -> Result<Vec<NodeConfig>> {
    let ports: Vec<_> =
        (0..nodes).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<std::io::Result<_>>()?;
    let item = |(id, port): (u64, &TcpListener)| Ok(format!("{id}={}", port.local_addr()?));
    let founders: Founders = (1..).zip(&ports).map(item).collect::<Result<Vec<_>>>()?.join(",").parse()?;
    let config = |id: u64| NodeConfig::founder(id, home.join(id.to_string()), founders.clone());
    Ok((1..=nodes).map(|id| NodeConfig { admit_learners: true, ..config(id) }).collect())
}

/// Commands per second of clients that each wait for their answer. `submit` gets the number of the command.
async fn rate<F, A>(
    clients: usize,
    time: Duration,
    submit: impl Fn(u32) -> F + Clone + Send + 'static,
) -> Result<f64>
where
    F: Future<Output = std::result::Result<A, RequestError>> + Send,
{
    let (began, count, mut tasks) = (Instant::now(), Arc::new(AtomicU32::new(0)), JoinSet::new());
    for _ in 0..clients {
        let (submit, count) = (submit.clone(), count.clone());
        tasks.spawn(async move {
            while began.elapsed() < time {
                submit(count.fetch_add(1, Ordering::Relaxed)).await?;
            }
            Ok::<_, RequestError>(())
        });
    }
    tasks.join_all().await.into_iter().collect::<std::result::Result<(), _>>()?;
    Ok(f64::from(count.load(Ordering::Relaxed)) / began.elapsed().as_secs_f64())
}
