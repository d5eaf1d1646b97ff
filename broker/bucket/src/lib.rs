//! The bucket: a backup of every partition, and the tier for records that the disks have dropped.
//!
//! Only `store` and `cache` do I/O of their own, so the simulator runs the rest unchanged. A partition's table of objects is in
//! [`broker_core::partition`].
//!
//! | module | holds |
//! |---|---|
//! | [`store`] | the four operations, on S3 or on a directory |
//! | `folder`, `object`, [`state`] | the formats: the keys, the objects with records, and the state files |
//! | [`upload`] | what the leader of a partition uploads, and deletes again |
//! | `cache` | reads below the local start |
//! | [`restore`] | what a backup has, and the steps that copy it |
#![forbid(unsafe_code)]

mod cache;
mod folder;
mod object;
pub mod restore;
pub mod state;
pub mod store;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod upload;

pub use cache::Cache;
pub use folder::ClusterFolder;
pub use object::ReadError;
