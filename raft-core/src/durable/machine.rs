//! The application's part of a durable replica.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::entry::Payload;
use crate::id::LogId;

/// What an entry adds to a packet besides its payload, approximately.
const ENTRY_BYTES: u64 = 24;

/// What each member adds to the payload of a membership, approximately.
const MEMBER_BYTES: u64 = 64;

/// Why [`StateMachine::restore`] could not read a snapshot.
pub type RestoreError = Box<dyn core::error::Error + Send + Sync>;

/// The state that a group replicates.
///
/// All founders must begin with the same state, and the same commands must lead to the same state. So `apply` must not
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
    /// [`Options::max_append_bytes`](crate::Options::max_append_bytes), and to limit the log in memory.
    fn command_bytes(command: &Self::Command) -> usize;
}

/// The approximate size of an entry.
pub(super) fn entry_bytes<M: StateMachine>(payload: &Payload<M::Command>) -> u64 {
    let payload_bytes = match payload {
        Payload::Noop => 0,
        Payload::Command(command) => M::command_bytes(command) as u64,
        Payload::Membership(membership) => MEMBER_BYTES * membership.replicas().count() as u64,
    };
    payload_bytes.saturating_add(ENTRY_BYTES)
}
