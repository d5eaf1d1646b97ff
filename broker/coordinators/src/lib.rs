//! The coordinators of a broker, without sockets and without Kafka's wire format. The simulator runs them unchanged.
//!
//! - [`calls`]: what brokers ask of each other.
//! - [`coordinator`]: the runtime for any coordinator.
//! - [`group`]: consumer groups and their offsets.
//! - [`share`]: the members of share groups.
//! - [`transaction`]: the transaction coordinator, and what its participants do.
#![forbid(unsafe_code)]

pub mod calls;
pub mod coordinator;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod group;
pub mod share;
pub mod transaction;
