//! Converts a log directory of segment format version 1, offline and in place.
//!
//! 1. **Check.** Read and convert everything, but write nothing. So a refused directory is unchanged.
//! 2. **Stage.** Write a complete new log beside the old one, through [`staging`], and make it durable.
//! 3. **Commit.** Create [`GUARD`]. From here on, version 1 cannot open the directory.
//! 4. **Finish.** Remove the old groups, and give the new files their names, the checkpoint last.
//!
//! Invariant: after a crash, a program opens either the whole old log or the whole new one, or refuses the directory. The
//! next migration starts again at step 1 if there is no guard, and at step 4 otherwise.

mod staging;
mod v1;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId};

use crate::batch::Batch;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::entry::Entry;
use crate::error::{Damage, InspectError, OpenError, SubmitError};
use crate::identity::Identity;
use crate::inspect::dump::{disk_of, read_table};
use crate::options::Options;
use crate::round::Flush;
use crate::version::{self, GUARD, Phase, SUFFIX};
use crate::wal::{Wal, journal_bytes};
use staging::Staging;
use v1::Record;

/// How many bytes of records go into one flush.
const BATCH_BYTES: usize = 8 << 20;
/// What a record counts towards [`BATCH_BYTES`] besides its payload.
const RECORD_BYTES: usize = 256;
/// The space that a group takes besides its records: a directory, and the last block of a segment.
const GROUP_BYTES: u64 = 8192;

/// Translates what the owner of a log has stored in it. The default methods keep everything as it is.
///
/// Each replica is migrated by itself, and term and index must still identify an entry afterwards. So a result may depend
/// only on the arguments. The methods are called more than once for the same record, and for truncated entries too.
pub trait Convert {
    /// The new note of a group.
    ///
    /// # Errors
    /// Why the directory does not belong to this program.
    fn note(&self, _group: GroupId, _genesis: &Configuration, note: Bytes) -> Result<Bytes, String> {
        Ok(note)
    }

    /// The new form of an entry, with the same id.
    ///
    /// # Errors
    /// Why the directory does not belong to this program.
    fn entry(&self, _group: GroupId, entry: Entry) -> Result<Entry, String> {
        Ok(entry)
    }
}

/// What [`migrate`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Migration {
    /// Nothing: the directory has the current format.
    Current,
    /// It converted the directory.
    Converted {
        /// The number of logs.
        groups: u64,
        /// The number of entries in them.
        entries: u64,
    },
    /// It completed a migration that was interrupted after the new log had become durable.
    Resumed,
}

/// Why a directory was not migrated. No entry is lost, and the migration can be repeated.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MigrateError {
    /// The directory is no data directory, or its identity or journal cannot be used.
    #[error(transparent)]
    Inspect(#[from] InspectError),
    /// Another process uses the directory.
    #[error("{} is in use by another process: stop that process first. Nothing was changed", .dir.display())]
    Locked {
        /// The log directory.
        dir: PathBuf,
    },
    /// A record that may have been acknowledged is unreadable.
    #[error(
        "{} is damaged at byte {offset}: {damage}. Nothing was changed. If the other nodes have intact replicas, migrate those \
         nodes, start this node with an empty directory, and restore its voting rights",
        .file.display()
    )]
    Damaged {
        /// The segment, or the directory that lacks its segments.
        file: PathBuf,
        /// The byte at which the record begins.
        offset: u64,
        /// The kind of damage.
        damage: Damage,
    },
    /// The [`Convert`] refused a group or an entry.
    #[error("cannot migrate {}: {why}. Nothing was changed", .dir.display())]
    Refused {
        /// The log directory.
        dir: PathBuf,
        /// The reason.
        why: String,
    },
    /// The old and the new log do not fit on the disk together.
    #[error(
        "the migration of {} needs {} MiB of free space, but the disk has {} MiB. Nothing was changed",
        .dir.display(), .needed.div_ceil(1 << 20), .free >> 20
    )]
    NoSpace {
        /// The log directory.
        dir: PathBuf,
        /// The bytes that the new log needs.
        needed: u64,
        /// The free bytes.
        free: u64,
    },
    /// The new log refused the converted records.
    #[error("the old log is invalid: {0}")]
    Invalid(#[from] SubmitError),
    /// A file operation failed.
    #[error("could not {doing} {}: {source}. Fix the cause, and repeat the migration", .path.display())]
    Io {
        /// The operation, as a verb.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The new log could not be created.
    #[error(transparent)]
    Open(OpenError),
}

impl MigrateError {
    fn io<P: AsRef<Path>>(doing: &'static str, path: P) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { doing, path: path.as_ref().to_path_buf(), source }
    }
}

impl From<OpenError> for MigrateError {
    fn from(error: OpenError) -> Self {
        match error {
            // Its advice, to give up the disk, is wrong here.
            OpenError::Io { doing, path, source } => Self::Io { doing, path, source },
            other => Self::Open(other),
        }
    }
}

/// Converts the log directory `dir` from segment format version 1, and keeps its identity, votes and entries. Drops only torn
/// writes, as version 1 does at its start. Blocks on the disk; durable on return.
///
/// The old files stay until the new ones are durable, so the disk needs free space for a second copy. After a crash or an
/// error, call it again. A directory of the current format is left alone. `options` are those of the new log.
///
/// # Errors
/// See [`MigrateError`].
pub fn migrate(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    options: &Options,
    convert: &dyn Convert,
) -> Result<Migration, MigrateError> {
    // This comes before the lock, which would create a file in a directory that is not ours.
    let disk = disk_of(&**fs, dir)?;
    let _lock = fs.lock(dir).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => MigrateError::Locked { dir: dir.to_path_buf() },
        _ => MigrateError::io("lock", dir)(error),
    })?;
    let directory = Directory { fs: &**fs, dir, groups: layout::path(dir, layout::GROUPS) };
    match Phase::of(&**fs, dir)? {
        Phase::Current => {
            read_table(&**fs, dir, disk)?;
            Ok(Migration::Current)
        }
        Phase::Committed => directory.finish().map(|()| Migration::Resumed),
        Phase::Old(identity) => {
            directory.check(&identity, convert)?;
            directory.discard_staged()?;
            directory.check_space(options)?;
            let staging = Arc::new(Staging { fs: fs.clone(), dir: dir.into() });
            let converted = directory.stage(staging, &identity, options, convert).inspect_err(|_| {
                // This only frees space. The next migration discards what is left.
                let _ = directory.discard_staged();
            })?;
            directory.execute(DiskRequest::Create { path: layout::path(&directory.groups, GUARD) })?;
            directory.finish().map(|()| converted)
        }
    }
}

