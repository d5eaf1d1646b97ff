//! Completes the backup of partitions that are about to lose their last chance: before a stop takes their majority
//! away, and before their topic is deleted.
//!
//! Only a leader uploads, and a leader needs its majority. So the broker whose stop ends a majority does the work for
//! all brokers, while it still runs. A stop that leaves every majority intact, as in a rolling restart, does nothing.
//!
//! The `caller` takes all brokers through the same `steps`, one step at a time:
//!
//! 1. *Upload.* The partitions refuse the writes of clients, and their leaders upload the rest.
//! 2. *Publish.* The state files get the final offsets of groups and states of queues, and a cut of the transactions.
//! 3. *Publish* again. Each broker now sees the heads of step 2, without which a restore
//!    [would not use](broker_bucket::publish) those files.
//! 4. *Vouch.* Each leader confirms its leadership, and moves its recovery point past those heads.
//! 5. *Publish* the recovery points.
//!
//! If a leader or the end of a partition changes meanwhile, the caller begins again. A deletion needs only the records,
//! so it ends after step 1 if earlier state files describe the topic, and the topic has no transactions.
//!
//! `closures` is what a broker remembers: who is stopping, and which partitions are closed.

mod caller;
mod closures;
mod steps;

pub use caller::IncompleteBackup;
pub(crate) use caller::{before_deletion, before_stop, ends_all_majorities, reopen};
pub(crate) use closures::Closures;
pub(crate) use steps::{answer, keep_noting_brokers, note_stop};
