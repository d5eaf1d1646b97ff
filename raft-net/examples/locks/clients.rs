//! Serves a client outside the cluster. Each request and each answer is a line of JSON.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::time::Duration;

use raft_net::{ClientRequest, Group};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::machine::{Command, Locks};
use crate::table::Operation;

const MAX_LINE_BYTES: u64 = 1 << 10;

/// How long a watch waits for a majority. An election takes less time.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a watch without events checks its contact with a majority, and sends a line.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
enum Request {
    Open,
    /// After an error or a broken connection, the client sends the same line to another node.
    ///
    /// If the session has ended, the service may have been restored. The client must then open another session, and
    /// acquire its locks again before it relies on a renewal.
    Do {
        id: ClientRequest,
        operation: Operation,
    },
    /// Returns the holder of each lock, and the number of the last event.
    Holders,
    /// Turns the connection into a stream of the events after this number. After an error or five seconds of silence,
    /// the client resumes at another node with the last number received. After `PositionLost`, it asks for `Holders`.
    Watch {
        after: u64,
    },
}

type Client = BufReader<TcpStream>;

pub(crate) async fn serve(stream: TcpStream, locks: Group<Locks>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut client = BufReader::new(stream);

    loop {
        let mut line = String::new();
        if (&mut client).take(MAX_LINE_BYTES).read_line(&mut line).await? == 0 {
            return Ok(());
        }

        let command = match serde_json::from_str(&line) {
            Ok(Request::Open) => Command::Open { random: random() },
            Ok(Request::Do { id, operation }) => Command::Request(id, operation),
            Ok(Request::Holders) => {
                send_holders(&mut client, &locks).await?;
                continue;
            }
            Ok(Request::Watch { after }) => return watch(&mut client, &locks, after).await,
            Err(why) => return fail(&mut client, format!("the request is not valid: {why}")).await,
        };

        match locks.submit(command).await {
            Ok(answer) => send(&mut client, &answer).await?,
            Err(why) => fail(&mut client, why.to_string()).await?,
        }
    }
}

/// Tells a session from one that had the same number before a restore. The node draws the value, because two clients
/// might choose the same one. Every parser of JSON preserves 53 bits.
fn random() -> u64 {
    RandomState::new().hash_one(()) >> 11
}

async fn send_holders(client: &mut Client, locks: &Group<Locks>) -> io::Result<()> {
    let read = locks.read(|Locks { table, .. }| {
        let holders = BTreeMap::from_iter(table.locks.iter().map(|(name, lock)| (name, &lock.holder)));
        json!({ "Holders": holders, "last_event": table.last_event })
    });

    match read.await {
        Ok(holders) => send(client, &holders).await,
        Err(why) => fail(client, why.to_string()).await,
    }
}

/// The events are part of the state, so every replica has the same ones, also after a restart.
///
/// The read is linearizable. It fails on a node without a majority, even on a leader, where a local read would find no
/// events forever. It also lets a slow replica catch up, so that a client is `Ahead` only if its events were lost.
async fn watch(client: &mut Client, locks: &Group<Locks>, mut after: u64) -> io::Result<()> {
    let locks = locks.with_timeout(CONTACT_TIMEOUT);

    loop {
        let events = match locks.read(|locks| locks.table.events_after(after)).await {
            Ok(Ok(events)) => events,
            Ok(Err(lost)) => return send(client, &json!({ "PositionLost": lost })).await,
            Err(why) => return fail(client, why.to_string()).await,
        };

        // This line lets the client tell a quiet service from a frozen node.
        if events.is_empty() {
            send(client, &json!({ "NothingAfter": after })).await?;
        }
        for event in events {
            send(client, &event).await?;
            after = event.number;
        }

        tokio::select! {
            _ = timeout(QUIET_INTERVAL, wait_for_event(&locks, after)) => {}
            // The client has closed the connection.
            _ = client.read_u8() => return Ok(()),
        }
    }
}

/// Also returns if the replica has stopped, which the next read reports.
async fn wait_for_event(locks: &Group<Locks>, after: u64) {
    let mut changes = locks.changes();

    while locks.read_local(|locks| locks.table.last_event <= after).unwrap_or(false) {
        if changes.changed().await.is_err() {
            return;
        }
    }
}

async fn fail(client: &mut Client, why: String) -> io::Result<()> {
    send(client, &json!({ "Error": why })).await
}

async fn send(client: &mut Client, value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    client.write_all(&line).await
}
