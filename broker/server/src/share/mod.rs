//! Share groups on one broker. The locks are in [`broker_core::share`], and the members in [`broker_coordinators::share`].
//!
//! - `partitions` takes ShareFetch and ShareAcknowledge to the runtime of a partition. `host` gives that runtime its log, the
//!   managers (`configs`) and the dead-letter topics. `upkeep` looks after the runtimes while no member asks. `deletions`
//!   finds the jobs that retention takes, and `setbacks` tells the operator.
//! - `delay_memory` limits the delayed records of all replicas, and `admission` refuses jobs that a limit would make
//!   late.
//! - `order` keeps each key of an ordered queue in one partition, and `misplaced_keys` tells the operator.
//! - `groups` takes the requests for a group's coordinator. It asks the leaders for their `progress`, and runs the `expiry`.

mod admission;
mod configs;
mod delay_counts;
mod delay_memory;
mod deletions;
mod expiry;
mod groups;
mod host;
mod misplaced_keys;
mod order;
mod partitions;
mod progress;
mod refusals;
mod setbacks;
pub(crate) mod state;
pub(crate) mod stopping;
mod upkeep;
