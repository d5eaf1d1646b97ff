//! A replicated state machine in your process: Raft with its log, its network and any number of groups.
//!
//! You write a [`StateMachine`] and give it to a [`NodeBuilder`]. A command submitted to any node is applied on all nodes, in
//! the same order and once. What was answered survives the loss of a minority of the nodes.
//!
//! # Where to start
//!
//! **Start with [`NodeBuilder::start`]**, as the example below does. The call returns a [`NodeHandle`], which manages the node, and
//! a [`Group`], which accepts commands and reads. [Where to go next](#where-to-go-next) lists the
//! types for each further task.
//!
//! Depend on a clone of Flotilla's repository, here in `../flotilla`. You need Rust 1.88 or later.
//! **Do not run `cargo add raft-core`: that command installs another project from crates.io.**
//!
//! ```toml
//! [dependencies]
//! raft-core = { path = "../flotilla/raft-core" }
//! raft-net = { path = "../flotilla/raft-net" }
//! serde = { version = "1", features = ["derive"] }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! # Example: a replicated map
//!
//! This cluster has one node. For three, list three founders, and run three processes, as 1, 2 and 3, each with its own
//! directory. End them with `node.ended().await` in place of `node.stop().await`, because two of three must be up. Leave out
//! the assertions, because the processes share the map.
//!
//! ```
//! use std::collections::BTreeMap;
//! use std::error::Error;
//!
//! use raft_core::LogId;
//! use raft_net::{Founders, NodeBuilder, NodeConfig, StateMachine};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Default, Serialize, Deserialize)]
//! struct Map(BTreeMap<String, String>);
//!
//! #[derive(Serialize, Deserialize)]
//! enum Command {
//!     Put { key: String, value: String },
//!     Remove { key: String },
//! }
//!
//! impl StateMachine for Map {
//!     type Command = Command;
//!     /// The value before.
//!     type Answer = Option<String>;
//!
//!     fn apply(&mut self, _: LogId, command: Command) -> Option<String> {
//!         match command {
//!             Command::Put { key, value } => self.0.insert(key, value),
//!             Command::Remove { key } => self.0.remove(&key),
//!         }
//!     }
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn Error>> {
//!     let founders: Founders = "1=127.0.0.1:7001".parse()?;
//!     let config = NodeConfig::founder(1, "data-1", founders);
//! #   let home = tempfile::tempdir()?; // The test must not depend on a port and a directory.
//! #   let config = NodeConfig { dir: home.path().join("1"), listen: "127.0.0.1:0".parse()?, ..config };
//!     let (node, map) = NodeBuilder::new(config).start(Map::default()).await?;
//!
//!     let red = Command::Put { key: "colour".into(), value: "red".into() };
//!     match map.submit(red).await {
//!         Ok(before) => println!("done; it was {before:?}"),
//!         Err(error) if error.is_refused() => println!("nothing has happened: {error}"),
//!         Err(unknown) => println!("it may have happened: {unknown}"),
//!     }
//!     // On any node, a read sees everything that was answered before.
//!     let colour = map.read(|map| map.0.get("colour").cloned()).await?;
//!     assert_eq!(colour.as_deref(), Some("red"));
//!
//!     map.submit(Command::Remove { key: "colour".into() }).await?;
//!     assert_eq!(map.read(|map| map.0.len()).await?, 0);
//!     node.stop().await;
//!     Ok(())
//! }
//! ```
//!
//! # Before you rely on it
//!
//! - **The first start needs all founders.** From then on a majority is enough.
//! - **Once means once for each call.** The node retries by itself. If you submit again after an unknown outcome, that is a
//!   second command. To make that safe, put an id into the command, and let [`Sessions`] remember it.
//! - **A restore rolls counters back.** Read [`recovery`] before you give clients ids or fencing tokens.
//! - **Types are formats.** Read about [versions](StateMachine#versions) before you change a command or the state.
//! - **A failed disk ends the process**, and [`NodeBuilder::disk`] can change that. Install a [`tracing`] subscriber to see
//!   the node's log.
//! - **A node listens on loopback only**, until you set [`NodeConfig::trust`].
//!
//! # Where to go next
//!
//! Run an example with `cargo run -p raft-net --example kv`.
//!
//! | you want to | read | example |
//! |---|---|---|
//! | write a state machine, submit commands and read | [`StateMachine`], [`Group`] | `seats`, `kv` |
//! | test your state machine under faults | `testing`, behind the feature of that name | `seats` |
//! | run nodes on several machines | [`security`] | |
//! | add, replace or remove a node | [Members](NodeHandle#members) | `sqlite` |
//! | replicate a database, or a state that is larger than memory | [`DiskMachine`] | `database`, `sqlite` |
//! | serve clients that retry, hold leases or watch | [`Sessions`], [`Leadership`], [`AppliedStream`] | `locks` |
//! | run many groups on each node | [Groups](NodeHandle#groups), [`Remote`] | `shards` |
//! | begin with existing data, back up, restore or repair | [`NodeBuilder::adopt_state`], [`recovery`] | `sqlite` |
//! | change your types, and keep a rollback possible | [Versions](StateMachine#versions) | `upgrade` |
//! | export metrics, or answer a readiness probe | [`monitoring`] | |
//! | replace TCP, or send your own requests between nodes | [`network`] | `unix_sockets` |
//! | choose the reaction to a failed disk | [`storage`] | |
//! | use the log itself as data, as a queue does | [`log_machine`] | |
//! | drive a node without this runtime | [`sans_io`], whose API may change | |
#![forbid(unsafe_code)]

mod address;
mod address_book;
mod applied;
mod backup;
mod codec;
mod control;
mod disk_machine;
mod formation;
mod founders;
mod frame;
mod handshake;
mod logged;
mod machine;
mod metrics;
mod node;
mod offline;
mod older_copy;
mod opening;
mod outcome;
mod places;
mod progress;
mod recover;
mod request;
mod runtime;
pub mod sans_io;
mod schema;
mod send_queue;
mod side_file;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;
mod state_machine;
#[cfg(feature = "testing")]
pub mod testing;
mod tls;
mod transfer;
mod versions;

// Each item has one path. The root has the names that the guides and the examples use. Add any other public item to the
// module of its task.
pub use address::HostPort;
pub use applied::{Applied, AppliedStream};
pub use backup::{read_backup, restore_backup};
pub use disk_machine::{Batch, DiskMachine};
pub use founders::Founders;
pub use machine::checkpoint::Checkpoint;
pub use machine::{LogMachine, WriteState};
pub use node::{Health, OpenGroupError, Release};
pub use offline::migrate_log::migrate_log;
pub use offline::verify_log::verify_log;
pub use outcome::{Refusal, RequestError, UnknownReason};
pub use raft_core::{ClientRequest, RequestTooOld, SessionId, Sessions};
pub use recover::recover_log;
pub use runtime::{
    Connection, Connector, Cut, DiskGroup, FoundLog, Group, IncomingConnection, Leadership, Listener,
    NodeBuilder, NodeConfig, NodeHandle, Remote, StartError,
};
pub use schema::SchemaError;
pub use state_machine::StateMachine;
pub use tls::certificates::{Certificates, Trust};
pub use versions::{Downgraded, Stored};
pub use {bytes, raft_core, raft_wal};

/// Restore a backup, and check or repair a data directory.
///
/// | to | use |
/// |---|---|
/// | restore what [`Group::export`] has written | [`read_backup`], then [`NodeBuilder::adopt_state`] |
/// | restore what [`DiskGroup::export`] has written | [`restore_backup`], then [`NodeBuilder::adopt_state`] |
/// | find damage in the directory of a stopped node | [`verify_log`] |
/// | read the state in such a directory | [`read_stored`](recovery::read_stored) |
/// | continue after a majority of the disks is lost | [`recover_log`] |
///
/// A restore or a recovery can roll the state back. Ids, fencing tokens and other numbers that clients have seen are
/// then issued again, unless you raise their counters first.
pub mod recovery {
    pub use crate::backup::BackupError;
    pub use crate::offline::stored::{StoredError, StoredGroup, read_snapshot, read_stored};
    pub use crate::older_copy::OlderCopy;
    pub use crate::recover::{Recovery, RecoveryTerms, recover_log_in};
}

/// Watch a node: health, status and metrics.
///
/// | to | use |
/// |---|---|
/// | answer a readiness probe | [`Health`], from [`Group::health`] |
/// | see a replica's role, term and indexes | [`GroupStatus`](monitoring::GroupStatus), from [`Group::status`] |
/// | export metrics | [`NodeHandle::counts`] and [`NodeHandle::load`] |
/// | show the last entries of a log | [`LoggedEntry`](monitoring::LoggedEntry), from [`Group::log`] |
pub mod monitoring {
    pub use crate::logged::{Logged, LoggedEntry};
    pub use crate::metrics::counters::Counts;
    pub use crate::metrics::histogram::{Histogram, Times};
    pub use crate::metrics::load::{Load, Queue, QueueUnit};
    pub use crate::node::{GroupStatus, LogSync, NodeStatus};
    pub use crate::progress::Progress;
    pub use crate::runtime::Heard;
}

/// Authenticate and encrypt the connections between machines.
///
/// Create a certificate for each node with an [`Authority`](security::Authority), load the node's files as
/// [`Certificates`], and set [`NodeConfig::trust`] to [`Trust::Certificates`]. The other items serve programs that use
/// the same authority for their own clients.
pub mod security {
    pub use crate::tls::authority::{AUTHORITY_KEY_FILE, Authority, AuthorityError};
    pub use crate::tls::certificates::{
        AUTHORITY_FILE, CertificateError, Owner, client_config, node_files, node_name,
    };
    pub use crate::tls::expiry::CertificateExpiry;
    pub use crate::tls::limits::explaining_verifier;
    pub use crate::tls::subject::Subject;
}

/// Address the nodes, replace TCP, and send your own requests between nodes.
///
/// | to | use |
/// |---|---|
/// | use Unix sockets, a mesh or QUIC | a [`Connector`] and a [`Listener`], with [`NodeBuilder::transport`] |
/// | reach your program on another node | [`NodeHandle::call`] and [`NodeHandle::incoming_calls`] |
/// | try a network partition | [`Cut`], with [`NodeHandle::cut`] |
/// | limit the connections to a port of your own | [`Places`](network::Places) |
pub mod network {
    pub use crate::address::AddressError;
    pub use crate::founders::FoundersError;
    pub use crate::places::{Place, Places};
    pub use crate::runtime::{CallError, ClusterRole, IncomingCall, ResolveError, Resolver, TransportError};
}

/// React to a failed disk, and measure free space.
///
/// By default, a failed write ends the process. To choose another reaction, pass [`DiskHooks`](storage::DiskHooks) to
/// [`NodeBuilder::disk`].
pub mod storage {
    pub use crate::runtime::{DiskFailure, DiskHooks};
    pub use raft_wal::{DiskRoom, Space, open_files};
}

/// Use the log itself as data, as a message broker does.
///
/// Implement [`LogMachine`], whose requests and responses are bytes. [`Logs`](log_machine::Logs) has an example. A
/// [`StateMachine`] needs nothing from this module, except for the [`Outcome`](log_machine::Outcome) that a few methods
/// of [`NodeHandle`] return.
pub mod log_machine {
    pub use crate::machine::{Body, CannotApply, Prepared};
    pub use crate::node::{CopyRate, GroupSpec, Throttle};
    pub use crate::outcome::{Consistency, Outcome};
    pub use crate::runtime::{Logs, Placement, Proposal, ProposeOptions};
}
