//! A Kafka-protocol broker in which every partition is a Raft group.
//!
//! The Raft log is the partition: a producer's batch becomes one entry, and a consumer fetches those same bytes. The leader
//! only writes the offset and its term into the header, in 12 bytes that the batch's CRC does not cover. This is the way of a
//! batch, without the network and the log:
//!
//! ```
//! use broker::client::batch::{NewRecord, Sequence, encode};
//! use broker::record::{Batches, CheckedBatch, LeaderEpoch, MAX_BATCH_BYTES, Offset, contents, patch};
//!
//! let record = NewRecord { key: None, value: "hello".into() };
//! let sent = encode(Sequence { producer: 7, epoch: 0, first: 0 }, &[record]);
//!
//! // The leader of term 3 checks the batch and gives it the next offset.
//! let checked = CheckedBatch::parse(sent, MAX_BATCH_BYTES)?;
//! let entry = patch(checked.into_bytes(), Offset::new(42), LeaderEpoch::from_wire(3).unwrap()).unwrap();
//!
//! // Once a majority has synced the entry, a consumer gets it as it is.
//! let fetched = Batches::new(entry).next().unwrap()?;
//! let read = contents(&fetched, 1 << 20)?.next().unwrap()?;
//! assert_eq!((read.offset, read.value), (Offset::new(42), Some("hello".into())));
//! # Ok::<(), broker::record::BatchError>(())
//! ```
//!
//! # Modules
//!
//! ```text
//!            cli             commands
//!             |
//!            dev             a whole cluster on one machine
//!             |
//!          cluster           one running broker
//!        /    |    \
//!     http    |     |        the queue over HTTP, by way of the brokers' Kafka ports
//!      |      |     |
//!   kafka partition group    the protocol; the state of one partition; the groups that read it
//!        \    |    /
//!          service           what a broker does for its clients
//!             |
//!          record            record batches as bytes
//! ```
//!
//! Each module uses only those below it. Start with [`service`]: its traits keep the protocol apart from Raft, so [`kafka`]
//! is tested against a broker in memory, and the simulator runs [`partition`] and [`group`] without sockets. [`client`] is the
//! small Kafka client of the command line, and `peers` sends its requests from one broker to another.
#![forbid(unsafe_code)]
// The fuzz targets use a part of what the tests use.
#![cfg_attr(feature = "fuzzing", allow(dead_code))]

pub mod cli;
pub mod client;
pub mod cluster;
pub mod dev;
pub mod group;
mod http;
pub mod kafka;
mod migrate;
#[cfg(any(test, feature = "fuzzing"))]
pub mod nonsense;
pub mod partition;
mod peers;
pub mod record;
pub mod service;
