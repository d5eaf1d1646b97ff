//! A follower fetches a snapshot from its leader, one chunk at a time.
//!
//! The follower repeats an unanswered request after twice the time that the last chunk took, and doubles that wait with each
//! repeat. After two election timeouts without a chunk, the follower suspends the download, because the core neither campaigns nor
//! accepts another snapshot during a download. If the leader offers the same snapshot again, the download resumes with its bytes.

use alloc::vec::Vec;
use core::time::Duration;

use super::packet::{Chunk, Position};
use super::record::Image;
use crate::id::{NodeId, Term, Time};
use crate::message::Snapshot;
use crate::options::Options;
use crate::raft::Raft;

/// The longest wait before a request is repeated, in election timeouts.
const MAX_WAIT_TIMEOUTS: u32 = 64;

#[derive(Debug)]
pub(super) struct Download {
    leader: NodeId,
    term: Term,
    /// Its state holds the bytes that have arrived so far.
    image: Image,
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

impl Download {
    /// Resumes the `earlier` download if the leader offers the same snapshot again. Otherwise begins a new download.
    pub(super) fn begin(
        earlier: Option<Self>,
        now: Time,
        leader: NodeId,
        term: Term,
        snapshot: Snapshot,
        options: &Options,
    ) -> Self {
        let same = earlier.filter(|it| it.term == term && it.image.snapshot == snapshot);
        let mut download = same.unwrap_or_else(|| Self {
            leader,
            term,
            image: Image { snapshot, state: Vec::new() },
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

    /// The position of the next chunk.
    pub(super) fn position(&self) -> Position {
        Position { term: self.term, last: self.image.snapshot.last, offset: self.image.state.len() as u64 }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.suspend_at.map(|at| at.min(self.request_at))
    }

    /// The leader and the position to request from it, if a request is due. While the link `is_congested`, the chunk may be
    /// among the announced packets, so a request is repeated only after the longest wait.
    pub(super) fn poll_request(
        &mut self,
        now: Time,
        is_congested: bool,
        options: &Options,
    ) -> Option<(NodeId, Position)> {
        if now < self.request_at || self.suspend_at.is_none() || self.is_complete {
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
        Some((self.leader, self.position()))
    }

    /// Suspends the download if no chunk has arrived for too long. Returns whether this call has suspended it.
    pub(super) fn suspend_if_idle(&mut self, now: Time) -> bool {
        self.suspend_at.take_if(|at| *at <= now).is_some()
    }

    /// Whether the leader is deposed, or the replica has caught up in another way.
    pub(super) fn is_obsolete(&self, raft: &Raft) -> bool {
        raft.hard_state().term != self.term || raft.commit() >= self.image.snapshot.last.index
    }

    /// Adds a chunk, unless it is repeated or belongs to another download.
    pub(super) fn accept(&mut self, now: Time, chunk: Chunk, options: &Options) {
        if chunk.position != self.position() {
            return;
        }

        if let Some(requested_at) = self.requested_at.take().filter(|_| !self.is_repeated) {
            self.wait = doubled(now.since(requested_at), options);
        }

        self.image.state.extend(chunk.bytes);
        self.is_complete = chunk.is_last;
        self.request_at = now;
        self.suspend_at = self.suspend_at.map(|_| suspension_time(now, options));
    }

    /// Whether all bytes have arrived, and the core waits for them.
    pub(super) fn is_ready(&self) -> bool {
        self.is_complete && self.suspend_at.is_some()
    }

    pub(super) fn into_image(self) -> Image {
        self.image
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
