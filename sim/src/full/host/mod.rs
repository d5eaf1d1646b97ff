//! One simulated machine: a disk, and a process that starts and dies.

mod background;
mod files;
mod process;
mod rounds;
mod state_work;
mod states;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::{DiskId, GroupId, NodeId, ReplicaId};
use raft_net::sans_io::LogRead;
use raft_wal::{Fs, GroupState, Maintenance, OpenError, Options, Space, Wal};

use crate::full::disk::{SimDisk, WAL_DIR};
use crate::full::mutant::Mutant;
use crate::full::plan::{Death, DiskPlan, Micros};
use crate::full::worker::Database;
use crate::rng::Rng;

pub(crate) use background::StateStep;
use background::Working;
use files::Files;
use process::{Process, ShownEntries};
use rounds::Work;

pub(crate) struct Host {
    pub(crate) replica: ReplicaId,
    pub(crate) disk: SimDisk,
    /// The databases of the groups whose state is on disk.
    pub(crate) databases: BTreeMap<GroupId, Database>,
    /// The room on the disk, as the process is told.
    pub(crate) space: Space,
    pub(crate) process: Option<Process>,
    /// How many processes have run on this host.
    pub(crate) life: u64,
    /// The disk is stalled until this time.
    pub(crate) stalled_until: Micros,
    /// The bytes per second that the disk writes, if that is limited.
    pub(crate) disk_rate: Option<u64>,
    /// The process is paused until this time.
    pub(crate) paused_until: Micros,
    /// The time of the next scheduled tick.
    pub(crate) tick_at: Option<Micros>,
    work: VecDeque<Work>,
    /// Identifies the scheduled end of the oldest round. Events with an older number are ignored.
    turn: u64,
    plan: DiskPlan,
    rng: Rng,
    /// The reads that the process waits for, by number.
    reading: BTreeMap<u64, LogRead>,
    last_read: u64,
    /// The work on states that the process waits for, by number.
    states: BTreeMap<u64, Working>,
    last_state: u64,
    reads: Rng,
    maintenance: Option<Maintenance>,
    shown: ShownEntries,
    /// An older copy of the disk.
    copy: Option<SimDisk>,
    copies: u64,
    /// A segment in which a byte has changed.
    rotten: Option<PathBuf>,
    mutant: Option<Mutant>,
}

impl Host {
    /// `rng` draws the latency and the losses of writes, `reads` the latency of reads.
    pub(crate) fn new(
        replica: ReplicaId,
        plan: DiskPlan,
        rng: Rng,
        reads: Rng,
        mutant: Option<Mutant>,
    ) -> Self {
        Self {
            replica,
            disk: SimDisk::new(),
            databases: BTreeMap::new(),
            space: Space { free: u64::MAX, total: 0 },
            process: None,
            life: 0,
            stalled_until: 0,
            disk_rate: None,
            paused_until: 0,
            tick_at: None,
            work: VecDeque::new(),
            turn: 0,
            plan,
            rng,
            reading: BTreeMap::new(),
            last_read: 0,
            states: BTreeMap::new(),
            last_state: 0,
            reads,
            maintenance: None,
            shown: ShownEntries::default(),
            copy: None,
            copies: 0,
            rotten: None,
            mutant,
        }
    }

    /// The host gets an empty disk. No process may run.
    pub(crate) fn replace_disk(&mut self, disk: DiskId) {
        self.replica.disk = disk;
        self.databases.clear();
        (self.disk, self.shown) = (SimDisk::new(), ShownEntries::default());
        (self.copy, self.rotten) = (None, None);
    }

    /// The node on this host.
    pub(crate) fn id(&self) -> NodeId {
        self.replica.node
    }

