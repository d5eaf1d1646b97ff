//! The [remote queries](super::remote_queries) that wait at a leader.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_core::{LogIndex, ReadId};

use crate::request::{Origin, RequestId};

/// The most bytes of queries that a group holds, besides one query of any size.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The queries that a leader has accepted and not answered yet.
#[derive(Debug, Default)]
pub(crate) struct RemoteQueries {
    by_read: BTreeMap<ReadId, Held>,
    requests: BTreeSet<(Origin, u64)>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Held {
    pub(super) request: RequestId,
    pub(super) command: Bytes,
    /// The entry that must be applied first. `None` until a majority has confirmed the leader.
    pub(super) index: Option<LogIndex>,
}

impl Held {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.command.len()
    }
}

impl RemoteQueries {
    pub(super) fn is_empty(&self) -> bool {
        self.by_read.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > HELD_BYTES_MAX
    }

    pub(super) fn contains(&self, request: RequestId) -> bool {
        self.requests.contains(&(request.origin, request.sequence))
    }

    pub(super) fn add(&mut self, read: ReadId, held: Held) {
        self.bytes += held.bytes();
        self.requests.insert((held.request.origin, held.request.sequence));
        self.by_read.insert(read, held);
    }

    pub(super) fn take(&mut self, read: ReadId) -> Option<RequestId> {
        let held = self.by_read.remove(&read)?;
        self.bytes -= held.bytes();
        self.requests.remove(&(held.request.origin, held.request.sequence));
        Some(held.request)
    }

    /// The core has confirmed a read, which may belong to a query here.
    pub(crate) fn confirm(&mut self, read: ReadId, index: LogIndex) {
        if let Some(held) = self.by_read.get_mut(&read) {
            held.index.get_or_insert(index);
        }
    }

    /// The queries that the state after the entry `applied` may answer.
    pub(super) fn ready(&self, applied: LogIndex) -> Vec<(ReadId, Bytes)> {
        let ready = self.by_read.iter().filter(|(_, held)| held.index.is_some_and(|index| index <= applied));
        ready.map(|(read, held)| (*read, held.command.clone())).collect()
    }
}
