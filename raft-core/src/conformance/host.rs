//! How the suite drives a host.

use super::history::History;
use crate::durable::Outcome;
use crate::id::{DiskId, NodeId, ReplicaId, Time};
use crate::membership::{Configuration, MembershipChange};
use crate::message::Message;
use crate::options::Options;
use crate::raft::Raft;

/// One running node under test. Its commands are numbers, and its state machine is a [`History`].
///
/// The host must not use a clock or random numbers of its own, or a failure cannot be repeated.
pub trait Host: Sized {
    /// What survives a crash, such as a `Vec` of records or a temporary directory.
    type Disk;

    /// What the host sends to a peer, such as encoded bytes.
    type Packet: Clone;

    /// Set this to `true` if a node that is not a founder can join the group. The suite then adds node 4 at
    /// [`Step::Join`](super::Step::Join), and calls [`Host::add_peer`].
    const ACCEPTS_NEW_NODES: bool = false;

    /// Prepares an empty disk for a node, and returns the disk with its id. `random` differs in each call.
    fn format(node: NodeId, random: u128) -> (Self::Disk, DiskId);

    /// Starts the host from a disk that [`Host::format`] or [`Host::crash`] has returned.
    fn open(disk: Self::Disk, start: Start) -> Self;

    /// Passes an input to the replica. The suite then calls [`Host::poll`] until it returns `None`.
    fn handle(&mut self, now: Time, input: Input<Self::Packet>);

    /// Finishes the oldest write in progress, or several writes, and reports that to the replica. Returns `false` if no
    /// write was in progress. The suite then calls [`Host::poll`]. For a state on disk, each
    /// [`Task`](crate::durable::Task) counts as a write.
    ///
    /// The suite delays this call to play a slow disk. If your host finishes each write at once, always return `false`.
    fn sync(&mut self, now: Time) -> bool;

    /// Does the work that is due, and returns the next output.
    fn poll(&mut self, now: Time) -> Option<Output<Self::Packet>>;

    /// Cuts the power: loses the memory, and the writes that are not synced.
    fn crash(self) -> Self::Disk;

    /// Cuts the power within the write that [`Host::sync`] would finish next. By default, calls [`Host::crash`].
    ///
    /// Divide the write into operations between which the power can fail, such as transactions, renames or parts of a
    /// record. Let the first `operations` of them reach the disk, or the whole write if it has no more operations than
    /// that. [`check`](super::check) passes 1 to 4. If no write is in progress, only cut the power.
    fn crash_within_write(self, operations: u8) -> Self::Disk {
        let _ = operations;
        self.crash()
    }

    /// Tells the host of another node, as an operator who configures the node's address would. By default, does nothing.
    ///
    /// If [`Host::ACCEPTS_NEW_NODES`] is set, the suite calls this for each other node after each [`Host::open`], and on
    /// each running host before a new node starts.
    fn add_peer(&mut self, node: NodeId) {
        let _ = node;
    }

    /// The host's core.
    fn raft(&self) -> &Raft;

    /// The host's state machine.
    fn state(&self) -> &History;

    /// The core's message in a packet. `None` for other packets, such as a part of a snapshot.
    fn message(packet: &Self::Packet) -> Option<Message>;
}

/// The arguments with which a host opens its replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Start {
    /// The first voters of the group if this disk is among them, and otherwise the empty configuration.
    pub founders: Configuration,
    /// The options of the core.
    pub options: Options,
    /// Differs at each start.
    pub seed: u64,
    /// The present time.
    pub now: Time,
}

/// What the suite asks of a host. `P` is [`Host::Packet`].
#[derive(Clone, Debug)]
pub enum Input<P> {
    /// Tell the replica the time.
    Tick,
    /// Handle a packet.
    Packet {
        /// The sender.
        from: ReplicaId,
        /// What the sender's [`Output::Send`] contained.
        packet: P,
    },
    /// Propose this command to the local replica, and do not forward the command. No command is proposed twice.
    Propose(u64),
    /// Begin a linearizable read with this number.
    Read(u64),
    /// Propose this change of the membership. The suite expects no answer.
    Change(MembershipChange),
    /// Take a snapshot and shorten the log. A host without snapshots ignores this input.
    Snapshot,
}

/// What a host does for its peers and its clients. `P` is [`Host::Packet`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Output<P> {
    /// Sends a packet.
    Send {
        /// The receiving node.
        to: NodeId,
        /// The packet.
        packet: P,
    },
    /// Answers [`Input::Propose`]. A host may leave a proposal unanswered if the outcome is not `Done`.
    Proposal {
        /// The proposed command.
        command: u64,
        /// `Done` contains what [`History::push`] returned.
        outcome: Outcome<u64>,
    },
    /// Answers [`Input::Read`].
    Read {
        /// The number of the read.
        read: u64,
        /// The state that the client sees, or `None` if the read failed.
        state: Option<History>,
    },
}
