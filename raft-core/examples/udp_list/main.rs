//! A replicated list of numbers on a durable replica: one file, one UDP socket and three threads for each node.
//!
//! ```sh
//! cargo build -p raft-core --example udp_list
//! list=target/debug/examples/udp_list
//! founders=$(for n in 1 2 3; do echo "$($list format target/list/$n $n)@127.0.0.1:700$n"; done)
//! for n in 1 2 3; do $list serve target/list/$n $n $founders & done
//! $list append 42 127.0.0.1:700{1,2,3}
//! $list show 127.0.0.1:700{1,2,3}
//! ```
//!
//! `serve` needs the address of every node: `NODE:DISK@ADDRESS` for a founder, and `NODE@ADDRESS` for a node that joins
//! later. To add node 4, restart the three nodes one by one with the further argument `4@127.0.0.1:7004`, and run:
//!
//! ```sh
//! new=$($list format target/list/4 4)
//! $list serve target/list/4 4 $founders 4@127.0.0.1:7004 &
//! $list add $new 127.0.0.1:700{1,2,3}
//! ```
//!
//! The output of a successful `show` is a backup. Write each backup to a new file. To restore a backup, stop all nodes,
//! and format new directories. Start a single founder with `restore` in place of `serve`, and add the other nodes. The
//! new list reuses the positions of the numbers that the backup lacks, so a position is no id and no fencing token.
//!
//! The nodes trust every datagram, so run them only on loopback or in a network that you trust.

pub(crate) mod client;
mod host;
pub(crate) mod journal;
mod list;
mod wire;

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use raft_core::durable::{DurableReplica, Record, Settings};
use raft_core::{Configuration, DiskId, NodeId, ReplicaId, Time};

use self::client::Client;
use self::journal::Journal;
use self::list::List;

const USAGE: &str = "usage: udp_list format DIRECTORY NODE
       udp_list serve DIRECTORY NODE NODE[:DISK]@ADDRESS...
       udp_list restore BACKUP DIRECTORY NODE NODE[:DISK]@ADDRESS...
       udp_list add NODE:DISK ADDRESS...
       udp_list append NUMBER ADDRESS...
       udp_list show ADDRESS...";

pub(crate) fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[&str]) -> Result<(), Box<dyn Error>> {
    match arguments {
        ["format", directory, node] => format(Path::new(directory), NodeId::new(node.parse()?))?,
        ["serve", directory, node, nodes @ ..] => {
            serve(Path::new(directory), NodeId::new(node.parse()?), nodes, List::default())?
        }
        ["restore", backup, directory, node, nodes @ ..] => {
            if parse_nodes(nodes)?.0.voters().len() != 1 {
                return Err(
                    "a restored list needs a single founder; list the other nodes without their disks".into(),
                );
            }
            serve(Path::new(directory), NodeId::new(node.parse()?), nodes, read_backup(backup)?)?
        }
        ["add", replica, nodes @ ..] => match connect(nodes)?.add(parse_replica(replica)?)? {
            true => println!("added {replica}"),
            false => {
                return Err(
                    "the node may or may not be added; check with `show` at the node's address".into()
                );
            }
        },
        ["append", number, nodes @ ..] => match connect(nodes)?.append(number.parse()?)? {
            Some(position) => println!("appended at position {position}"),
            None => return Err("the number may or may not be appended, now or later".into()),
        },
        ["show", nodes @ ..] => println!("{:?}", connect(nodes)?.list()?),
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

/// Creates the node's journal, and prints the node's identity as `NODE:DISK`.
fn format(directory: &Path, node: NodeId) -> Result<(), Box<dyn Error>> {
    let record = Record::format(node, u128::from(random()) << 64 | u128::from(random()));
    Journal::create(directory, &record)?;
    println!("{node}:{}", record.replica().disk);
    Ok(())
}

/// Reads what `show` has printed.
fn read_backup(path: &str) -> Result<List, Box<dyn Error>> {
    let text = std::fs::read_to_string(path)?;
    let numbers = text.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let numbers = numbers.ok_or(format!("{path} is not the complete output of `show`"))?;

    Ok(List(numbers.split_terminator(", ").map(str::parse).collect::<Result<_, _>>()?))
}

/// Only a founder with a new journal begins with `first`.
fn serve(directory: &Path, node: NodeId, nodes: &[&str], first: List) -> Result<(), Box<dyn Error>> {
    let (founders, addresses) = parse_nodes(nodes)?;

    let mut settings = Settings::default();
    settings.options.election_timeout = Duration::from_millis(150);
    settings.options.heartbeat_interval = Duration::from_millis(30);
    // A packet must fit into a datagram.
    settings.options.max_append_bytes = 1024;
    // These limits are low, so that a short run takes and sends snapshots.
    settings.snapshot_interval = 20;
    settings.max_retained_entries = 10;

    // The port serves as a lock: a second process of this node fails here, before it touches the journal.
    let socket =
        UdpSocket::bind(addresses.get(&node).ok_or(format!("no address is given for node {node}"))?)?;
    let (journal, records) = Journal::open(directory)?;
    let replica = DurableReplica::open(records, first, &founders, settings, random(), Time::ZERO)?;
    if replica.raft().me().node != node {
        return Err(format!("{} belongs to node {}", directory.display(), replica.raft().me().node).into());
    }
    Ok(host::run(replica, journal, socket, &addresses)?)
}

/// Returns the founders, and the addresses of all nodes, including the nodes that join later.
fn parse_nodes(nodes: &[&str]) -> Result<(Configuration, BTreeMap<NodeId, SocketAddr>), Box<dyn Error>> {
    let mut founders = Vec::new();
    let mut addresses = BTreeMap::new();

    for text in nodes {
        let (id, address) =
            text.split_once('@').ok_or(format!("{text} is not of the form NODE[:DISK]@ADDRESS"))?;
        let node = id.split_once(':').map_or(id, |(node, _)| node);
        addresses.insert(NodeId::new(node.parse()?), address.parse()?);

        if id.contains(':') {
            founders.push(parse_replica(id)?);
        }
    }
    Ok((Configuration::new(founders)?, addresses))
}

pub(crate) fn parse_replica(text: &str) -> Result<ReplicaId, Box<dyn Error>> {
    let (node, disk) = text.split_once(':').ok_or(format!("{text} is not of the form NODE:DISK"))?;
    Ok(ReplicaId::new(NodeId::new(node.parse()?), DiskId::new(u128::from_str_radix(disk, 16)?)))
}

fn connect(nodes: &[&str]) -> Result<Client, Box<dyn Error>> {
    let nodes = nodes.iter().map(|address| address.parse()).collect::<Result<_, _>>()?;
    Ok(Client::new(nodes)?)
}

/// The standard library seeds its hash keys from the operating system.
fn random() -> u64 {
    RandomState::new().hash_one(())
}
