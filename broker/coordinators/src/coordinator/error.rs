//! The failures that all coordinators have in common.

use broker_core::service::Leadership;

/// Why a request gets no reply from a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CoordinatorError {
    /// This replica does not lead. The client looks for the coordinator again.
    #[error("this broker is not the coordinator")]
    NotCoordinator,
    /// This replica was elected a moment ago.
    #[error("the coordinator is loading")]
    Loading,
    /// Backpressure: see [`COMMANDS_MAX`](super::COMMANDS_MAX).
    #[error("too many commands are waiting to be replicated")]
    Overloaded,
}

impl CoordinatorError {
    /// The error of a replica that runs no coordinator for its current `leadership`.
    pub fn not_running(leadership: Leadership) -> Self {
        match leadership {
            Leadership::Elected(_) | Leadership::Serving(_) => Self::Loading,
            Leadership::Elsewhere { .. } => Self::NotCoordinator,
        }
    }
}

/// Why a command has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReplicated {
    /// This replica does not lead any more.
    #[error("this replica is no longer the leader")]
    NotLeader,
    /// The command is larger than an entry of the log may be.
    #[error("the command is too large")]
    TooLarge,
    /// The disks of the partition are full. The command is not in the log.
    #[error("the disks are full")]
    DiskFull,
    /// There was no majority or no room in time. The command may still be applied.
    #[error("the command was not replicated in time")]
    TimedOut,
}
