//! The host of the example `checked_host`, with the journal of the example `udp_list` as its disk and bytes as its packets.

use std::fs::File;
use std::io::Write;

use raft_core::conformance::{History, Host, Input, Output, Start};
use raft_core::durable::Packet;
use raft_core::{DiskId, Message, NodeId, Raft, Time};
use tempfile::TempDir;

use super::journal::{self, Journal};
use super::memory::MemoryHost;

pub(crate) struct FileHost {
    inner: MemoryHost,
    journal: Journal,
    directory: TempDir,
}

fn decode(bytes: &[u8]) -> Packet<u64> {
    postcard::from_bytes(bytes).unwrap()
}

impl Host for FileHost {
    type Disk = TempDir;
    type Packet = Vec<u8>;

    const ACCEPTS_NEW_NODES: bool = true;

    fn format(node: NodeId, random: u128) -> (TempDir, DiskId) {
        let (records, id) = MemoryHost::format(node, random);
        let directory = tempfile::tempdir().unwrap();
        Journal::create(directory.path(), &records[0]).unwrap();
        (directory, id)
    }

    fn open(directory: TempDir, start: Start) -> Self {
        let (journal, records) = Journal::open(directory.path()).unwrap();
        Self { inner: MemoryHost::open(records, start), journal, directory }
    }

    fn handle(&mut self, now: Time, input: Input<Vec<u8>>) {
        let input = match input {
            Input::Packet { from, packet } => Input::Packet { from, packet: decode(&packet) },
            Input::Tick => Input::Tick,
            Input::Propose(command) => Input::Propose(command),
            Input::Read(read) => Input::Read(read),
            Input::Change(change) => Input::Change(change),
            Input::Snapshot => Input::Snapshot,
        };
        self.inner.handle(now, input);
    }

    fn sync(&mut self, now: Time) -> bool {
        if let Some(write) = &self.inner.write {
            self.journal.store(write.record()).unwrap();
        }
        self.inner.sync(now)
    }

    fn poll(&mut self, now: Time) -> Option<Output<Vec<u8>>> {
        Some(match self.inner.poll(now)? {
            Output::Send { to, packet } => Output::Send { to, packet: postcard::to_stdvec(&packet).unwrap() },
            Output::Proposal { command, outcome } => Output::Proposal { command, outcome },
            Output::Read { read, state } => Output::Read { read, state },
            other => panic!("unexpected output {other:?}"),
        })
    }

    fn crash(self) -> TempDir {
        self.directory
    }

    /// Each of the first three operations writes a third of the frame. The fourth finishes the write.
    fn crash_within_write(mut self, operations: u8) -> TempDir {
        let Some(write) = &self.inner.write else { return self.directory };
        if operations > 3 {
            self.journal.store(write.record()).unwrap();
            return self.directory;
        }

        let path = Journal::path(self.directory.path());
        let file = match write.record().is_checkpoint() {
            true => File::create(path.with_extension("new")),
            false => File::options().append(true).open(path),
        };

        let frame = journal::encode(write.record()).unwrap();
        file.unwrap().write_all(&frame[..frame.len() * usize::from(operations) / 3]).unwrap();
        self.directory
    }

    fn raft(&self) -> &Raft {
        self.inner.raft()
    }

    fn state(&self) -> &History {
        self.inner.state()
    }

    fn message(packet: &Vec<u8>) -> Option<Message> {
        decode(packet).message().cloned()
    }
}
