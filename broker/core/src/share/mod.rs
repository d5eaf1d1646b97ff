//! The records of one partition as a queue for share groups (KIP-932).
//!
//! ```text
//!   acquire, acknowledge, time                          committed entries
//!         |                                                    |
//!         v                                                    v
//!   ShareLeader (soft, only on the leader)              Ledger (replicated)
//!   acquisition locks, their owners                     for each group: its start offset, and the state
//!   and deadlines                                       and delivery count of the records after it
//!         |                                                    ^
//!         +---- Settle ----> the partition's own log ----------+
//! ```
//!
//! Every end of a lock is a [`Change`], and no member can acquire the record until that is committed. A new leader
//! knows only the [`StoredLock`]s, and delivers all other unsettled records again. An ordered group stores each lock
//! before the delivery. Any other group does so for the long locks of leases, and stores their short locks in the
//! background, so that a short job writes nothing more. It delivers without a commit only while a majority has just
//! confirmed the leader. A lease may choose the duration of its lock, and the stored lock then has an [`OwnDeadline`].
//!
//! The order by key is soft state: the leader reads the keys of the unfinished records, and offers only the first
//! record of each key. Changes are committed in their order, so a committed lock proves that the key's earlier records
//! are finished. The keys take turns, and a failed record can hold its key. Only a receive from a FIFO queue of SQS
//! also locks the next records of a key, which then gets no turn until all those locks have ended.
//!
//! A backoff, a release with a delay and a timestamp in the future all give a record a [`Delay`], which is a change like the others.
//! So a new leader knows all times without reading a record. Coming due writes nothing.
//!
//! A user can limit the rate and the running jobs of a group, and each partition enforces its [share](PartitionLimits).
//! The rate is soft state, so a new leader assumes that its predecessor has just delivered a record. With a limit on
//! running jobs, a group stores each lock before the delivery.
//!
//! A broker's copy of the group configs may be old. So the leader makes a [`ConfigCheck`] with the managers before it
//! takes a decision that a newer config would change, and that cannot be undone: it archives a record without a letter
//! or for its delivery count, or delivers one that `read_committed` would hide. While it gets no answer, only such
//! records wait.
//!
//! [`ShareRuntime`] runs a [`ShareLeader`], and leaves all I/O and time to a [`ShareHost`]: the broker, or the simulator.
//! Decisions 47, 49 and 55 explain the design.

mod acquiring;
mod admission;
mod bodies;
mod dead_letters;
mod delays;
mod endings;
mod examined;
mod handle;
mod handover;
mod held_back;
mod host;
mod keys;
mod last_encoding;
mod leader;
mod ledger;
mod letter;
mod letter_index;
mod moment;
mod offer;
mod ordered;
mod pause;
mod policy;
mod portable;
mod queue;
mod recently_accepted;
mod replacing;
mod runtime;
mod scan;
mod settle;
mod states;
mod stored_locks;
mod survey;
#[cfg(test)]
mod tests;
mod turns;

pub use admission::LateJob;
pub use endings::Ending;
pub(crate) use endings::Endings;
pub use handover::Handover;
pub use host::{DelayMemory, Dropped, LONGEST_VOLATILE_LOCK, ShareConfigs, ShareHost, Work};
pub use keys::KeyHash;
pub use leader::{ConfigCheck, ShareLeader};
pub use ledger::{DeadlinesByGroup, DropCount, DropsByGroup, GroupLedger, Ledger, LocksByGroup};
pub(crate) use letter::has_dead_letters;
pub use letter::{Archiving, DeadLetters, Envelope, LETTER_HEADERS, LetterOrigin};
pub use letter_index::{FoundLetters, LETTER_RANGES_MAX, LetterIndexes, LetterQuery, WantedLetters};
pub use moment::Moment;
pub use offer::{Offer, Schedule};
pub use pause::{Necessity, Readiness};
pub use policy::{LocalPolicy, PartitionLimits, SharePolicy};
pub use portable::{CapturedQueue, DownloadError, QueueChanges, QueueDownload, QueueState};
pub use queue::{ARCHIVING_RANGES_MAX, RATE_SLACK};
pub use replacing::Replacement;
pub use runtime::ShareRuntime;
pub use settle::{Cause, Change, Delay, DelayedJobs, Outcome, Settle, Subscription, Transition};
pub use states::RecordState;
pub use stored_locks::{LockChange, OwnDeadline, StoredDeadlines, StoredLock, StoredLocks};
