//! A coordinator's store whose time never goes back, because it ignores the command to follow the clock.

use std::io::Read;

use broker_coordinators::group::GroupMachine;
use broker_coordinators::group::store::{Command, Entry};
use bytes::Bytes;
use raft_core::{LogId, SoftState};
use raft_net::{Body, CannotApply, LogMachine, WriteState};

pub(crate) struct IgnoresClock(pub(crate) GroupMachine);

impl LogMachine for IgnoresClock {
    fn knows(&self, command: &[u8]) -> bool {
        self.0.knows(command)
    }

    fn apply(&mut self, id: LogId, body: &Body) -> Result<Bytes, CannotApply> {
        let Body::Batch(bytes) = body else { return self.0.apply(id, body) };
        let Some(entry) = Entry::from_bytes(bytes).filter(|entry| entry.command == Command::FollowClock)
        else {
            return self.0.apply(id, body);
        };
        let harmless = Entry { command: Command::ForgetTopics { topics: Vec::new() }, ..entry };
        self.0.apply(id, &Body::Batch(harmless.to_bytes()))
    }

    fn snapshot(&self) -> Option<WriteState> {
        self.0.snapshot()
    }

    fn restore(&mut self, state: &mut dyn Read) -> Result<(), CannotApply> {
        self.0.restore(state)
    }

    fn needs_prompt_commits(&self) -> bool {
        self.0.needs_prompt_commits()
    }

    fn role_changed(&mut self, state: SoftState) {
        self.0.role_changed(state);
    }
}
