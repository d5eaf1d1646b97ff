//! One simulated machine: a disk, and a process that starts and dies.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, NodeId, ReplicaId, Time};
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{Fs, Wal};

use super::replica::Replica;
use crate::node::{GroupSpec, Limits, Node, NodeOptions, Output};
use crate::request::Origin;
use crate::simulation::{Rng, interrupt_round};

/// Why a request to a simulated disk succeeds.
const SOUND: &str = "the simulated disk fails only when its process dies";

pub(super) struct Host<V> {
    pub(super) id: ReplicaId,
    pub(super) replica: Box<dyn Replica<V>>,
    pub(super) process: Option<Process>,
    /// How many processes have run here.
    pub(super) life: u64,
    disk: MemoryDisk,
}

pub(super) struct Process {
    pub(super) node: Node,
    pub(super) origin: Origin,
    /// The outputs that take time, by number.
    pub(super) work: BTreeMap<u64, Output>,
}

pub(super) fn replica_id(node: u64) -> ReplicaId {
    ReplicaId::new(NodeId::new(node), DiskId::new(node.into()))
}

impl<V> Host<V> {
    pub(super) fn new(node: u64, replica: Box<dyn Replica<V>>) -> Self {
        Self { id: replica_id(node), replica, process: None, life: 0, disk: MemoryDisk::new() }
    }

    /// Starts a process, with sizes that are so small that a short test fills them.
    pub(super) fn boot(&mut self, now: Time, voters: &Configuration, snapshot_interval: u64, rng: &mut Rng) {
        self.life += 1;
        let options = raft_wal::Options {
            segment_bytes: 4096,
            journal_bytes: 32 << 10,
            tail_cache_bytes: rng.below(2) << 20,
            format_as: Some(self.id.disk),
            ..raft_wal::Options::default()
        };
        let opened = Wal::open(Arc::new(self.disk.clone()), Path::new("/data"), options);
        let (wal, recovered) = opened.expect("a log opens after any crash");
        let origin = Origin { node: self.id.node, boot: rng.any() };
        let (raft, limits) =
            (raft_core::Options::default(), Limits { snapshot_interval, ..Limits::default() });
        let options = NodeOptions { id: origin.node, boot: origin.boot, seed: rng.any(), raft, limits };
        let mut node = Node::new(options, wal, recovered);
        let (genesis, machine) = (Some(voters.clone()), self.replica.boot());
        let spec = GroupSpec { group: GroupId::ROOT, genesis, note: Bytes::new(), machine };
        node.open_group(now, spec).expect("the voters never change");
        self.process = Some(Process { node, origin, work: BTreeMap::new() });
    }

    /// Does a piece of work, and reports it to the node.
    pub(super) fn finish(&mut self, now: Time, number: u64, rng: &mut Rng) {
        let Some(Process { node, work, .. }) = &mut self.process else { return };
        match work.remove(&number) {
            Some(Output::Disk { round, requests }) => {
                requests.iter().try_for_each(|request| self.disk.execute(request)).expect(SOUND);
                node.disk_done(now, round);
            }
            Some(Output::Read(read)) => node.read_done(now, read.run()),
            Some(Output::State(work)) => {
                node.state_done(now, work.run_until(|| rng.chance(200)).expect(SOUND))
            }
            Some(Output::Maintenance(work)) => {
                work.run(&self.disk).expect(SOUND);
                node.maintained(work);
            }
            Some(Output::Send(_) | Output::Answer { .. }) | None => {}
        }
    }

    /// Kills the process. Its work may be done in part, or wholly but not reported.
    pub(super) fn kill(&mut self, is_power_cut: bool, rng: &mut Rng) {
        for work in self.process.take().into_iter().flat_map(|process| process.work.into_values()) {
            if let Output::Disk { requests, .. } = &work {
                interrupt_round(&self.disk, requests, false, rng);
            }
            self.disk.set_fuse(Some(rng.below(12)));
            match work {
                Output::State(work) if rng.chance(500) => drop(work.run()),
                Output::Maintenance(work) => drop(work.run(&self.disk)),
                _ => {}
            }
            self.disk.set_fuse(None);
        }
        if is_power_cut {
            let survival = [Survival::None, Survival::Prefix, Survival::Subset][rng.below(3) as usize];
            self.disk.cut_power(survival, rng);
        }
    }
}
