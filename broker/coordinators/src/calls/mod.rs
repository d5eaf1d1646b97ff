//! Calls between brokers, over the peer port. [`Call`] lists them all, and `docs/internals/formats/frame.md` has their
//! bytes.
//!
//! - `message`: the calls and their responses. `backup` has the fields of one of them.
//! - `caller`: one attempt to reach the leaders of partitions, over a [`Network`].
//! - `routes`: the direct link, or a third broker as a relay.

mod backup;
mod caller;
mod cut;
mod message;
mod progress;
mod routes;

pub use backup::{BackupProgress, BackupScope, BackupStep, BackupStepError};
pub use caller::{Caller, Connections, Network, Way, ask};
pub use cut::CutCall;
pub(crate) use cut::CutStep;
pub use message::{BatchPart, Call, KnownLeader, ProgressQuestion, Receiver, RecoveryQuestion, Response};
pub use routes::Routes;
