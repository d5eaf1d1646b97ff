//! The members of share groups (KIP-932).
//!
//! Membership is not replicated. Members share partitions, and the partitions' leaders hand out the records, so two coordinators
//! that disagree do no harm. A new coordinator learns the members from their next heartbeats. Which groups exist, and where they
//! begin to read, is in the cluster's metadata: see [`manager_metadata::groups`].
//!
//! - `assignor`: which member fetches from which partition.
//! - `group`: the members of one group, and their epochs.
//! - `roster`: all groups of a broker, their limits, and what a new coordinator may assume.
//! - `uses` and `expiry`: which groups brokers have served, and which are idle for too long.
//! - `coordinator`: the requests, with the changes of the metadata that they need. Only this part waits.

mod assignor;
mod coordinator;
mod expiry;
mod group;
mod roster;
#[cfg(test)]
mod tests;
mod uses;

pub use coordinator::{Cluster, ShareCoordinator};
pub use expiry::{Due, Expiry, Round};
pub use roster::{MEMBER_ID_CHARS_MAX, Tenure};
pub use uses::{RecentUses, UseQuestion, UseReport};
