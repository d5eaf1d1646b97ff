//! A disk in memory that loses unsynced data at a power cut, for tests and simulators.
//!
//! It keeps the promises of POSIX and no others. Data is durable after an fdatasync of its file, a name after an fsync
//! of its directory, and a rename happens wholly or not at all. Unsynced changes reach the disk in any order. When only
//! the process dies, they stay in the page cache, and a later power cut can still lose them.
//!
//! A power cut keeps or loses each sector of 512 bytes as a whole. If an unsynced write was over older bytes, the sector
//! then has either the old or the new ones.
//!
//! The log never changes a byte of a segment, so this disk refuses to, unless the byte was lost or damaged.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::fs::{DiskRequest, Fs};
use crate::disk::layout;
use crate::disk::space::Space;

/// The unit that a power cut keeps or loses as a whole, in bytes.
const SECTOR: usize = 512;

/// Decides what a power cut leaves. A seeded source makes a test repeat itself.
pub trait RandomSource {
    /// A number from 0 up to `bound`, exclusive; 0 when `bound` is 0.
    fn below(&mut self, bound: u64) -> u64;
}

/// What survives of the unsynced changes at a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survival {
    /// Nothing survives.
    None,
    /// The oldest changes of each file and directory, a random number of them.
    Prefix,
    /// Random sectors of 512 bytes of each file, and random changes of each directory.
    Subset,
}

type InodeNumber = usize;
const ROOT: InodeNumber = 0;

#[derive(Clone, Debug)]
enum Inode {
    File(File),
    Dir(Dir),
}

#[derive(Clone, Debug, Default)]
struct File {
    bytes: Vec<u8>,
    /// How many of them are durable, counted from the start of the file.
    synced: usize,
    /// The durable content of each sector that was written over since the last sync.
    old: BTreeMap<usize, Vec<u8>>,
    /// The durable content of each sector whose sync has failed. The next sync does not write them.
    unwritten: BTreeMap<usize, Vec<u8>>,
    /// Whether bytes were lost or changed since the last sync, or a power cut has undone the removal of the file.
    is_damaged: bool,
}

#[derive(Clone, Debug, Default)]
struct Dir {
    entries: BTreeMap<Box<str>, InodeNumber>,
    durable: BTreeMap<Box<str>, InodeNumber>,
    /// The unsynced changes, oldest first. Applied to `durable`, they give `entries`.
    pending: Vec<Change>,
    locked: bool,
}

/// An atomic change of a directory.
#[derive(Clone, Debug)]
enum Change {
    Link(Box<str>, InodeNumber),
    Unlink(Box<str>),
    Rename { from: Box<str>, to: Box<str>, inode: InodeNumber },
}

impl Change {
    fn concerns(&self, name: &str) -> bool {
        match self {
            Self::Link(of, _) | Self::Unlink(of) => **of == *name,
            Self::Rename { from, to, .. } => **from == *name || **to == *name,
        }
    }

    fn apply(&self, entries: &mut BTreeMap<Box<str>, InodeNumber>) {
        match self {
            Self::Link(name, inode) => {
                entries.insert(name.clone(), *inode);
            }
            Self::Unlink(name) => {
                entries.remove(name);
            }
            // When the creation of the file was lost, there is nothing to rename.
            Self::Rename { from, to, inode } => {
                if entries.get(from) == Some(inode) {
                    entries.remove(from);
                    entries.insert(to.clone(), *inode);
                }
            }
        }
    }
}

impl Dir {
    fn change(&mut self, change: Change) {
        change.apply(&mut self.entries);
        self.pending.push(change);
    }
}

#[derive(Clone, Debug)]
struct State {
    inodes: Vec<Inode>,
    /// How many more requests succeed; `None` for no limit.
    fuse: Option<u64>,
    space: Option<Space>,
    /// How often the power was cut.
    boots: u128,
    /// How often the durable content may have changed.
    durable_changes: u64,
}

/// A disk in memory. Clones share their content; [`MemoryDisk::fork`] copies it.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    state: Arc<Mutex<State>>,
}

