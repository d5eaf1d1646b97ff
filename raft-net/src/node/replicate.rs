//! Feeding followers from the log, as fast as their queues take it.

use raft_core::{LogIndex, Message, NodeId, TermRuns};
use raft_wal::{Entry, Wal};

use crate::frame::{FrameBody, entries_cost};
use crate::node::group::{Group, payload_bytes};
use crate::node::host::{Host, Peer};
use crate::send_queue::SMALL_BYTES;

/// The largest append that may use the reserved part of a [crowded](Peer::is_crowded) queue.
const IN_SYNC_BYTES: usize = 256 << 10;

impl Group {
    /// Sends every follower the appends it is due, while its queue has room. Requests a read of the log for entries
    /// that are not in memory. Returns the bytes of the entries sent.
    pub(crate) fn replicate(&mut self, host: &mut Host, wal: &Wal) -> u64 {
        if !self.is_leader() {
            return 0;
        }

        let mut sent = 0;
        let mut followers = std::mem::take(&mut host.followers);
        followers.extend(self.core.peers());

        for to in followers.drain(..) {
            let sent_before = sent;
            while let Some(peer) = host.peers.get(&to) {
                let is_crowded = peer.is_crowded;
                let (frames, room) = peer.room();
                let room = if is_crowded { room.min(IN_SYNC_BYTES) } else { room };

                let id = self.id;
                let mut is_blocked = frames == 0;
                let mut missing = None;
                let find = |range: &TermRuns, max_bytes: u64| {
                    match wal.read_cached(id, range, max_bytes.min(room as u64)) {
                        Ok(Some(found)) if is_crowded && (found.len() as u64) < range.len() => {
                            is_blocked = true
                        }
                        Ok(Some(found)) if entries_cost(&found) <= room => return Some(found),
                        Ok(Some(_)) => is_blocked = true,
                        // Entries that do not fit when they arrive would be read again and again.
                        Ok(None) if (room as u64) < max_bytes => is_blocked = true,
                        Ok(None) => missing = Some((range.clone(), max_bytes)),
                        Err(error) => {
                            tracing::error!(group = %id, %error, "cannot read the log for a follower")
                        }
                    }
                    None
                };
                let bytes = if frames == 0 { None } else { self.send_append(host, to, find) };

                // With a hole, the read could fail at once, again and again, until this leader has stepped down.
                if let Some((range, max_bytes)) = missing.filter(|_| self.hole_repair.is_none()) {
                    self.request_read(host, wal, Some(to), range, max_bytes);
                }

                if is_blocked && let Some(peer) = host.peers.get_mut(&to) {
                    peer.blocked.insert(self.id);
                    if sent == sent_before {
                        peer.next_in_turn.get_or_insert(self.id);
                    }
                }

                let Some(bytes) = bytes else { break };
                sent += bytes;
            }
        }

        host.followers = followers;
        sent
    }

    /// Sends a follower the entries that were read for it, if it still needs them and has room.
    pub(crate) fn feed(&mut self, host: &mut Host, to: NodeId, mut entries: Vec<Entry>) {
        let Some((1.., room)) = host.peers.get(&to).map(Peer::room) else { return };
        self.send_append(host, to, |range, _| {
            // Since the read began, the follower may have received the first of them, or lost entries before them.
            let first = range.before().index.next();
            let skipped = entries.iter().position(|entry| entry.id.index == first)?;
            entries.drain(..skipped);

            let mut cost = 0;
            let fits = |entry: &&Entry| {
                cost += entries_cost(std::slice::from_ref(entry));
                cost <= room && range.term_at(entry.id.index) == Some(entry.id.term)
            };
            let kept = entries.iter().take_while(fits).count();
            entries.truncate(kept);
            Some(entries)
        });
    }

    /// Sends a follower its next append, if one is due, and returns the payload bytes sent. `find` receives the range
    /// that the follower lacks and an approximate byte limit, and returns the first entries of that range.
    fn send_append(
        &mut self,
        host: &mut Host,
        to: NodeId,
        find: impl FnOnce(&TermRuns, u64) -> Option<Vec<Entry>>,
    ) -> Option<u64> {
        let mut entries = Vec::new();
        let mut bytes = 0;

        // The core still treats a node with a new disk as the voter that it used to be. The new disk is not a member,
        // and after a restart it may assume that all its entries are committed. So send it only committed entries.
        let votes = host.peers.get(&to).is_some_and(|peer| self.core.membership().is_voter(peer.replica));
        let commit = self.core.commit();
        let mut needs_snapshot = false;
        let is_probing = self.core.is_probing(to);

        let request = self.core.poll_append(to, |range, max_bytes| {
            needs_snapshot = range.before().index == LogIndex::ZERO && self.standings.newcomers.contains(&to);
            if needs_snapshot {
                return None;
            }

            let allowance = if votes { u64::MAX } else { host.throttles.allowance(self.id, to) };
            if allowance == 0 {
                return None;
            }

            let mut found = if votes || range.last_index() <= commit {
                find(range, max_bytes)?
            } else {
                find(&range.slice(range.before().index, commit).filter(|part| !part.is_empty())?, max_bytes)?
            };
            if is_probing && entries_cost(&found) > SMALL_BYTES {
                return None;
            }

            if !votes {
                keep_within(&mut found, allowance);
                host.throttles.charge(self.id, to, payload_bytes(&found));
            }

            let last = found.last()?.id.index;
            bytes = payload_bytes(&found);
            entries = found;
            Some((last, bytes))
        });

        if needs_snapshot {
            self.core.require_snapshot(to);
        }
        host.send(self.id, to, FrameBody::Raft { message: Message::Append(request?), entries });
        Some(bytes)
    }
}

/// Keeps the entries that begin within the first `bytes` of all payloads.
fn keep_within(entries: &mut Vec<Entry>, bytes: u64) {
    let mut before = 0;
    entries.retain(|entry| {
        let begins_within = before < bytes;
        before += entry.payload.len() as u64;
        begins_within
    });
}
