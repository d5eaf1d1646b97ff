//! How a broker joins its timeline in the bucket, and writes its state files. All I/O is behind [`StateHost`] and the store.
//!
//! In each round, a broker reads its state, lists the heads of all brokers, writes a state file, and replaces its own head. The
//! heads do three jobs:
//!
//! - **They order the files without a clock.** A round takes a *tick* that is greater than that of every listed head. So a broker
//!   that has seen a head with tick 7 knows that the content of every file up to tick 7 was read earlier, by whichever broker.
//!   A list that omits a head breaks this rule, so a recovery point also records the last head that was seen of each broker.
//! - **They reveal another history.** A broker stores its tick on its disk before it uses that tick. If the bucket contains a
//!   later head of this broker from another process, the disk was rolled back or cloned, and the cluster begins a new timeline.
//! - **They prove that the brokers share one bucket**, because each broker sees the heads of the others repeat its own head, and
//!   then advance.

mod cuts;
mod host;
mod peers;
mod publisher;
mod session;

pub use host::{Checkpoint, ClusterState, Identity, LedPartitions, StateHost};
pub use publisher::{Publisher, Report};
pub(crate) use session::Seen;
pub use session::Session;
