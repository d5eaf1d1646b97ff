//! Keeps a leader in office while a large packet crosses a slow link.
//!
//! A host delivers only whole packets, so a follower cannot see that a packet is arriving, and heartbeats wait behind that packet.
//! The leader therefore estimates how long its large packets take. If that time matters, the leader sends an *announcement* before
//! the packets and another one after them, and all replicas extend their timeouts in between. Every peer gets the announcements,
//! because a host may have one send queue for all peers.
//!
//! The leader extends its own timeouts only after a reply has shown that the packets can arrive. Otherwise a leader
//! that is cut off would keep leading for as long as its packets might take. A heartbeat before the packets asks for
//! that reply.
//!
//! The estimate comes from the acknowledgements of recent packets, so a busy leader on a fast network announces nothing.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use crate::id::{LogIndex, NodeId, Time};
use crate::options::Options;
use crate::raft::Raft;

/// A packet with more bytes is large.
pub(super) const SMALL_BYTES: u64 = 16 << 10;
/// The time for a byte on a link that has no recent measurement: that of 1 Mbit/s, and a quarter more for headers.
const SLOWEST_BYTE: Duration = Duration::from_micros(10);
/// A link may become so many times slower than it was measured.
const MARGIN: u32 = 4;
/// A measurement is valid for so many election timeouts.
const MEASUREMENT_TIMEOUTS: u32 = 10;

/// The reply that acknowledges a large packet.
#[derive(Clone, Copy, Debug)]
pub(super) enum Awaited {
    /// The peer holds the log up to this index.
    Entries(LogIndex),
    /// The peer requests the chunk at this offset, or has installed the snapshot that ends at this index.
    Chunk { next_offset: u64, last: LogIndex },
}

/// The large packets that a leader has sent to its peers.
#[derive(Debug, Default)]
pub(super) struct Transfers(BTreeMap<NodeId, Link>);

#[derive(Debug, Default)]
struct Link {
    in_flight: VecDeque<Sent>,
    measured: Option<Measurement>,
}

#[derive(Debug)]
struct Sent {
    awaited: Awaited,
    at: Time,
    bytes: u64,
    /// The bytes that were in flight before this packet.
    bytes_ahead: u64,
    estimate: Duration,
    /// Whether the leader has heard from the receiver, or from a majority, since it sent the packet.
    is_confirmed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Measurement {
    at: Time,
    bytes: u64,
    took: Duration,
}

impl Transfers {
    /// Records a large packet. Returns how long the packet may occupy the link.
    pub(super) fn sent(
        &mut self,
        now: Time,
        peer: NodeId,
        bytes: u64,
        awaited: Awaited,
        options: &Options,
    ) -> Duration {
        let link = self.0.entry(peer).or_default();
        let estimate = link.estimate(now, bytes, options);
        let bytes_ahead = link.bytes_in_flight();

        link.in_flight.push_back(Sent {
            awaited,
            at: now,
            bytes,
            bytes_ahead,
            estimate,
            is_confirmed: false,
        });
        estimate
    }

    /// Whether a peer may get more entries. Beyond one full append, the host's queue gets only what the link carries in an
    /// election timeout, so that a peer which catches up does not delay the others for long.
    pub(super) fn has_room(&self, peer: NodeId, options: &Options) -> bool {
        let Some(link) = self.0.get(&peer) else { return true };
        let bytes = link.bytes_in_flight();

        bytes < options.max_append_bytes
            || link.measured.is_some_and(|it| it.time_for(bytes) < options.election_timeout)
    }

    /// A peer requests a chunk, so the earlier chunks have arrived. If the request `is_repeated`, the later ones are
    /// lost.
    pub(super) fn chunk_requested(&mut self, now: Time, peer: NodeId, offset: u64, is_repeated: bool) {
        if let Some(link) = self.0.get_mut(&peer) {
            link.acknowledge(
                now,
                |awaited| matches!(awaited, Awaited::Chunk { next_offset, .. } if next_offset <= offset),
            );
            if is_repeated {
                link.in_flight.clear();
            }
        }
    }

