//! A replica that survives restarts, for programs that bring their own storage and network.
//!
//! A [`DurableReplica`] owns the log and your [`StateMachine`]. The replica applies commands, answers proposals and
//! reads, takes snapshots, and sends snapshots to peers that have fallen behind. Like [`Raft`](crate::Raft), the replica
//! does no I/O. Your program, the *host*, has four duties:
//!
//! 1. **Store each [`Record`]** after the earlier records, and fsync before [`Write::store`] returns. If a write fails,
//!    end the process.
//! 2. **Pass the stored records to [`DurableReplica::open`]**, oldest first.
//! 3. **Carry each [`Packet`]** to the node [`Packet::to`]. Packets may be lost, delayed, repeated and reordered, but not
//!    altered or forged.
//! 4. **Call [`DurableReplica::tick`]** at [`DurableReplica::next_deadline`].
//!
//! For a state in your own database, implement [`DiskMachine`], open the replica with [`DurableReplica::open_on_disk`],
//! and also run each [`Task`].
//!
//! With the feature `serde`, records and packets implement `Serialize` and `Deserialize`.
//!
//! # Example: a counter that survives a restart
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
//! // The host. Its disk is a `Vec`, and a group of one needs no network.
//! fn drain(replica: &mut DurableReplica<Counter>, disk: &mut Vec<Record<u64>>) -> Vec<u64> {
//!     let mut totals = Vec::new();
//!     while let Some(output) = replica.poll() {
//!         match output {
//!             Output::Write(write) => {
//!                 let Ok(receipt) = write.store(|record| {
//!                     disk.push(record);
//!                     Ok::<(), core::convert::Infallible>(())
//!                 });
//!                 replica.stored(Time::ZERO, receipt);
//!                 replica.tick(Time::ZERO);
//!             }
//!             Output::Proposal { outcome, .. } => totals.extend(outcome.done()),
//!             _ => {}
//!         }
//!     }
//!     totals
//! }
//!
//! // Use real random numbers for the disk and for each start.
//! let mut disk = vec![Record::format(NodeId::new(1), 0x5eed)];
//! let founders = Configuration::new([disk[0].replica()])?;
//!
//! for (seed, total) in [(1, 5), (2, 10)] {
//!     let records = disk.clone();
//!     let mut replica =
//!         DurableReplica::open(records, Counter(0), &founders, Settings::default(), seed, Time::ZERO)?;
//!     drain(&mut replica, &mut disk);
//!
//!     replica.propose(Time::ZERO, 5, 0);
//!     assert_eq!(drain(&mut replica, &mut disk), [total]);
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The example `udp_list` is a complete program with a file, UDP and threads, and `kv_store` is a service with its
//! state in redb. The example `backup_and_restore` founds a group from existing data, and recovers from a lost majority
//! with [`salvage()`].
//!
//! # Limits
//!
//! - The log since the latest snapshot is in memory. The snapshot of a [`StateMachine`] is in memory too, and is
//!   written as one record. Later writes wait for that record.
//! - A follower refuses proposals and reports the leader. The follower does not forward them.
//! - A client that repeats a command after [`Outcome::Unknown`] may get the command applied twice. To prevent that,
//!   keep [`Sessions`](crate::Sessions) in the state.
//! - If a stored record is damaged, the replica cannot repair it. Format the storage again, and replace the old voter
//!   with [`DurableReplica::change_membership`].
//! - Groups of these replicas never sleep.
//! - The link to each peer must carry at least 1 Mbit/s. Before a packet that may take long, the leader asks its followers to wait
//!   for that packet. If the leader dies during the packet, the failover can take up to 10 s for each MB of the packet and each
//!   follower, unless the host calls [`DurableReplica::peer_unreachable`].

mod disk;
mod download;
mod identity;
mod machine;
mod output;
mod packet;
mod record;
mod recovery;
mod replica;
mod requests;
mod salvage;
mod settings;
mod snapshots;
mod transfers;
mod upload;
#[cfg(feature = "serde")]
mod wire;
mod writer;

pub use disk::{DiskMachine, Export, Finished, Flush, Import, Task};
pub use identity::GroupIdentity;
pub use machine::{Machine, RestoreError, StateMachine};
pub use output::{Outcome, Output, Refusal};
pub use packet::Packet;
pub use record::Record;
pub use recovery::OpenError;
pub use replica::DurableReplica;
pub use salvage::{Salvaged, salvage, salvage_on_disk};
pub use settings::Settings;
pub use writer::{Receipt, Write};
