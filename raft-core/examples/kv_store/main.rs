//! A replicated key-value store whose state is in a redb database, over TCP. It uses only `raft-core`.
//!
//! ```sh
//! cargo build -p raft-core --example kv_store
//! kv=target/debug/examples/kv_store
//! founders=$(for n in 1 2 3; do echo "$($kv format target/kv/$n $n)@127.0.0.1:710$n"; done)
//! for n in 1 2 3; do $kv serve target/kv/$n 127.0.0.1:710$n $founders & done
//! $kv put colour blue 127.0.0.1:710{1,2,3}
//! $kv get colour 127.0.0.1:710{1,2,3}
//! ```
//!
//! The glue between `raft-core`, redb and TCP is in `store`, `log`, `network` and `host`. The environment variables
//! `FLUSH_BYTES` and `RETAINED_ENTRIES` replace the constants of the same names.
//!
//! The nodes trust every connection, so run them only on loopback or in a network that you trust.

pub(crate) mod client;
mod host;
mod log;
mod network;
pub(crate) mod protocol;
mod service;
mod store;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::ExitCode;
use std::str::FromStr;

use bytes::Bytes;
use raft_core::durable::{DurableReplica, Record, RestoreError, Settings};
use raft_core::{Configuration, DiskId, NodeId, ReplicaId, Time};

use self::client::Client;
use self::protocol::Peer;
use self::store::Store;

type Result<T> = std::result::Result<T, RestoreError>;

const USAGE: &str = "usage: kv_store format DIRECTORY NODE
       kv_store serve DIRECTORY ADDRESS FOUNDER:DISK@ADDRESS...
       kv_store put KEY VALUE ADDRESS...
       kv_store get KEY ADDRESS...
       kv_store add|observe NODE:DISK@ADDRESS ADDRESS...
       kv_store remove NODE ADDRESS...
       kv_store hand-over|status ADDRESS...";

/// A node flushes its state after this many bytes of commands. A small flush delays the syncs of the log only briefly.
const FLUSH_BYTES: u64 = 4 << 10;
/// A node that has missed fewer entries catches up without a snapshot.
const RETAINED_ENTRIES: u64 = 10_000;
const CACHE_BYTES: usize = 8 << 20;

pub(crate) fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args_os().skip(1).map(|it| it.to_string_lossy().into()).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();

    run(&arguments).map_or_else(
        |error| {
            eprintln!("{error}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn run(arguments: &[&str]) -> Result<()> {
    match arguments {
        ["format", directory, node] => format(Path::new(directory), NodeId::new(parse(node)?))?,
        ["serve", directory, address, founders @ ..] if !founders.is_empty() => {
            serve(Path::new(directory), parse(address)?, founders)?
        }
        ["put", key, value, nodes @ ..] => connect(nodes)?.put(key, value.as_bytes())?,
        ["get", key, nodes @ ..] => {
            let value = connect(nodes)?.get(key)?.ok_or(format!("there is no key {key:?}"))?;
            println!("{}", String::from_utf8_lossy(&value));
        }
        ["add", peer, nodes @ ..] => connect(nodes)?.add(parse_peer(peer)?)?,
        ["observe", peer, nodes @ ..] => {
            connect(nodes)?.add(Peer { is_observer: true, ..parse_peer(peer)? })?
        }
        ["remove", node, nodes @ ..] => connect(nodes)?.remove(NodeId::new(parse(node)?))?,
        ["hand-over", nodes @ ..] => connect(nodes)?.hand_over()?,
        ["status", nodes @ ..] => {
            let status = connect(nodes)?.status()?;
            let leader = status.leader.map_or("unknown".into(), |node| node.to_string());
            let [voters, learners] = [status.voters, status.learners]
                .map(|all| Vec::from_iter(all.iter().map(|it| it.node.as_u64())));
            println!("term {}, leader {leader}, voters {voters:?}, learners {learners:?}", status.term);
        }
        _ => return Err(USAGE.into()),
    }
    Ok(())
}

/// Creates the node's two databases, and prints the node's identity as `NODE:DISK`.
fn format(directory: &Path, node: NodeId) -> Result<()> {
    std::fs::create_dir_all(directory)?;
    if directory.read_dir()?.next().is_some() {
        return Err(format!(
            "{} is not empty; to replace a damaged disk, remove the directory first",
            directory.display()
        )
        .into());
    }

    let record = Record::format(node, u128::from(random()) << 64 | u128::from(random()));
    log::store(&redb::Database::create(directory.join("log.redb"))?, &record)?;
    redb::Database::create(directory.join("state.redb"))?;
    for directory in directory.canonicalize()?.ancestors().take(2) {
        std::fs::File::open(directory)?.sync_all()?;
    }

    println!("{node}:{}", record.replica().disk);
    Ok(())
}

fn serve(directory: &Path, address: SocketAddr, founders: &[&str]) -> Result<()> {
    let peers = founders.iter().map(|text| parse_peer(text)).collect::<Result<Vec<_>>>()?;
    let founders = Configuration::new(peers.iter().map(|peer| peer.replica))?;
    let addresses: BTreeMap<_, _> = peers.iter().map(|peer| (peer.replica.node, peer.address)).collect();

    let variable = |name, default| std::env::var(name).map_or(Ok(default), |text| parse(&text));
    let mut settings = Settings::default();
    settings.snapshot_bytes = variable("FLUSH_BYTES", FLUSH_BYTES)?;
    settings.min_retained_entries = variable("RETAINED_ENTRIES", RETAINED_ENTRIES)?;
    settings.snapshot_interval = u64::MAX;
    // Chunks and commands share one connection, so a command should not wait long behind a chunk.
    settings.options.max_append_bytes = 256 << 10;
    settings.options.max_inflight_bytes = 4 << 20;

    let open = |name: &str| {
        let path = directory.join(name);
        let opened = redb::Builder::new().set_cache_size(CACHE_BYTES).open(&path);
        opened.map_err(|why| format!("cannot open {}: {why}", path.display()))
    };
    let log = open("log.redb")?;
    let store = Store::new(open("state.redb")?)?;

    let replica =
        DurableReplica::open_on_disk(log::read(&log)?, store, &founders, settings, random(), Time::ZERO)?;
    host::run(replica, log, TcpListener::bind(address)?, addresses)?;
    println!("this node was removed from its group");
    Ok(())
}

pub(crate) fn parse_peer(text: &str) -> Result<Peer> {
    let parts = text.split_once('@').and_then(|(id, address)| Some((id.split_once(':')?, address)));
    let ((node, disk), address) = parts.ok_or(format!("{text} is not of the form NODE:DISK@ADDRESS"))?;

    let replica = ReplicaId::new(NodeId::new(parse(node)?), DiskId::new(u128::from_str_radix(disk, 16)?));
    Ok(Peer { replica, address: parse(address)?, is_observer: false })
}

fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T> {
    Ok(text.parse().map_err(|why| format!("{text:?}: {why}"))?)
}

fn connect(nodes: &[&str]) -> Result<Client> {
    Ok(Client(nodes.iter().map(|address| parse(address)).collect::<Result<_>>()?))
}

fn encode(value: &impl serde::Serialize) -> Bytes {
    postcard::to_stdvec(value).expect("the example's types can be encoded").into()
}

/// The standard library seeds its hash keys from the operating system.
fn random() -> u64 {
    RandomState::new().hash_one(())
}
