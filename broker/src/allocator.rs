//! The allocator of each program that runs a broker.
//!
//! One thread allocates a record batch, and another one frees it minutes later. Under that pattern the memory of the
//! system's allocator keeps growing: see `docs/decisions/0042-the-broker-brings-its-allocator.md`.

pub use mimalloc::MiMalloc as Allocator;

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