struct Directory<'a> {
    fs: &'a dyn Fs,
    dir: &'a Path,
    groups: Arc<Path>,
}

impl Directory<'_> {
    /// Passes each converted record of each old group to `sink`.
    fn read(
        &self,
        disk: DiskId,
        convert: &dyn Convert,
        mut sink: impl FnMut(GroupId, Record) -> Result<(), MigrateError>,
    ) -> Result<(), MigrateError> {
        let refused = |why| MigrateError::Refused { dir: self.dir.to_path_buf(), why };
        for group in self.list(&self.groups)?.iter().filter_map(|name| version::parse_v1_group(name)) {
            v1::read_group(self.fs, &self.groups, disk, group, &mut |record| {
                let converted = match record {
                    Record::Create { genesis, note } => {
                        convert.note(group, &genesis, note).map(|note| Record::Create { genesis, note })
                    }
                    Record::Entry(entry) => convert.entry(group, entry).map(Record::Entry),
                    other => Ok(other),
                };
                sink(group, converted.map_err(refused)?)
            })?;
        }
        Ok(())
    }

    fn check(&self, identity: &Identity, convert: &dyn Convert) -> Result<(), MigrateError> {
        let mut is_empty = true;
        self.read(identity.disk, convert, |_, _| {
            is_empty = false;
            Ok(())
        })?;
        if is_empty && identity.cluster.is_some() {
            return Err(MigrateError::Damaged {
                file: self.groups.to_path_buf(),
                offset: 0,
                damage: Damage::Missing,
            });
        }
        Ok(())
    }

    fn check_space(&self, options: &Options) -> Result<(), MigrateError> {
        let space = self.fs.space(self.dir).map_err(MigrateError::io("measure", self.dir))?;
        let Some(space) = space else { return Ok(()) };
        let mut needed = 2 * journal_bytes(self.fs, self.dir, options)?;
        for group in self.list(&self.groups)?.iter().filter(|name| version::parse_v1_group(name).is_some()) {
            let group = self.groups.join(group);
            needed += GROUP_BYTES;
            for path in self.list(&group)?.iter().map(|name| group.join(name)) {
                needed += self.fs.len(&path).map_err(MigrateError::io("measure", &path))?;
            }
        }
        match needed <= space.free {
            true => Ok(()),
            false => Err(MigrateError::NoSpace { dir: self.dir.to_path_buf(), needed, free: space.free }),
        }
    }

    /// Writes the new log. Durable on return.
    fn stage(
        &self,
        staging: Arc<Staging>,
        identity: &Identity,
        options: &Options,
        convert: &dyn Convert,
    ) -> Result<Migration, MigrateError> {
        let options = Options { format_as: Some(identity.disk), tail_cache_bytes: 0, ..options.clone() };
        let mut writer = Writer::open(staging.clone(), options.clone())?;
        self.read(identity.disk, convert, |group, record| writer.add(group, record))?;
        writer.close()?;
        // Small writes are only in the journal so far. An opening puts them into their segments, and proves that it succeeds.
        let migration = Writer::open(staging, options)?.close()?;
        self.sync(self.dir)?;
        Ok(migration)
    }

    /// Removes what an attempt has written before its commit.
    fn discard_staged(&self) -> Result<(), MigrateError> {
        // The groups go first: without the staged checkpoint, they would look like those of a damaged directory.
        self.remove_groups(|name| layout::parse_group(name).is_some())?;
        for name in self.list(self.dir)? {
            let path = layout::path(self.dir, &name);
            match name.strip_suffix(SUFFIX) {
                Some(layout::JOURNAL) => self.execute(DiskRequest::RemoveDir { path })?,
                Some(
                    layout::CHECKPOINT
                    | layout::CHECKPOINT_NEW
                    | layout::IDENTITY
                    | layout::IDENTITY_NEW
                    | layout::LAST_ROUND,
                ) => self.execute(DiskRequest::RemoveFile { path })?,
                _ => {}
            }
        }
        self.sync(self.dir)
    }

    fn finish(&self) -> Result<(), MigrateError> {
        // The guard must be durable before the first old group goes.
        self.sync(&self.groups)?;
        self.remove_groups(version::is_v1_group_dir)?;
        let staged = |name| layout::path(self.dir, &format!("{name}{SUFFIX}"));
        // The identity file has the same format in both versions, and only the old one names the cluster.
        self.execute(DiskRequest::RemoveFile { path: staged(layout::IDENTITY) })?;
        for name in [layout::JOURNAL, layout::LAST_ROUND, layout::CHECKPOINT] {
            if !self.list(self.dir)?.iter().any(|file| file == name) {
                self.execute(DiskRequest::Rename { from: staged(name), to: layout::path(self.dir, name) })?;
            }
            self.sync(self.dir)?;
        }
        Ok(())
    }

    /// Removes the directories in `groups` with these names. Durable on return.
    fn remove_groups(&self, is_chosen: impl Fn(&str) -> bool) -> Result<(), MigrateError> {
        for name in self.list(&self.groups)?.iter().filter(|name| is_chosen(name)) {
            self.execute(DiskRequest::RemoveDir { path: layout::path(&self.groups, name) })?;
        }
        self.sync(&self.groups)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>, MigrateError> {
        self.fs.list(dir).map_err(MigrateError::io("list", dir))
    }

    fn sync(&self, dir: &Path) -> Result<(), MigrateError> {
        self.execute(DiskRequest::SyncDir { path: dir.into() })
    }

    fn execute(&self, request: DiskRequest) -> Result<(), MigrateError> {
        self.fs.execute(&request).map_err(MigrateError::io(request.name(), request.path()))
    }
}

