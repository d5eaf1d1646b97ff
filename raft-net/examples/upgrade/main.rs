//! A rolling upgrade changes the type of the answers that `Sessions` stores. `docs/embedding.md` explains this program.
//!
//! Run it with `cargo run -p raft-net --example upgrade`. It uses free ports and a temporary directory.

mod new;
mod old;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::io;
use std::net::TcpListener;
use std::time::Duration;

use raft_core::GroupId;
use raft_net::{ClientRequest, Founders, Group, NodeBuilder, NodeConfig, Refusal, RequestError};

use new::{Answer, Command, Receipt};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const POLL: Duration = Duration::from_millis(10);

#[tokio::main]
async fn main() -> Result<()> {
    let home = tempfile::tempdir()?;
    let founders: Founders = free_addresses()?.parse()?;
    let builder = |id: u64| {
        NodeBuilder::new(NodeConfig::founder(id, home.path().join(id.to_string()), founders.clone()))
    };

    let mut old_replicas = Vec::new();
    for id in 1..=3 {
        old_replicas.push(builder(id).start(old::Account::default()).await?.1);
    }
    let old::Answer::Opened(session) = old_replicas[0].submit(old::Command::Open { random: 4711 }).await?
    else {
        return Err("no session was opened".into());
    };
    let request = |sequence| ClientRequest { session, sequence };

    // The hardest case for `upgrade_state`: each replica takes its snapshot after a different payment.
    for (sequence, replica) in (1..).zip(&old_replicas) {
        replica.submit(old::Command::Pay { request: request(sequence), cents: 10 }).await?;
        take_snapshot(replica).await;
    }

    let mut replicas = Vec::new();
    for (id, replica) in (1..).zip(old_replicas) {
        replica.node().stop().await;
        let (_, upgraded) = builder(id).start(new::Account::default()).await?;
        assert_eq!(upgraded.read(|account| account.balance).await?, 30);
        replicas.push(upgraded);
    }
    println!("after the upgrade, each node has all 3 payments");

    let repeated = Command::Pay { request: request(2), cents: 10, fee: 0 };
    for replica in &replicas {
        let answer = replica.submit(repeated.clone()).await?;
        assert_eq!(answer, Answer::Paid(Ok(Receipt { balance: 20, fee: 0 })));
    }
    println!("a repeated payment gets its first answer, as a receipt");

    // The leader refuses a new command until it has learned that every node is upgraded.
    let set_limits = Command::SetLimits { sessions: 100_000, answers: 1 };
    while let Err(error) = replicas[0].submit(set_limits.clone()).await {
        if error != RequestError::Refused(Refusal::UnknownCommand) {
            return Err(error.into());
        }
        tokio::time::sleep(POLL).await;
    }
    assert!(matches!(replicas[1].submit(repeated).await?, Answer::Paid(Err(_))));
    assert_eq!(replicas[2].read(|account| account.balance).await?, 30);
    println!("with 1 answer for each session, that payment is too old, and is not applied again");

    for replica in replicas {
        replica.node().stop().await;
    }
    Ok(())
}

async fn take_snapshot(replica: &Group<old::Account>) {
    replica.node().take_snapshot(GroupId::ROOT).await;
    while replica.status().is_some_and(|status| status.snapshot.as_u64() == 0) {
        tokio::time::sleep(POLL).await;
    }
}

/// Holds all three ports at once, so that they differ.
fn free_addresses() -> io::Result<String> {
    let [a, b, c] = ["127.0.0.1:0"; 3].map(TcpListener::bind);
    Ok(format!("1={},2={},3={}", a?.local_addr()?, b?.local_addr()?, c?.local_addr()?))
}
