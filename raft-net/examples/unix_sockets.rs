//! A replicated counter whose three nodes talk over Unix sockets, and open no TCP port.
//!
//! Run it with `cargo run -p raft-net --example unix_sockets`. It adds a number through each node, restarts one node, and reads the
//! sum there. The sockets and the logs are in a temporary directory.
//!
//! The operating system authenticates the peers: only the user who runs the nodes can enter the directory of the sockets.

use std::error::Error;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use raft_core::{LogId, NodeId};
use raft_net::{
    Connection, Connector, Founders, Group, HostPort, IncomingConnection, Listener, NodeBuilder, NodeConfig,
    StateMachine, Trust,
};
use serde::{Deserialize, Serialize};
use tokio::net::{UnixListener, UnixStream};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter(u64);

impl StateMachine for Counter {
    type Command = u64;
    /// The new sum.
    type Answer = u64;

    fn apply(&mut self, _: LogId, number: u64) -> u64 {
        self.0 += number;
        self.0
    }
}

/// The directory of the sockets. The node with the address `alpha:1` listens on `alpha.sock`.
#[derive(Clone)]
struct SocketDirectory(PathBuf);

impl SocketDirectory {
    /// Creates a directory that other users cannot enter. Any process that can connect is taken for a node.
    fn create(path: PathBuf) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }

    /// A host never contains a slash, so the path stays inside the directory.
    fn path(&self, address: &HostPort) -> PathBuf {
        self.0.join(format!("{}.sock", address.host()))
    }
}

impl Connector for SocketDirectory {
    async fn connect(&self, _peer: NodeId, address: &HostPort) -> io::Result<Connection> {
        let stream = UnixStream::connect(self.path(address)).await?;
        Ok(Connection::anonymous(stream))
    }
}

struct SocketListener(UnixListener);

impl SocketListener {
    /// Listens on `path`. The file of a socket outlives its process, so this removes the file if no process listens on it.
    async fn bind(path: &Path) -> io::Result<Self> {
        let probe = UnixStream::connect(path).await;
        if probe.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            std::fs::remove_file(path)?;
        }
        UnixListener::bind(path).map(Self)
    }
}

impl Listener for SocketListener {
    async fn accept(&mut self) -> io::Result<Option<IncomingConnection>> {
        let (stream, _) = self.0.accept().await?;
        Ok(Some(IncomingConnection::ready(Connection::anonymous(stream))))
    }
}

async fn start(id: u64, home: &Path, sockets: &SocketDirectory) -> Result<Group<Counter>, Box<dyn Error>> {
    let founders: Founders = "1=alpha:1,2=beta:1,3=gamma:1".parse()?;
    let address = founders.address(NodeId::new(id)).ok_or("the node is not a founder")?;
    let listener = SocketListener::bind(&sockets.path(address)).await?;

    let mut config = NodeConfig::founder(id, home.join(format!("node-{id}")), founders);
    config.trust = Trust::Transport;
    let builder = NodeBuilder::new(config).transport(sockets.clone(), listener);
    let (_node, counter) = builder.start(Counter::default()).await?;
    Ok(counter)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let home = tempfile::tempdir()?;
    let sockets = SocketDirectory::create(home.path().join("sockets"))?;

    let mut counters = Vec::new();
    for id in 1..=3 {
        counters.push(start(id, home.path(), &sockets).await?);
    }
    for counter in &counters {
        let sum = counter.submit(10).await?;
        println!("node {} added 10: the sum is {sum}", counter.node().id());
    }

    counters[2].node().stop().await;
    let sum = counters[0].submit(5).await?;
    println!("node 1 added 5 while node 3 was down: the sum is {sum}");

    counters[2] = start(3, home.path(), &sockets).await?;
    let sum = counters[2].read(|counter| counter.0).await?;
    println!("node 3 has restarted, and reads {sum}");
    assert_eq!(sum, 35);

    for counter in &counters {
        counter.node().stop().await;
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn three_nodes_replicate_over_unix_sockets() {
    main().unwrap();
}
