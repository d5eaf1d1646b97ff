//! Direct I/O: writes that bypass the page cache. They need a third to a fifth of the CPU, and the sync that follows is the same.
//!
//! `O_DIRECT` takes only whole blocks from aligned memory, so the bytes are copied into a buffer. A write that begins within a
//! block repeats the start of that block, just as the page cache would. One that ends within a block leaves that end to the page
//! cache. Nothing is padded, and the parts are written in order, so a killed process leaves a prefix of the write.

use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use memmap2::MmapMut;

/// A multiple of the alignment that common disks ask for. Any other disk refuses the write.
const BLOCK: u64 = 4096;
/// A smaller write with partial blocks gains nothing, because it becomes two writes.
const LARGE: u64 = 256 << 10;
/// The most bytes in one system call: one huge page. A disk takes contiguous memory in fewer requests.
const BUFFER_BYTES: usize = 2 << 20;
/// The most buffers, and so the most direct writes in flight.
const BUFFERS: usize = 16;
/// The most files that keep their second descriptor. Any other file opens one for each direct write.
const KEPT_DESCRIPTORS: usize = 512;

/// The part of a write to these bytes of a file that goes directly, if that pays: all but a partial block at the end.
pub(super) fn part(bytes: Range<u64>, is_cache_wanted: impl FnOnce() -> bool) -> Option<Range<u64>> {
    let part = bytes.start..bytes.end / BLOCK * BLOCK;
    let is_aligned = part == bytes && bytes.start.is_multiple_of(BLOCK);
    let pays = || is_aligned || bytes.end - bytes.start >= LARGE && !is_cache_wanted();
    (!part.is_empty() && pays()).then_some(part)
}

/// A clone of [`DirectWriter::permits`], which counts a descriptor that is kept open.
type Permit = Arc<()>;

/// A second descriptor of an open file, with `O_DIRECT`. Opened by the first write.
#[derive(Debug, Default)]
pub(super) struct DirectFile {
    file: OnceLock<(Arc<File>, Permit)>,
    /// Whether the file system has refused the flag, or a write.
    is_refused: AtomicBool,
}

impl DirectFile {
    /// `None` if the write must go through the page cache.
    fn get(&self, path: &Path, cached: &File, permits: &Permit) -> Option<Arc<File>> {
        if self.is_refused.load(Ordering::Relaxed) {
            return None;
        }
        if let Some((file, _)) = self.file.get() {
            return Some(file.clone());
        }

        let file = Arc::new(open(path).map_err(|error| self.note(&error)).ok()?);
        // The path may name another file by now.
        if file.metadata().ok()?.ino() != cached.metadata().ok()?.ino() {
            return None;
        }
        if Arc::strong_count(permits) <= KEPT_DESCRIPTORS {
            let _ = self.file.set((file.clone(), permits.clone()));
        }
        Some(file)
    }

    #[cfg(all(test, target_os = "linux"))]
    pub(super) fn is_untried(&self) -> bool {
        self.file.get().is_none() && !self.is_refused.load(Ordering::Relaxed)
    }

    /// Remembers an error that says "not with `O_DIRECT`". Returns whether it is one.
    fn note(&self, error: &io::Error) -> bool {
        let is_refusal = matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported);
        self.is_refused.fetch_or(is_refusal, Ordering::Relaxed);
        is_refusal
    }
}

#[cfg(target_os = "linux")]
fn open(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    File::options().write(true).custom_flags(rustix::fs::OFlags::DIRECT.bits() as i32).open(path)
}

#[cfg(not(target_os = "linux"))]
fn open(_path: &Path) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Memory for one direct write.
#[derive(Debug)]
struct Buffer(MmapMut);

impl Buffer {
    fn new() -> io::Result<Self> {
        // The system commits only the half that is used.
        let memory = MmapMut::map_anon(2 * BUFFER_BYTES)?;
        #[cfg(target_os = "linux")]
        let _ = memory.advise(memmap2::Advice::HugePage);
        Ok(Self(memory))
    }

    fn aligned(&mut self) -> &mut [u8] {
        let start = self.0.as_ptr().align_offset(BUFFER_BYTES);
        &mut self.0[start..][..BUFFER_BYTES]
    }
}

/// Writes directly. Several threads may do so at once.
#[derive(Debug, Default)]
pub(super) struct DirectWriter {
    /// Each is made when all before it are in use.
    buffers: [Mutex<Option<Buffer>>; BUFFERS],
    /// Spreads the threads that wait over the buffers.
    waits: AtomicUsize,
    permits: Permit,
}

