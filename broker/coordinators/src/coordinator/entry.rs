//! The format of a coordinator's log.

use broker_core::record::LeaderEpoch;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::log_time::LogTime;

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry<Command> {
    /// The epoch of the coordinator that decided on the command. If a later leader appends the entry, it has no effect:
    /// that leader has a coordinator of its own, which does not know of the command.
    pub epoch: LeaderEpoch,
    /// The clock of the leader.
    pub at: LogTime,
    /// What to do.
    pub command: Command,
}

impl<Command: Serialize + DeserializeOwned> Entry<Command> {
    /// Encodes the entry for the log.
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes an entry; `None` if a newer version has written it.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    // The values are written into a growing vector, which cannot fail.
    postcard::to_allocvec(value).map(Bytes::from).unwrap_or_default()
}
