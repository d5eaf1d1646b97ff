//! The bucket: a backup of every partition, and the tier for records that the disks have dropped.
//!
//! Only `store` and `cache` do I/O of their own. The server, the simulator and the tests poll the same futures for everything
//! else. A partition's table of objects is in [`broker_core::partition`].
//!
//! | module | holds |
//! |---|---|
//! | [`store`] | the four operations, on an object store or on a directory |
//! | `folder`, `object`, [`state`] | the formats: the keys, the objects with records, the state files and the timelines |
//! | [`publish`] | how a broker joins its timeline, and writes its state files |
//! | [`upload`] | what the leader of a partition uploads, and deletes again |
//! | `cache` | reads below the local start |
//! | [`restore`] | what a backup contains, and the steps that copy it |
//! | [`inventory`] | the sizes of the backups in a bucket, and how an old backup is pruned |
#![forbid(unsafe_code)]

mod cache;
mod folder;
pub mod inventory;
mod moment;
mod object;
pub mod publish;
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
pub use moment::Moment;
pub use object::ReadError;
