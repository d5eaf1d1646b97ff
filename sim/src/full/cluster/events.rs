//! The events of a history.

use raft_core::GroupId;
use raft_net::simulation::network;

use super::consumers::Call;
use super::tasks::Task;
use crate::full::plan::{Death, Fault, Manner, Micros};

#[derive(Debug)]
pub(super) enum Event {
    Network(network::Event),
    /// The oldest round of a host is done.
    Disk {
        host: usize,
        life: u64,
        turn: u64,
    },
    /// A read of a host is done.
    Read {
        host: usize,
        life: u64,
        number: u64,
    },
    /// A work on a state is done.
    State {
        host: usize,
        life: u64,
        number: u64,
    },
    /// The maintenance of a host's log is done.
    Maintenance {
        host: usize,
        life: u64,
    },
    Tick {
        host: usize,
        life: u64,
        at: Micros,
    },
    Resume {
        host: usize,
        life: u64,
    },
    Boot {
        host: usize,
        fuse: Option<u64>,
        death: Death,
    },
    Fault(Fault),
    Mend(Vec<(usize, usize)>, Manner),
    Client,
    /// Operators and leaders look at the members of the groups.
    Operate,
    /// The managers look at the brokers.
    Manage,
    Look,
    /// The next step of the checks on slow links.
    SlowLinks,
    /// The next step of the checks on copies.
    Copies,
    /// The task of a coordinator runs.
    Coordinate {
        host: usize,
        life: u64,
        group: GroupId,
    },
    /// The task of a cleaner runs.
    Clean {
        host: usize,
        life: u64,
        group: GroupId,
    },
    /// A broker checks whether an uploader has a job.
    Upload {
        host: usize,
        life: u64,
        group: GroupId,
    },
    /// A request of a consumer arrives.
    Call(Box<Call>),
    Consume {
        group: GroupId,
        consumer: usize,
    },
    /// A task of a transaction goes on.
    Task(Task),
}
