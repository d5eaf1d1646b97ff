//! Compares raft-core with the published crates `raft` (raft-rs) and `openraft`: the same work, in one process.
//!
//! A [`Group`] is three nodes with everything in memory. A client proposes entries of [`PAYLOAD`] bytes one by one
//! and keeps at most `depth` of them in flight. Three logs store each entry, each with its own copy of the bytes. Three
//! state machines apply the entries one by one, and the client gets the answer of the leader's. Entries form batches
//! only where a library's own API does that. A write is reported durable as soon as the bytes are stored. At the end of
//! a run all three state machines must have applied the same entries in the same order, or the run panics.
//!
//! All drivers share [`work`] and [`store`]. [`ours`], [`raft_rs`] and [`open`] describe the settings of each library.

pub mod idle;
pub mod open;
pub mod ours;
pub mod raft_rs;
pub mod store;
pub mod work;

pub use work::PAYLOAD;

/// The numbers of proposals in flight that are measured.
pub const DEPTHS: [usize; 3] = [1, 64, 1024];

/// Three nodes of one library with an elected leader.
pub trait Group {
    /// Proposes `entries` entries with at most `depth` in flight. Returns when the client has all answers and all
    /// three nodes have applied all entries.
    fn run(&mut self, depth: usize, entries: u64);
}

/// A library, with one kind of log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// raft-core, with a host that keeps payloads as plain bytes in a ring.
    RaftCore,
    /// raft-core, with a host that uses the same type of log as the other libraries.
    RaftCoreSameLog,
    /// The crate `raft`.
    RaftRs,
    /// The crate `openraft`.
    OpenRaft,
}

impl Library {
    /// All libraries, raft-core first.
    pub const ALL: [Library; 4] =
        [Library::RaftCore, Library::RaftCoreSameLog, Library::RaftRs, Library::OpenRaft];

    /// Whether this is raft-core.
    pub fn is_ours(self) -> bool {
        matches!(self, Library::RaftCore | Library::RaftCoreSameLog)
    }

    /// The name and version, for tables.
    pub fn name(self) -> &'static str {
        match self {
            Library::RaftCore => "raft-core",
            Library::RaftCoreSameLog => "raft-core, same log as the others",
            Library::RaftRs => "raft-rs 0.7.0",
            Library::OpenRaft => "openraft 0.10.2",
        }
    }

    /// Starts a group and waits until it has a leader.
    pub fn open(self) -> Box<dyn Group> {
        match self {
            Library::RaftCore => Box::new(ours::Cluster::<store::Ring>::new()),
            Library::RaftCoreSameLog => Box::new(ours::Cluster::<store::Log<store::Held>>::new()),
            Library::RaftRs => Box::new(raft_rs::Cluster::new()),
            Library::OpenRaft => Box::new(open::Cluster::new()),
        }
    }
}