impl Default for MemoryDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryDisk {
    /// An empty disk: a root directory without entries.
    pub fn new() -> Self {
        let state = State {
            inodes: vec![Inode::Dir(Dir::default())],
            fuse: None,
            space: None,
            boots: 0,
            durable_changes: 0,
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An independent copy of the disk as it is now, with no directory locked.
    #[must_use]
    pub fn fork(&self) -> Self {
        let mut state = self.state().clone();
        for inode in &mut state.inodes {
            if let Inode::Dir(dir) = inode {
                dir.locked = false;
            }
        }
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Lets this many further requests succeed, and fails every one after that, as if the process had died there.
    /// `None` removes the limit.
    pub fn set_fuse(&self, requests: Option<u64>) {
        self.state().fuse = requests;
    }

    /// Lets [`Fs::space`] report this. The disk takes writes all the same.
    pub fn set_space(&self, space: Space) {
        self.state().space = Some(space);
    }

    /// Executes a request during which the process dies: a random number of the first bytes of a write arrives. Other
    /// requests have no effect.
    pub fn execute_cut_short(&self, request: &DiskRequest, random: &mut impl RandomSource) {
        if let DiskRequest::Write { path, offset, data } = request {
            let bytes: Vec<u8> = data.iter().flat_map(|piece| piece.iter().copied()).collect();
            let keep = random.below(bytes.len() as u64 + 1) as usize;
            // A write that is refused leaves nothing behind, like one that the process never began.
            let _ = self.state().write(path, *offset, &[&bytes[..keep]]);
        }
    }

    /// Lets a sync of this file fail. As on Linux, its new bytes stay in the cache and count as written, so a later sync
    /// succeeds without them. Only bytes that are written again can become durable.
    ///
    /// # Panics
    /// When there is no such file.
    pub fn fail_sync(&self, path: &Path) {
        self.state().file_mut(path).expect("the test names a file that exists").fail_sync();
    }

    /// How often the durable content may have changed. While the number stays the same, so does the content.
    pub fn durable_changes(&self) -> u64 {
        self.state().durable_changes
    }

    /// Cuts the power. Synced data stays; `survival` and `random` decide what stays of the rest. Releases all locks.
    pub fn cut_power(&self, survival: Survival, random: &mut impl RandomSource) {
        let mut state = self.state();
        state.durable_changes += 1;
        state.cut_power(survival, random);
    }

    /// Changes the bytes of a file, durably, as a failing disk or another program would.
    ///
    /// # Panics
    /// When there is no such file.
    pub fn tamper(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.state();
        state.durable_changes += 1;
        let file = state.file_mut(path).expect("the test names a file that exists");
        change(&mut file.bytes);
        file.sync();
        file.is_damaged = true;
    }

    /// The paths of all files below a directory, sorted. Empty when there is no such directory.
    pub fn files(&self, dir: &Path) -> Vec<PathBuf> {
        let paths = self.list(dir).unwrap_or_default().into_iter().map(|name| dir.join(name));
        paths.flat_map(|path| if self.len(&path).is_ok() { vec![path] } else { self.files(&path) }).collect()
    }

    /// Removes a file, or a directory with its content, for good. Does nothing when it does not exist.
    pub fn lose(&self, path: &Path) {
        let mut state = self.state();
        state.durable_changes += 1;
        if let Ok((dir, name)) = state.place(path) {
            dir.entries.remove(name);
            dir.durable.remove(name);
            dir.pending.retain(|change| !change.concerns(name));
        }
    }

    /// Passes the durable bytes of a file to `read`. `None` when a power cut could lose the file's path.
    pub fn durable<T>(&self, dir: &Path, name: &str, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let state = self.state();
        match &state.inodes[*state.durable_dir(dir)?.durable.get(name)?] {
            Inode::File(file) if file.old.is_empty() && file.unwritten.is_empty() => {
                Some(read(&file.bytes[..file.synced]))
            }
            Inode::File(file) => {
                let mut durable = file.clone();
                durable.restore(|_| false);
                durable.lose_unwritten();
                Some(read(&durable.bytes[..durable.synced]))
            }
            Inode::Dir(_) => None,
        }
    }

    /// The durable names in a directory that sort after `name`, sorted. Empty when a power cut could lose the
    /// directory.
    pub fn durable_names_after(&self, dir: &Path, name: &str) -> Vec<String> {
        let state = self.state();
        let after = (Bound::Excluded(name), Bound::Unbounded);
        let names = state.durable_dir(dir).map(|dir| dir.durable.range::<str, _>(after));
        names.into_iter().flatten().map(|(name, _)| name.to_string()).collect()
    }
}

fn names(path: &Path) -> impl Iterator<Item = &str> {
    path.components().filter_map(|part| match part {
        Component::Normal(name) => name.to_str(),
        _ => None,
    })
}

fn not_found() -> io::Error {
    ErrorKind::NotFound.into()
}

impl State {
    fn find(&self, path: &Path) -> io::Result<InodeNumber> {
        names(path).try_fold(ROOT, |at, name| match &self.inodes[at] {
            Inode::Dir(dir) => dir.entries.get(name).copied().ok_or_else(not_found),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        })
    }

    fn dir(&self, path: &Path) -> io::Result<&Dir> {
        match &self.inodes[self.find(path)?] {
            Inode::Dir(dir) => Ok(dir),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn dir_mut(&mut self, path: &Path) -> io::Result<&mut Dir> {
        let at = self.find(path)?;
        match &mut self.inodes[at] {
            Inode::Dir(dir) => Ok(dir),
            Inode::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn file(&self, path: &Path) -> io::Result<&File> {
        match &self.inodes[self.find(path)?] {
            Inode::File(file) => Ok(file),
            Inode::Dir(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    fn file_mut(&mut self, path: &Path) -> io::Result<&mut File> {
        let at = self.find(path)?;
        match &mut self.inodes[at] {
            Inode::File(file) => Ok(file),
            Inode::Dir(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    /// The directory, if no power cut can lose its path.
    fn durable_dir(&self, path: &Path) -> Option<&Dir> {
        let mut at = ROOT;
        for name in names(path) {
            let Inode::Dir(dir) = &self.inodes[at] else { return None };
            at = *dir.durable.get(name)?;
        }
        match &self.inodes[at] {
            Inode::Dir(dir) => Some(dir),
            Inode::File(_) => None,
        }
    }

    /// Splits a path into its directory and its name there.
    fn place<'a>(&mut self, path: &'a Path) -> io::Result<(&mut Dir, &'a str)> {
        let invalid = || io::Error::from(ErrorKind::InvalidInput);
        let name = names(path).last().ok_or_else(invalid)?;
        let parent = path.parent().ok_or_else(invalid)?;
        Ok((self.dir_mut(parent)?, name))
    }

    fn link(&mut self, path: &Path, inode: Inode) -> io::Result<()> {
        let number = self.inodes.len();
        let (dir, name) = self.place(path)?;
        if dir.entries.contains_key(name) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        dir.change(Change::Link(name.into(), number));
        self.inodes.push(inode);
        Ok(())
    }

    fn unlink(&mut self, path: &Path) -> io::Result<()> {
        let (dir, name) = self.place(path)?;
        if !dir.entries.contains_key(name) {
            return Err(not_found());
        }
        dir.change(Change::Unlink(name.into()));
        Ok(())
    }

    fn write(&mut self, path: &Path, offset: u64, pieces: &[&[u8]]) -> io::Result<()> {
        let is_segment = path.extension().is_some_and(|extension| extension == "seg");
        let file = self.file_mut(path)?;
        let mut at = usize::try_from(offset).unwrap_or(usize::MAX);
        if at > file.bytes.len() {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a write may not leave a gap in its file"));
        }
        for piece in pieces {
            let (over, beyond) = piece.split_at(piece.len().min(file.bytes.len() - at));
            if is_segment && !file.is_damaged && file.bytes[at..at + over.len()] != *over {
                return Err(io::Error::new(ErrorKind::InvalidInput, "the bytes of a segment may not change"));
            }
            file.write_again(at..at + piece.len());
            file.write_over(at, over);
            file.bytes.extend_from_slice(beyond);
            at += piece.len();
        }
        Ok(())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        if from.parent() != to.parent() {
            return Err(io::Error::new(ErrorKind::InvalidInput, "a rename must stay in its directory"));
        }
        let inode = self.find(from)?;
        if let (Inode::Dir(_), Ok(_)) = (&self.inodes[inode], self.find(to)) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let new = names(to).last().ok_or(ErrorKind::InvalidInput)?;
        let (dir, name) = self.place(from)?;
        dir.change(Change::Rename { from: name.into(), to: new.into(), inode });
        Ok(())
    }

    fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let children: Vec<Box<str>> = match self.dir(path) {
            Ok(dir) => dir.entries.keys().cloned().collect(),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        for name in children {
            self.dir_mut(path)?.change(Change::Unlink(name));
        }
        self.unlink(path)
    }

    fn execute(&mut self, request: &DiskRequest) -> io::Result<()> {
        if let Some(left) = &mut self.fuse {
            if *left == 0 {
                return Err(io::Error::other("the process died here"));
            }
            *left -= 1;
        }
        match request {
            DiskRequest::CreateDir { path } => match self.link(path, Inode::Dir(Dir::default())) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => self.dir(path).map(|_| ()),
                done => done,
            },
            DiskRequest::Create { path } => self.link(path, Inode::File(File::default())),
            DiskRequest::Write { path, offset, data } => {
                let pieces: Vec<&[u8]> = data.iter().map(|piece| &piece[..]).collect();
                self.write(path, *offset, &pieces)
            }
            // The ballast stays empty, because nothing reads its many megabytes.
            DiskRequest::Allocate { path, bytes } if layout::is_overwritten(path) => {
                let file = self.file_mut(path)?;
                file.bytes.resize(file.bytes.len().max(*bytes as usize), 0);
                Ok(())
            }
            DiskRequest::Allocate { path, .. } | DiskRequest::Uncache { path } => self.file(path).map(|_| ()),
            DiskRequest::SyncData { path } => {
                self.durable_changes += 1;
                self.file_mut(path)?.sync();
                Ok(())
            }
            DiskRequest::SyncDir { path } => {
                self.durable_changes += 1;
                let dir = self.dir_mut(path)?;
                if !dir.pending.is_empty() {
                    dir.durable = dir.entries.clone();
                    dir.pending.clear();
                }
                Ok(())
            }
            DiskRequest::SyncAll { files, dirs, .. } => {
                let syncs = files.iter().map(|path| DiskRequest::SyncData { path: path.clone() });
                let syncs = syncs.chain(dirs.iter().map(|path| DiskRequest::SyncDir { path: path.clone() }));
                for sync in syncs {
                    match self.execute(&sync) {
                        Err(error) if error.kind() == ErrorKind::NotFound => {}
                        done => done?,
                    }
                }
                Ok(())
            }
            DiskRequest::Rename { from, to } => self.rename(from, to),
            DiskRequest::RemoveFile { path } => match self.file(path) {
                Ok(_) => self.unlink(path),
                Err(_) => Ok(()),
            },
            DiskRequest::RemoveDir { path } => self.remove_dir(path),
        }
    }

    fn cut_power(&mut self, survival: Survival, random: &mut impl RandomSource) {
        self.fuse = None;
        self.boots += 1;
        let mut returned = Vec::new();
        for inode in &mut self.inodes {
            match inode {
                Inode::File(file) => file.cut_power(survival, random),
                Inode::Dir(dir) => {
                    let before = dir.entries.clone();
                    dir.cut_power(survival, random);
                    let present = dir.entries.iter();
                    returned.extend(
                        present.filter(|(name, it)| before.get(*name) != Some(it)).map(|(_, it)| *it),
                    );
                }
            }
        }
        // A removed file is back, perhaps under the name of a newer one. Its bytes count for nothing.
        for inode in returned {
            if let Inode::File(file) = &mut self.inodes[inode] {
                file.is_damaged = true;
            }
        }
    }
}

impl File {
    fn sync(&mut self) {
        self.synced = self.bytes.len();
        self.old.clear();
        self.is_damaged = false;
    }

    fn fail_sync(&mut self) {
        let mut failed = std::mem::take(&mut self.old);
        if self.synced < self.bytes.len() {
            for sector in self.synced / SECTOR..self.bytes.len().div_ceil(SECTOR) {
                let durable = sector * SECTOR..self.synced.max(sector * SECTOR);
                failed.entry(sector).or_insert_with(|| self.bytes[durable].to_vec());
            }
        }
        for (sector, old) in failed {
            self.unwritten.entry(sector).or_insert(old);
        }
    }

    /// The sectors with these bytes are written again, so the next sync includes them.
    fn write_again(&mut self, bytes: std::ops::Range<usize>) {
        for sector in bytes.start / SECTOR..bytes.end.div_ceil(SECTOR) {
            let Some(mut old) = self.unwritten.remove(&sector) else { continue };
            let start = sector * SECTOR;
            if start < self.synced {
                old.resize(self.synced.min(start + SECTOR) - start, 0);
                self.old.insert(sector, old);
            }
        }
    }

    /// Gives back the durable content to the sectors whose sync has failed.
    fn lose_unwritten(&mut self) {
        for (sector, old) in std::mem::take(&mut self.unwritten) {
            let end = self.bytes.len().min((sector + 1) * SECTOR);
            if let Some(present) = self.bytes.get_mut(sector * SECTOR..end) {
                let (durable, new) = present.split_at_mut(old.len().min(present.len()));
                durable.copy_from_slice(&old[..durable.len()]);
                new.fill(0);
                self.is_damaged = true;
            }
        }
    }

    fn write_over(&mut self, at: usize, bytes: &[u8]) {
        let end = (at + bytes.len()).min(self.synced);
        for sector in (at / SECTOR..).take_while(|sector| sector * SECTOR < end) {
            let durable = sector * SECTOR..((sector + 1) * SECTOR).min(self.synced);
            self.old.entry(sector).or_insert_with(|| self.bytes[durable].to_vec());
        }
        self.bytes[at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Gives back the old bytes to all overwritten sectors but those that `survives`.
    fn restore(&mut self, mut survives: impl FnMut(usize) -> bool) {
        for (sector, old) in std::mem::take(&mut self.old) {
            let present = &mut self.bytes[sector * SECTOR..][..old.len()];
            if present != old && !survives(sector) {
                present.copy_from_slice(&old);
            }
        }
    }

    fn cut_power(&mut self, survival: Survival, random: &mut impl RandomSource) {
        self.lose_unsynced(survival, random);
        self.lose_unwritten();
    }

    fn lose_unsynced(&mut self, survival: Survival, random: &mut impl RandomSource) {
        let oldest = random.below(self.old.len() as u64 + 1) as usize;
        let first_lost = self.old.keys().nth(oldest).copied().unwrap_or(usize::MAX);
        self.restore(|sector| match survival {
            Survival::None => false,
            Survival::Prefix => sector < first_lost,
            Survival::Subset => random.below(1000) < 500,
        });
        let unsynced = self.bytes.len() - self.synced;
        if unsynced == 0 {
            return;
        }
        self.is_damaged = true;
        match survival {
            Survival::None => self.bytes.truncate(self.synced),
            Survival::Prefix => {
                self.bytes.truncate(self.synced + random.below(unsynced as u64 + 1) as usize);
            }
            Survival::Subset => self.tear(random),
        }
        self.synced = self.bytes.len();
    }

    /// Keeps each unsynced sector with probability 1/2. A lost sector before a kept one reads as zeros. In one of four
    /// cases the new length of the file survives, even if its last sectors do not.
    fn tear(&mut self, random: &mut impl RandomSource) {
        let mut end = if random.below(1000) < 250 { self.bytes.len() } else { self.synced };
        let mut at = self.synced;
        while at < self.bytes.len() {
            let next = ((at / SECTOR + 1) * SECTOR).min(self.bytes.len());
            if random.below(1000) < 500 {
                end = end.max(next);
            } else {
                self.bytes[at..next].fill(0);
            }
            at = next;
        }
        self.bytes.truncate(end);
    }
}

impl Dir {
    fn cut_power(&mut self, survival: Survival, random: &mut impl RandomSource) {
        self.locked = false;
        if self.pending.is_empty() {
            return;
        }
        let pending = std::mem::take(&mut self.pending);
        let oldest = random.below(pending.len() as u64 + 1) as usize;
        for (nth, change) in pending.iter().enumerate() {
            let survives = match survival {
                Survival::None => false,
                Survival::Prefix => nth < oldest,
                Survival::Subset => random.below(1000) < 500,
            };
            if survives {
                change.apply(&mut self.durable);
            }
        }
        self.entries = self.durable.clone();
    }
}

/// Releases a directory's lock when dropped.
struct Lock {
    disk: MemoryDisk,
    inode: InodeNumber,
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Some(Inode::Dir(dir)) = self.disk.state().inodes.get_mut(self.inode) {
            dir.locked = false;
        }
    }
}

impl Fs for MemoryDisk {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        self.state().execute(request)
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let state = self.state();
        let bytes = &state.file(path)?.bytes;
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
        let to = from.saturating_add(len).min(bytes.len());
        Ok(bytes[from..to].to_vec())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.state();
        Ok(state.dir(dir)?.entries.keys().map(|name| name.to_string()).collect())
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        Ok(self.state().file(path)?.bytes.len() as u64)
    }

    fn boot(&self) -> io::Result<Option<u128>> {
        Ok(Some(self.state().boots))
    }

    fn space(&self, _dir: &Path) -> io::Result<Option<Space>> {
        Ok(self.state().space)
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let mut state = self.state();
        let inode = state.find(dir)?;
        let dir = state.dir_mut(dir)?;
        if dir.locked {
            return Err(ErrorKind::WouldBlock.into());
        }
        dir.locked = true;
        Ok(Box::new(Lock { disk: self.clone(), inode }))
    }
}
