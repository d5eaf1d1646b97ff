//! Tests your state machine in a whole cluster, on simulated disks, network and clock. Needs the feature `testing`.
//!
//! A [`Cluster`] runs the real node and the real log, without threads or sockets. Its seed and its [`Step`]s decide everything,
//! so a failure repeats, and [`proptest`] shrinks it to a few steps. [`Cluster::check`] looks for the mistakes that replication
//! punishes: see [`Violation`].
//!
//! ```
//! use proptest::prelude::*;
//! use raft_net::testing::{Cluster, steps};
//! # use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
//! struct Balance(u32);
//!
//! impl raft_net::StateMachine for Balance {
//!     type Command = i32;
//!     type Answer = bool;
//!
//!     fn apply(&mut self, _: raft_core::LogId, change: i32) -> bool {
//!         self.0.checked_add_signed(change).map(|new| self.0 = new).is_some()
//!     }
//! }
//!
//! proptest!(ProptestConfig::with_cases(10), |(seed: u64, steps in steps(3, -50..100, 0..40))| {
//!     let mut cluster = Cluster::new(seed, 3, Balance::default);
//!     cluster.run(steps);
//!     cluster.check()?;
//! });
//! ```
//!
//! **For a real service, draw the steps with [`stories`].** Its histories are long enough for bugs that need several
//! commands, a timer or a restore. [`Cluster::leaders_run`] runs your leader's timers on the simulated clock.
//!
//! [`steps`] draws single steps. [`deployment_steps`] also changes the members, loses disks, slows loads down and
//! upgrades nodes. [`all_steps`] adds backups, other groups, remote commands, priorities and observers. [`slow_links`]
//! limits the network. [`Cluster::invariant`] checks your own rule after each entry, and [`Cluster::history`] returns
//! what the clients have seen.
//!
//! The cluster runs one group at a time: at first the root group, and another one after [`Step::NewGroup`] or [`Step::Restore`].
//! It does not simulate damaged disks, or the files of a [`DiskMachine`](crate::DiskMachine).

mod check;
mod cluster;
mod conversions;
mod difference;
mod groups;
mod history;
mod host;
mod leader_tasks;
mod operator;
mod program;
mod promises;
mod queries;
mod replay;
mod shrinking;
mod step;
mod stories;
mod violation;
mod world;

pub use cluster::{Call, Cluster};
pub use history::{Called, Operation};
pub use program::Program;
pub use proptest;
pub use step::{Step, all_steps, changes, deployment_steps, faults, operations, slow_links, steps};
pub use stories::stories;
pub use violation::Violation;

#[doc(hidden)]
pub use crate::node::Mutant;
