//! Serves a client outside the cluster. Each request and each answer is a line of JSON.

use std::io;

use raft_net::{ClientRequest, Group};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::machine::{Command, Locks};
use crate::table::Operation;

const MAX_LINE_BYTES: u64 = 1 << 10;

#[derive(Deserialize)]
enum Request {
    Open {
        random: u64,
    },
    /// After an error or a broken connection, the client sends the same line to another node.
    Do {
        id: ClientRequest,
        operation: Operation,
    },
    /// Turns the connection into a stream of the events after this number. To resume at any node, pass the last number
    /// received.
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
            Ok(Request::Open { random }) => Command::Open { random },
            Ok(Request::Do { id, operation }) => Command::Request(id, operation),
            Ok(Request::Watch { after }) => return watch(&mut client, &locks, after).await,
            Err(why) => return fail(&mut client, format!("the request is not valid: {why}")).await,
        };

        match locks.submit(command).await {
            Ok(answer) => send(&mut client, &answer).await?,
            Err(why) => fail(&mut client, why.to_string()).await?,
        }
    }
}

/// The events are part of the state, so every replica has the same ones, also after a restart.
async fn watch(client: &mut Client, locks: &Group<Locks>, mut after: u64) -> io::Result<()> {
    let mut changes = locks.changes();

    loop {
        let events = locks.read_local(|locks| locks.table.events_after(after)).map_err(io::Error::other)?;
        let Some(events) = events else {
            return fail(client, format!("the events after {after} are no longer kept")).await;
        };

        for event in events {
            send(client, &event).await?;
            after = event.number;
        }

        tokio::select! {
            changed = changes.changed() => changed.map_err(io::Error::other)?,
            // The client has closed the connection.
            _ = client.read_u8() => return Ok(()),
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
