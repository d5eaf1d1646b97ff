//! The tasks of a state on disk: flushes, exports and imports.
//!
//! The database and the records are two stores, and a crash can come between their writes. The database always goes
//! first, and the checkpoint follows. So after a restart the state may be ahead of the log, which is harmless: the
//! state contains only committed commands, and the replica skips those when the log has caught up. A state that is
//! behind the checkpoint has lost data, and does not open.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{Backing, DurableReplica};
use crate::durable::disk::{DiskMachine, Done, Export, Finished, Flush, Import, Task};
use crate::durable::download::Staging;
use crate::durable::machine::{Machine, RestoreError};
use crate::durable::output::Output;
use crate::durable::packet::Position;
use crate::durable::record::Image;
use crate::durable::upload::Upload;
use crate::effect::Fault;
use crate::id::{LogIndex, NodeId, Time};
use crate::message::Snapshot;

/// What a replica knows of its [`DiskMachine`].
pub(super) struct Disk<M> {
    flush: fn(&mut M) -> Flush,
    export: fn(&M, usize) -> Export,
    import: fn(&mut M) -> Box<dyn Import>,
    imported: fn(&mut M),
    /// The last index that the machine was given. An entry without a command does not reach the machine.
    pub(super) stored: LogIndex,
    writing: Writing,
    /// The number of exports in this run.
    exports: u64,
    /// The size of the largest export for a peer that has not caught up yet. The state is at least as large.
    pub(super) exported_bytes: u64,
}

/// The one task that may write to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writing {
    None,
    /// A flush, or the chunks of an import.
    Beside,
    /// The commit of an import.
    Replacing,
}

impl<M: DiskMachine> Disk<M> {
    pub(super) fn new(stored: LogIndex) -> Self {
        Self {
            flush: M::flush,
            export: M::export,
            import: M::import,
            imported: M::imported,
            stored,
            writing: Writing::None,
            exports: 0,
            exported_bytes: 0,
        }
    }
}

impl<M> Disk<M> {
    pub(super) fn is_replacing(&self) -> bool {
        self.writing == Writing::Replacing
    }
}

impl<M: Machine, R> DurableReplica<M, R> {
    /// Reports the result of a [`Task`]. A result from before a restart has no effect. If the task has failed,
    /// [`Output::Fenced`] follows.
    pub fn finished(&mut self, now: Time, finished: Finished) {
        self.advance(now);
        if finished.run != self.writer.run() || self.raft.fault().is_some() {
            return;
        }

        match finished.result {
            Ok(done) => self.on_done(done),
            Err(why) => self.fence(Fault::ApplyFailed, why),
        }
        self.absorb(None);
    }

    fn on_done(&mut self, done: Done) {
        let Backing::Disk(disk) = &mut self.backing else { return };
        if !matches!(done, Done::Exported { .. }) {
            disk.writing = Writing::None;
        }

        match done {
            Done::Flushed(image) => self.compact_if_worthwhile(image),
            Done::Exported { peer, offset, chunks, rest } => {
                if let Some(upload) = self.snapshots.uploads.get_mut(&peer) {
                    upload.on_exported(offset, chunks, rest);
                    disk.exported_bytes = disk.exported_bytes.max(upload.bytes_read());
                    self.send_chunks(peer);
                }
            }
            Done::Written(import) => {
                if let Some(download) =
                    self.download.as_mut().filter(|it| matches!(it.staging, Staging::Busy))
                {
                    download.staging = Staging::Idle(import);
                }
            }
            Done::Committed(snapshot) => {
                (disk.imported)(&mut self.machine);
                disk.stored = snapshot.last.index;

                let image = Image::on_disk(snapshot, disk.stored);
                self.installed(image);
            }
        }
    }

    pub(super) fn flush(&mut self, snapshot: Snapshot) {
        let Backing::Disk(disk @ Disk { writing: Writing::None, .. }) = &mut self.backing else { return };
        let flush = (disk.flush)(&mut self.machine);
        let image = Image::on_disk(snapshot, disk.stored);

        disk.writing = Writing::Beside;
        self.applied_bytes = 0;
        self.spawn(move || flush().map(|()| Done::Flushed(image)));
    }

    /// Offers `peer` the present state.
    pub(super) fn offer_export(&mut self, peer: NodeId) {
        let Some(snapshot) = self.describe_state() else { return };
        let Backing::Disk(disk) = &mut self.backing else { return };
        let last = snapshot.last;

        if self.raft.offer_snapshot(peer, snapshot).is_ok() {
            disk.exports += 1;
            let export = (disk.export)(&self.machine, self.settings.chunk_bytes());
            let upload = Upload::of_export(last, export, Position::start_of_export(disk.exports));
            self.snapshots.uploads.insert(peer, upload);
        }
    }

    /// Lets a task read the next chunks for `peer`, if the upload will need them soon.
    pub(super) fn read_ahead(&mut self, peer: NodeId) {
        let upload = self.snapshots.uploads.get_mut(&peer);
        let Some((mut export, offset, count)) = upload.and_then(Upload::take_export) else { return };

        self.spawn(move || {
            let has_bytes = |chunk: &Result<Vec<u8>, _>| !chunk.as_ref().is_ok_and(Vec::is_empty);
            let chunks: Vec<_> = export.by_ref().filter(has_bytes).take(count).collect::<Result<_, _>>()?;

            let rest = (chunks.len() == count).then_some(export);
            Ok(Done::Exported { peer, offset, chunks, rest })
        });
    }

    /// Lets a task store the chunks that have arrived, or commit the import once all chunks are stored.
    pub(super) fn continue_import(&mut self) {
        let Backing::Disk(disk @ Disk { writing: Writing::None, .. }) = &mut self.backing else { return };
        let Some(download) = &mut self.download else { return };

        let chunks = download.take_chunks(self.now, &self.settings.options);
        if chunks.is_empty() && !download.is_ready() {
            return;
        }
        let mut import = match core::mem::replace(&mut download.staging, Staging::Busy) {
            Staging::Idle(import) => import,
            Staging::NotBegun | Staging::Busy => (disk.import)(&mut self.machine),
        };

        if let Some(download) = self.download.take_if(|_| chunks.is_empty()) {
            let snapshot = download.snapshot;
            disk.writing = Writing::Replacing;
            self.spawn(move || import.commit(snapshot.last).map(|()| Done::Committed(snapshot)));
        } else {
            disk.writing = Writing::Beside;
            self.spawn(move || {
                chunks.iter().try_for_each(|chunk| import.write(chunk))?;
                Ok(Done::Written(import))
            });
        }
    }

    fn spawn(&mut self, work: impl FnOnce() -> Result<Done, RestoreError> + Send + Sync + 'static) {
        self.outputs.push_back(Output::Task(Task::new(self.writer.run(), work)));
    }
}
