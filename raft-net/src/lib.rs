//! A replicated state machine in your process: Raft with its log, its network and any number of groups.
//!
//! You write a [`StateMachine`] and give it to a [`NodeBuilder`]. A command submitted to any node is applied on all nodes, in
//! the same order and once. What was answered survives the loss of a minority of the nodes.
//!
//! # Where to start
//!
//! **Start with [`NodeBuilder::start`]**, as the example below does. The call returns a [`NodeHandle`], which manages the node, and
//! a [`Group`], which accepts commands and reads.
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
//! - **Types are formats.** Read about [versions](StateMachine#versions) before you change a command or the state.
//! - **A failed disk ends the process**, and [`NodeBuilder::disk`] can change that. Install a [`tracing`] subscriber to see
//!   the node's log.
//! - **A node listens on loopback only**, until you set [`NodeConfig::trust`].
//!
//! # Where to go next
//!
//! | you want to | read |
//! |---|---|
//! | see three nodes on TCP, one of which fails and returns | the example `kv`: `cargo run -p raft-net --example kv` |
//! | write a state machine | [`StateMachine`], with its rules about snapshots and versions |
//! | replicate a database, or any state that is larger than memory | [`DiskMachine`], the examples `database` and `sqlite` |
//! | begin with existing data, back it up, restore it | [`NodeBuilder::adopt_state`], [`Group::export`], [`read_backup`] |
//! | follow what is applied, or check a replica | [`Group::applied`], [`Group::wait_applied`], [`Group::health`] |
//! | upgrade so that you can go back | [`NodeBuilder::write_version`] |
//! | test your state machine under faults | the module `testing`, behind the feature of that name |
//! | run a task only on the leader | [`Leadership`], [`Group::submit_as_leader`], the example `locks` |
//! | serve clients that retry at another node | [`Sessions`] |
//! | know what an answer promises | [`Group`]: done, refused or unknown |
//! | host many groups on each node | [`NodeHandle::host_group`], [`NodeHandle::remote`], the example `shards` |
//! | use the log itself as data, as a queue does | [`LogMachine`], [`NodeHandle::propose`], [`NodeHandle::open_log`] |
//! | run nodes on a network that others use | [`Trust`], [`Authority`] |
//! | connect nodes through Unix sockets, a mesh, a tunnel or QUIC | [`NodeBuilder::transport`], the example `unix_sockets` |
//! | add, replace or move a node | [`NodeConfig::learner`], [`NodeHandle::add_voter`], [`NodeHandle::advertise`] |
//! | choose who leads, or add a member without a vote | [`NodeHandle::set_priority`], [`NodeHandle::add_observer`], [`NodeHandle::observers`] |
//! | drive a node without this runtime | [`sans_io`], without promises |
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
mod sessions;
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

pub use address::{AddressError, HostPort};
pub use applied::{Applied, AppliedStream};
pub use backup::{BackupError, read_backup, restore_backup};
pub use disk_machine::{Batch, DiskMachine};
pub use founders::{Founders, FoundersError};
pub use logged::{Logged, LoggedEntry};
pub use machine::checkpoint::Checkpoint;
pub use machine::{Body, CannotApply, LogMachine, Prepared, WriteState};
pub use metrics::counters::Counts;
pub use metrics::histogram::{Histogram, Times};
pub use metrics::load::{Load, Queue, QueueUnit};
pub use node::{CopyRate, GroupSpec, GroupStatus, Health, NodeStatus, OpenGroupError, Throttle};
pub use offline::migrate_log::migrate_log;
pub use offline::stored::{StoredError, StoredGroup, read_snapshot, read_stored};
pub use offline::verify_log::verify_log;
pub use older_copy::OlderCopy;
pub use outcome::{Consistency, Outcome, Refusal, RequestError, UnknownReason};
pub use places::{Place, Places};
pub use progress::Progress;
pub use raft_wal::{DiskRoom, Space, open_files};
pub use recover::{Recovery, RecoveryTerms, recover_log, recover_log_in, recover_log_with};
pub use runtime::{
    CallError, ClusterRole, Connection, Connector, Cut, DiskFailure, DiskGroup, DiskHooks, FoundLog, Group,
    Heard, IncomingCall, IncomingConnection, Leadership, Listener, NodeBuilder, NodeConfig, NodeHandle,
    Proposal, ProposeOptions, Remote, ResolveError, Resolver, StartError, TransportError, start,
    start_log_machine, start_on_disk, start_with,
};
pub use schema::SchemaError;
pub use sessions::{ClientRequest, RequestTooOld, SessionId, Sessions};
pub use state_machine::StateMachine;
pub use tls::authority::{AUTHORITY_KEY_FILE, Authority, AuthorityError};
pub use tls::certificates::{
    AUTHORITY_FILE, CertificateError, Certificates, Owner, Trust, client_config, node_files, node_name,
};
pub use tls::expiry::CertificateExpiry;
pub use tls::limits::explaining_verifier;
pub use tls::subject::Subject;
pub use versions::{Downgraded, Stored};
pub use {bytes, raft_core, raft_wal};

/// The former name of [`NodeStatus`].
#[deprecated(note = "renamed to `NodeStatus`")]
pub type Board = NodeStatus;
/// The former name of [`UnknownReason`].
#[deprecated(note = "renamed to `UnknownReason`")]
pub type Doubt = UnknownReason;
/// The former name of [`ClusterRole`].
#[deprecated(note = "renamed to `ClusterRole`")]
pub type Membership = ClusterRole;
