//! The state machine of the hosts under test.

use alloc::vec::Vec;

use crate::durable::{RestoreError, StateMachine};
use crate::id::LogId;

/// The list of all applied commands, so that every lost, repeated or swapped command shows.
///
/// A host of [`Raft`](crate::Raft) calls [`History::push`] for each command, and uses the [`StateMachine`] methods
/// `snapshot` and `restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History(Vec<u64>);

impl History {
    /// Applies a command, and returns the number of commands so far.
    pub fn push(&mut self, command: u64) -> u64 {
        self.0.push(command);
        self.0.len() as u64
    }

    /// The applied commands, oldest first.
    pub fn commands(&self) -> &[u64] {
        &self.0
    }
}

impl StateMachine for History {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, _: LogId, command: &u64) -> u64 {
        self.push(*command)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.iter().flat_map(|command| command.to_le_bytes()).collect()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let (commands, []) = snapshot.as_chunks() else {
            return Err("the length of the snapshot is not a multiple of 8 bytes".into());
        };
        self.0 = commands.iter().copied().map(u64::from_le_bytes).collect();
        Ok(())
    }

    fn command_bytes(_: &u64) -> usize {
        8
    }
}
