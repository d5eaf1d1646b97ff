//! Opens a log directory: identifies the disk, loads its metadata, and recovers its groups.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::BytesMut;
use raft_core::{DiskId, GroupId};

use super::{Delayed, Removed, Scrub, Search, Wal};
use crate::disk::ballast;
use crate::disk::execute;
use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::error::{JournalError, OpenError, Unusable};
use crate::identity::{Identity, IdentityError};
use crate::journal::group_table::GroupTable;
use crate::journal::growth::{self, JournalGrowth};
use crate::journal::{DataRounds, Folded, Journal, redo};
use crate::options::{JOURNAL_BYTES_MIN, Options};
use crate::recovery::{self, Files, GroupState, LastEnd, Reading};
use crate::round::Round;
use crate::segment::buffers::Buffers;
use crate::segment::index::{Common, Index, Shared};
use crate::segment::tail::TailCache;
use crate::segment::writer::{Group, KeptState, Pin};
use crate::version;

impl Wal {
    /// Opens the log directory `dir` and recovers all groups, sorted by id. Creates the directory if it does not exist.
    /// Locks it until the result is dropped. Blocks on the disk.
    ///
    /// All recovered data is durable on return. It is written again, because a process may have crashed before its own
    /// sync: such data looks recovered, and is lost at the next power cut (KAFKA-10101).
    ///
    /// # Errors
    /// See [`OpenError`]. Damage to a log is rarely an error: the log ends before it, and is in doubt if acknowledged entries
    /// may be lost (see [`GroupState::doubt`]).
    pub fn open(fs: Arc<dyn Fs>, dir: &Path, options: Options) -> Result<(Wal, Vec<GroupState>), OpenError> {
        Self::open_with(fs, dir, options, false)
    }

    /// Like [`Wal::open`], but loses less of a group's only replica if the journal contains damaged entries. [`Wal::open`] ends
    /// such a log before the damage. This function also writes the later entries to their segment, so the log has a hole instead:
    /// see [`LogReader::salvage`](crate::LogReader::salvage).
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_salvaging(
        fs: Arc<dyn Fs>,
        dir: &Path,
        options: Options,
    ) -> Result<(Wal, Vec<GroupState>), OpenError> {
        Self::open_with(fs, dir, options, true)
    }

    fn open_with(
        fs: Arc<dyn Fs>,
        dir: &Path,
        options: Options,
        salvages: bool,
    ) -> Result<(Wal, Vec<GroupState>), OpenError> {
        options.validate()?;
        create_dir_durably(&*fs, dir)?;
        let lock = lock_dir(&*fs, dir)?;
        let journal_file_bytes = journal_bytes(&*fs, dir, &options)?;
        ballast::give_up(&*fs, dir, journal_file_bytes)?;
        let groups_dir = layout::path(dir, layout::GROUPS);
        let names = list_groups(&*fs, dir, &groups_dir)?;
        let boot = fs.boot().map_err(OpenError::io("find the boot id of", dir))?;
        let (identity, folded) = identify(&*fs, dir, &options, names.is_empty())?;
        let is_new = folded.is_none();
        let is_unused = folded.as_ref().is_some_and(|folded| folded.is_unused);
        let (mut table, next, marks, is_clean, mut data) = match folded {
            Some(Folded { table, next, marks, is_clean, data, .. }) => (table, next, marks, is_clean, data),
            None => (GroupTable::default(), 1, 0, false, DataRounds::default()),
        };
        refuse_copy(&*fs, dir, &options, &mut table)?;
        let end = match boot {
            _ if is_clean => LastEnd::Clean,
            Some(boot) if table.boot == Some(boot) => LastEnd::Killed,
            _ => LastEnd::Unknown,
        };
        table.boot = boot;
        data.salvage_for = salvages.then_some(identity.disk);
        redo(&*fs, dir, &table, data)?;

        let mut readings = read_groups(&fs, &groups_dir, identity.disk, &table, end)?;
        let orphans = find_orphans(&fs, dir, &groups_dir, identity.disk, &names, &table)?;
        // A crash just before the first round can leave this, too. But so does a journal that has lost all its rounds.
        if is_unused && identity.cluster.is_some() && !orphans.is_empty() {
            return Err(damaged_journal(dir, 0));
        }
        for reading in &mut readings {
            reading.sync(&*fs)?;
            table.groups.insert(reading.group, reading.meta.clone());
        }
        // A killed process may have created directories that no sync has reached.
        execute(&*fs, DiskRequest::SyncDir { path: groups_dir.clone() })?;
        if is_new {
            Journal::create(&*fs, dir, journal_file_bytes)?;
        }
        let journal = Journal::begin(&*fs, dir, identity.disk, &table, next, marks, journal_file_bytes)?;
        if is_new {
            // The identity comes last, so a directory with an identity is always complete.
            let refuse = |error: io::Error| OpenError::Identity {
                path: dir.join(layout::IDENTITY),
                reason: error.into(),
            };
            identity.store(&*fs, dir).map_err(refuse)?;
        }

        let past = table.groups.iter().filter(|(_, meta)| meta.genesis.is_none());
        let removed = past.map(|(id, meta)| {
            (*id, Removed { life: meta.life, hard_state: meta.hard_state, last: meta.doubt })
        });
        let mut wal = Wal {
            tail: TailCache::new(options.tail_cache_bytes),
            dir: dir.to_path_buf(),
            groups: BTreeMap::new(),
            removed: removed.collect(),
            peers: table.peers,
            journal,
            journal_growth: JournalGrowth::Never,
            wanted_journal_bytes: 0,
            emptying_through: None,
            submitted: Round::ZERO,
            durable: Round::ZERO,
            pending: VecDeque::new(),
            in_flight: None,
            flush_bytes: super::flush::FLUSH_BYTES,
            flush_times: Default::default(),
            unwritten_bytes: 0,
            delayed: Delayed::default(),
            unsynced: Default::default(),
            unmarked: BTreeMap::new(),
            unsynced_names: BTreeSet::new(),
            peer_changes: Vec::new(),
            is_mark_due: false,
            is_closed: false,
            pinned_removals: Vec::new(),
            removals: orphans
                .iter()
                .map(|(id, life)| DiskRequest::RemoveDir { path: layout::group_dir(&groups_dir, *id, *life) })
                .collect(),
            orphans: orphans.into_iter().collect(),
            is_in_maintenance: false,
            scrub: Scrub::default(),
            search: Search::default(),
            segment_bytes: BTreeMap::new(),
            spare_operations: Vec::new(),
            arena: BytesMut::new(),
            lock,
            common: Arc::new(Common {
                buffers: Buffers::default(),
                fs,
                groups: groups_dir,
                disk: identity.disk,
                damage: Mutex::default(),
            }),
            identity,
            options,
        };
        // Not in the background, because the next state may get the same name.
        for path in readings.iter().flat_map(|reading| &reading.unused_states) {
            execute(&*wal.common.fs, DiskRequest::RemoveFile { path: path.clone() })?;
        }
        ballast::keep(&*wal.common.fs, dir, journal_file_bytes)?;
        let states = readings.into_iter().filter_map(|reading| wal.adopt(reading)).collect();
        Ok((wal, states))
    }

