//! One simulated machine: a disk, and a process that starts and dies.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use raft_core::{DiskId, Membership, NodeId, ReplicaId, Term, Time};
use raft_wal::memory_disk::{MemoryDisk, Survival};
use raft_wal::{Fs, Wal};

use super::program::Replica;
use crate::node::{Limits, Node, NodeOptions, Output, Ticket};
use crate::request::Origin;
use crate::simulation::{Micros, Rng, interrupt_round};

/// Why a request to a simulated disk succeeds.
const SOUND: &str = "the simulated disk fails only when its process dies";

pub(super) struct Host<V> {
    pub(super) id: ReplicaId,
    pub(super) replica: Box<dyn Replica<V>>,
    pub(super) process: Option<Process>,
    /// How many processes have run here.
    pub(super) life: u64,
    pub(super) disk: MemoryDisk,
    /// Whether it joins the group, because it is no founder or has lost its replica.
    pub(super) is_newcomer: bool,
    pub(super) is_upgraded: bool,
    /// Whether it has lost its state, and has not loaded one since.
    pub(super) has_lost_state: bool,
    /// Whether this disk has ever applied anything.
    pub(super) has_applied: bool,
    /// The latest membership that it has had in its log.
    pub(super) membership: Membership,
    /// Whether its log lacks entries that it may have acknowledged.
    pub(super) is_in_doubt: bool,
    /// How long its next load takes, and its next run of entries.
    pub(super) slow_load: Option<Micros>,
    pub(super) slow_apply: Option<Micros>,
    /// What its program sets at each start.
    pub(super) priority: u8,
    pub(super) holds_version: bool,
}

pub(super) struct Process {
    pub(super) node: Node,
    pub(super) origin: Origin,
    /// The outputs that take time, by number.
    pub(super) work: BTreeMap<u64, Output>,
    /// The tickets of its membership changes that have no answer yet. A change can wait before it enters the log.
    pub(super) changes: Vec<Ticket>,
    /// Since when it leads while it loads, although another voter could take over.
    pub(super) blocks_since: Option<Micros>,
    pub(super) began: Micros,
    /// Whether it adopts a backup that is not in a snapshot yet.
    pub(super) is_adopting: bool,
    /// The highest term of the group when it handed over, unless it has set a priority since.
    pub(super) handed_over_in: Option<Term>,
}

impl Process {
    pub(super) fn is_loading(&self) -> bool {
        self.work.values().any(|work| matches!(work, Output::State(work) if work.is_load()))
    }

    pub(super) fn is_applying(&self) -> bool {
        self.work.values().any(|work| matches!(work, Output::State(work) if work.is_apply()))
    }
}

/// A node with the disk that it has got in one of its lives.
pub(super) fn replica_id(node: u64, life: u64) -> ReplicaId {
    ReplicaId::new(NodeId::new(node), DiskId::new(u128::from(life) << 64 | u128::from(node)))
}

impl<V> Host<V> {
    pub(super) fn new(node: u64, life: u64, replica: Box<dyn Replica<V>>) -> Self {
        Self {
            id: replica_id(node, life),
            replica,
            process: None,
            life,
            disk: MemoryDisk::new(),
            is_newcomer: life > 0,
            is_upgraded: false,
            has_lost_state: false,
            has_applied: false,
            membership: Membership::none(),
            is_in_doubt: false,
            slow_load: None,
            slow_apply: None,
            priority: 1,
            holds_version: false,
        }
    }

    /// The cluster moves on to another group.
    pub(super) fn forget_group(&mut self, is_newcomer: bool) {
        self.is_newcomer = is_newcomer;
        self.has_lost_state = false;
        self.has_applied = false;
        self.membership = Membership::none();
        self.is_in_doubt = false;
    }

    /// Starts a process without groups, with sizes that are so small that a short test fills them.
    pub(super) fn start(&mut self, now: Micros, snapshot_interval: u64, rng: &mut Rng) -> &mut Node {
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
        let process = Process {
            node: Node::new(options, wal, recovered),
            origin,
            work: BTreeMap::new(),
            changes: Vec::new(),
            blocks_since: None,
            began: now,
            is_adopting: false,
            handed_over_in: None,
        };
        &mut self.process.insert(process).node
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
