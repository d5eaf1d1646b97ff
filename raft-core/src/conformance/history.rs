//! The state machine of the hosts under test.

use alloc::vec::Vec;
use core::iter::once;
use core::ops::Range;

use crate::durable::{RestoreError, StateMachine};
use crate::id::LogId;

/// The upper half of a command that is followed by [`padding`] in a snapshot. One such command makes a snapshot as large
/// as 8,192 other commands would, without their fsyncs.
pub(super) const INFLATING: u64 = 0x000B_16B1 << 32;

/// The words that follow a command in a snapshot. The words differ, so that a misplaced part of a snapshot shows.
fn padding(command: u64) -> Range<u64> {
    if command >> 32 == INFLATING >> 32 { 0..8192 } else { 0..0 }
}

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
        let words = self.0.iter().flat_map(|command| once(*command).chain(padding(*command)));
        words.flat_map(u64::to_le_bytes).collect()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        let (words, []) = snapshot.as_chunks() else {
            return Err("the length of the snapshot is not a multiple of 8 bytes".into());
        };

        let mut words = words.iter().copied().map(u64::from_le_bytes);
        let mut commands = Vec::new();
        while let Some(command) = words.next() {
            if !padding(command).all(|word| words.next() == Some(word)) {
                return Err("a part of the snapshot is missing or altered".into());
            }
            commands.push(command);
        }

        self.0 = commands;
        Ok(())
    }

    fn command_bytes(_: &u64) -> usize {
        8
    }
}
