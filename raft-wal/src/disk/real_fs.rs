//! A real disk, through system calls.
//!
//! A cached file must be the one that its path names now. So files are opened, created and renamed under the lock of their
//! cache. All that can take long runs outside it: reads, writes, syncs, removals and the closing of files.
//!
//! When the process has no free descriptor, the disk is not at fault. We close a cached file and try again. If there is
//! none, we wait.
//!
//! The kernel may forget that a write has failed once the file is closed. Where syncfs(2) is reliable, it still reports
//! that. Elsewhere a file is synced before it is closed, and syncfs(2) is never called.
//!
//! Every sync of a file or a directory must be [`File::sync_data`] or [`File::sync_all`]. On macOS these use `F_FULLFSYNC`,
//! whereas fsync(2) leaves the data in the drive's cache.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, IoSlice};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::fs::{FlockOperation, flock};
use rustix::io::pread;

use crate::disk::direct::{self, DirectWriter};
use crate::disk::file_cache::{Descriptors, FileCache};
use crate::disk::fs::{Birth, DiskRequest, Fs};
use crate::disk::layout;
use crate::disk::open_files;
use crate::disk::platform;
use crate::disk::running_reads::RunningReads;
use crate::disk::side_by_side;
use crate::disk::space::Space;
use crate::disk::striped_cache::StripedCache;

/// The largest number of cached files, unless the program chooses one.
const DESCRIPTORS: usize = 16_384;
/// The pause before the next try when there is no free descriptor.
const DESCRIPTOR_RETRY: Duration = Duration::from_millis(20);
/// From more files and directories than this on, one syncfs(2) replaces their syncs. It hands the disk everything at once,
/// so the journal then waits for tens of milliseconds.
pub(crate) const SYNCS: usize = 256;
/// The kernel takes at most 1024 pieces in one vectored write (IOV_MAX).
const PIECES: usize = 1024;
/// How long a log is written through the page cache after a reader has needed that.
const FOLLOWED_FOR: Duration = Duration::from_secs(120);
/// The most logs for which that is remembered.
const FOLLOWED_MAX: usize = 16_384;

/// Executes requests with system calls. Several logs can share one behind an `Arc`.
///
/// Only the owner can enter the directories that it creates, because a log may contain secrets.
#[derive(Debug)]
pub struct RealFs {
    cache: StripedCache,
    /// The log directories in which syncfs(2) is reliable, open since they were locked.
    dirs: Mutex<HashMap<PathBuf, Arc<File>>>,
    /// The first failed sync of an evicted file. Locked during these syncs, so that no other sync overtakes one.
    eviction_failure: Mutex<Option<io::Error>>,
    direct: DirectWriter,
    /// The directories in which a reader near the end has needed a file, and when.
    followed: Mutex<HashMap<PathBuf, Instant>>,
    reads: RunningReads,
}

impl Default for RealFs {
    fn default() -> Self {
        Self::new()
    }
}

impl RealFs {
    /// Caches an eighth of the files that the process may open, and at most 16,384.
    pub fn new() -> Self {
        let share = usize::try_from(open_files::limit() / 8).unwrap_or(usize::MAX);
        Self::with_descriptors(share.min(DESCRIPTORS))
    }

    /// Caches at most `capacity` open files, and at least one. A file that another thread is using may stay open beyond
    /// that until its call ends. Up to 512 files that are written with direct I/O take two descriptors.
    pub fn with_descriptors(capacity: usize) -> Self {
        let cache = StripedCache::new(capacity);
        let (dirs, eviction_failure, direct, followed, reads) = Default::default();
        Self { cache, dirs, eviction_failure, direct, followed, reads }
    }

    /// For how long the oldest unfinished read has waited for the disk. `None` if no read is running.
    pub fn longest_running_read(&self) -> Option<Duration> {
        self.reads.longest()
    }

