//! The parts that the test kit shares with the simulator of this repository. No promises.

mod agenda;
pub mod network;
mod rng;

use raft_wal::memory_disk::MemoryDisk;
use raft_wal::{DiskRequest, Fs};

pub use agenda::Agenda;
pub use rng::{Rng, mix};

pub use crate::node::Mutant;

/// Simulated time, in microseconds.
pub type Micros = u64;

/// Executes the first requests of a round during which the process dies. The next one is cut short, or with `is_failed_sync`,
/// the process gets as far as the next sync, which fails.
pub fn interrupt_round(disk: &MemoryDisk, requests: &[DiskRequest], is_failed_sync: bool, rng: &mut Rng) {
    let done = rng.between(0, requests.len() as u64) as usize;
    let next_sync = requests[done..].iter().position(|it| matches!(it, DiskRequest::SyncData { .. }));
    let done = if is_failed_sync { done + next_sync.unwrap_or(0) } else { done };
    for request in &requests[..done] {
        // An error here is found again when a round is finished.
        let _ = disk.execute(request);
    }
    match requests.get(done) {
        Some(DiskRequest::SyncData { path }) if is_failed_sync => disk.fail_sync(path),
        Some(next) => disk.execute_cut_short(next, rng),
        None => {}
    }
}
