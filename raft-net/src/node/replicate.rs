//! Feeding followers from the log, as fast as their queues take it.

use raft_core::{LogIndex, Message, NodeId, ReplicaId, TermRuns, Time};
use raft_wal::{Entry, Wal};

use crate::frame::{FrameBody, entries_cost};
use crate::node::group::{Group, payload_bytes};
use crate::node::host::{Host, Peer};
use crate::node::peer::copy_budget::CopyId;
use crate::send_queue::SMALL_BYTES;

/// The largest append that may use the reserved part of a [crowded](Peer::is_crowded) queue.
const IN_SYNC_BYTES: usize = 256 << 10;

impl Group {
    /// Sends every follower the appends it is due, while its queue has room. Requests a read of the log for entries
    /// that are not in memory. Returns the bytes of the entries sent.
    pub(crate) fn replicate(&mut self, host: &mut Host, now: Time, wal: &Wal) -> u64 {
        if !self.is_leader() {
            return 0;
        }

        let mut sent = 0;
        let mut followers = std::mem::take(&mut host.followers);
        followers.extend(self.core.peers());

        for to in followers.drain(..) {
            if let Some(yielding) = host.copies.yielding() {
                yielding.acknowledged(now, (self.id, to), || self.core.matched(to));
            }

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
        let mut has_backlog = None;
        let is_probing = self.core.is_probing(to);
        let is_repair = !votes && self.lacks_voter(host);

        let request = self.core.poll_append(to, |range, max_bytes| {
            needs_snapshot = range.before().index == LogIndex::ZERO && self.standings.newcomers.contains(&to);
            if needs_snapshot {
                return None;
            }

            let allowance = if votes { u64::MAX } else { host.allowance((self.id, to), is_repair) };
            if allowance == 0 {
                return None;
            }
            let max_bytes = max_bytes.min(allowance);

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
            if !votes {
                let expected = Some(last).filter(|_| !is_probing);
                let had_grant = host.copies.sent((self.id, to), entries_cost(&found) as u64, expected);
                has_backlog = Some(had_grant && last < commit);
            }

            bytes = payload_bytes(&found);
            entries = found;
            Some((last, bytes))
        });

        if needs_snapshot {
            self.core.require_snapshot(to);
        }
        if let Some(has_backlog) = has_backlog {
            self.core.defer_promotion(to, has_backlog);
        }
        host.send(self.id, to, FrameBody::Raft { message: Message::Append(request?), entries });
        Some(bytes)
    }

    /// Whether another voter is not connected with the disk that has its vote.
    fn lacks_voter(&self, host: &Host) -> bool {
        let is_there = |voter: &ReplicaId| {
            voter.node == host.id || host.peers.get(&voter.node).is_some_and(|peer| peer.replica == *voter)
        };
        !self.core.membership().voters().voters().iter().all(is_there)
    }
}

impl Host {
    /// How many bytes both the throttles and the budget let a copy send now.
    fn allowance(&mut self, copy @ (group, to): CopyId, is_repair: bool) -> u64 {
        match self.throttles.allowance(group, to) {
            0 => 0,
            bytes => bytes.min(self.copies.allowance(copy, is_repair)),
        }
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