    fn dirs(&self) -> MutexGuard<'_, HashMap<PathBuf, Arc<File>>> {
        self.dirs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Repeats a call until there is a descriptor for it. The caller must not hold the lock of the cache.
    fn with_descriptor<T>(&self, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match call() {
                Err(error) if open_files::are_used_up(&error) => {
                    if self.cache.each().find_map(|mut cache| cache.evict()).is_none() {
                        std::thread::sleep(DESCRIPTOR_RETRY);
                    }
                    let _ = self.sync_evicted();
                }
                other => return other,
            }
        }
    }

    fn file(&self, path: &Path) -> io::Result<Arc<Descriptors>> {
        self.with_descriptor(|| self.cached_or_opened(path))
    }

    fn cached_or_opened(&self, path: &Path) -> io::Result<Arc<Descriptors>> {
        let mut cache = self.cache.of(path);
        if let Some(found) = cache.get(path) {
            return Ok(found);
        }
        // A dump may run as a user who may only read the file.
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => File::open(path)?,
            other => other?,
        };
        Ok(self.keep(cache, path, file))
    }

    /// Caches a file that was opened under this lock.
    fn keep(&self, mut cache: MutexGuard<'_, FileCache>, path: &Path, file: File) -> Arc<Descriptors> {
        let file = Arc::new(Descriptors::from(file));
        let _evicted = cache.insert(path, file.clone());
        let must_sync = cache.has_evicted_unsynced();
        drop(cache);
        if must_sync {
            let _ = self.sync_evicted();
        }
        file
    }

    fn sync_data(&self, path: &Path) -> io::Result<()> {
        let file = self.file(path)?;
        // A write during the sync counts as unsynced.
        self.cache.of(path).set_synced(path);
        retried(|| file.cached.sync_data())?;
        self.sync_evicted()
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let dir = self.with_descriptor(|| File::open(path))?;
        retried(|| dir.sync_all())
    }

    fn sync_all(&self, log_dir: &Path, files: &[Arc<Path>], dirs: &[Arc<Path>]) -> io::Result<()> {
        let (is_all, held) = {
            let open = self.dirs();
            let is_all = open.contains_key(log_dir) && files.len() + dirs.len() > SYNCS;
            // Several logs can share this cache, so the closed file may belong to another one.
            let is_anywhere =
                self.cache.each().fold(false, |any, mut cache| any | cache.take_closed_unsynced());
            let is_held = |dir: &Path| is_anywhere || (is_all && dir == log_dir);
            let held = open.iter().filter(|(dir, _)| is_held(dir)).map(|(_, held)| held.clone());
            (is_all, held.collect::<Vec<_>>())
        };
        if !is_all {
            let syncs: Vec<_> =
                files.iter().map(|it| (it, false)).chain(dirs.iter().map(|it| (it, true))).collect();
            let threads = side_by_side::threads_for_urgent(syncs.len());
            side_by_side::try_for_each(syncs, threads, |(path, is_dir)| {
                or_absent(if is_dir { self.sync_dir(path) } else { self.sync_data(path) })
            })?;
        }
        held.iter().try_for_each(|dir| retried(|| platform::syncfs(dir)))
    }

    /// Syncs and closes the files that the cache has evicted with unsynced writes. The caller must not hold the lock of
    /// the cache. A failure is returned by this call and by all later ones, so a reader may ignore it.
    fn sync_evicted(&self) -> io::Result<()> {
        if !self.cache.each().take(1).any(|cache| cache.syncs_before_closing()) {
            return Ok(());
        }
        let mut failure = self.eviction_failure.lock().unwrap_or_else(PoisonError::into_inner);
        let evicted: Vec<_> = self.cache.each().flat_map(|mut cache| cache.take_evicted_unsynced()).collect();
        for file in evicted {
            if let Err(error) = retried(|| file.cached.sync_data()) {
                failure.get_or_insert(error);
            }
        }
        // Not of the original kind: callers take `NotFound` for a file that needs no sync.
        failure.as_ref().map_or(Ok(()), |why| Err(io::Error::other(format!("an earlier sync failed: {why}"))))
    }

    fn write(&self, path: &Path, mut offset: u64, data: &[Bytes]) -> io::Result<()> {
        let file = self.file(path)?;
        let mut slices = [IoSlice::new(&[]); 64];
        let mut many: Vec<IoSlice<'_>>;
        let all: &mut [IoSlice<'_>] = if data.len() <= slices.len() {
            for (slot, piece) in slices.iter_mut().zip(data) {
                *slot = IoSlice::new(piece);
            }
            &mut slices[..data.len()]
        } else {
            many = data.iter().map(|piece| IoSlice::new(piece)).collect();
            &mut many
        };
        let mut rest = all;
        let end = offset + data.iter().map(|piece| piece.len() as u64).sum::<u64>();
        let writing = file.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(part) = direct::part(offset..end, || layout::is_segment(path) && self.is_followed(path)) {
            offset = self.direct.write((path, &file.cached, &file.direct), part, &mut rest)?;
        }
        write_cached(&file.cached, offset, rest)?;
        drop(writing);
        self.cache.of(path).set_unsynced(path, &file);
        Ok(())
    }

    fn followed(&self) -> MutexGuard<'_, HashMap<PathBuf, Instant>> {
        self.followed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the log of this file has a reader that lags behind the entries in memory. It would have to wait for the disk to
    /// read what is written directly.
    fn is_followed(&self, path: &Path) -> bool {
        path.parent()
            .is_some_and(|dir| self.followed().get(dir).is_some_and(|at| at.elapsed() < FOLLOWED_FOR))
    }
}