    fn adopt(&mut self, reading: Reading) -> Option<GroupState> {
        let state = reading.state()?;
        let Reading { group: id, meta, end, damaged, unused, .. } = reading;
        // The metadata has memberships and marks too, but only a restart needs them.
        let pin: Pin = Arc::new(());
        let states = meta.states.iter().map(|state| KeptState::new(state.last, &pin)).collect();
        let index = Index::new(meta.life, meta.log.entries, meta.log.segments);
        let shared = Shared::new(self.common.clone(), id, index);
        let mut group = Group {
            hard_state: meta.hard_state,
            doubt: meta.doubt,
            end,
            states,
            damaged,
            hole_repair: None,
            aside: Vec::new(),
            pin,
            next_pin: OnceLock::new(),
            shared,
        };
        if group.doubt.is_some() {
            group.aside = unused;
        } else {
            self.removals.extend(unused.into_iter().map(|path| DiskRequest::RemoveFile { path }));
        }
        self.groups.insert(id, Box::new(group));
        Some(state)
    }
}

fn lock_dir(fs: &dyn Fs, dir: &Path) -> Result<Arc<dyn Send + Sync>, OpenError> {
    match fs.lock(dir) {
        Ok(lock) => Ok(Arc::new(lock)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(OpenError::Locked { dir: dir.to_path_buf() })
        }
        Err(error) => Err(OpenError::io("lock", dir)(error)),
    }
}

/// The names in `groups`. Creates that directory in `dir` if it is missing.
fn list_groups(fs: &dyn Fs, dir: &Path, groups: &Arc<Path>) -> Result<Vec<String>, OpenError> {
    match fs.list(groups) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            execute(fs, DiskRequest::CreateDir { path: groups.clone() })?;
            execute(fs, DiskRequest::SyncDir { path: dir.into() })?;
            Ok(Vec::new())
        }
        names => names.map_err(OpenError::io("list", groups)),
    }
}

/// Tells a copy of the directory by its lock file, and notes that file for the next opening.
fn refuse_copy(fs: &dyn Fs, dir: &Path, options: &Options, table: &mut GroupTable) -> Result<(), OpenError> {
    let lock_path = dir.join(layout::LOCK);
    let birth = fs.birth(&lock_path).map_err(OpenError::io("inspect", &lock_path))?;
    if !options.moved && matches!((table.lock, birth), (Some(known), Some(found)) if !known.matches(found)) {
        return Err(OpenError::Copied { dir: dir.to_path_buf() });
    }
    table.lock = birth;
    Ok(())
}

/// The directory that contains `dir`.
fn parent_of(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => dir,
    }
}

/// Creates a directory and its missing ancestors. Each one is durable before the next is created.
fn create_dir_durably(fs: &dyn Fs, dir: &Path) -> Result<(), OpenError> {
    match fs.list(dir) {
        Ok(_) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(OpenError::io("list", dir)(error)),
    }
    let parent = parent_of(dir);
    if parent != dir {
        create_dir_durably(fs, parent)?;
    }
    execute(fs, DiskRequest::CreateDir { path: dir.into() })?;
    execute(fs, DiskRequest::SyncDir { path: parent.into() })
}

