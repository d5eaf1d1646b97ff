//! Raft as a state machine without I/O.
//!
//! # Where to start
//!
//! **Start with [`durable::DurableReplica`].** This replica owns the log and your state machine, and handles restarts, snapshots,
//! proposals and reads. Your program stores the replica's records and delivers its packets.
//!
//! Depend on a clone of Flotilla's repository, here in `../flotilla`. You need Rust 1.88 or later.
//! **Do not run `cargo add raft-core`: that command installs another project from crates.io.**
//!
//! ```toml
//! [dependencies]
//! raft-core = { path = "../flotilla/raft-core", features = ["serde"] }
//! ```
//!
//! # Example: a replicated counter
//!
//! ```
//! use raft_core::durable::{DurableReplica, Output, Record, RestoreError, Settings, StateMachine};
//! use raft_core::{Configuration, LogId, NodeId, Time};
//!
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     type Command = u64;
//!     type Response = u64;
//!
//!     fn apply(&mut self, _: LogId, amount: &u64) -> u64 {
//!         self.0 += amount;
//!         self.0
//!     }
//!
//!     fn snapshot(&self) -> Vec<u8> {
//!         self.0.to_le_bytes().into()
//!     }
//!
//!     fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
//!         self.0 = u64::from_le_bytes(snapshot.try_into()?);
//!         Ok(())
//!     }
//!
//!     fn command_bytes(_: &u64) -> usize {
//!         8
//!     }
//! }
//!
//! // A `Vec` stands in for the disk. A real program draws random numbers for the format and for each start's seed.
//! let mut disk = vec![Record::format(NodeId::new(1), 0x5eed)];
//! let seed = 42;
//! let now = Time::ZERO;
//!
//! let founders = Configuration::new([disk[0].replica()])?;
//! let mut replica = DurableReplica::open(disk.clone(), Counter(0), &founders, Settings::default(), seed, now)?;
//!
//! // After each input, handle all outputs.
//! let mut drain = |replica: &mut DurableReplica<Counter>| {
//!     let mut totals = Vec::new();
//!     while let Some(output) = replica.poll() {
//!         match output {
//!             Output::Write(write) => {
//!                 let Ok(receipt) = write.store(|record| {
//!                     disk.push(record); // A real program writes the record and calls fsync.
//!                     Ok::<(), core::convert::Infallible>(())
//!                 });
//!                 replica.stored(now, receipt);
//!                 replica.tick(now);
//!             }
//!             Output::Proposal { outcome, .. } => totals.extend(outcome.done()),
//!             _ => {} // A group of one sends no packets.
//!         }
//!     }
//!     totals
//! };
//! drain(&mut replica); // The only voter elects itself.
//!
//! replica.propose(now, 5, 0);
//! assert_eq!(drain(&mut replica), [5]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The module [`durable`] lists your program's duties and shows a restart. The example `udp_list` is a complete program with a
//! file, UDP and threads.
//!
//! # If you need another layer
//!
//! | you want | use | you write |
//! |---|---|---|
//! | to try Raft in one process, without restarts | [`Replica`], as in the example `three_replicas` | code that carries envelopes |
//! | a log or a state larger than memory, or thousands of groups | [`Raft`] | a host with [eleven duties](#what-the-host-must-do) |
//! | a finished node, with a log on disk and TCP | the crate `raft-net` | a state machine |
//!
//! The module `conformance`, behind the feature of that name, tests a host of [`durable::DurableReplica`] or of [`Raft`]
//! from one `#[test]`. The rest of this page describes [`Raft`], on which both replicas are built.
//!
//! # The core
//!
//! [`Raft`] is one replica of one group. Your program, the *host*, passes in messages, the time, requests and reports
//! of finished writes. After each input it takes [`Effect`]s: write this, send that, these entries are committed. The
//! crate has no thread, file, socket or clock.
//!
//! It does not see payloads either. It knows the log as [`TermRuns`], the term of each entry, and the host moves the
//! bytes. So an idle replica takes about 500 bytes, and a payload can go from a socket to the log and to other nodes
//! without a copy.
//!
//! ## The core in a group of one
//!
//! ```
//! use raft_core::*;
//!
//! let me = ReplicaId::new(NodeId::new(1), DiskId::new(0xd15c));
//! let voters = Configuration::new([me]).unwrap();
//! let mut raft = Raft::new(me, voters, Options::default(), Restored::default(), 42, Time::ZERO);
//! raft.tick(Time::ZERO); // a lone voter campaigns at once
//!
//! // The host: write, fsync, report. Here the "disk" is instant.
//! let mut committed = LogIndex::ZERO;
//! let mut drain = |raft: &mut Raft| {
//!     while let Some(effect) = raft.poll_effect() {
//!         match effect {
//!             Effect::Persist(write) => raft.persisted(Time::ZERO, write.token),
//!             Effect::Commit { index } => committed = index,
//!             _ => {}
//!         }
//!     }
//!     committed
//! };
//! drain(&mut raft);
//! assert!(raft.is_serving());
//!
//! let proposed = raft.propose(3).unwrap();
//! assert_eq!(drain(&mut raft), proposed.last);
//! ```
//!
//! # What the host must do
//!
//! Call inputs in any order. After each, take effects with [`Raft::poll_effect`] until it returns `None`. On a leader,
//! then call [`Raft::poll_append`] for every peer that has room, until it returns `None`, and take effects once more.
//!
//! 1. **Persist in order.** Write the [`Effect::Persist`] effects in their order. Call [`Raft::persisted`] with a token
//!    only after an fsync has returned that covers this write and all earlier ones. Keep the entries readable
//!    meanwhile: the replica may send and commit them before your disk has them.
//! 2. **Send at any time.** An [`Effect::Send`] may leave at once, because the replica holds back messages that depend
//!    on a write. Messages may be lost, delayed, repeated and reordered, but not altered.
//! 3. **Authenticate.** The `from` of [`Raft::receive`] must be the node and disk that sent the message.
//! 4. **Keep payloads and indexes together.** Store the payloads of exactly the entries in [`LogChange::Append`]. Send
//!    the payloads of exactly the entries that [`Raft::poll_append`] shows, after checking their terms. Fill in
//!    [`AppendRequest::memberships`] from the payloads that you receive.
//! 5. **Apply in order.** Apply each entry once, up to [`Raft::commit`]. [`Effect::Commit`] says when that rises.
//! 6. **Restore what was persisted.** Open a replica with a [`Restored`] that has everything you reported as persisted.
//!    It may have more, but only what is durable by now. If the end of the log cannot be read, and may have been
//!    acknowledged, say so in [`Restored::doubt`]. After a disk was wiped, use a new [`DiskId`] and no membership.
//! 7. **Use one clock.** Pass times that never go back, and call [`Raft::tick`] at [`Raft::next_deadline`].
//! 8. **Report lost connections** with [`Raft::peer_unreachable`]. That makes failover fast, and the leader sends again
//!    what was lost with the connection.
//! 9. **Stop after a failed write.** End the process; do not try again. Report a slow or full disk with
//!    [`Raft::storage_health`].
//! 10. **Take and move snapshots.** Answer [`Effect::NeedSnapshot`] with [`Raft::offer_snapshot`], and
//!     [`Effect::InstallSnapshot`] with [`Raft::snapshot_installed`] or [`Raft::snapshot_failed`]. Drop the front of
//!     the log when you like, up to [`Raft::compaction_limit`], and report it with [`Raft::compacted`].
//! 11. **Let groups sleep, if you want.** If you report every node with [`Raft::node_liveness`], idle groups cost
//!     nothing. You must then also report each node that falls silent or restarts, and deliver each
//!     [`Effect::Withdraw`]. If you forward proposals to the leader, call [`Raft::wake`] on both replicas.
//!
//! # What the host gets
//!
//! - Each term has at most one leader, and committed entries are never lost or replaced (Raft figure 3).
//! - A confirmed read sees everything that was committed before it was requested (thesis §6.4).
//! - No message can cause a panic. A replica drops a message that makes no sense. If a message contradicts the rules of
//!   Raft, the replica reports [`Effect::Fenced`] and does nothing more.
//!
//! # Where to find what
//!
//! | to | call | described in |
//! |---|---|---|
//! | append commands | [`Raft::propose`] | Raft §5.3 |
//! | read the latest state, on any member | [`Raft::read`] | thesis §6.4 |
//! | add, replace or remove a voter | [`Raft::propose_membership`] | Raft §6, thesis §4.2.1 |
//! | choose another leader | [`Raft::transfer_leadership`] | thesis §3.10 |
//! | send the log to a replica that never votes | [`Raft::admit_learner`] | |
//! | keep the log short | [`Raft::compacted`], [`Raft::offer_snapshot`] | Raft §7 |
//!
//! # Roles
//!
//! This table lists every change of a role, and the messages and calls that can cause it.
//!
//! <!-- roles: written by tests/roles.rs -->
//! | from | to | by |
//! |---|---|---|
//! | follower | pre-candidate | tick |
//! | follower | candidate | `TimeoutNow`, tick |
//! | pre-candidate | follower | `AppendReply`, `Append`, `DoubtReply`, `Doubt`, `PreVoteReply`, `SleepReply`, `Sleep`, `Snapshot`, `VoteReply`, `Vote`, leader_withdrew, storage_health |
//! | pre-candidate | candidate | `PreVoteReply`, `TimeoutNow` |
//! | candidate | follower | `AppendReply`, `Append`, `DoubtReply`, `Doubt`, `PreVoteReply`, `SleepReply`, `Sleep`, `Snapshot`, `VoteReply`, `Vote`, leader_withdrew, storage_health |
//! | candidate | pre-candidate | tick |
//! | candidate | leader | `VoteReply`, persisted |
//! | leader | follower | `AppendReply`, `Append`, `DoubtReply`, `PreVoteReply`, `SleepReply`, `Sleep`, `Snapshot`, `VoteReply`, `Vote`, leader_withdrew, persisted, storage_health, tick, transfer_leadership |
//! <!-- end of roles -->
//!
//! Pre-vote and check-quorum are always on. A replica that is in no membership is always a follower. Voters are pairs
//! of a node and a disk: a node with a new disk is another voter.
//!
//! # Features
//!
//! - `serde`: `Serialize` and `Deserialize` for ids, messages, memberships, hard state, entries, [`Sessions`], and
//!   the records and packets of [`durable`]. Deserialized values are checked.
//! - `conformance`: the test suite for hosts. The suite needs `std`, so enable the feature in `[dev-dependencies]`.
//!
//! The crate is `no_std` with `alloc`, and builds for targets such as `thumbv7em-none-eabi` and
//! `wasm32-unknown-unknown`. It has no unsafe code, and without `serde` no dependency.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(feature = "conformance")]
extern crate std;