fn read_cached(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    // The kernel fills the vector, so there is no need to write zeros first.
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let next = offset + bytes.len() as u64;
        if retried(|| Ok(pread(file, spare_capacity(&mut bytes), next)?))? == 0 {
            break;
        }
    }
    bytes.truncate(len); // The capacity may be larger.
    Ok(bytes)
}

fn write_cached(file: &File, mut offset: u64, mut rest: &mut [IoSlice<'_>]) -> io::Result<()> {
    IoSlice::advance_slices(&mut rest, 0); // Skips empty pieces, so that no write has zero bytes.
    while !rest.is_empty() {
        match rustix::io::pwritev(file, &rest[..rest.len().min(PIECES)], offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                offset += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn or_exists(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

fn or_absent(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(target_os = "linux")]
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    use rustix::fs::{FallocateFlags, fallocate};
    match retried(|| Ok(fallocate(file, FallocateFlags::empty(), 0, bytes)?)) {
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
        done => done,
    }
}

#[cfg(target_os = "linux")]
fn uncache(file: &File, offset: u64) {
    // This is only advice: without it, the disk is slower.
    let _ = rustix::fs::fadvise(file, offset, None, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
fn uncache(_file: &File, _offset: u64) {}

/// Reserves nothing. On macOS, rustix's `fallocate` ends with ftruncate(2), which would cut off the end of a longer file.
#[cfg(not(target_os = "linux"))]
fn allocate(_file: &File, _bytes: u64) -> io::Result<()> {
    Ok(())
}

fn retried<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            other => return other,
        }
    }
}

impl Fs for RealFs {
    fn execute(&self, request: &DiskRequest) -> io::Result<()> {
        match request {
            DiskRequest::CreateDir { path } => or_exists(DirBuilder::new().mode(0o700).create(path)),
            DiskRequest::Create { path } => self.with_descriptor(|| {
                let cache = self.cache.of(path);
                let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
                if layout::is_overwritten(path) {
                    platform::overwrite_in_place(&file);
                }
                self.keep(cache, path, file);
                Ok(())
            }),
            DiskRequest::Write { path, offset, data } => self.write(path, *offset, data),
            DiskRequest::Allocate { path, bytes } => allocate(&self.file(path)?.cached, *bytes),
            DiskRequest::Uncache { path } => {
                uncache(&self.file(path)?.cached, 0);
                Ok(())
            }
            DiskRequest::SyncData { path } => self.sync_data(path),
            DiskRequest::SyncDir { path } => self.sync_dir(path),
            DiskRequest::SyncAll { path, files, dirs } => self.sync_all(path, files, dirs),
            DiskRequest::Rename { from, to } => {
                let mut caches: Vec<_> = self.cache.each().collect();
                let _stale: Vec<_> = caches
                    .iter_mut()
                    .flat_map(|cache| [cache.remove_all(from), cache.remove_all(to)])
                    .collect();
                let renamed = fs::rename(from, to);
                drop(caches);
                renamed
            }
            // The cache comes second, because a reader can open the file until it has no name.
            DiskRequest::RemoveFile { path } => {
                let removed = fs::remove_file(path);
                let _stale = self.cache.of(path).remove(path);
                or_absent(removed)
            }
            DiskRequest::RemoveDir { path } => {
                let removed = self.with_descriptor(|| fs::remove_dir_all(path));
                let _stale: Vec<_> = self.cache.each().map(|mut cache| cache.remove_all(path)).collect();
                or_absent(removed)
            }
        }
    }

    fn execute_lanes<'a>(&self, lanes: Vec<&'a [DiskRequest]>) -> Result<(), (&'a DiskRequest, io::Error)> {
        side_by_side::try_for_each(lanes, side_by_side::THREADS, |lane| {
            lane.iter().try_for_each(|request| self.execute(request).map_err(|why| (request, why)))
        })
    }

    fn start_writeback(&self, path: &Path, offset: u64) {
        // Linux sends the dirty pages to the disk, and keeps them cached because they are still on their way.
        let cached = self.cache.of(path).get(path);
        if let Some(file) = cached {
            uncache(&file.cached, offset);
        }
    }

    fn note_reader(&self, segment: &Path) {
        let Some(dir) = segment.parent() else { return };
        let mut followed = self.followed();
        if let Some(at) = followed.get_mut(dir) {
            return *at = Instant::now();
        }

        if followed.len() >= FOLLOWED_MAX {
            followed.clear();
        }
        followed.insert(dir.to_path_buf(), Instant::now());
    }

    fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.reads.time(|| read_cached(&self.file(path)?.cached, offset, len))
    }

    #[cfg(target_os = "linux")]
    fn try_read_at(&self, path: &Path, offset: u64, len: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; len];
        let read = self.try_read_into(path, offset, &mut bytes)?;
        bytes.truncate(read);
        Some(bytes)
    }

    #[cfg(target_os = "linux")]
    fn try_read_into(&self, path: &Path, offset: u64, into: &mut [u8]) -> Option<usize> {
        use rustix::io::{ReadWriteFlags, preadv2};

        // To open a file can wait for the disk, and so can the thread that holds the lock.
        let file = self.cache.try_of(path)?.get(path)?;
        let read =
            preadv2(&file.cached, &mut [io::IoSliceMut::new(into)], offset, ReadWriteFlags::NOWAIT).ok()?;
        // The read ends early at the end of the file, but also at the first page that is not cached.
        (read == into.len() || offset + read as u64 >= file.cached.metadata().ok()?.len()).then_some(read)
    }

    #[cfg(target_os = "linux")]
    fn lend(&self, path: &Path) -> Option<Arc<dyn std::os::fd::AsFd + Send + Sync>> {
        Some(self.cache.try_of(path)?.get(path)?)
    }

    #[cfg(target_os = "linux")]
    fn uncache_range(&self, path: &Path, range: std::ops::Range<u64>) -> bool {
        // The kernel keeps a folio that lies only in part within the range.
        const LARGEST_FOLIO: u64 = 2 << 20;

        let start = range.start - range.start % LARGEST_FOLIO;
        let len = (range.end.next_multiple_of(LARGEST_FOLIO) - start).try_into().ok();
        let advise = |file: Arc<Descriptors>| {
            rustix::fs::fadvise(&file.cached, start, len, rustix::fs::Advice::DontNeed)
        };
        self.file(path).map(advise).is_ok()
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in self.with_descriptor(|| fs::read_dir(dir))? {
            // The log uses only UTF-8 names, so skip others.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        let metadata = fs::metadata(path).or_else(|error| {
            // The repair of a deleted segment reads the file that is still open.
            let open = layout::is_segment(path).then(|| self.cache.of(path).get(path)).flatten();
            open.ok_or(error)?.cached.metadata()
        });
        Ok(metadata?.len())
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let path = dir.join(layout::LOCK);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        let held = Arc::new(File::open(dir)?);
        if platform::has_reliable_syncfs(&held) {
            self.dirs().insert(dir.to_path_buf(), held);
        } else {
            self.dirs().remove(dir);
            self.cache.each().for_each(|mut cache| cache.sync_before_closing());
        }
        Ok(Box::new(file))
    }

    fn space(&self, dir: &Path) -> io::Result<Option<Space>> {
        let space = platform::space(dir)?;
        // A file system without a size, such as ramfs, reports zeros.
        Ok((space.total > 0).then_some(space))
    }

    fn boot(&self) -> io::Result<Option<u128>> {
        // Only Linux has this file. Without a boot id, an opening assumes that any crash may have been a power cut.
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        Ok(u128::from_str_radix(&id.trim().replace('-', ""), 16).ok())
    }

    fn birth(&self, path: &Path) -> io::Result<Option<Birth>> {
        platform::birth(path).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(fs: &RealFs, path: &Arc<Path>, offset: u64, data: Vec<Bytes>) {
        fs.execute(&DiskRequest::Write { path: path.clone(), offset, data }).unwrap();
    }

    #[test]
    fn a_write_of_more_pieces_than_the_kernel_takes_arrives_whole() {
        let dir = tempfile::tempdir().unwrap();
        let fs = RealFs::new();
        let path: Arc<Path> = dir.path().join("file").into();
        fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
        let pieces: Vec<Bytes> =
            (0..5000_usize).map(|n| Bytes::from(vec![n as u8; if n < 2000 { 0 } else { n % 7 }])).collect();
        write(&fs, &path, 3, pieces.clone());
        write(&fs, &path, 0, vec![Bytes::new(), Bytes::from_static(b"abc"), Bytes::new()]);
        fs.execute(&DiskRequest::SyncData { path: path.clone() }).unwrap();
        let expected = [&b"abc"[..], &pieces.concat()].concat();
        assert_eq!(fs.len(&path).unwrap(), expected.len() as u64);
        assert_eq!(fs.read_at(&path, 0, 1 << 20).unwrap(), expected);
        assert_eq!(fs.read_at(&path, expected.len() as u64, 10).unwrap(), []);
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(24))]

        /// Some writes repeat earlier bytes, as a flush does after a maintenance.
        #[test]
        fn writes_of_any_size_and_alignment_leave_exactly_their_bytes(
            writes in proptest::collection::vec((0..700_usize, -2..3_isize, 0..3_usize), 1..6),
            seed: u8,
        ) {
            let dir = tempfile::tempdir().unwrap();
            let (fs, path) = (RealFs::new(), Arc::<Path>::from(dir.path().join("file")));
            fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
            let pattern: Vec<u8> = (0..251).map(|n| n ^ seed).collect();
            let all = Bytes::from(pattern.repeat(60_000));
            let mut end = 0;
            for (blocks, beside, repeated) in writes {
                let start = end - end * repeated / 5;
                end = ((end / 4096 + blocks) * 4096).saturating_add_signed(beside).max(end);
                let cut = start + (end - start) / 3;
                write(&fs, &path, start as u64, vec![all.slice(start..cut), Bytes::new(), all.slice(cut..end)]);
                assert!(fs.read_at(&path, 0, all.len()).unwrap() == all[..end], "through the page cache");
            }
            fs.sync_data(&path).unwrap();
            fs.execute(&DiskRequest::Uncache { path: path.clone() }).unwrap();
            assert!(fs.read_at(&path, 0, all.len()).unwrap() == all[..end], "from the disk");
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_log_with_a_lagging_reader_stays_in_the_page_cache() {
        let dir = tempfile::tempdir().unwrap();
        let fs = RealFs::new();
        let [old, new]: [Arc<Path>; 2] = ["1.seg", "2.seg"].map(|name| dir.path().join(name).into());
        fs.execute(&DiskRequest::Create { path: new.clone() }).unwrap();
        fs.note_reader(&old);
        write(&fs, &new, 0, vec![Bytes::from(vec![7; 1_000_000])]);
        assert!(fs.file(&new).unwrap().direct.is_untried());
        assert!(!fs.is_followed(&dir.path().join("other/1")));
    }

    #[test]
    fn a_new_file_under_an_old_path_is_not_read_through_the_old_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let fs = RealFs::with_descriptors(4096); // With all stripes.
        let group: Arc<Path> = dir.path().join("group").into();
        let gone: Arc<Path> = dir.path().join("gone").into();
        let path: Arc<Path> = group.join("file").into();
        for round in 0..3_u8 {
            fs.execute(&DiskRequest::CreateDir { path: group.clone() }).unwrap();
            fs.execute(&DiskRequest::CreateDir { path: group.clone() }).unwrap();
            fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
            let again = fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap_err();
            assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
            write(&fs, &path, 0, vec![Bytes::from(vec![round; 10])]);
            assert_eq!(fs.read_at(&path, 0, 100).unwrap(), [round; 10]);
            fs.execute(&DiskRequest::SyncDir { path: group.clone() }).unwrap();
            fs.execute(&DiskRequest::Rename { from: group.clone(), to: gone.clone() }).unwrap();
            assert_eq!(fs.read_at(&path, 0, 1).unwrap_err().kind(), io::ErrorKind::NotFound);
            fs.execute(&DiskRequest::RemoveDir { path: gone.clone() }).unwrap();
            fs.execute(&DiskRequest::RemoveDir { path: gone.clone() }).unwrap();
        }
        assert_eq!(fs.list(&group).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn many_files_are_synced_at_once_and_missing_ones_are_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let fs = RealFs::with_descriptors(4);
        let _lock = fs.lock(dir.path()).unwrap();
        for count in [3, 2 * SYNCS] {
            let files: Vec<Arc<Path>> = (0..=count).map(|n| dir.path().join(n.to_string()).into()).collect();
            for path in &files[1..] {
                fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
                write(&fs, path, 0, vec![Bytes::from_static(b"x")]);
            }
            let dirs = vec![dir.path().into(), dir.path().join("gone").into()];
            let all = DiskRequest::SyncAll { path: dir.path().into(), files: files.clone(), dirs };
            fs.execute(&all).unwrap();
            for path in &files {
                fs.execute(&DiskRequest::RemoveFile { path: path.clone() }).unwrap();
            }
        }
    }

    #[test]
    fn more_files_than_the_cache_holds_keep_their_content() {
        let dir = tempfile::tempdir().unwrap();
        let fs = RealFs::with_descriptors(4);
        let paths: Vec<Arc<Path>> = (0..20).map(|n| dir.path().join(format!("{n:02}")).into()).collect();
        for path in &paths {
            fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
            write(&fs, path, 0, vec![Bytes::from(path.to_string_lossy().into_owned())]);
            fs.read_at(&paths[0], 0, 1).unwrap();
        }
        assert!(fs.cache.of(&paths[0]).get(&paths[0]).is_some(), "the file that is used most stays open");
        assert_eq!(fs.list(dir.path()).unwrap().len(), 20);
        for path in &paths {
            assert_eq!(fs.read_at(path, 0, 1000).unwrap(), path.to_string_lossy().as_bytes());
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn without_syncfs_a_failed_sync_of_an_evicted_file_fails_all_later_syncs() {
        let dir = tempfile::tempdir().unwrap();
        let fs = RealFs::with_descriptors(1);
        fs.cache.each().for_each(|mut cache| cache.sync_before_closing());
        // This device takes writes, and refuses to sync them.
        write(&fs, &Path::new("/dev/null").into(), 0, vec![Bytes::from_static(b"x")]);
        let path: Arc<Path> = dir.path().join("file").into();
        fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
        let all =
            DiskRequest::SyncAll { path: dir.path().into(), files: vec![path.clone()], dirs: Vec::new() };
        for request in [all, DiskRequest::SyncData { path }] {
            let error = fs.execute(&request).unwrap_err().to_string();
            assert!(error.starts_with("an earlier sync failed"), "{error}");
        }
    }

    /// A short answer means the end of the file, and a reader would take it for damage.
    #[cfg(target_os = "linux")]
    #[test]
    fn a_read_that_may_not_wait_returns_all_bytes_or_none() {
        const LEN: usize = 1 << 20;
        let dir = tempfile::tempdir().unwrap();
        let (fs, path) = (RealFs::new(), Arc::<Path>::from(dir.path().join("file")));
        fs.execute(&DiskRequest::Create { path: path.clone() }).unwrap();
        for offset in (0..LEN).step_by(4096) {
            write(&fs, &path, offset as u64, vec![Bytes::from(vec![7; 4096])]);
        }
        fs.sync_data(&path).unwrap();
        let half = LEN as u64 / 2;
        rustix::fs::fadvise(&fs.file(&path).unwrap().cached, half, None, rustix::fs::Advice::DontNeed)
            .unwrap();
        for (offset, len) in [(0, LEN), (0, 10), (0, 2 * LEN), (half, LEN), (LEN as u64, 1)] {
            let quick = fs.try_read_at(&path, offset, len);
            assert!(
                quick.is_none_or(|quick| quick.len() == len.min(LEN - offset as usize)),
                "{len} at {offset}"
            );
        }
        assert_eq!(RealFs::new().try_read_at(&path, 0, 10), None, "it opens no file");
    }
}
