//! The coordinators of a broker, without sockets and without Kafka's wire format. The simulator runs them unchanged.
//!
//! - [`coordinator`]: the runtime for any coordinator.
//! - [`group`]: consumer groups and their offsets.
//! - [`transaction`]: the transaction coordinator.
#![forbid(unsafe_code)]

pub mod coordinator;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod group;
pub mod transaction;
