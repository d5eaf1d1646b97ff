//! Runs the example `udp_list` as three processes, and kills them with SIGKILL while clients append numbers. A fourth
//! node joins at the end.
//!
//! With a command of the example as its first argument, this program is the example.

#[path = "../examples/udp_list/main.rs"]
mod example;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use example::client::Client;
use raft_core::ReplicaId;

const NAME: &str = "no_acknowledged_command_is_lost_or_doubled_by_kills";

/// The acknowledgements between two events. They exceed what the leader retains, so a node that was down needs a snapshot.
const BATCH: usize = 40;

const CLIENTS: u64 = 4;

/// The position of the node that joins later. The nodes before that position are the founders.
const JOINER: usize = 3;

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
        no_acknowledged_command_is_lost_or_doubled_by_kills();
        println!("test {NAME} ... ok\n\ntest result: ok. 1 passed; 0 failed");
    }
    ExitCode::SUCCESS
}

fn no_acknowledged_command_is_lost_or_doubled_by_kills() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Nodes::format(directory.path());
    let all = [0, 1, 2];
    nodes.start(&all);

    let (sender, acknowledgements) = mpsc::sync_channel(CLIENTS as usize);
    let clients: Vec<_> = (0..CLIENTS)
        .map(|first| {
            let client = Client::new(nodes.addresses[..JOINER].to_vec()).unwrap();
            let sender = sender.clone();
            thread::spawn(move || append_until_stopped(client, first, &sender))
        })
        .collect();
    drop(sender);

    // Each node is killed in turn, so the leader is among the victims.
    for victim in all {
        await_batch(&acknowledgements);
        nodes.kill(&[victim]);
        await_batch(&acknowledgements);
        nodes.start(&[victim]);
    }
    for _ in 0..2 {
        await_batch(&acknowledgements);
        nodes.kill(&all);
        nodes.start(&all);
    }
    await_batch(&acknowledgements);
    drop(acknowledgements);

    let acknowledged: Vec<_> = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
    assert!(acknowledged.len() >= 9 * BATCH);

    nodes.start(&[JOINER]);
    let mut operator = Client::new(nodes.addresses[..JOINER].to_vec()).unwrap();
    // After an unknown outcome, the next attempt may be refused. The read on the new node shows whether the node joined.
    while let Ok(false) = operator.add(nodes.joiner) {}

    for address in &nodes.addresses {
        let list = Client::new(vec![*address]).unwrap().list().unwrap();
        for (number, position) in &acknowledged {
            assert_eq!(list.get(*position), Some(number), "position {position} on {address}");
        }
        assert_eq!(
            list.iter().collect::<BTreeSet<_>>().len(),
            list.len(),
            "a number is doubled on {address}"
        );
    }
}

/// Appends numbers that no other client uses. Returns each acknowledged number with its position.
fn append_until_stopped(
    mut client: Client,
    first: u64,
    acknowledgements: &SyncSender<()>,
) -> Vec<(u64, usize)> {
    let mut acknowledged = Vec::new();
    for number in (first..).step_by(CLIENTS as usize) {
        if let Some(position) = client.append(number).unwrap() {
            acknowledged.push((number, position));
            if acknowledgements.send(()).is_err() {
                break;
            }
        }
    }
    acknowledged
}

fn await_batch(acknowledgements: &Receiver<()>) {
    assert_eq!(acknowledgements.iter().take(BATCH).count(), BATCH, "all clients have given up");
}

struct Nodes {
    directories: Vec<PathBuf>,
    addresses: Vec<SocketAddr>,
    /// The list of nodes for `serve`.
    arguments: Vec<String>,
    joiner: ReplicaId,
    processes: [Option<Child>; 4],
}

impl Nodes {
    fn format(parent: &Path) -> Self {
        // On Linux this process has a loopback address of its own, so no other test takes the port of a killed node.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let ip = if cfg!(target_os = "linux") {
            [127, high | 64, middle, low].into()
        } else {
            Ipv4Addr::LOCALHOST
        };
        let sockets = [(); 4].map(|()| UdpSocket::bind((ip, 0)).unwrap());
        let addresses: Vec<_> = sockets.iter().map(|socket| socket.local_addr().unwrap()).collect();

        let mut directories = Vec::new();
        let mut ids = Vec::new();
        for node in ["1", "2", "3", "4"] {
            let directory = parent.join(node);
            let output = example().arg("format").arg(&directory).arg(node).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            ids.push(String::from_utf8_lossy(&output.stdout).trim().to_owned());
            directories.push(directory);
        }

        // A node that is listed without its disk is not a founder.
        let joiner = example::parse_replica(&ids[JOINER]).unwrap();
        ids[JOINER] = joiner.node.to_string();

        let arguments = ids.iter().zip(&addresses).map(|(id, address)| format!("{id}@{address}")).collect();
        Self { directories, addresses, arguments, joiner, processes: Default::default() }
    }

    fn start(&mut self, nodes: &[usize]) {
        for node in nodes {
            let mut command = example();
            command
                .arg("serve")
                .arg(&self.directories[*node])
                .arg((node + 1).to_string())
                .args(&self.arguments);
            self.processes[*node] = Some(command.spawn().unwrap());
        }
    }

    fn kill(&mut self, nodes: &[usize]) {
        for node in nodes {
            let process = self.processes[*node].as_mut().unwrap();
            assert_eq!(process.try_wait().unwrap(), None, "node {} ended by itself", node + 1);
            process.kill().unwrap();
        }
        for node in nodes {
            self.processes[*node].take().unwrap().wait().unwrap();
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

fn example() -> Command {
    Command::new(std::env::current_exe().unwrap())
}
