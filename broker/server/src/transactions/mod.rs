//! Transactions on one broker. Their steps are in [`broker_coordinators::transaction`], where the simulator runs them too.
//!
//! - `service` takes the requests of producers and operators from the Kafka port.
//! - `host` gives the steps this broker's coordinators, partitions and links.
//! - `cuts` does the same for cuts, and takes them for the backup and for links.
//! - `markers` and `limits` run beside each coordinator. `metrics` and `stalls` tell the operator.

mod cuts;
pub(crate) mod host;
mod limits;
pub(crate) mod markers;
pub(crate) mod metrics;
mod service;
pub(crate) mod stalls;
