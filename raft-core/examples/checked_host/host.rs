//! A complete host of a durable replica. Its disk is a `Vec`, and the suite is its network.

use std::convert::Infallible;

use raft_core::conformance::{self, History, Host, Input, Start};
use raft_core::durable::{DurableReplica, Output, Packet, Record, Write};
use raft_core::{DiskId, Message, NodeId, Raft, Time};

pub(crate) struct MemoryHost {
    replica: DurableReplica<History>,
    disk: Vec<Record<u64>>,
    /// The write in progress, which a crash loses.
    pub(crate) write: Option<Write<u64>>,
}

impl Host for MemoryHost {
    type Disk = Vec<Record<u64>>;
    type Packet = Packet<u64>;

    const ACCEPTS_NEW_NODES: bool = true;

    fn format(node: NodeId, random: u128) -> (Self::Disk, DiskId) {
        let record = Record::format(node, random);
        let id = record.replica().disk;
        (vec![record], id)
    }

    fn open(disk: Self::Disk, Start { founders, options, seed, now, .. }: Start) -> Self {
        let state = History::default();
        let replica = DurableReplica::open(disk.clone(), state, &founders, options.into(), seed, now);
        Self { replica: replica.expect("the records are complete"), disk, write: None }
    }

    fn handle(&mut self, now: Time, input: Input<Self::Packet>) {
        match input {
            Input::Tick => self.replica.tick(now),
            Input::Packet { packet, .. } => self.replica.receive(now, packet),
            Input::Propose(command) => self.replica.propose(now, command, command),
            Input::Read(read) => self.replica.read(now, read),
            Input::Change(change) => self.replica.change_membership(now, change, 0),
            Input::Snapshot => self.replica.take_snapshot(),
        }
    }

    fn sync(&mut self, now: Time) -> bool {
        let Some(write) = self.write.take() else { return false };
        let Ok(receipt) = write.store(|record| {
            let obsolete = if record.is_checkpoint() { self.disk.len() } else { 0 };
            self.disk.push(record);
            self.disk.drain(..obsolete);
            Ok::<(), Infallible>(())
        });

        self.replica.stored(now, receipt);
        true
    }

    fn poll(&mut self, _: Time) -> Option<conformance::Output<Self::Packet>> {
        loop {
            match self.replica.poll()? {
                Output::Write(write) => self.write = Some(write),
                Output::Send(packet) => return Some(conformance::Output::Send { to: packet.to(), packet }),
                Output::Proposal { request, outcome } => {
                    return Some(conformance::Output::Proposal { command: request, outcome });
                }
                Output::Read { request, state } => {
                    return Some(conformance::Output::Read { read: request, state: state.ok().cloned() });
                }
                _ => {}
            }
        }
    }

    fn crash(self) -> Self::Disk {
        self.disk
    }

    /// A write has two operations: storing the record, and deleting the records that a checkpoint replaces.
    fn crash_within_write(mut self, operations: u8) -> Self::Disk {
        if let Some(write) = self.write.filter(|_| operations >= 1) {
            self.disk.retain(|_| operations == 1 || !write.record().is_checkpoint());
            self.disk.push(write.record().clone());
        }
        self.disk
    }

    fn raft(&self) -> &Raft {
        self.replica.raft()
    }

    fn state(&self) -> &History {
        self.replica.stale_state()
    }

    fn message(packet: &Self::Packet) -> Option<Message> {
        packet.message().cloned()
    }
}
