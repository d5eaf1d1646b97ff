//! Limits the reads of consumers that wait for the disk.
//!
//! Such reads share the volume with the syncs that every acknowledgement waits for, and a broker loses its leaderships if a
//! flush takes 500 ms. So the limit shrinks while syncs are slow.
//!
//! The limit also covers the memory of these reads, which the pool of Fetch responses cannot do: a read continues after its
//! client has disconnected, and it loads a whole batch even if the response has no room for that batch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most reads at a time while syncs are fast.
const READS_MAX: u32 = 32;
/// The most reads at a time while syncs stay slow. Consumers must make progress on a disk that is always slow.
const READS_MIN: u32 = 2;
/// The most bytes that all running reads load.
const BYTES_MAX: u64 = 32 << 20;
/// A sync that takes longer than this is slow.
const SLOW_SYNC: Duration = Duration::from_millis(100);
/// A small read takes `PERMITS / limit` permits, so a new limit applies without revoking any permit. With at least `READS_MAX`
/// squared permits, rounding never admits a further read.
const PERMITS: u32 = READS_MAX * READS_MAX;

/// The limit for all partitions of a broker. Reads start in the order of their arrival.
#[derive(Debug)]
pub struct ColdReads {
    permits: Arc<Semaphore>,
    limit: AtomicU32,
}

impl Default for ColdReads {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(PERMITS as usize)), limit: AtomicU32::new(READS_MAX) }
    }
}

impl ColdReads {
    /// Halves the limit if syncs are slow, and otherwise raises it by one. Call it a few times a second, from one task, with
    /// the mean time of the syncs since the last call.
    pub fn adapt(&self, sync_time: Duration) {
        let limit = self.limit.load(Ordering::Relaxed);
        let next = if sync_time > SLOW_SYNC { limit / 2 } else { limit + 1 };

        self.limit.store(next.clamp(READS_MIN, READS_MAX), Ordering::Relaxed);
    }

    /// Waits until a read of `bytes` may start. Keep the result until the read has ended.
    pub(super) async fn admit(&self, bytes: u64) -> Option<OwnedSemaphorePermit> {
        let for_disk = PERMITS / self.limit.load(Ordering::Relaxed);
        let for_memory = (bytes.min(BYTES_MAX) * u64::from(PERMITS)).div_ceil(BYTES_MAX) as u32;
        let permits = for_disk.max(for_memory);

        // The semaphore is never closed.
        self.permits.clone().acquire_many_owned(permits).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    /// How many reads of this size can start without waiting.
    fn admitted(reads: &ColdReads, bytes: u64) -> usize {
        let mut running = Vec::new();
        while let Poll::Ready(permit) = pin!(reads.admit(bytes)).poll(&mut Context::from_waker(Waker::noop()))
        {
            running.push(permit);
        }
        running.len()
    }

    #[test]
    fn fewer_large_reads_run_at_a_time_but_always_one() {
        let reads = ColdReads::default();

        assert_eq!([1, 4, 15, 100].map(|mib| admitted(&reads, mib << 20)), [32, 8, 2, 1]);
    }

    #[test]
    fn the_limit_shrinks_quickly_while_syncs_are_slow_and_recovers_slowly() {
        let reads = ColdReads::default();
        let after = |millis| {
            reads.adapt(Duration::from_millis(millis));
            admitted(&reads, 1)
        };

        assert_eq!([3, 100].map(after), [32, 32]);
        assert_eq!([101; 5].map(after), [16, 8, 4, 2, 2]);
        assert!((3..=32).eq([3; 30].map(after)));
    }
}
