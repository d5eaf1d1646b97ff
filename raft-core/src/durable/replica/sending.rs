//! What a leader sends: appends, the chunks of snapshots, and the announcements of large packets.

use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use super::DurableReplica;
use crate::durable::machine::StateMachine;
use crate::durable::packet::{Body, Position};
use crate::durable::transfers::{Awaited, SMALL_BYTES};
use crate::effect::RoleKind;
use crate::entry::{Entries, Entry, Payload};
use crate::id::NodeId;
use crate::message::Message;
use crate::runs::TermRuns;

/// What an entry adds to a packet besides its payload, approximately.
const ENTRY_BYTES: u64 = 24;

/// What each member adds to the payload of a membership, approximately.
const MEMBER_BYTES: u64 = 64;

/// A packet of more than [`SMALL_BYTES`].
struct Large<C> {
    to: NodeId,
    body: Body<C>,
    bytes: u64,
    awaited: Awaited,
}

impl<M: StateMachine, R> DurableReplica<M, R> {
    /// Builds the next append for each peer.
    pub(super) fn replicate(&mut self) {
        let peers: Vec<NodeId> = self.raft.peers().collect();
        let mut large = Vec::new();

        for to in peers {
            let has_room = self.transfers.has_room(to, &self.settings.options);
            let is_probing = self.raft.is_probing(to);
            let mut entries = Vec::new();
            let mut bytes = 0;

            let append = self.raft.poll_append(to, |range, max_bytes| {
                if has_room {
                    bytes = copy_entries::<M>(&self.entries, range, max_bytes, &mut entries);
                }
                if is_probing && bytes > SMALL_BYTES {
                    entries.clear();
                    bytes = 0;
                }
                Some((entries.last()?.id.index, bytes))
            });
            let Some(append) = append else { continue };

            let awaited = Awaited::Entries(append.entries.last_index());
            let body = Body::Raft { message: Message::Append(append), entries };
            if bytes > SMALL_BYTES {
                large.push(Large { to, body, bytes, awaited });
            } else {
                self.send(to, body);
            }
        }

        if !large.is_empty() {
            self.send_large(large);
        }
        self.absorb(None);
    }

    pub(super) fn on_fetch(&mut self, to: NodeId, position: Position) {
        if position.term != self.raft.hard_state().term {
            return;
        }
        let Some(chunk) = self.snapshots.chunk(to, position, self.settings.options.max_append_bytes) else {
            return;
        };
        self.transfers.chunk_requested(self.now, to, position.offset);

        let bytes = chunk.bytes.len() as u64;
        let awaited = Awaited::Chunk { next_offset: position.offset + bytes, last: position.last.index };
        let body = Body::Chunk(chunk);
        if bytes > SMALL_BYTES {
            self.send_large(vec![Large { to, body, bytes, awaited }]);
        } else {
            self.send(to, body);
        }
    }

    /// Sends large packets, between two announcements if the packets may delay a heartbeat noticeably.
    fn send_large(&mut self, packets: Vec<Large<M::Command>>) {
        let options = &self.settings.options;
        let estimates =
            packets.iter().map(|it| self.transfers.sent(self.now, it.to, it.bytes, it.awaited, options));
        let time: Duration = estimates.sum();
        let is_slow = self.transfers.remaining() > options.election_timeout / 2;

        self.prolong_congestion(time);
        if is_slow {
            self.announce(time);
        }
        for Large { to, body, .. } in packets {
            self.send(to, body);
        }
        if is_slow {
            self.announce(Duration::ZERO);
        }
    }

    fn announce(&mut self, time: Duration) {
        let position = Position::announcing(self.raft.hard_state().term, time);
        let peers: Vec<NodeId> = self.raft.peers().collect();

        for peer in peers {
            self.send(peer, Body::Fetch(position));
        }
    }

    /// Shortens a leader's congestion by the packets that were acknowledged.
    pub(super) fn update_transfers(&mut self) {
        self.transfers.update(self.now, &self.raft);

        if let Some(congestion) = &mut self.congestion
            && self.raft.soft_state().role == RoleKind::Leader
        {
            congestion.shorten(self.now.after(self.transfers.remaining()));
        }
    }
}

/// Copies the first entries of `range` that fit into `max_bytes`, and at least one entry. Returns their size.
fn copy_entries<M: StateMachine>(
    log: &Entries<M::Command>,
    range: &TermRuns,
    max_bytes: u64,
    copies: &mut Vec<Entry<M::Command>>,
) -> u64 {
    let mut total: u64 = 0;
    for entry in log.after(range.before().index).take(range.len() as usize) {
        let payload_bytes = match &entry.payload {
            Payload::Noop => 0,
            Payload::Command(command) => M::command_bytes(command) as u64,
            Payload::Membership(membership) => MEMBER_BYTES * membership.replicas().count() as u64,
        };
        let with_entry = total.saturating_add(ENTRY_BYTES).saturating_add(payload_bytes);
        if with_entry > max_bytes && !copies.is_empty() {
            break;
        }

        total = with_entry;
        copies.push(entry.clone());
    }
    total
}
