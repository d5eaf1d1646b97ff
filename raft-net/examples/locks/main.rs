//! A lock service: leases with a time to live, fair locks with fencing tokens, and watches that resume.
//!
//! Each node is a process. For three nodes, list three founders, and start a process for each:
//!
//! ```text
//! cargo run -p raft-net --example locks -- 1 locks-1 1=127.0.0.1:7001 127.0.0.1:8001
//! ```
//!
//! A client connects to the last address of any node, for example with `nc 127.0.0.1 8001`, and sends lines of JSON:
//!
//! ```text
//! "Open"
//! {"Do":{"id":{"session":SESSION,"sequence":1},"operation":{"Grant":{"lease":"a","ttl_millis":9999}}}}
//! {"Do":{"id":{"session":SESSION,"sequence":2},"operation":{"Acquire":{"lease":"a","lock":"door"}}}}
//! "Holders"
//! {"Watch":{"after":0}}
//! ```
//!
//! `SESSION` stands for the object that `"Open"` returns. The service neither authenticates its clients nor limits the
//! number of their leases.
//!
//! To take a backup, type `backup FILE` into any node's terminal. To restore the backup, stop all nodes. Start a single
//! founder in a new directory, with the file as a further argument. Start the other nodes in new directories, with that
//! founder as their list, and type `add 2` and `add 3`.

mod clients;
mod console;
mod machine;
#[cfg(test)]
mod planted;
mod restore;
mod table;
#[cfg(test)]
mod tests;
mod timer;

use std::error::Error;
use std::net::SocketAddr;
use std::time::Instant;

use raft_core::NodeId;
use raft_net::{Founders, Group, Leadership, NodeBuilder, NodeConfig};
use tokio::net::TcpListener;

use crate::machine::Locks;
use crate::timer::{INTERVAL, Timer};

const USAGE: &str =
    "usage: locks ID DIRECTORY 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT IP:PORT_FOR_CLIENTS [BACKUP]";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id, directory, founders, address, backup @ ..] = &arguments[..] else {
        return Err(USAGE.into());
    };

    let id = id.parse()?;
    let founders: Founders = founders.parse()?;
    let address: SocketAddr = address.parse()?;
    let config = if founders.contains(NodeId::new(id)) {
        NodeConfig { admit_learners: true, ..NodeConfig::founder(id, directory, founders) }
    } else {
        NodeConfig::learner(id, directory, founders, SocketAddr::new(address.ip(), 0))
    };

    let locks = match backup {
        [] => NodeBuilder::new(config).start(Locks::default()).await?.1,
        [backup] => restore::start(config, backup).await?,
        _ => return Err(USAGE.into()),
    };

    let listener = TcpListener::bind(address).await?;
    console::spawn(locks.clone());
    tokio::spawn(lead(locks.clone()));

    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(clients::serve(stream, locks.clone()));
    }
}

/// Runs a new timer in each term that this node leads.
async fn lead(locks: Group<Locks>) {
    while let Some(leadership) = locks.leadership().await {
        tokio::select! {
            () = expire_leases(&locks, &leadership) => {}
            () = leadership.lost() => {}
        }
    }
}

async fn expire_leases(locks: &Group<Locks>, leadership: &Leadership) {
    let began = Instant::now();
    let mut timer = Timer::default();

    loop {
        tokio::time::sleep(INTERVAL).await;

        if let Ok(Some(expire)) = locks.read_local(|locks| timer.check(began.elapsed(), &locks.table)) {
            // After a failure, the next check finds the same leases.
            let _ = locks.submit_as_leader(leadership, expire).await;
        }
    }
}
