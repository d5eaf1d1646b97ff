//! What the leader of a partition does to the bucket. All I/O is behind [`UploadHost`] and the store.
//!
//! An [`Uploader`] runs one job at a time, and its `schedule` says which job is due:
//!
//! - An upload reads records into an object (`builder`), PUTs the object, and only then adds it to the table.
//! - A `sweep` compares the objects with the table, and deletes the `garbage` that has outlived the undo window.
//! - A confirmation reads from objects before the disks drop their records.
//!
//! `vouch` finds the recovery point of the partition.

mod builder;
mod garbage;
mod host;
mod schedule;
mod sweep;
mod tuning;
mod uploader;
mod vouch;

pub use builder::{Upload, UploadError};
pub use host::UploadHost;
pub use tuning::{Policy, Tuning};
pub use uploader::{Claim, Completion, UploadStatus, Uploader};
