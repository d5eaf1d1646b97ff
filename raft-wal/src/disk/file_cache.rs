//! The open files of a [`RealFs`](crate::RealFs), by path. The least recently used one leaves first.
//!
//! Files that leave are returned, so that the caller can close them without its lock.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::ops::Bound::{Included, Unbounded};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::sync::{Arc, Mutex};

use crate::disk::direct::DirectFile;

/// An open file.
#[derive(Debug)]
pub(crate) struct Descriptors {
    /// Reads and writes through the page cache, and syncs the writes of both descriptors.
    pub(super) cached: File,
    pub(super) direct: DirectFile,
    /// Held during a write. A flush and a maintenance may write the same bytes, one of them directly.
    pub(super) writing: Mutex<()>,
}

impl AsFd for Descriptors {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.cached.as_fd()
    }
}

impl From<File> for Descriptors {
    fn from(cached: File) -> Self {
        Self { cached, direct: DirectFile::default(), writing: Mutex::default() }
    }
}

#[derive(Debug)]
pub(crate) struct FileCache {
    capacity: usize,
    files: HashMap<Arc<Path>, OpenFile>,
    by_last_use: BTreeMap<u64, Arc<Path>>,
    /// The same paths, sorted, so that the files of one directory are found without looking at all others.
    paths: BTreeSet<Arc<Path>>,
    /// Counts the uses of all files.
    uses: u64,
    has_closed_unsynced: bool,
    /// Evicted files that stay open until they are synced. `None` if they may be closed without that.
    evicted_unsynced: Option<Vec<Arc<Descriptors>>>,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<Descriptors>,
    last_use: u64,
    is_unsynced: bool,
}

impl FileCache {
    /// A cache for `capacity` files, and at least one.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity: capacity.max(1),
            files: HashMap::new(),
            by_last_use: BTreeMap::new(),
            paths: BTreeSet::new(),
            uses: 0,
            has_closed_unsynced: false,
            evicted_unsynced: None,
        }
    }

    pub(crate) fn get(&mut self, path: &Path) -> Option<Arc<Descriptors>> {
        let found = self.files.get_mut(path)?;
        if found.last_use != self.uses {
            let path = self.by_last_use.remove(&found.last_use).expect("both maps have each file");
            self.uses += 1;
            found.last_use = self.uses;
            self.by_last_use.insert(self.uses, path);
        }
        Some(found.file.clone())
    }

    /// Adds a file. Returns the one that has made room for it.
    pub(crate) fn insert(&mut self, path: &Path, file: Arc<Descriptors>) -> Option<Arc<Descriptors>> {
        let is_full = self.files.len() >= self.capacity;
        let left = self.remove(path).or_else(|| if is_full { self.evict() } else { None });
        let path: Arc<Path> = path.into();
        self.uses += 1;
        self.by_last_use.insert(self.uses, path.clone());
        self.paths.insert(path.clone());
        self.files.insert(path, OpenFile { file, last_use: self.uses, is_unsynced: false });
        left
    }

    /// Takes out the least recently used file.
    pub(crate) fn evict(&mut self) -> Option<Arc<Descriptors>> {
        let (_, path) = self.by_last_use.pop_first()?;
        let oldest = self.files.remove(&path).expect("both maps have each file");
        self.paths.remove(&path);
        if oldest.is_unsynced {
            self.note_evicted_unsynced(&oldest.file);
        }
        Some(oldest.file)
    }

    /// Takes out a file that has lost its name.
    pub(crate) fn remove(&mut self, path: &Path) -> Option<Arc<Descriptors>> {
        let found = self.files.remove(path)?;
        self.by_last_use.remove(&found.last_use);
        self.paths.remove(path);
        Some(found.file)
    }

    /// Like [`FileCache::remove`], for the path and all paths below it.
    pub(crate) fn remove_all(&mut self, top: &Path) -> Vec<Arc<Descriptors>> {
        let from_top = self.paths.range::<Path, _>((Included(top), Unbounded));
        let paths: Vec<_> = from_top.take_while(|path| path.starts_with(top)).cloned().collect();
        paths.iter().filter_map(|path| self.remove(path)).collect()
    }

    /// Remembers that the file has writes that were not synced.
    pub(crate) fn set_unsynced(&mut self, path: &Path, file: &Arc<Descriptors>) {
        match self.files.get_mut(path) {
            Some(found) => found.is_unsynced = true,
            // Another thread has evicted it since.
            None => self.note_evicted_unsynced(file),
        }
    }

    pub(crate) fn set_synced(&mut self, path: &Path) {
        if let Some(found) = self.files.get_mut(path) {
            found.is_unsynced = false;
        }
    }

    fn note_evicted_unsynced(&mut self, file: &Arc<Descriptors>) {
        match &mut self.evicted_unsynced {
            Some(evicted) => evicted.push(file.clone()),
            None => self.has_closed_unsynced = true,
        }
    }

    /// From now on, evicted files with unsynced writes stay open until [`FileCache::take_evicted_unsynced`].
    pub(crate) fn sync_before_closing(&mut self) {
        self.evicted_unsynced.get_or_insert_default();
    }

    pub(crate) fn syncs_before_closing(&self) -> bool {
        self.evicted_unsynced.is_some()
    }

    pub(crate) fn has_evicted_unsynced(&self) -> bool {
        self.evicted_unsynced.as_ref().is_some_and(|evicted| !evicted.is_empty())
    }

    /// The caller must sync these files before it drops them.
    pub(crate) fn take_evicted_unsynced(&mut self) -> Vec<Arc<Descriptors>> {
        self.evicted_unsynced.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Whether a file with unsynced writes was evicted since the last call. If the kernel then fails to write it, and
    /// forgets the file, a later fdatasync of it succeeds all the same.
    pub(crate) fn take_closed_unsynced(&mut self) -> bool {
        std::mem::take(&mut self.has_closed_unsynced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn insert(cache: &mut FileCache, path: &str) {
        cache.insert(Path::new(path), Arc::new(tempfile::tempfile().unwrap().into()));
    }

    fn oldest_first(cache: &FileCache) -> Vec<&str> {
        assert_eq!(cache.files.len(), cache.by_last_use.len());
        assert_eq!(cache.files.len(), cache.paths.len());
        cache.by_last_use.values().map(|path| path.to_str().unwrap()).collect()
    }

    #[test]
    fn a_full_cache_closes_the_file_that_was_used_longest_ago() {
        let mut cache = FileCache::new(3);
        ["a/1", "a/2", "ab/1"].into_iter().for_each(|path| insert(&mut cache, path));
        assert!(cache.get(Path::new("a/1")).is_some());
        insert(&mut cache, "a/3");
        insert(&mut cache, "a/3");
        assert_eq!(oldest_first(&cache), ["ab/1", "a/1", "a/3"]);
        assert_eq!(cache.remove_all(Path::new("a")).len(), 2);
        assert_eq!(oldest_first(&cache), ["ab/1"]);
    }

    #[test]
    fn a_file_that_is_closed_before_its_sync_is_reported_once() {
        let mut cache = FileCache::new(1);
        insert(&mut cache, "synced");
        insert(&mut cache, "written");
        let written = cache.get(Path::new("written")).unwrap();
        cache.set_unsynced(Path::new("written"), &written);
        assert!(!cache.take_closed_unsynced());
        insert(&mut cache, "next");
        assert!(cache.take_closed_unsynced());
        assert!(!cache.take_closed_unsynced());
        cache.set_unsynced(Path::new("written"), &written);
        assert!(cache.take_closed_unsynced(), "it was closed during a write");
    }
}
