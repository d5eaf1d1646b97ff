//! Drives the replica. One thread stores its records, and each task gets a thread of its own.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{self, Sender, SyncSender};
use std::thread;
use std::time::{Duration, Instant};

use raft_core::durable::{DurableReplica, Finished, Output, Receipt, Write};
use raft_core::{NodeId, Time};

use super::protocol::{Command, Reply, Request};
use super::store::Store;
use super::{Result, log, network, service};

/// The request's connection, and the key of a read.
pub(super) type Replica = DurableReplica<Store, (Sender<Reply>, String)>;

pub(super) enum Event {
    Request(Request, Sender<Reply>),
    Stored(Result<Receipt>),
    Finished(Finished),
}

/// Serves until the node is removed from its group, or fails.
pub(super) fn run(
    mut replica: Replica,
    log: redb::Database,
    listener: TcpListener,
    mut addresses: BTreeMap<NodeId, SocketAddr>,
) -> Result<()> {
    let own_address = listener.local_addr()?;
    let mut links: BTreeMap<SocketAddr, SyncSender<Request>> = BTreeMap::new();
    let mut known_peers = BTreeMap::new();
    let (events, inbox) = mpsc::sync_channel(16);
    let (writes, queue) = mpsc::channel::<Write<Command>>();

    let requests = events.clone();
    thread::spawn(move || network::listen(&listener, &requests));
    let receipts = events.clone();
    let stored = move |write: Write<Command>| Event::Stored(write.store(|record| log::store(&log, &record)));
    thread::spawn(move || queue.into_iter().for_each(|write| _ = receipts.send(stored(write))));

    let started = Instant::now();
    let now = || Time::ZERO.after(started.elapsed());
    loop {
        while let Some(output) = replica.poll() {
            match output {
                Output::Write(write) => writes.send(write)?,
                Output::Task(task) => {
                    let events = events.clone();
                    thread::spawn(move || _ = events.send(Event::Finished(task.run())));
                }
                Output::Send(packet) => {
                    let Some(&address) = addresses.get(&packet.to()) else { continue };
                    let link = links.entry(address).or_insert_with(|| {
                        let (link, queue) = mpsc::sync_channel(256);
                        thread::spawn(move || network::carry(address, &queue));
                        link
                    });
                    let _ = link.try_send(Request::Packet(own_address, packet));
                }
                Output::Proposal { request, outcome } => _ = request.0.send(outcome.into()),
                Output::Change { request, outcome } => _ = request.0.send(outcome.into()),
                Output::Read { request: (caller, key), state } => {
                    let _ = caller.send(match state {
                        Ok(store) => Reply::Value(store.get(&key)?),
                        Err(why) => Reply::Refused(why.to_string()),
                    });
                }
                Output::Removed => return Ok(()),
                Output::Fenced { fault, cause } => return Err(cause.unwrap_or(fault.to_string().into())),
                Output::ForeignPacket { sender, .. } => eprintln!("node {} is in another group", sender.node),
                _ => {}
            }
        }

        if known_peers != replica.stale_state().peers {
            service::meet_peers(&mut replica, now(), &mut known_peers, &mut addresses);
            continue;
        }

        let wait = replica.next_deadline().map_or(Duration::MAX, |deadline| deadline.since(now()));
        match inbox.recv_timeout(wait) {
            Ok(Event::Stored(receipt)) => replica.stored(now(), receipt?),
            Ok(Event::Finished(finished)) => replica.finished(now(), finished),
            Ok(Event::Request(Request::Packet(address, packet), _)) => {
                // A node that was down may not know the sender yet, and must answer in order to catch up.
                addresses.insert(packet.sender().node, address);
                replica.receive(now(), packet);
            }
            Ok(Event::Request(request, caller)) => service::handle(&mut replica, now(), request, caller),
            Err(_) => {}
        }
        replica.tick(now());
    }
}
