//! The `broker` binary: parses flags and calls the library.

use std::process::ExitCode;

/// One thread allocates a record batch, and another one frees it minutes later. Under that pattern the memory of the
/// system's allocator keeps growing: see `docs/decisions/0042-the-broker-brings-its-allocator.md`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// mimalloc turns transparent huge pages off for the whole process, because they would inflate its heap. Where the system gives
/// them only on request, the log may have them for its direct writes.
#[cfg(target_os = "linux")]
fn allow_requested_huge_pages() {
    let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    if mode.is_ok_and(|mode| mode.contains("[madvise]")) {
        let _ = rustix::thread::disable_transparent_huge_pages(false);
    }
}

fn main() -> ExitCode {
    #[cfg(target_os = "linux")]
    allow_requested_huge_pages();
    broker::cli::main()
}
