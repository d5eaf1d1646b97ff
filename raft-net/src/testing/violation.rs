//! What the kit reports.

use raft_core::Fault;

/// What [`Cluster::check`](super::Cluster::check) has found. `index` names an entry of the log, and 0 the first state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Violation {
    /// A command makes the machine panic or fail.
    #[error("entry {index} cannot be applied: {why}")]
    ApplyFailed {
        /// The entry.
        index: u64,
        /// The error or the message of the panic.
        why: String,
    },
    /// Two machines with equal states come to different states or answers. Look for a clock, random numbers, a global variable
    /// or the order of a hash map.
    #[error("apply is not deterministic: entry {index} leads to {difference}")]
    NotDeterministic {
        /// The entry.
        index: u64,
        /// Both results.
        difference: String,
    },
    /// A snapshot does not bring the state back. Look for `#[serde(skip)]`.
    #[error("a snapshot loses state after entry {index}: {difference}")]
    SnapshotLosesState {
        /// The last entry of the snapshot.
        index: u64,
        /// The state and what was restored, or why nothing was.
        difference: String,
    },
    /// A snapshot includes a command that was applied while it was written, so a restart applies that twice. Look for a lock or
    /// a cell behind an `Arc`.
    #[error("a snapshot that was taken before entry {index} changes with that entry: {difference}")]
    SnapshotChanges {
        /// The entry.
        index: u64,
        /// The snapshot before and after.
        difference: String,
    },
    /// A replica has another state than the log leads to.
    #[error("node {node} has diverged at entry {index}: {difference}")]
    Diverged {
        /// The node.
        node: u64,
        /// The last entry that it had applied.
        index: u64,
        /// Both states.
        difference: String,
    },
    /// A client got a result that no order of the calls explains.
    #[error("the history is not linearizable: a client of node {node} {seen}")]
    NotLinearizable {
        /// The node that the client has called.
        node: u64,
        /// What it got, and why that is wrong.
        seen: String,
    },
    /// A replica has stopped. [`Cluster::health`](super::Cluster::health) tells the cause.
    #[error("node {node} is fenced: {fault}")]
    Fenced {
        /// The node.
        node: u64,
        /// The kind of the fault.
        fault: Fault,
    },
    /// A minute after all faults have ended, there is no leader, or a replica has not caught up.
    #[error("the cluster has not recovered a minute after its last fault")]
    Stalled,
    /// Postcard cannot write or read an answer, so its caller would get an error although the command counts.
    #[error("the answer to entry {index} is lost: {why}")]
    AnswerLost {
        /// The entry.
        index: u64,
        /// The cause, with the name of the type.
        why: String,
    },
    /// After [`restore`](crate::DiskMachine::restore), the machine has another checkpoint than it was given. Look for a snapshot
    /// that copies the sender's checkpoint along with the data.
    #[error("restore does not store its checkpoint: {found}")]
    WrongCheckpoint {
        /// What the machine has instead.
        found: String,
    },
    /// A state breaks a rule of [`Cluster::invariant`](super::Cluster::invariant).
    #[error("invariant {number} does not hold after entry {index}: {state}")]
    Invariant {
        /// The rule, counted from 1 in the order of the calls.
        number: usize,
        /// The entry.
        index: u64,
        /// The state after it.
        state: String,
    },
    /// The group relies on a replica that has not loaded its state. This is a bug of the library.
    #[error("node {node} still loads its state, but {role}")]
    NotLoaded {
        /// The node.
        node: u64,
        /// What it does.
        role: &'static str,
    },
    /// The node itself has panicked. This is a bug of the library.
    #[error("node {node} has ended: {why}")]
    NodeEnded {
        /// The node.
        node: u64,
        /// The message of the panic.
        why: String,
    },
    /// A command has another effect after [`downgrade_command`](crate::StateMachine::downgrade_command) and
    /// [`upgrade_command`](crate::StateMachine::upgrade_command).
    #[error("downgrade_command changes the effect of entry {index}: {difference}")]
    WrongDowngrade {
        /// The entry.
        index: u64,
        /// Both states.
        difference: String,
    },
    /// [`upgrade_state`](crate::StateMachine::upgrade_state) returns another state than the new program reaches by applying the log.
    /// Replicas then differ by where each had its snapshot. Look for a new field that old commands change, and for a new first state.
    #[error("a state that is upgraded after entry {index} differs from a replay of the log: {difference}")]
    WrongUpgrade {
        /// The last entry of the old state.
        index: u64,
        /// Both states.
        difference: String,
    },
    /// The group has taken a command of a [client with other types](super::Cluster::foreign_clients_run) for another command.
    #[error("entry {index} is not the command that its client has meant: {difference}")]
    Misread {
        /// The entry.
        index: u64,
        /// Both states.
        difference: String,
    },
    /// A node does what the documentation rules out. This is a bug of the library.
    #[error("node {node} {what}")]
    BrokenPromise {
        /// The node.
        node: u64,
        /// What it does.
        what: String,
    },
}
