//! The application's part of a durable replica.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use crate::entry::Payload;
use crate::id::LogId;

/// What an entry adds to a packet besides its payload, approximately.
const ENTRY_BYTES: u64 = 24;

/// What each member adds to the payload of a membership, approximately.
const MEMBER_BYTES: u64 = 64;

/// Why a state could not be read or stored.
pub type RestoreError = Box<dyn core::error::Error + Send + Sync>;

/// The state that a group replicates, if that state fits into memory. For a state in a database, see
/// [`DiskMachine`](super::DiskMachine).
///
/// All founders must begin with the same state, and the same commands must lead to the same state. So `apply` must not
/// read a clock, a file or a random number: put such values into the command.
pub trait StateMachine: 'static {
    /// A request to change the state. The replica clones a command for each write and each peer, so keep large data in
    /// an `Arc`.
    type Command: Clone;

    /// What the proposer of a command receives.
    type Response;

    /// See [`Machine::VERSION`].
    const VERSION: u32 = 0;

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

/// What a replica needs of any state. Every [`StateMachine`] has this trait, so implement it only for a
/// [`DiskMachine`](super::DiskMachine). The rules of [`StateMachine`] apply.
pub trait Machine: 'static {
    /// See [`StateMachine::Command`].
    type Command: Clone;

    /// What the proposer of a command receives.
    type Response;

    /// Raise this number if stored commands or states would no longer decode to the same values, or would have another
    /// effect. A replica does not open the records of another version, and does not join a group of another version.
    const VERSION: u32 = 0;

    /// Applies the committed command of the entry `id`. If the state cannot be read or written, end the process.
    fn apply(&mut self, id: LogId, command: &Self::Command) -> Self::Response;

    /// See [`StateMachine::command_bytes`].
    fn command_bytes(command: &Self::Command) -> usize;
}

impl<M: StateMachine> Machine for M {
    type Command = M::Command;
    type Response = M::Response;

    const VERSION: u32 = M::VERSION;

    fn apply(&mut self, id: LogId, command: &M::Command) -> M::Response {
        StateMachine::apply(self, id, command)
    }

    fn command_bytes(command: &M::Command) -> usize {
        <M as StateMachine>::command_bytes(command)
    }
}

/// What all replicas of a group, and all runs of a replica, must agree on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Kind {
    pub(super) version: u32,
    pub(super) is_on_disk: bool,
}

impl Kind {
    pub(super) fn in_memory<M: Machine>() -> Self {
        Self { version: M::VERSION, is_on_disk: false }
    }

    pub(super) fn on_disk<M: Machine>() -> Self {
        Self { version: M::VERSION, is_on_disk: true }
    }

    /// Zero for the default.
    pub(super) fn as_u64(self) -> u64 {
        u64::from(self.version) << 1 | u64::from(self.is_on_disk)
    }

    #[cfg(feature = "serde")]
    pub(super) fn from_u64(number: u64) -> Self {
        Self { version: (number >> 1) as u32, is_on_disk: number & 1 == 1 }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = if self.is_on_disk { "on disk" } else { "in memory" };
        write!(f, "version {} of the state machine, {place}", self.version)
    }
}

/// The approximate size of an entry.
pub(super) fn entry_bytes<M: Machine>(payload: &Payload<M::Command>) -> u64 {
    let payload_bytes = match payload {
        Payload::Noop => 0,
        Payload::Command(command) => M::command_bytes(command) as u64,
        Payload::Membership(membership) => MEMBER_BYTES * membership.replicas().count() as u64,
    };
    payload_bytes.saturating_add(ENTRY_BYTES)
}
