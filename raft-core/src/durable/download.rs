//! A follower fetches a snapshot from its leader. Each request names the next byte that the follower lacks.
//!
//! The follower repeats an unanswered request after twice the time that the last chunk took, and doubles that wait with each
//! repeat. After two election timeouts without a chunk, the follower suspends the download, because the core neither campaigns nor
//! accepts another snapshot during a download. If the leader offers the same snapshot again, the download resumes with its bytes.
//!
//! For a state on disk, tasks take the chunks away. The follower requests nothing while those tasks lag behind.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::disk::Import;
use super::packet::{Chunk, Position};
use crate::id::{NodeId, Time};
use crate::message::Snapshot;
use crate::options::Options;
use crate::raft::Raft;

/// The longest wait before a request is repeated, in election timeouts.
const MAX_WAIT_TIMEOUTS: u32 = 64;

pub(super) struct Download {
    leader: NodeId,
    pub(super) snapshot: Snapshot,
    /// The position of the next chunk.
    position: Position,
    /// The chunks that have arrived in order and were not taken yet, and their size.
    chunks: Vec<Vec<u8>>,
    bytes: u64,
    /// The follower requests no further chunk while it holds so many bytes.
    max_bytes: u64,
    /// The chunks that have overtaken the next chunk, by their offsets.
    early: BTreeMap<u64, Chunk>,
    pub(super) staging: Staging,
    is_complete: bool,
    /// When the next chunk was first requested.
    requested_at: Option<Time>,
    /// Whether that request was repeated. The chunk may then answer either request, so its time is unknown.
    is_repeated: bool,
    wait: Duration,
    request_at: Time,
    /// `None` while the download is suspended.
    suspend_at: Option<Time>,
}

/// Where a state on disk stores the chunks of a download.
#[derive(Default)]
pub(super) enum Staging {
    #[default]
    NotBegun,
    Idle(Box<dyn Import>),
    /// A task has the import.
    Busy,
}

impl Download {
    /// Resumes the `earlier` download if the leader offers the same snapshot again. Otherwise begins a new download.
    pub(super) fn begin(
        earlier: Option<Self>,
        now: Time,
        leader: NodeId,
        raft: &Raft,
        snapshot: Snapshot,
        max_bytes: u64,
        options: &Options,
    ) -> Self {
        let term = raft.hard_state().term;
        let same = earlier.filter(|it| it.position.term == term && it.snapshot == snapshot);
        let mut download = same.unwrap_or_else(|| Self {
            leader,
            position: Position { term, last: snapshot.last, offset: 0 },
            snapshot,
            chunks: Vec::new(),
            bytes: 0,
            max_bytes,
            early: BTreeMap::new(),
            staging: Staging::NotBegun,
            is_complete: false,
            requested_at: None,
            is_repeated: false,
            wait: options.election_timeout,
            request_at: now,
            suspend_at: None,
        });

        download.suspend_at = Some(suspension_time(now, options));
        download
    }

    /// Whether the download waits for the leader, and not for the follower's own disk.
    fn wants_chunks(&self) -> bool {
        !self.is_complete && self.bytes < self.max_bytes
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.suspend_at.filter(|_| self.wants_chunks()).map(|at| at.min(self.request_at))
    }

    /// The leader and the position to request from it, if a request is due. While the link `is_congested`, the chunk may be
    /// among the announced packets, so a request is repeated only after the longest wait.
    pub(super) fn poll_request(
        &mut self,
        now: Time,
        is_congested: bool,
        options: &Options,
    ) -> Option<(NodeId, Position)> {
        if now < self.request_at || self.suspend_at.is_none() || !self.wants_chunks() {
            return None;
        }

        if is_congested && self.requested_at.is_some_and(|at| now.since(at) < longest_wait(options)) {
            self.request_at = now.after(self.wait);
            return None;
        }

        self.is_repeated = self.requested_at.is_some();
        if self.is_repeated {
            self.wait = doubled(self.wait, options);
        }

        self.requested_at.get_or_insert(now);
        self.request_at = now.after(self.wait);
        Some((self.leader, self.position))
    }

    /// Suspends the download if no chunk has arrived for too long. Returns whether this call has suspended it.
    pub(super) fn suspend_if_idle(&mut self, now: Time) -> bool {
        self.wants_chunks() && self.suspend_at.take_if(|at| *at <= now).is_some()
    }

    /// Whether the leader is deposed, or the replica has caught up in another way.
    pub(super) fn is_obsolete(&self, raft: &Raft) -> bool {
        raft.hard_state().term != self.position.term || raft.commit() >= self.snapshot.last.index
    }

    /// Adds a chunk, unless it is repeated or belongs to another download.
    pub(super) fn accept(&mut self, now: Time, chunk: Chunk, options: &Options) {
        let Position { term, last, offset } = chunk.position;
        let is_overfull = self.bytes / 2 >= self.max_bytes;
        if (term, last) != (self.position.term, self.position.last) || self.is_complete || is_overfull {
            return;
        }

        if offset > self.position.offset && chunk.position.begins_export() {
            self.position.offset = offset;
            self.staging = Staging::NotBegun;
            self.chunks.clear();
            self.bytes = 0;
        }
        if offset != self.position.offset {
            return self.keep_if_early(chunk, options);
        }

        if let Some(requested_at) = self.requested_at.take().filter(|_| !self.is_repeated) {
            self.wait = doubled(now.since(requested_at), options);
        }
        self.request_at = now;
        self.postpone_suspension(now, options);

        self.push(chunk);
        while let Some(next) = self.early.remove(&self.position.offset) {
            self.push(next);
        }
        self.early = self.early.split_off(&self.position.offset);
    }

    fn keep_if_early(&mut self, chunk: Chunk, options: &Options) {
        let lead = chunk.position.offset.checked_sub(self.position.offset);
        let is_near = lead.is_some_and(|lead| lead < options.max_inflight_bytes);

        if is_near && self.early.len() < options.max_inflight_appends {
            self.early.insert(chunk.position.offset, chunk);
        }
    }

    fn push(&mut self, Chunk { bytes, is_last, .. }: Chunk) {
        self.position.offset = self.position.offset.saturating_add(bytes.len() as u64);
        self.bytes += bytes.len() as u64;
        self.is_complete = is_last;
        self.chunks.extend(Some(bytes).filter(|bytes| !bytes.is_empty()));
    }

    fn postpone_suspension(&mut self, now: Time, options: &Options) {
        self.suspend_at = self.suspend_at.map(|_| suspension_time(now, options));
    }

    /// Whether all bytes have arrived, and the core waits for them.
    pub(super) fn is_ready(&self) -> bool {
        self.is_complete && self.suspend_at.is_some()
    }

    /// Takes the chunks that have arrived in order since the last call.
    pub(super) fn take_chunks(&mut self, now: Time, options: &Options) -> Vec<Vec<u8>> {
        if !self.wants_chunks() {
            self.postpone_suspension(now, options);
        }

        self.bytes = 0;
        core::mem::take(&mut self.chunks)
    }
}

fn suspension_time(now: Time, options: &Options) -> Time {
    now.after(options.election_timeout.saturating_mul(2))
}

fn longest_wait(options: &Options) -> Duration {
    options.election_timeout.saturating_mul(MAX_WAIT_TIMEOUTS)
}

fn doubled(wait: Duration, options: &Options) -> Duration {
    wait.saturating_mul(2).clamp(options.heartbeat_interval, longest_wait(options))
}
