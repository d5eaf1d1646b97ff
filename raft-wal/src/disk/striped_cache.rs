//! Splits the open files among several caches, each with its own lock.
//!
//! A reader that must not wait gives up if the lock of its file is taken, and moves to a thread that may block. With one
//! lock for all files, readers on many cores would often cause that for each other.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::disk::file_cache::FileCache;

const STRIPES: usize = 16;
/// A stripe is at least this large. In smaller stripes, a few busy files would evict each other by chance.
const STRIPE_FILES: usize = 64;

/// The caches. The path of a file decides which cache holds the file.
#[derive(Debug)]
pub(super) struct StripedCache {
    stripes: Box<[Mutex<FileCache>]>,
}

impl StripedCache {
    /// Caches for `capacity` files in all, and at least one.
    pub(super) fn new(capacity: usize) -> Self {
        let count = (capacity / STRIPE_FILES).clamp(1, STRIPES);
        Self { stripes: (0..count).map(|_| Mutex::new(FileCache::new(capacity / count))).collect() }
    }

    /// Locks the cache of this file.
    pub(super) fn of(&self, path: &Path) -> MutexGuard<'_, FileCache> {
        lock(self.stripe(path))
    }

    /// Like [`StripedCache::of`], but `None` if another thread holds the lock.
    #[cfg(target_os = "linux")]
    pub(super) fn try_of(&self, path: &Path) -> Option<MutexGuard<'_, FileCache>> {
        self.stripe(path).try_lock().ok()
    }

    /// Locks the caches one after another, always in the same order. The caller must not hold any of the locks yet.
    pub(super) fn each(&self) -> impl Iterator<Item = MutexGuard<'_, FileCache>> {
        self.stripes.iter().map(lock)
    }

    fn stripe(&self, path: &Path) -> &Mutex<FileCache> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(path);
        &self.stripes[(hash % self.stripes.len() as u64) as usize]
    }
}

fn lock(stripe: &Mutex<FileCache>) -> MutexGuard<'_, FileCache> {
    stripe.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_locked_stripe_keeps_out_only_the_readers_of_its_own_files() {
        let cache = StripedCache::new(4096);
        let paths: Vec<_> = (0..1600).map(|group| format!("groups/{group}/1.seg")).collect();

        let _held = cache.of(Path::new(&paths[0]));
        let refused = paths.iter().filter(|path| cache.try_of(Path::new(path)).is_none()).count();
        assert!((1..200).contains(&refused), "{refused} of 1,600");
    }
}