/// Writes records to the new log, in batches of bounded size.
struct Writer {
    fs: Arc<Staging>,
    wal: Wal,
    batch: Batch,
    bytes: usize,
}

impl Writer {
    fn open(fs: Arc<Staging>, options: Options) -> Result<Self, MigrateError> {
        let (wal, _) = Wal::open(fs.clone(), &fs.dir, options)?;
        Ok(Self { fs, wal, batch: Batch::default(), bytes: 0 })
    }

    /// Ends as a clean exit does, and counts what the log holds.
    fn close(mut self) -> Result<Migration, MigrateError> {
        self.flush()?;
        if let Some(last) = self.wal.close() {
            self.execute(&last)?;
        }
        let wal = &self.wal;
        let entries = wal.groups().filter_map(|group| wal.last(group)).map(|last| last.index.as_u64()).sum();
        Ok(Migration::Converted { groups: wal.groups().count() as u64, entries })
    }

    fn add(&mut self, group: GroupId, record: Record) -> Result<(), MigrateError> {
        self.bytes += RECORD_BYTES;
        match record {
            Record::Create { genesis, note } => self.batch.create(group, &genesis, note),
            Record::HardState(hard_state) => self.batch.hard_state(group, hard_state),
            Record::Truncate(after) => self.batch.truncate(group, after),
            Record::Entry(entry) => {
                self.bytes += entry.payload.len();
                self.batch.append(group, entry);
            }
        }
        if self.bytes < BATCH_BYTES { Ok(()) } else { self.flush() }
    }

    /// Makes all records so far durable.
    fn flush(&mut self) -> Result<(), MigrateError> {
        self.wal.submit(std::mem::take(&mut self.batch))?;
        self.bytes = 0;
        loop {
            if let Some(flush) = self.wal.flush() {
                self.execute(&flush)?;
            } else if let Some(maintenance) = self.wal.maintenance() {
                maintenance.run(&*self.fs)?;
                self.wal.maintained(maintenance);
            } else {
                assert!(self.wal.is_idle(), "only a full journal delays a flush, and maintenance frees it");
                return Ok(());
            }
        }
    }

    fn execute(&mut self, flush: &Flush) -> Result<(), MigrateError> {
        for request in &flush.requests {
            self.fs.execute(request).map_err(MigrateError::io(request.name(), request.path()))?;
        }
        self.wal.completed(flush.round);
        Ok(())
    }
}
