//! The handshake: two nodes introduce themselves and decide whether to exchange frames.
//!
//! The caller sends its [`Hello`]. The called node answers with its own, or with a [`HandshakeRefusal`]. Then frames
//! flow both ways ([`Purpose::Connect`]), or the caller hangs up ([`Purpose::Form`]). `docs/internals/formats/frame.md`
//! draws the messages byte by byte.
//!
//! `greeting.rs` has the bytes, `admit.rs` the rules. Sockets and time limits belong to the runtime.

use std::collections::BTreeSet;

use raft_core::{NodeId, ReplicaId};
use raft_wal::ClusterId;

mod admit;
mod greeting;
mod refusal;

pub use admit::{Admitted, Policy, admit};
pub use greeting::{Greeting, GreetingError, PREAMBLE_BYTES};
pub use refusal::{HandshakeRefusal, RefusalCode, RefusalReason};

/// The version of the handshake and of frames.
const VERSION: u16 = 2;

/// Why a node calls another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To exchange frames.
    Connect,
    /// To learn which disk the other node has and whether the cluster is formed. Then the caller hangs up.
    Form,
}

/// The introduction of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The node and its disk.
    pub replica: ReplicaId,
    /// The cluster of its disk. `None` if it has not joined one.
    pub cluster: Option<ClusterId>,
    /// The first voters of the root group, sorted, at most [`raft_core::MAX_VOTERS`]. `None` on learners, and on
    /// founders that have not formed the cluster yet.
    pub genesis: Option<Vec<ReplicaId>>,
    /// The [`founders_digest`] of the founders in its configuration. Founders with different lists must not form a
    /// cluster.
    pub founders: u32,
    /// The marks of its disk that are durable. See [`raft_wal::Wal::marks`].
    pub marks: u64,
    /// Why the caller calls. An answer repeats it.
    pub purpose: Purpose,
}

/// A digest of a list of founders: the CRC-32 of their ids, ascending, 8 bytes little-endian each.
pub fn founders_digest(founders: &BTreeSet<NodeId>) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    for node in founders {
        crc.update(&node.as_u64().to_le_bytes());
    }
    crc.finalize()
}

#[cfg(test)]
mod tests;
