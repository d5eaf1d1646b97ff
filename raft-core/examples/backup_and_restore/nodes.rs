//! Several hosts in one process, with disks, a network and a clock in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use raft_core::conformance::History;
use raft_core::durable::{DurableReplica, Output, Packet, Record, Settings};
use raft_core::{Configuration, Learner, MembershipChange, NodeId, Time};

/// What becomes of a packet on its way. `None` loses the packet.
type Network = fn(Packet<u64>) -> Option<Packet<u64>>;

#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) now: Time,
    pub(crate) disks: BTreeMap<u64, Vec<Record<u64>>>,
    pub(crate) running: BTreeMap<u64, DurableReplica<History>>,
    /// The nodes that have refused a packet of another group.
    pub(crate) foreign: BTreeSet<u64>,
    /// The nodes that have learned of their removal, in order.
    pub(crate) removed: Vec<u64>,
    pub(crate) network: Option<Network>,
    /// Stands in for the random numbers of a real host.
    formatted: u128,
    last_read: Option<History>,
}

impl Nodes {
    /// Stops a node, and gives the node an empty storage.
    pub(crate) fn format(&mut self, node: u64) {
        self.formatted += 1;
        self.running.remove(&node);
        self.disks.insert(node, vec![Record::format(NodeId::new(node), self.formatted)]);
    }

    /// Starts or restarts a node.
    pub(crate) fn open(&mut self, node: u64, state: History, founders: &[u64]) {
        let founders = founders.iter().map(|founder| self.disks[founder][0].replica());
        let founders = Configuration::new(founders).expect("the founders differ");
        let records = self.disks[&node].clone();

        let replica = DurableReplica::open(records, state, &founders, Settings::default(), node, self.now);
        self.running.insert(node, replica.expect("the records are complete"));
        self.run(100);
    }

    /// Asks a leader to make a node a voter, in place of the node's lost disk if it had one.
    pub(crate) fn add_member(&mut self, leader: u64, node: u64) {
        let Some(leader) = self.running.get_mut(&leader) else { return };
        let replica = self.disks[&node][0].replica();
        let replaces = leader.raft().membership().voters().voter_on(replica.node);

        leader.change_membership(self.now, MembershipChange::AddLearner(Learner { replica, replaces }), 0);
        self.run(1_000);
    }

    pub(crate) fn append(&mut self, leader: u64, number: u64) {
        if let Some(leader) = self.running.get_mut(&leader) {
            leader.propose(self.now, number, 0);
            self.run(0);
        }
    }

    /// The result of a linearizable read on this node.
    pub(crate) fn read(&mut self, node: u64) -> Option<History> {
        self.last_read = None;
        self.running.get_mut(&node)?.read(self.now, 0);
        self.run(0);
        self.last_read.take()
    }

    pub(crate) fn run(&mut self, millis: u64) {
        while self.exchange() {}

        for _ in 0..millis / 50 {
            self.now = self.now.after(Duration::from_millis(50));
            self.running.values_mut().for_each(|replica| replica.tick(self.now));
            while self.exchange() {}
        }
    }

    /// Handles the outputs of all replicas. Returns whether any packet was sent.
    fn exchange(&mut self) -> bool {
        let mut packets = Vec::new();

        for (node, replica) in &mut self.running {
            while let Some(output) = replica.poll() {
                match output {
                    Output::Write(write) => {
                        let Ok(receipt) = write.store(|record| {
                            self.disks.entry(*node).or_default().push(record);
                            Ok::<(), Infallible>(())
                        });
                        replica.stored(self.now, receipt);
                    }
                    Output::Send(packet) => packets.push(packet),
                    Output::Read { state, .. } => self.last_read = state.ok().cloned(),
                    Output::ForeignPacket { .. } => _ = self.foreign.insert(*node),
                    Output::Removed => self.removed.push(*node),
                    _ => {}
                }
            }
        }

        let has_sent = !packets.is_empty();
        for packet in packets.into_iter().filter_map(self.network.unwrap_or(Some)) {
            if let Some(replica) = self.running.get_mut(&packet.to().as_u64()) {
                replica.receive(self.now, packet);
            }
        }
        has_sent
    }
}
