//! The application's part of a durable replica.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::id::LogId;

/// Why [`StateMachine::restore`] could not read a snapshot.
pub type RestoreError = Box<dyn core::error::Error + Send + Sync>;

/// The state that a group replicates.
///
/// Every replica must begin with the same state, and the same commands must lead to the same state. So `apply` must not
/// read a clock, a file or a random number: put such values into the command.
pub trait StateMachine: 'static {
    /// A request to change the state. The replica clones a command for each write and each peer, so keep large data in
    /// an `Arc`.
    type Command: Clone;

    /// What the proposer of a command receives.
    type Response;

    /// Applies the committed command of the entry `id`. After a restart, the commands since the latest snapshot are
    /// applied again.
    fn apply(&mut self, id: LogId, command: &Self::Command) -> Self::Response;

    /// Encodes the whole state.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the whole state with the result of [`StateMachine::snapshot`] on this replica or on a peer.
    ///
    /// # Errors
    /// If the bytes cannot be decoded. The replica then does not open, or is fenced.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError>;

    /// The approximate size of the encoded command. The replica uses the size to keep packets within
    /// [`Options::max_append_bytes`](crate::Options::max_append_bytes).
    fn command_bytes(command: &Self::Command) -> usize;
}
