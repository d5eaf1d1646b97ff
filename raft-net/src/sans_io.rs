//! The parts below the runtime, for simulators and for programs that bring their own sockets, disks and clocks.
//!
//! **No promises:** names and behaviour here change without notice. To embed a node, use
//! [`NodeBuilder`](crate::NodeBuilder).
//!
//! - [`Node`] is a node with all its groups. Its documentation states the contract.
//! - [`Frame`] is a message between two nodes. [`encode`] and [`Decoder`] turn frames into bytes and back.
//! - [`Greeting`] is the handshake before the first frame. [`admit`] decides who may connect.
//! - [`Formation`] decides when the founders form a cluster.
//! - [`Typed`] makes a [`LogMachine`](crate::LogMachine) of a [`StateMachine`](crate::StateMachine), whose state
//!   [`Local`] reads.
//! - [`Worker`] is the part of a machine that runs on other threads.
//! - [`recover`] gives groups a majority again after most of their disks are lost.
//! - [`OnlyCopies`] fills the holes in logs that have no other replica.
//! - [`open_command`] reads a command and its [`RequestId`] from a log entry.

pub use crate::codec::{
    DecodeError, Decoder, EncodeError, FIXED_BYTES, MAX_ENTRIES, MAX_FRAME_BYTES, MAX_HEADER_BYTES,
    MAX_PAYLOAD_BYTES, encode,
};
pub use crate::formation::{Formation, Trouble, Verdict, cluster_id};
pub use crate::frame::{ChangeAnswer, Frame, FrameBody, StatePiece, Taken};
pub use crate::handshake::{
    Admitted, Greeting, GreetingError, HandshakeRefusal, Hello, PREAMBLE_BYTES, Policy, Purpose, RefusalCode,
    RefusalReason, admit, founders_digest,
};
pub use crate::machine::worker::{NoAnswer, Run, Worker};
pub use crate::node::{
    Limits, LogRead, LogReadDone, Node, NodeOptions, Output, Question, StateWork, StateWorkDone, Ticket,
};
pub use crate::recover::{
    CatchUpError, DamagedLog, Need, OnlyCopies, RecoverError, Recovered, StoredCopy, recover,
};
pub use crate::request::{ENVELOPE_BYTES, Origin, RequestId, open_command, seal_command};
pub use crate::schema::Types;
pub use crate::state_machine::{Local, Typed};
