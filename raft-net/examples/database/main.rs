//! The example `seats` with its state in a redb database. `docs/embedding.md` explains this program.
//!
//! Run it with `cargo run -p raft-net --example database`. One node sells seats and restarts, and two more join it. It uses free
//! ports and a temporary directory.

mod seats;

use std::error::Error;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use raft_core::GroupId;
use raft_net::{DiskGroup, Founders, NodeBuilder, NodeConfig};

use seats::{Command, Seats};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

async fn start(config: NodeConfig) -> Result<DiskGroup<Seats>> {
    std::fs::create_dir_all(&config.dir)?;
    let seats = Seats::open(&config.dir.join("seats.redb"))?;
    // A short log, so that the nodes that join need a snapshot.
    let (_, seats) = NodeBuilder::new(config).snapshot_interval(1024).start_on_disk(seats).await?;
    Ok(seats)
}

async fn join(id: u64, home: &Path, members: &str) -> Result<DiskGroup<Seats>> {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    start(NodeConfig::learner(id, home.join(id.to_string()), members.parse()?, any_port)).await
}

#[tokio::main]
async fn main() -> Result<()> {
    let home = tempfile::tempdir()?;
    let first = format!("1={}", TcpListener::bind("127.0.0.1:0")?.local_addr()?);
    let founders: Founders = first.parse()?;
    let config =
        NodeConfig { admit_learners: true, ..NodeConfig::founder(1, home.path().join("1"), founders) };

    let seats_1 = start(config.clone()).await?;
    for seat in 0..50 {
        seats_1.submit(Command::Book { seat, guest: format!("guest {seat}") }).await?;
    }
    seats_1.node().stop().await;
    let seats_1 = start(config).await?;
    let guest = seats_1.read(|seats| seats.guest(7)).await??;
    println!("after a restart, seat 7 belongs to {guest:?}");

    let seats_2 = join(2, home.path(), &first).await?;
    let seats_3 = join(3, home.path(), &first).await?;
    for new in [&seats_2, &seats_3] {
        seats_1.node().add_voter(GroupId::ROOT, new.node().id(), None, Duration::from_secs(30)).await?;
    }
    seats_1.node().stop().await;

    assert!(!seats_3.submit(Command::Book { seat: 7, guest: "ann".into() }).await?, "the seat is sold");
    assert_eq!(seats_2.read(|seats| seats.guest(7)).await??, guest);
    println!("without node 1, the two others know it, too");
    tokio::join!(seats_2.node().stop(), seats_3.node().stop());
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_net::testing::{Cluster, steps};
    use redb::backends::InMemoryBackend;

    use super::*;

    fn open(left: Option<Seats>) -> Seats {
        let empty = || redb::Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
        left.unwrap_or_else(|| Seats::of(empty()).unwrap())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2))]

        #[test]
        #[ignore = "slow: .ci/run runs it"]
        fn the_database_survives_faults(seed: u64, steps in steps(3, (0..5_u32, "[ab]").prop_map(|(seat, guest)| Command::Book { seat, guest }), 0..20)) {
            let guests = |seats: &Seats| (0..5).map(|seat| seats.guest(seat).unwrap()).collect::<Vec<_>>();
            let mut cluster = Cluster::on_disk(seed, 3, open, guests);
            cluster.run(steps);
            cluster.check()?;
        }
    }
}
