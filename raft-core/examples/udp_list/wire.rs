//! The datagrams between nodes and clients. Each ends with a CRC-32, because UDP's own checksum is weak.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};

use raft_core::ReplicaId;
use raft_core::durable::{Outcome, Packet};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) enum Datagram {
    Peer(Packet<u64>),
    /// The client's number for the request, which the reply repeats, and the request.
    Request(u64, Request),
    Reply(u64, Reply),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Request {
    Append(u64),
    /// Reads the numbers from this position on.
    Page(usize),
    /// Makes this replica a voter, in place of an earlier disk of the same node.
    Add(ReplicaId),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    Appended(usize),
    Page(Vec<u64>),
    Refused,
    Unknown,
    Added,
}

impl From<Outcome<usize>> for Reply {
    fn from(outcome: Outcome<usize>) -> Self {
        match outcome {
            Outcome::Done(position) => Self::Appended(position),
            Outcome::Refused(_) => Self::Refused,
            Outcome::Unknown => Self::Unknown,
        }
    }
}

impl From<Outcome<()>> for Reply {
    fn from(outcome: Outcome<()>) -> Self {
        match outcome {
            Outcome::Done(()) => Self::Added,
            Outcome::Refused(_) => Self::Refused,
            Outcome::Unknown => Self::Unknown,
        }
    }
}

/// A datagram that cannot be sent counts as lost.
pub(super) fn send(socket: &UdpSocket, to: SocketAddr, datagram: &Datagram) {
    let mut bytes = postcard::to_stdvec(datagram).expect("a datagram can be encoded");
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    if let Err(error) = socket.send_to(&bytes, to) {
        eprintln!("cannot send to {to}: {error}");
    }
}

/// Waits for the next intact datagram.
pub(super) fn receive(socket: &UdpSocket) -> io::Result<(SocketAddr, Datagram)> {
    let mut buffer = [0; 4096];
    loop {
        let (length, from) = match socket.recv_from(&mut buffer) {
            // Windows reports in this way that an earlier datagram found no receiver.
            Err(error) if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::ConnectionReset) => {
                continue;
            }
            received => received?,
        };
        if let Some((bytes, checksum)) = buffer[..length].split_last_chunk()
            && crc32fast::hash(bytes) == u32::from_le_bytes(*checksum)
            && let Ok(datagram) = postcard::from_bytes(bytes)
        {
            return Ok((from, datagram));
        }
    }
}
