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
//! {"Open":{"random":7}}
//! {"Do":{"id":{"session":{"number":1,"random":7},"sequence":1},"operation":{"Grant":{"lease":"a","ttl_millis":9999}}}}
//! {"Do":{"id":{"session":{"number":1,"random":7},"sequence":2},"operation":{"Acquire":{"lease":"a","lock":"door"}}}}
//! {"Watch":{"after":0}}
//! ```
//!
//! The service neither authenticates its clients nor limits their leases.

mod clients;
mod machine;
#[cfg(test)]
mod planted;
mod table;
#[cfg(test)]
mod tests;
mod timer;

use std::error::Error;
use std::time::Instant;

use raft_net::{Group, Leadership, NodeBuilder, NodeConfig};
use tokio::net::TcpListener;

use crate::machine::Locks;
use crate::timer::{INTERVAL, Timer};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id, directory, founders, address] = &arguments[..] else {
        return Err(
            "usage: locks ID DIRECTORY 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT HOST:PORT_FOR_CLIENTS".into()
        );
    };

    let config = NodeConfig::founder(id.parse()?, directory, founders.parse()?);
    let (_, locks) = NodeBuilder::new(config).start(Locks::default()).await?;
    let listener = TcpListener::bind(address).await?;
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
