//! Three nodes sell the seats of a theatre, and no seat twice. `docs/embedding.md` explains this program.
//!
//! Run it with `cargo run -p raft-net --example seats`. It uses free ports and a temporary directory.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::net::TcpListener;
use std::time::Duration;

use raft_core::LogId;
use raft_net::{Founders, NodeBuilder, NodeConfig, RequestError, StateMachine};
use serde::{Deserialize, Serialize};

/// The guest on each seat that is sold.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Seats(BTreeMap<u32, String>);

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Command {
    Book { seat: u32, guest: String },
}

impl StateMachine for Seats {
    type Command = Command;
    /// Whether the guest has the seat now.
    type Answer = bool;

    fn apply(&mut self, _: LogId, command: Command) -> bool {
        let Command::Book { seat, guest } = command;
        *self.0.entry(seat).or_insert_with(|| guest.clone()) == guest
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let home = tempfile::tempdir()?;
    let addresses = free_addresses()?;

    let founders: Founders = addresses.parse()?; // "1=HOST:PORT,2=HOST:PORT,3=HOST:PORT"
    let start = |id: u64| {
        let config = NodeConfig::founder(id, home.path().join(id.to_string()), founders.clone());
        NodeBuilder::new(config).start(Seats::default())
    };
    let (node_1, seats_1) = start(1).await?;
    let (node_2, seats_2) = start(2).await?;
    let (node_3, seats_3) = start(3).await?;

    let book = |seat, guest: &str| Command::Book { seat, guest: guest.to_owned() };
    let (ann, bob) = tokio::try_join!(seats_1.submit(book(7, "ann")), seats_2.submit(book(7, "bob")))?;
    assert_ne!(ann, bob, "exactly one of them gets the seat");

    let guest = seats_3.read(|seats| seats.0[&7].clone()).await?;
    assert_eq!(guest, if ann { "ann" } else { "bob" });
    println!("{guest} has seat 7");

    node_1.stop().await;
    assert!(seats_2.submit(book(8, "cem")).await?, "two of three are a majority");

    node_2.stop().await;
    match seats_3.with_timeout(Duration::from_millis(300)).submit(book(9, "dee")).await {
        Ok(_) => unreachable!("one of three commits nothing"),
        Err(RequestError::Refused(why)) => println!("seat 9 is not booked: {why}"),
        Err(RequestError::Unknown(why)) => println!("seat 9 may get booked: {why}"),
    }

    let (node_1, seats_1) = start(1).await?;
    assert!(seats_1.submit(book(9, "dee")).await?, "a booking is safe to repeat");
    assert_eq!(seats_1.read(|seats| seats.0.len()).await?, 3);
    println!("node 1 is back, and knows all 3 bookings");

    let outcomes = seats_3.submit_in_order([book(10, "eve"), book(11, "eve"), book(11, "fay")]).await;
    let answers: Result<Vec<bool>, RequestError> = outcomes.into_iter().collect();
    assert_eq!(answers?, [true, true, false], "eve comes before fay");

    tokio::join!(node_1.stop(), node_3.stop());
    Ok(())
}

/// Holds all three ports at once, so that they differ.
fn free_addresses() -> io::Result<String> {
    let [a, b, c] = ["127.0.0.1:0"; 3].map(TcpListener::bind);
    Ok(format!("1={},2={},3={}", a?.local_addr()?, b?.local_addr()?, c?.local_addr()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_net::testing::{Cluster, Step, stories};

    use super::*;

    fn commands() -> impl Strategy<Value = Command> {
        (0..5_u32, "[a-c]").prop_map(|(seat, guest)| Command::Book { seat, guest })
    }

    proptest! {
        #![proptest_config(ProptestConfig { max_shrink_iters: 1_000, ..ProptestConfig::with_cases(100) })]

        #[test]
        fn a_guest_keeps_a_seat(seed in any::<u64>().no_shrink(), steps in stories(3, commands())) {
            let mut cluster = Cluster::new(seed, 3, Seats::default);
            cluster.run([Step::Submit(1, Command::Book { seat: 0, guest: "dee".into() }), Step::Run(1_000)]);
            cluster.run(steps);
            prop_assert_eq!(&cluster.check()?.0[&0], "dee");
        }
    }
}
