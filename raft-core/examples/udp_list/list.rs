//! The state machine: a list of numbers.

use raft_core::LogId;
use raft_core::durable::{RestoreError, StateMachine};

/// The most numbers in one reply, so that the reply fits into a datagram.
const PAGE: usize = 100;

#[derive(Default)]
pub(super) struct List(pub(super) Vec<u64>);

impl List {
    /// Some numbers from `position` on. Empty at the end of the list.
    pub(super) fn page(&self, position: usize) -> Vec<u64> {
        self.0.iter().skip(position).take(PAGE).copied().collect()
    }
}

impl StateMachine for List {
    type Command = u64;
    type Response = usize;

    fn apply(&mut self, _: LogId, number: &u64) -> usize {
        self.0.push(*number);
        self.0.len() - 1
    }

    fn snapshot(&self) -> Vec<u8> {
        postcard::to_stdvec(&self.0).expect("numbers can be encoded")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.0 = postcard::from_bytes(snapshot)?;
        Ok(())
    }

    fn command_bytes(_: &u64) -> usize {
        8
    }
}
