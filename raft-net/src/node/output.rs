//! The outputs of a node: work for its driver.

use raft_wal::{DiskRequest, Maintenance, Round};

use crate::frame::Frame;
use crate::node::storage::log_reads::LogRead;
use crate::node::storage::state_work::StateWork;
use crate::outcome::Outcome;

/// The driver's name for a request. The answer carries it. Use each number once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// One thing for the driver to do. See [`Node`](crate::sans_io::Node) for what it owes each of them.
#[derive(Debug)]
pub enum Output {
    /// Send this frame to the node that it names as its receiver. A driver may drop it: Raft sends again.
    Send(Frame),
    /// Execute these requests in order or in [`Lanes`](raft_wal::Lanes), then call [`Node::disk_done`](crate::sans_io::Node::disk_done). The node
    /// outputs the next flush only after that.
    Disk {
        /// The round to report: see [`raft_wal::Flush::round`].
        round: Round,
        /// The requests. If one of them fails, the process must end.
        requests: Vec<DiskRequest>,
    },
    /// Run this on a thread that may block, then call [`Node::read_done`](crate::sans_io::Node::read_done). Several
    /// reads may run at once and end in any order.
    Read(LogRead),
    /// Run this on a thread that may block, then call [`Node::state_done`](crate::sans_io::Node::state_done). Several
    /// works may run at once and end in any order. If one fails, the process must end.
    State(StateWork),
    /// Run this on a thread that may block, then call [`Node::maintained`](crate::sans_io::Node::maintained). The next
    /// one follows only after that. If it fails, the process must end.
    Maintenance(Maintenance),
    /// A request has ended.
    Answer {
        /// The request.
        ticket: Ticket,
        /// How it ended.
        outcome: Outcome,
    },
}