    /// Forgets the packets that the core considers acknowledged or lost.
    pub(super) fn update(&mut self, now: Time, raft: &Raft) {
        self.0.retain(|peer, link| {
            let Some(matched) = raft.matched(*peer) else { return false };

            link.acknowledge(now, |(Awaited::Entries(last) | Awaited::Chunk { last, .. })| last <= matched);
            if raft.is_probing(*peer) {
                link.in_flight.clear();
            }
            true
        });
    }

    /// Marks the packets that a reply has confirmed since the last call. Returns how long those may take together.
    pub(super) fn confirm(&mut self, raft: &Raft) -> Duration {
        let mut time = Duration::ZERO;

        for (peer, link) in &mut self.0 {
            for sent in link.in_flight.iter_mut().filter(|sent| !sent.is_confirmed) {
                let has_replied = |node| node == raft.me().node || raft.heard(node) > Some(sent.at);

                // A chunk answers a request of its receiver.
                sent.is_confirmed = matches!(sent.awaited, Awaited::Chunk { .. })
                    || has_replied(*peer)
                    || raft.membership().is_quorum(|voter| has_replied(voter.node));
                if sent.is_confirmed {
                    time += sent.estimate;
                }
            }
        }
        time
    }

    /// How long the packets in flight may take together.
    pub(super) fn remaining(&self) -> Duration {
        self.0.values().flat_map(|link| &link.in_flight).map(|sent| sent.estimate).sum()
    }
}

impl Link {
    fn bytes_in_flight(&self) -> u64 {
        self.in_flight.iter().fold(0, |sum, sent| sum.saturating_add(sent.bytes))
    }

    fn acknowledge(&mut self, now: Time, has_arrived: impl Fn(Awaited) -> bool) {
        while let Some(sent) = self.in_flight.front().filter(|sent| has_arrived(sent.awaited)) {
            let bytes = sent.bytes.saturating_add(sent.bytes_ahead);
            self.measured = Some(Measurement { at: now, bytes, took: now.since(sent.at) });
            self.in_flight.pop_front();
        }
    }

    fn estimate(&self, now: Time, bytes: u64, options: &Options) -> Duration {
        let slowest = SLOWEST_BYTE * u32::try_from(bytes).unwrap_or(u32::MAX);
        let max_age = options.election_timeout.saturating_mul(MEASUREMENT_TIMEOUTS);

        // A rate limiter lets a short burst pass at full speed, so a small packet says nothing about a much larger one.
        let relevant = self.measured.filter(|it| now.since(it.at) < max_age && bytes / 2 <= it.bytes);
        relevant.map_or(slowest, |it| it.time_for(bytes).saturating_mul(MARGIN).min(slowest))
    }
}

impl Measurement {
    fn time_for(self, bytes: u64) -> Duration {
        let micros = self.took.as_micros() * u128::from(bytes) / u128::from(self.bytes);
        Duration::from_micros(micros.try_into().unwrap_or(u64::MAX))
    }
}

/// A period during which messages may wait behind large packets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Congestion {
    began: Time,
    /// When the last large packet has arrived at the latest.
    pub(super) until: Time,
}

impl Congestion {
    pub(super) fn new(now: Time) -> Self {
        Self { began: now, until: now }
    }

    pub(super) fn prolong(&mut self, now: Time, time: Duration) {
        self.until = self.until.max(now).after(time);
    }

    pub(super) fn shorten(&mut self, until: Time) {
        self.until = self.until.min(until);
    }

    /// By how much the timeouts are extended.
    pub(super) fn extension(self, options: &Options) -> Duration {
        self.expiry(options).since(self.began)
    }

    /// When the extension ends. The messages that have waited get one election timeout to arrive.
    pub(super) fn expiry(self, options: &Options) -> Time {
        self.until.after(options.election_timeout)
    }
}
