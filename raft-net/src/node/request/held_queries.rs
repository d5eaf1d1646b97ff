//! The [remote queries](super::remote_queries) that wait at a leader.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{LogIndex, ReadId, Time};

use crate::request::{Origin, RequestId};

/// The most bytes of queries that a group holds, besides one query of any size.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The queries that a leader has accepted and not answered yet.
#[derive(Debug, Default)]
pub(crate) struct RemoteQueries {
    by_read: BTreeMap<ReadId, Held>,
    by_request: BTreeMap<(Origin, u64), ReadId>,
    bytes: usize,
    /// The last applied entry when the worker last got queries.
    pub(super) ran_at: LogIndex,
}

#[derive(Debug)]
pub(super) struct Held {
    pub(super) request: RequestId,
    pub(super) command: Bytes,
    /// The entry that must be applied first. `None` until a majority has confirmed the leader.
    pub(super) index: Option<LogIndex>,
    /// When the last copy of the query arrived.
    pub(super) asked_at: Time,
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

    pub(super) fn get_mut(&mut self, request: RequestId) -> Option<&mut Held> {
        self.by_read.get_mut(self.by_request.get(&(request.origin, request.sequence))?)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (ReadId, &Held)> {
        self.by_read.iter().map(|(read, held)| (*read, held))
    }

    pub(super) fn add(&mut self, read: ReadId, held: Held) {
        self.bytes += held.bytes();
        self.by_request.insert((held.request.origin, held.request.sequence), read);
        self.by_read.insert(read, held);
    }

    pub(super) fn take(&mut self, read: ReadId) -> Option<RequestId> {
        let held = self.by_read.remove(&read)?;
        self.bytes -= held.bytes();
        self.by_request.remove(&(held.request.origin, held.request.sequence));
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
