//! The host: one thread receives datagrams, one thread writes the journal, and the caller's thread drives the replica.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use raft_core::durable::{DurableReplica, Output, Receipt, Write};
use raft_core::{Learner, MembershipChange, NodeId, Time};

use super::journal::Journal;
use super::list::List;
use super::wire::{self, Datagram, Reply, Request};

/// The client that waits for an answer, the client's number for the request, and the position that a read asks for.
type Caller = (SocketAddr, u64, usize);

enum Event {
    Received((SocketAddr, Datagram)),
    Stored(Receipt),
}

/// Serves until a write or the socket fails, or the replica is fenced.
pub(super) fn run(
    mut replica: DurableReplica<List, Caller>,
    mut journal: Journal,
    socket: UdpSocket,
    peers: &BTreeMap<NodeId, SocketAddr>,
) -> io::Result<()> {
    let (events, inbox) = mpsc::sync_channel(1024);
    let (writes, queue) = mpsc::channel::<Write<u64>>();

    let receipts = events.clone();
    thread::spawn(move || {
        for write in queue {
            let receipt = write.store(|record| journal.store(&record));
            let _ = receipts.send(receipt.map(Event::Stored));
        }
    });
    let listener = socket.try_clone()?;
    thread::spawn(move || while events.send(wire::receive(&listener).map(Event::Received)).is_ok() {});

    let started = Instant::now();
    let now = || Time::ZERO.after(started.elapsed());
    loop {
        while let Some(output) = replica.poll() {
            match output {
                Output::Write(write) => writes.send(write).map_err(io::Error::other)?,
                Output::Send(packet) => {
                    if let Some(address) = peers.get(&packet.to()) {
                        wire::send(&socket, *address, &Datagram::Peer(packet));
                    }
                }
                Output::Proposal { request: (client, id, _), outcome } => {
                    wire::send(&socket, client, &Datagram::Reply(id, outcome.into()));
                }
                Output::Change { request: (client, id, _), outcome } => {
                    wire::send(&socket, client, &Datagram::Reply(id, outcome.into()));
                }
                Output::Read { request: (client, id, position), state } => {
                    let reply = state.map_or(Reply::Refused, |list| Reply::Page(list.page(position)));
                    wire::send(&socket, client, &Datagram::Reply(id, reply));
                }
                Output::Fenced { fault, .. } => return Err(io::Error::other(fault.to_string())),
                Output::ForeignPacket { sender, .. } => eprintln!("node {} is in another group", sender.node),
                _ => {}
            }
        }

        let wait = replica.next_deadline().map_or(Duration::MAX, |deadline| deadline.since(now()));
        match inbox.recv_timeout(wait) {
            Ok(event) => handle(&mut replica, now(), event?),
            Err(RecvTimeoutError::Timeout) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
        replica.tick(now());
    }
}

fn handle(replica: &mut DurableReplica<List, Caller>, now: Time, event: Event) {
    match event {
        Event::Stored(receipt) => replica.stored(now, receipt),
        Event::Received((from, datagram)) => match datagram {
            Datagram::Peer(packet) => replica.receive(now, packet),
            Datagram::Request(id, Request::Append(number)) => replica.propose(now, number, (from, id, 0)),
            Datagram::Request(id, Request::Page(position)) => replica.read(now, (from, id, position)),
            Datagram::Request(id, Request::Add(new)) => {
                let replaces = replica.raft().membership().voters().voter_on(new.node);
                let change = MembershipChange::AddLearner(Learner { replica: new, replaces });
                replica.change_membership(now, change, (from, id, 0));
            }
            Datagram::Reply(..) => {}
        },
    }
}
