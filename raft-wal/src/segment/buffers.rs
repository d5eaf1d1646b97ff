//! Memory for large reads that must not wait. Their system call takes only initialised memory, and to zero a new buffer
//! for each would cost a consumer a tenth of its rate.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The size of the largest buffer: the most that a reader takes from a file at once, unless one entry is larger.
pub(crate) const BUFFER_BYTES: usize = 1 << 20;
/// The size of the smallest buffer. The sizes between are powers of two, so a read holds at most twice its bytes.
const SMALLEST_BYTES: usize = 64 << 10;
/// The most bytes of buffers that are kept for later reads.
const SPARE_BYTES: usize = 16 << 20;

/// The buffers that no read uses, with the most recently used one last. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Buffers(Arc<Mutex<VecDeque<Vec<u8>>>>);

/// Returns its buffer when the last slice of it is dropped.
struct Lent {
    buffer: Vec<u8>,
    home: Buffers,
}

impl Buffers {
    /// Lets `read` fill `len` bytes, and returns as many as it reports.
    pub(crate) fn fill(&self, len: usize, read: impl FnOnce(&mut [u8]) -> Option<usize>) -> Option<Bytes> {
        // A small read would hold far more memory than its reader counts.
        if !(SMALLEST_BYTES / 2 + 1..=BUFFER_BYTES).contains(&len) {
            let mut buffer = vec![0; len];
            let filled = read(&mut buffer)?;
            buffer.truncate(filled);
            return Some(buffer.into());
        }

        let size = len.next_power_of_two();
        let buffer = self.take_spare(size).unwrap_or_else(|| vec![0; size]);
        let mut lent = Lent { buffer, home: self.clone() };
        let filled = read(&mut lent.buffer[..len])?;
        Some(Bytes::from_owner(lent).slice(..filled.min(len)))
    }

    /// The buffer that was used last is probably still in the CPU's cache.
    fn take_spare(&self, size: usize) -> Option<Vec<u8>> {
        let mut spare = self.spare();
        let at = spare.iter().rposition(|buffer| buffer.len() == size)?;
        spare.remove(at)
    }

    fn spare(&self) -> MutexGuard<'_, VecDeque<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut spare = self.home.spare();
        spare.push_back(std::mem::take(&mut self.buffer));

        while spare.iter().map(Vec::len).sum::<usize>() > SPARE_BYTES {
            spare.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(buffers: &Buffers, byte: u8, count: usize) -> Bytes {
        let fill = |buffer: &mut [u8]| {
            buffer[..count].fill(byte);
            Some(count)
        };
        buffers.fill(BUFFER_BYTES, fill).unwrap()
    }

    #[test]
    fn a_buffer_is_used_again_only_after_its_last_slice_and_shows_nothing_of_the_earlier_read() {
        let buffers = Buffers::default();
        let first = read(&buffers, 1, 100);
        let (address, slice) = (first.as_ptr(), first.slice(..2));
        drop(first);
        let second = read(&buffers, 2, 100);
        assert_eq!((&slice[..], second[0]), (&[1, 1][..], 2));
        drop(slice);
        let third = read(&buffers, 3, 3);
        assert_eq!((third.as_ptr(), &third[..]), (address, &[3, 3, 3][..]));
    }

    #[test]
    fn few_buffers_are_kept_and_those_of_another_size_make_way() {
        let buffers = Buffers::default();
        drop((0..40).map(|_| read(&buffers, 0, 1)).collect::<Vec<_>>());
        assert_eq!(buffers.spare().len(), 16);

        drop(buffers.fill(100_000, |_| Some(1)));
        assert_eq!(buffers.spare().len(), 16);
        assert_eq!(buffers.spare().back().unwrap().len(), 128 << 10);
    }
}
