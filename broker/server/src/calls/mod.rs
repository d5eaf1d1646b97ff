//! This broker's side of the calls between brokers. [`broker_coordinators::calls::Call`] lists them.
//!
//! - `peers` sends them, and `serve` answers them.
//! - `append` sends a batch of this broker's own to any leader.
//! - `kafka_port` stands in for two of them while a cluster is below feature level 10.

pub(crate) mod append;
pub(crate) mod kafka_port;
pub(crate) mod peers;
pub(crate) mod serve;
pub(crate) mod transfers;
