//! The background work on the replicas that this broker hosts.
//!
//! When the metadata changes, `plan` says what is missing, and `reconcile` does it. `members` changes who votes in the
//! partitions that this broker leads, and `balance` transfers leadership to the preferred leaders. `retention` deletes old
//! records, also the `finished_jobs` of queues, and `cleaner` replaced ones.
//!
//! A broker removes the data of a partition only after a committed delete of its topic, or once the partition has
//! committed that it goes on with other brokers (`moved`).

pub(crate) mod balance;
pub(crate) mod cleaner;
pub(crate) mod damage;
pub(crate) mod deduplication;
pub(crate) mod disk_use;
pub(crate) mod finished_jobs;
mod future_records;
pub(crate) mod linked;
#[cfg(test)]
mod loading_tests;
pub(crate) mod members;
mod moved;
mod offset_cleanup;
pub(crate) mod plan;
pub(crate) mod reconcile;
pub(crate) mod record_partitions;
mod recovered;
pub(crate) mod registry;
pub(crate) mod retention;
mod segments;
mod sync_times;
pub(crate) mod throttles;
mod uncleanable;
pub(crate) mod vitals;
