//! What nodes and clients say to each other, and the frames that carry it over TCP.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use bytes::Bytes;
use raft_core::durable::{Outcome, Packet, Refusal};
use raft_core::{ChangeError, NodeId, ReplicaId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Result;

/// The largest key and value together.
pub(super) const MAX_PAIR_BYTES: usize = 1 << 20;
const MAX_FRAME_BYTES: u32 = 16 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// The log and the state share the bytes of the value.
    Put(String, Bytes),
    /// Tells all nodes of a further node, so that each later leader can reach it. `None` forgets the node.
    Register(NodeId, Option<Peer>),
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub(crate) replica: ReplicaId,
    pub(crate) address: SocketAddr,
    pub(crate) is_observer: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Propose(Command),
    Get(String),
    Status,
    /// Makes this replica a voter, in place of an earlier disk of the same node.
    Add(ReplicaId),
    /// Removes the node's learner, or else its voter, or else the observer.
    Remove(NodeId),
    /// Begins a transfer of the leadership, if this node leads.
    HandOver,
    /// From another node, with the address at which that node listens. It gets no reply.
    Packet(SocketAddr, Packet<Command>),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Reply {
    Done,
    Value(Option<Bytes>),
    Status(Status),
    /// The request had no effect, for this reason. It may succeed later, or at another node.
    Refused(String),
    /// The same, but a further attempt is useless.
    Invalid(String),
    Unknown,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) me: ReplicaId,
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    pub(crate) voters: Vec<ReplicaId>,
    pub(crate) learners: Vec<ReplicaId>,
}

impl From<Outcome<()>> for Reply {
    fn from(outcome: Outcome<()>) -> Self {
        match outcome {
            Outcome::Done(()) | Outcome::Refused(Refusal::Change(ChangeError::NoChange)) => Self::Done,
            Outcome::Refused(Refusal::Change(ChangeError::Invalid(why))) => Self::Invalid(why.to_string()),
            Outcome::Refused(why) => Self::Refused(why.to_string()),
            Outcome::Unknown => Self::Unknown,
        }
    }
}

/// A frame is a length, the message, and a CRC-32.
pub(super) fn send(mut stream: &TcpStream, message: &impl Serialize) -> Result<()> {
    let bytes = super::encode(message);
    let length = u32::try_from(bytes.len())?.to_le_bytes();
    Ok(stream.write_all(&[&length[..], &bytes, &crc32fast::hash(&bytes).to_le_bytes()].concat())?)
}

pub(super) fn receive<T: DeserializeOwned>(mut stream: &TcpStream) -> Result<T> {
    let mut word = [0; 4];
    stream.read_exact(&mut word)?;
    let length = Some(u32::from_le_bytes(word)).filter(|length| *length <= MAX_FRAME_BYTES);

    let mut bytes = vec![0; length.ok_or("a frame is too large")? as usize];
    stream.read_exact(&mut bytes)?;
    stream.read_exact(&mut word)?;

    let is_intact = crc32fast::hash(&bytes) == u32::from_le_bytes(word);
    if is_intact { Ok(postcard::from_bytes(&bytes)?) } else { Err("a frame is damaged".into()) }
}
