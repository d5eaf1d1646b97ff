//! Runs the example `kv_store` as processes, and operates it as the guide says, with SIGKILL between the steps.
//!
//! With a command of the example as its first argument, this program is the example.

#[path = "../examples/kv_store/main.rs"]
mod example;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::{Child, Command, ExitCode, Stdio};

use example::client::Client;
use example::protocol::Peer;
use raft_core::NodeId;
use tempfile::TempDir;

const NAME: &str = "a_store_on_disk_survives_kills_and_changes_of_its_members";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.first().is_some_and(|command| command == "format" || command == "serve") {
        return example::main();
    }

    // Like the usual harness, obey a filter and `--list`.
    let is_chosen = arguments.first().is_none_or(|filter| filter.starts_with('-') || NAME.contains(filter));
    if arguments.iter().any(|argument| argument == "--list") {
        println!("{NAME}: test");
    } else if is_chosen {
        a_store_on_disk_survives_kills_and_changes_of_its_members();
        println!("test {NAME} ... ok\n\ntest result: ok. 1 passed; 0 failed");
    }
    ExitCode::SUCCESS
}

fn a_store_on_disk_survives_kills_and_changes_of_its_members() {
    let mut nodes = Nodes::new();
    (1..=3).for_each(|node| nodes.start(node));
    nodes.put_batch();

    nodes.processes.clear();
    (1..=3).for_each(|node| nodes.start(node));
    nodes.assert_complete(1);

    // Node 3 is down while node 4 joins, node 2 leaves, and node 4 begins to lead.
    nodes.processes.remove(&3);
    nodes.start(4);
    nodes.client(&[1, 2]).add(nodes.peers[&4].1).unwrap();
    nodes.client(&[1, 2, 4]).remove(NodeId::new(2)).unwrap();
    assert!(nodes.processes.get_mut(&2).unwrap().0.wait().unwrap().success());
    nodes.put_batch();
    while nodes.client(&[4]).status().unwrap().leader != Some(NodeId::new(4)) {
        nodes.client(&[1, 4]).hand_over().unwrap();
    }

    nodes.start(3);
    nodes.assert_complete(3);

    // An observer stays one under later leaders.
    nodes.start(5);
    nodes.client(&[1, 3, 4]).add(Peer { is_observer: true, ..nodes.peers[&5].1 }).unwrap();
    nodes.client(&[1, 3, 4]).hand_over().unwrap();
    nodes.put_batch();
    nodes.assert_complete(5);
    assert_eq!(nodes.client(&[5]).status().unwrap().voters.len(), 3);

    let wrong_disk = Peer { address: nodes.address(3), ..nodes.peers[&2].1 };
    assert!(nodes.client(&[1, 3, 4]).add(wrong_disk).is_err());
    nodes.client(&[1, 3, 4]).remove(NodeId::new(5)).unwrap();
    let again = nodes.client(&[1, 3, 4]).remove(NodeId::new(5)).unwrap_err();
    assert_eq!(again.to_string(), "node 5 is not in the group");

    // A node that was down during its removal stops by itself.
    nodes.processes.remove(&1);
    nodes.client(&[3, 4]).remove(NodeId::new(1)).unwrap();
    nodes.start(1);
    assert!(nodes.processes.get_mut(&1).unwrap().0.wait().unwrap().success());
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Nodes {
    processes: BTreeMap<u64, Process>,
    directory: TempDir,
    /// Each node as `NODE:DISK@ADDRESS`, and parsed. Nodes 1 to 3 are the founders.
    peers: BTreeMap<u64, (String, Peer)>,
    /// The acknowledged keys are the numbers below this one.
    keys: u8,
}

impl Nodes {
    fn new() -> Self {
        // On Linux this process has a loopback address of its own, so no other test takes the port of a killed node.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let ip = if cfg!(target_os = "linux") {
            [127, high | 64, middle, low].into()
        } else {
            Ipv4Addr::LOCALHOST
        };
        let directory = tempfile::tempdir().unwrap();
        let listeners = [1, 2, 3, 4, 5].map(|node: u64| (node, TcpListener::bind((ip, 0)).unwrap()));

        let peers = listeners.each_ref().map(|(node, listener)| {
            let path = directory.path().join(node.to_string());
            let output = example().arg("format").arg(path).arg(node.to_string()).output().unwrap();
            let text = format!(
                "{}@{}",
                String::from_utf8_lossy(&output.stdout).trim(),
                listener.local_addr().unwrap()
            );
            let peer = example::parse_peer(&text).unwrap();
            (*node, (text, peer))
        });
        Self { processes: BTreeMap::new(), directory, peers: peers.into(), keys: 0 }
    }

    fn start(&mut self, node: u64) {
        let mut command = example();
        command
            .arg("serve")
            .arg(self.directory.path().join(node.to_string()))
            .arg(self.address(node).to_string());
        command.args((1..=3).map(|founder| &self.peers[&founder].0));

        command.envs([("FLUSH_BYTES", "50000"), ("RETAINED_ENTRIES", "0")]);
        let child = command.stdout(Stdio::null()).spawn().unwrap();
        self.processes.insert(node, Process(child));
    }

    fn address(&self, node: u64) -> SocketAddr {
        self.peers[&node].1.address
    }

    fn client(&self, nodes: &[u64]) -> Client {
        Client(nodes.iter().map(|node| self.address(*node)).collect())
    }

    /// The values fill several flushes, and more than one chunk of a snapshot.
    fn put_batch(&mut self) {
        let client = self.client(&[1, 2, 3, 4]);
        for key in self.keys..self.keys + 16 {
            // A leader may lose its office on a busy machine. This client alone writes the key, so it may repeat the
            // put.
            let put = || client.put(&key.to_string(), &[key; 20_000]);
            put().or_else(|_| put()).unwrap();
        }
        self.keys += 16;
    }

    fn assert_complete(&self, node: u64) {
        for key in 0..self.keys {
            let value = self.client(&[node]).get(&key.to_string()).unwrap();
            assert!(value == Some(vec![key; 20_000]), "key {key} on node {node}");
        }
    }
}

fn example() -> Command {
    Command::new(std::env::current_exe().unwrap())
}
