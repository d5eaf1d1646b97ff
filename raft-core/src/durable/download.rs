//! A follower fetches a snapshot from its leader, one chunk at a time.
//!
//! The follower repeats an unanswered request after each heartbeat interval. After two election timeouts without a chunk,
//! the follower gives up, because it cannot campaign or accept another snapshot during a download.

use alloc::vec::Vec;

use super::packet::{Chunk, Position};
use super::record::Image;
use crate::id::{NodeId, Term, Time};
use crate::message::Snapshot;
use crate::options::Options;

#[derive(Debug)]
pub(super) struct Download {
    leader: NodeId,
    term: Term,
    /// Its state holds the bytes that have arrived so far.
    image: Image,
    request_at: Time,
    progress_at: Time,
}

impl Download {
    pub(super) fn new(now: Time, leader: NodeId, term: Term, snapshot: Snapshot) -> Self {
        let image = Image { snapshot, state: Vec::new() };
        Self { leader, term, image, request_at: now, progress_at: now }
    }

    /// The position of the next chunk.
    pub(super) fn position(&self) -> Position {
        Position { term: self.term, last: self.image.snapshot.last, offset: self.image.state.len() as u64 }
    }

    pub(super) fn deadline(&self) -> Time {
        self.request_at
    }

    /// The leader and the position to request from it, if a request is due.
    pub(super) fn poll_request(&mut self, now: Time, options: &Options) -> Option<(NodeId, Position)> {
        if now < self.request_at {
            return None;
        }
        self.request_at = now.after(options.heartbeat_interval);
        Some((self.leader, self.position()))
    }

    pub(super) fn has_failed(&self, now: Time, term: Term, options: &Options) -> bool {
        term != self.term || now.since(self.progress_at) >= options.election_timeout.saturating_mul(2)
    }

    /// Adds a chunk, unless it is repeated or belongs to another download. Returns whether the snapshot is complete.
    pub(super) fn accept(&mut self, now: Time, from: NodeId, chunk: Chunk) -> bool {
        if from != self.leader || chunk.position != self.position() {
            return false;
        }

        self.image.state.extend(chunk.bytes);
        self.request_at = now;
        self.progress_at = now;
        chunk.is_last
    }

    pub(super) fn into_image(self) -> Image {
        self.image
    }
}
