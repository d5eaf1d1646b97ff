//! What a node asks of its disk, and what it does with the results.
//!
//! | file | what it does |
//! |---|---|
//! | `completions.rs` | inputs from the disk |
//! | `last_states.rs` | the states before a clean stop |
//! | `disk.rs`, `log_reads.rs` | what waits for writes; reads, in a bounded number |
//! | `full_disks.rs` | taking no records that a majority has no room for |
//! | `hole_repair.rs` | getting back entries that the disk has lost |
//! | `snapshots.rs`, `take.rs`, `snapshot_state.rs` | when states are taken, sent and loaded |
//! | `trimming.rs`, `space_state.rs` | states and segments that let a log follow its readers closely |
//! | `state_work.rs`, `load.rs`, `lanes.rs` | the parts of that which block, and the runs of workers |

mod completions;
pub(super) mod disk;
mod full_disks;
mod hole_repair;
pub(super) mod lanes;
pub(super) mod last_states;
pub(super) mod load;
pub(super) mod log_reads;
pub(super) mod snapshot_state;
mod snapshots;
pub(super) mod space_state;
pub(super) mod state_work;
mod take;
mod trimming;
