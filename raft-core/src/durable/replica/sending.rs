//! What a leader sends: appends, the chunks of snapshots, and the announcements of large packets.

use alloc::vec::Vec;
use core::iter::once;
use core::time::Duration;

use super::DurableReplica;
use crate::durable::machine::{Machine, entry_bytes};
use crate::durable::packet::{Body, Chunk, Position};
use crate::durable::transfers::{Awaited, SMALL_BYTES};
use crate::durable::upload::Request;
use crate::effect::RoleKind;
use crate::entry::{Entries, Entry};
use crate::id::{LogIndex, NodeId};
use crate::message::{AppendRequest, Message};
use crate::runs::TermRuns;

/// A packet of more than [`SMALL_BYTES`].
struct Large<C> {
    to: NodeId,
    body: Body<C>,
    bytes: u64,
    awaited: Awaited,
}

impl<M: Machine, R> DurableReplica<M, R> {
    /// Builds the next append for each peer.
    pub(super) fn replicate(&mut self) {
        let peers: Vec<NodeId> = self.raft.peers().collect();
        let mut large = Vec::new();

        for to in peers {
            let has_room = self.transfers.has_room(to, &self.settings.options);
            let is_probing = self.raft.is_probing(to);
            let is_founder = self.is_founder(to);
            let mut needs_state = false;
            let mut entries = Vec::new();
            let mut bytes = 0;

            let append = self.raft.poll_append(to, |range, max_bytes| {
                needs_state = range.before().index == LogIndex::ZERO && !is_founder;
                if has_room && !needs_state {
                    bytes = copy_entries::<M>(&self.entries, range, max_bytes, &mut entries);
                }
                if is_probing && bytes > SMALL_BYTES {
                    entries.clear();
                    bytes = 0;
                }
                Some((entries.last()?.id.index, bytes))
            });
            if needs_state {
                self.require_snapshot(to);
            }

            let Some(mut append) = append else { continue };
            if entries.first().is_some_and(|first| first.id.index.prev() == LogIndex::ZERO) {
                // The node may have a new disk. See `is_for_founders_only`.
                let founders = self.raft.membership_at(LogIndex::ZERO).cloned().unwrap_or_default();
                // See `mismatch`. Earlier versions read only the first membership.
                let first_state = self.first_state.map(|it| (LogIndex::new(it.0), founders.clone()));
                append.memberships.splice(..0, once((LogIndex::ZERO, founders)).chain(first_state));
            }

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

    /// Whether this peer has the state before the first entry. False once the log has dropped that entry.
    fn is_founder(&self, peer: NodeId) -> bool {
        let Some(founder) = self.raft.membership_at(LogIndex::ZERO).and_then(|it| it.voters().voter_on(peer))
        else {
            return false;
        };
        self.raft.membership().replicas().any(|member| member == founder)
    }

    /// Lets a new member begin with a snapshot, because the log does not contain the first state.
    fn require_snapshot(&mut self, peer: NodeId) {
        let is_on_disk = self.backing.disk().is_some();
        if !is_on_disk && self.snapshots.latest().snapshot.last.index == LogIndex::ZERO {
            self.take_snapshot();
        }

        let last = if is_on_disk { self.applied } else { self.snapshots.latest().snapshot.last.index };
        if last > LogIndex::ZERO {
            self.raft.require_snapshot(peer);
        }
    }

    pub(super) fn offer_snapshot(&mut self, peer: NodeId) {
        match self.backing.disk() {
            Some(_) => self.offer_export(peer),
            None => self.snapshots.offer_latest(&mut self.raft, peer),
        }
    }

    pub(super) fn on_fetch(&mut self, peer: NodeId, Position { term, last, offset }: Position) {
        let upload = self.snapshots.uploads.get_mut(&peer);
        let Some(upload) = upload.filter(|it| it.last == last && term == self.raft.hard_state().term) else {
            return;
        };

        let request = upload.on_request(self.now, offset, &self.settings.options);
        self.transfers.chunk_requested(self.now, peer, offset, request != Request::Ordinary);
        if request == Request::Unservable {
            self.offer_snapshot(peer);
            self.absorb(None);
        }
        self.send_chunks(peer);
    }

    /// Sends the chunks for which the link to `to` has room.
    pub(super) fn send_chunks(&mut self, to: NodeId) {
        while self.transfers.has_room(to, &self.settings.options)
            && let Some(upload) = self.snapshots.uploads.get_mut(&to)
            && let Some((offset, bytes, is_last)) = upload.poll_chunk(self.now, &self.settings.options)
        {
            let position = Position { term: self.raft.hard_state().term, last: upload.last, offset };
            let length = bytes.len() as u64;
            let body = Body::Chunk(Chunk { position, bytes, is_last });

            if length > SMALL_BYTES {
                let awaited = Awaited::Chunk { next_offset: offset + length, last: position.last.index };
                self.send_large(alloc::vec![Large { to, body, bytes: length, awaited }]);
            } else {
                self.send(to, body);
            }
        }
        self.read_ahead(to);
    }

    /// Sends large packets, between two announcements if the packets may delay a heartbeat noticeably.
    fn send_large(&mut self, packets: Vec<Large<M::Command>>) {
        let options = &self.settings.options;
        let estimates =
            packets.iter().map(|it| self.transfers.sent(self.now, it.to, it.bytes, it.awaited, options));
        let time: Duration = estimates.sum();
        let is_slow = self.transfers.remaining() > options.election_timeout / 2;

        self.update_transfers();
        if is_slow {
            packets.iter().for_each(|packet| self.send_heartbeat_before(packet));
            self.announce(time);
        }
        for Large { to, body, .. } in packets {
            self.send(to, body);
        }
        if is_slow {
            self.announce(Duration::ZERO);
        }
    }

    /// Sends an append without its entries, to get a reply before the entries occupy the link.
    fn send_heartbeat_before(&mut self, packet: &Large<M::Command>) {
        if let Body::Raft { message: Message::Append(append), .. } = &packet.body {
            let entries = TermRuns::empty(append.entries.before());
            let message = Message::Append(AppendRequest { entries, memberships: Vec::new(), ..*append });
            self.send(packet.to, Body::Raft { message, entries: Vec::new() });
        }
    }

    pub(super) fn announce(&mut self, time: Duration) {
        let position = Position::announcing(self.raft.hard_state().term, time);
        let peers: Vec<NodeId> = self.raft.peers().collect();

        for peer in peers {
            self.send(peer, Body::Fetch(position));
        }
    }

    /// Prolongs a leader's congestion by the packets that were confirmed, and shortens it by those that were
    /// acknowledged.
    pub(super) fn update_transfers(&mut self) {
        self.transfers.update(self.now, &self.raft);

        let confirmed = self.transfers.confirm(&self.raft);
        if !confirmed.is_zero() {
            self.prolong_congestion(confirmed);
        }

        if let Some(congestion) = &mut self.congestion
            && self.raft.soft_state().role == RoleKind::Leader
        {
            congestion.shorten(self.now.after(self.transfers.remaining()));
        }
    }
}

/// Copies the first entries of `range` that fit into `max_bytes`, and at least one entry. Returns their size.
fn copy_entries<M: Machine>(
    log: &Entries<M::Command>,
    range: &TermRuns,
    max_bytes: u64,
    copies: &mut Vec<Entry<M::Command>>,
) -> u64 {
    let mut total: u64 = 0;
    for entry in log.after(range.before().index).take(range.len() as usize) {
        let with_entry = total.saturating_add(entry_bytes::<M>(&entry.payload));
        if with_entry > max_bytes && !copies.is_empty() {
            break;
        }

        total = with_entry;
        copies.push(entry.clone());
    }
    total
}