    /// Opens the log, as a starting process does. With a `fuse`, the process dies after so many disk requests.
    ///
    /// # Errors
    /// If the log cannot be opened. With a `fuse` this is expected.
    pub(crate) fn open(
        &mut self,
        options: &Options,
        fuse: Option<u64>,
    ) -> Result<(Wal, Vec<GroupState>), OpenError> {
        self.life += 1;
        if let Some(rotten) = self.rotten.take_if(|_| self.mutant == Some(Mutant::LogCutAtOldDamage)) {
            let dir = rotten.parent().unwrap_or(&rotten);
            let later = self.disk.files(dir).into_iter().filter(|file| *file >= rotten);
            later.for_each(|file| self.disk.lose(&file));
        }
        self.disk.set_fuse(fuse);
        let options = Options { format_as: Some(self.replica.disk), ..options.clone() };
        let opened = Wal::open(Arc::new(self.files()), Path::new(WAL_DIR), options);
        self.disk.set_fuse(None);
        let (wal, mut states) = opened?;
        if self.mutant == Some(Mutant::LossForgotten) {
            let known = states.iter_mut().filter(|state| state.damage.is_none());
            known.for_each(|state| state.doubt = None);
        }
        Ok((wal, states))
    }

    fn files(&self) -> Files {
        Files { disk: self.disk.clone(), copies: self.copies, mutant: self.mutant, written: Mutex::default() }
    }

    /// Removes a group from the disk, if it is there, as a node does that is told to. The process dies after `done` disk
    /// requests, or at the end. No other process may run.
    ///
    /// # Errors
    /// If the log does not do it.
    pub(crate) fn remove_group(
        &mut self,
        options: &Options,
        group: GroupId,
        done: usize,
    ) -> Result<(), OpenError> {
        let (mut wal, _) = self.open(options, None)?;
        if !wal.contains(group) {
            return Ok(());
        }
        let mut batch = wal.batch();
        batch.remove(group);
        wal.submit(batch).expect("the group exists");
        let flush = wal.flush().expect("the removal must be written");
        let files = self.files();
        let delete_files = |wal: &mut Wal| {
            wal.completed(flush.round);
            wal.maintenance().map_or(Ok(()), |work| work.run(&files))
        };
        if self.mutant == Some(Mutant::DeletedBeforeRow) {
            delete_files(&mut wal)?;
        }
        for request in flush.requests.iter().take(done) {
            self.disk.execute(request).expect("the disk does all that the log asks for");
        }
        if done < flush.requests.len() || self.mutant == Some(Mutant::DeletedBeforeRow) {
            return Ok(());
        }
        delete_files(&mut wal)
    }

    /// Copies the disk as it is now, file by file.
    pub(crate) fn copy_disk(&mut self) {
        self.copy = Some(self.disk.fork());
    }

    /// An operator puts the copy in the place of the disk, and takes it back if the log refuses it. No process may run.
    /// Returns whether the log has refused it; `None` if there is no copy.
    pub(crate) fn restore_copy(&mut self, options: &Options) -> Option<bool> {
        let original = std::mem::replace(&mut self.disk, self.copy.take()?);
        self.copies += 1;
        let is_refused = matches!(self.open(options, None), Err(OpenError::Copied { .. }));
        if is_refused {
            self.disk = original;
            self.copies -= 1;
        }
        Some(is_refused)
    }

    /// Tells the process how much room the disk has.
    pub(crate) fn report_space(&mut self, now: Micros) {
        if let Some(process) = &mut self.process {
            process.node.disk_space(process.clock(now), self.space);
        }
    }

    /// Changes a byte of a segment.
    pub(crate) fn rot(&mut self, path: &Path, byte: u64) {
        self.rotten = Some(path.to_path_buf());
        self.disk.tamper(path, |bytes| {
            let at = (byte % bytes.len().max(1) as u64) as usize;
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 0x40;
            }
        });
    }

    /// Kills the process. The round in flight may be done in part.
    pub(crate) fn die(&mut self, death: Death) {
        self.process = None;
        self.tick_at = None;
        self.paused_until = 0;
        self.interrupt_background();
        self.interrupt_rounds(death);
        self.suffer(death);
    }

    /// Applies to the disk what this kind of death does to it.
    pub(crate) fn suffer(&mut self, death: Death) {
        if let Death::PowerCut(survival) = death {
            self.disk.cut_power(survival, &mut self.rng);
            // Otherwise a database may be ahead of the log.
            if self.life.is_multiple_of(2) {
                self.databases.values().for_each(Database::lose_unsynced);
            }
        }
    }

    /// Ends stalls, pauses and long latencies.
    pub(crate) fn calm(&mut self) {
        self.plan.has_tail = false;
        self.stalled_until = 0;
        self.paused_until = 0;
    }
}
