//! The allocator of each program that runs a broker.
//!
//! One thread allocates a record batch, and another one frees it minutes later. Under that pattern the memory of the
//! system's allocator keeps growing: see `docs/internals/decisions/0042-the-broker-brings-its-allocator.md`.

use std::time::Duration;

use flotilla_ops::memory::{self, Memory};
pub use mimalloc::MiMalloc as Allocator;

/// From this share of the broker's memory on, freed memory goes back to the system without the allocator's delay.
const PRESSURE_PERCENT: u64 = 60;
const CHECK_PERIOD: Duration = Duration::from_millis(250);
const PURGE_PERIOD: Duration = Duration::from_millis(20);

/// Returns freed memory to the system while the process is near its limit. Never ends.
///
/// mimalloc keeps freed memory for four seconds, which saves page faults. But the pools count that memory as free, and in a small
/// container it can be a fifth of the limit.
pub(crate) async fn purge_under_pressure(limit: Memory) {
    let threshold = limit.bytes / 100 * PRESSURE_PERCENT;

    loop {
        if memory::resident().is_some_and(|bytes| bytes >= threshold) {
            mimalloc::collect(true);
            tokio::time::sleep(PURGE_PERIOD).await;
        } else {
            tokio::time::sleep(CHECK_PERIOD).await;
        }
    }
}

/// mimalloc turns transparent huge pages off for the whole process, because they would inflate its heap. Where the system gives
/// them only on request, the log may have them for its direct writes. Call this first in `main`.
pub fn allow_requested_huge_pages() {
    #[cfg(target_os = "linux")]
    if std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled")
        .is_ok_and(|mode| mode.contains("[madvise]"))
    {
        let _ = rustix::thread::disable_transparent_huge_pages(false);
    }
}