#[cfg(feature = "conformance")]
pub mod conformance;
pub mod durable;

mod doubt;
mod durability;
mod effect;
mod election_timer;
mod entry;
mod health;
mod id;
mod leader_sleep;
mod membership;
mod message;
mod options;
mod pending_reads;
mod progress;
mod raft;
mod read_queue;
mod replica;
#[cfg(feature = "serde")]
mod replica_id_serde;
mod rng;
mod role;
mod runs;
mod sessions;
mod stack;

pub use effect::{
    Content, Effect, Fault, HardState, LogChange, Persist, PersistToken, ReadFailure, ReadId, RoleKind,
    SoftState,
};
pub use entry::{Entry, Payload};
pub use health::{Liveness, StorageHealth};
pub use id::{BootId, DiskId, GroupId, GroupIdError, LogId, LogIndex, NodeId, ReplicaId, Term, Time};
pub use membership::{
    Configuration, ConfigurationError, Learner, MAX_LEARNERS, MAX_VOTERS, Membership, MembershipChange,
};
pub use message::{
    AppendOutcome, AppendReply, AppendRequest, DoubtQuery, DoubtReply, Message, PreVote, PreVoteReply,
    ReadIndexReply, ReadIndexRequest, SleepReply, SleepRequest, Snapshot, SnapshotOffer, TimeoutNow, Vote,
    VoteReply, Wake,
};
pub use options::{Options, OptionsError};
pub use raft::lead::{ProposeError, Proposed};
pub use raft::reads::ReadError;
pub use raft::reconfigure::ChangeError;
pub use raft::snapshot::OfferError;
pub use raft::transfer::TransferError;
pub use raft::{Raft, Restored};
pub use replica::{Envelope, Event, Replica};
pub use runs::{RunsError, TermRun, TermRuns};
pub use sessions::{ClientRequest, RequestTooOld, SessionId, Sessions};
