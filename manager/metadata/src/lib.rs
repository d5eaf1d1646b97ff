//! The cluster's metadata, and every decision about it. Managers, brokers and the simulator share this crate.
//!
//! [`Metadata`] is the state of the managers' Raft group. [`ManagerClient`] sends a [`Command`] through its log, a
//! [`MetadataMachine`] applies it on each node, and the rest of the process reads a [`MetadataView`]. A view can be stale: call
//! [`ManagerClient::read_current`] before you do something that cannot be undone.
//!
//! | to learn | read |
//! |---|---|
//! | what is replicated, and its invariants | [`state`], then [`machine`] and [`client`] |
//! | where new partitions go | [`placement`] |
//! | what happens when a broker is lost, drains or joins | [`reassign`] |
//! | how a node registers, and what it reports | [`join`], [`alerts`], [`finding`], [`disks`] |
//! | which time the nodes use | [`clock`] |
//! | how a principal is authenticated, and then authorized | [`auth`], [`access`] |
#![forbid(unsafe_code)]

mod access_history;
pub mod alerts;
pub mod auth;
pub mod client;
pub mod client_load;
pub mod clock;
pub mod config_history;
pub mod disks;
pub mod finding;
pub mod gate;
pub mod join;
pub mod machine;
pub mod placement;
pub mod reassign;
pub mod snapshots;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod usage;

pub use client::ManagerClient;
pub use machine::{MetadataMachine, MetadataView};
pub use state::*;