/// Loads the identity of the disk, and its group table. The table is `None` if the directory is new.
fn identify(
    fs: &dyn Fs,
    dir: &Path,
    options: &Options,
    has_no_groups: bool,
) -> Result<(Identity, Option<Folded>), OpenError> {
    let refuse = |reason| OpenError::Identity { path: dir.join(layout::IDENTITY), reason };
    if let Some(identity) = Identity::load(fs, dir).map_err(refuse)? {
        let folded = Folded::of_disk(fs, dir, identity.disk).map_err(|unusable| {
            match version::needs_migration(fs, dir) {
                true => OpenError::NeedsMigration { dir: dir.to_path_buf() },
                false => unusable.into(),
            }
        })?;
        check_journal_lengths(fs, dir, options)?;
        return Ok((identity, Some(folded)));
    }
    // If an earlier process died while it formatted the directory, there may be a checkpoint, but none of a group.
    let is_table_empty =
        |files: &[usize]| Folded::read(fs, dir, None, files, 0).map(|folded| folded.table.groups.is_empty());
    let is_new = match is_table_empty(&[0, 1]) {
        Err(Unusable { reason: JournalError::Missing, .. }) => match is_table_empty(&[]) {
            Err(Unusable { reason: JournalError::Missing, .. }) => true,
            checkpoint => checkpoint.unwrap_or(false),
        },
        is_empty => is_empty.unwrap_or(false),
    };
    if !has_no_groups || !is_new {
        return Err(refuse(IdentityError::Missing));
    }
    // An earlier process may have created the directory, and died before it synced the parent.
    execute(fs, DiskRequest::SyncDir { path: parent_of(dir).into() })?;
    let drawn = Identity::draw();
    Ok((Identity { disk: options.format_as.unwrap_or(drawn.disk), ..drawn }, None))
}

/// The length of a new file of the journal.
pub(crate) fn journal_bytes(fs: &dyn Fs, dir: &Path, options: &Options) -> Result<u64, OpenError> {
    let space = fs.space(dir).map_err(OpenError::io("measure", dir))?;
    let share = space.map_or(u64::MAX, |space| (space.total / 16).max(JOURNAL_BYTES_MIN));
    Ok(options.journal_bytes.min(share))
}

/// Refuses a file of the journal that was cut short. One comparison would not do: a large round may have made the other file
/// grow, and the options may have changed.
fn check_journal_lengths(fs: &dyn Fs, dir: &Path, options: &Options) -> Result<(), OpenError> {
    let len = |file| {
        let path = layout::journal_path(dir, file);
        fs.len(&path).map_err(OpenError::io("measure", &path))
    };
    let lens = [len(0)?, len(1)?];
    let first_len = growth::first_len(fs, dir).map_err(OpenError::io("read", layout::first_len_path(dir)))?;
    let expected = journal_bytes(fs, dir, options)?.min(first_len.unwrap_or(u64::MAX));
    let least = lens[0].max(lens[1]).min(expected).max(JOURNAL_BYTES_MIN);
    lens.iter().position(|len| *len < least).map_or(Ok(()), |file| Err(damaged_journal(dir, file)))
}

fn damaged_journal(dir: &Path, file: usize) -> OpenError {
    OpenError::Journal { path: layout::journal_path(dir, file).to_path_buf(), reason: JournalError::Damaged }
}

/// Reads the log of each group that exists according to its metadata.
fn read_groups(
    fs: &Arc<dyn Fs>,
    groups: &Path,
    disk: DiskId,
    table: &GroupTable,
    end: LastEnd,
) -> Result<Vec<Reading>, OpenError> {
    let present = table.groups.iter().filter(|(_, meta)| meta.genesis.is_some());
    let files = |group, life| Files { fs, groups, disk, group, life };
    present.map(|(group, meta)| recovery::read(&files(*group, meta.life), meta, end)).collect()
}

/// Finds directories that belong to no group, or to an earlier life of one. A crash interrupted their creation or their
/// removal.
fn find_orphans(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    groups: &Path,
    disk: DiskId,
    names: &[String],
    table: &GroupTable,
) -> Result<Vec<(GroupId, u32)>, OpenError> {
    let mut orphans = Vec::new();
    for (group, life) in names.iter().filter_map(|name| layout::parse_group(name)) {
        let meta = table.groups.get(&group);
        if meta.is_some_and(|meta| meta.life == life && meta.genesis.is_some()) {
            continue;
        }
        // A record is called durable only after the metadata of its group is durable too.
        let is_known = meta.is_some_and(|meta| meta.life >= life);
        if !is_known && (Files { fs, groups, disk, group, life }).hold_durable_records()? {
            let path = dir.join(layout::CHECKPOINT);
            return Err(OpenError::Journal { path, reason: JournalError::Forgets { group } });
        }
        orphans.push((group, life));
    }
    // The last life of a group comes last.
    orphans.sort_unstable();
    Ok(orphans)
}
