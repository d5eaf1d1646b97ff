//! Where a client learns about brokers, leaders and coordinators.

pub(crate) mod bootstrap;
pub(crate) mod peers;
mod resolver;
mod view;

pub(crate) use view::{Cluster, Leaders};
pub use view::{CoordinatorType, IfAbsent};