impl DirectWriter {
    /// Writes the first bytes of `data` to `part` of a file, and takes them out. Returns the offset that it has reached. That is
    /// before the end of `part` if the file system refuses: the caller must write the rest through the page cache.
    pub(super) fn write(
        &self,
        (path, cached, direct): (&Path, &File, &DirectFile),
        mut part: Range<u64>,
        data: &mut &mut [IoSlice<'_>],
    ) -> io::Result<u64> {
        let Some(file) = direct.get(path, cached, &self.permits) else { return Ok(part.start) };
        let mut slot = self.buffer();
        let Some(buffer) = slot.as_mut() else { return Ok(part.start) };
        while !part.is_empty() {
            let first = part.start / BLOCK * BLOCK;
            let blocks = &mut buffer.aligned()[..(part.end - first).min(BUFFER_BYTES as u64) as usize];
            let (before, new) = blocks.split_at_mut((part.start - first) as usize);
            if cached.read_exact_at(before, first).is_err() {
                break;
            }
            let len = gather(data, new);
            match file.write_all_at(blocks, first) {
                Ok(()) => {}
                // Also after a short write that ends within a block.
                Err(error) if direct.note(&error) => break,
                Err(error) => return Err(error),
            }
            IoSlice::advance_slices(data, len);
            part.start += len as u64;
        }
        Ok(part.start)
    }

    /// Waits for a buffer. It is `None` if the system has no memory for it.
    fn buffer(&self) -> MutexGuard<'_, Option<Buffer>> {
        let wait = || {
            let next = &self.buffers[self.waits.fetch_add(1, Ordering::Relaxed) % BUFFERS];
            next.lock().unwrap_or_else(PoisonError::into_inner)
        };
        let mut slot = self.buffers.iter().find_map(|slot| slot.try_lock().ok()).unwrap_or_else(wait);
        if slot.is_none() {
            *slot = Buffer::new().ok();
        }
        slot
    }
}

/// Fills `target` with the first bytes of `pieces`, and returns their number.
fn gather(pieces: &[IoSlice<'_>], target: &mut [u8]) -> usize {
    let mut filled = 0;
    for piece in pieces {
        let len = piece.len().min(target.len() - filled);
        target[filled..][..len].copy_from_slice(&piece[..len]);
        filled += len;
    }
    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_blocks_and_large_writes_go_directly() {
        assert_eq!(part(4096..12_288, || true), Some(4096..12_288));
        assert_eq!(part(10..LARGE + 10, || false), Some(10..LARGE));
        assert_eq!(part(10..LARGE + 10, || true), None);
        for small in [0..0, 10..8192, 0..8193, 11..LARGE + 10] {
            assert_eq!(part(small, || false), None);
        }
    }

    /// Writes 4,096 bytes to `part`. Returns the offset reached, and the bytes that are left to the page cache.
    fn write(path: &Path, cached: &File, direct: &DirectFile, part: Range<u64>) -> (u64, usize) {
        let mut data = &mut [IoSlice::new(&[7; 4096])][..];
        let reached = DirectWriter::default().write((path, cached, direct), part, &mut data).unwrap();
        (reached, data.iter().map(|piece| piece.len()).sum())
    }

    #[test]
    fn a_refusal_leaves_all_bytes_to_the_page_cache_and_is_remembered() {
        let (path, direct) = (Path::new("/dev/null"), DirectFile::default());
        assert_eq!(write(path, &File::open(path).unwrap(), &direct, 0..4096), (0, 4096));
        assert!(direct.is_refused.load(Ordering::Relaxed));
    }

    #[test]
    fn a_descriptor_beyond_the_limit_is_closed_after_its_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let permits = Permit::default();
        let _others = vec![permits.clone(); KEPT_DESCRIPTORS - 1];
        let [last, beyond] = [DirectFile::default(), DirectFile::default()];

        // Some file systems refuse direct I/O.
        let is_possible = last.get(file.path(), file.as_file(), &permits).is_some();
        assert_eq!(beyond.get(file.path(), file.as_file(), &permits).is_some(), is_possible);
        assert_eq!((last.file.get().is_some(), beyond.file.get().is_some()), (is_possible, false));
    }

    #[test]
    fn another_file_under_the_same_path_is_not_written() {
        let (other, cached) = (tempfile::NamedTempFile::new().unwrap(), tempfile::tempfile().unwrap());
        assert_eq!(write(other.path(), &cached, &DirectFile::default(), 0..4096), (0, 4096));
        assert_eq!(other.as_file().metadata().unwrap().len(), 0);
    }
}
