//! How slow the disks of this node and of its peers are, and how long the node therefore waits.
//!
//! A node whose disk stalls falls silent, so that nodes with working disks take over. If their disks are as slow, as on
//! shared storage, that only adds elections, each of which waits for several slow flushes. So nodes report slow disks
//! to each other, and the limits for a stall and for an election grow with the time of a flush.
//!
//! A disk that was fast until it stopped is not [slow](raft_wal::Wal::slow_flush_time), so its node falls silent as
//! early as ever.

use std::time::Duration;

use raft_core::{GroupId, NodeId, RoleKind, Time};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::peer::note::Note;

/// A slow disk has stopped after this many of its flushes. Writes can wait that long for a fold of the journal.
const FLUSHES_UNTIL_SILENT: u32 = 8;
/// The longest stall that slow disks can excuse.
const MAX_STALL: Duration = Duration::from_secs(10);
/// The candidate and then each voter wait for the flush in flight and for their own. Some flushes take longer.
const FLUSHES_PER_ELECTION: u32 = 6;

impl Node {
    /// Whether the node sends no pings and no appends, so that its groups elect other leaders.
    pub(in crate::node) fn is_silenced_by_disk(&self, now: Time) -> bool {
        if !self.disk.is_stalled(now) {
            return false;
        }

        let of_peers = self.host.peers.values().map(|peer| peer.slow_flush).max().unwrap_or_default();
        let excused = self.host.slow_flush.min(of_peers).saturating_mul(FLUSHES_UNTIL_SILENT);
        self.disk.stall(now) > excused.min(MAX_STALL)
    }

    /// Takes the time of the flush that has just ended. Tells all peers if the disk is slow, or has stopped being slow.
    pub(in crate::node) fn measure_flush(&mut self, took: Duration) {
        self.wal.note_flush_time(took);

        let slow_flush = self.wal.slow_flush_time().unwrap_or_default();
        if std::mem::replace(&mut self.host.slow_flush, slow_flush) != slow_flush {
            for to in self.host.peers.keys().copied().collect::<Vec<_>>() {
                self.host.report_slow_flush(to);
            }
        }
    }
}

impl Host {
    pub(in crate::node) fn report_slow_flush(&mut self, to: NodeId) {
        let millis = self.slow_flush.as_millis().try_into().unwrap_or(u32::MAX);
        self.send_note(GroupId::ROOT, to, &Note::SlowFlush { millis });
    }

    pub(in crate::node) fn heard_slow_flush(&mut self, from: NodeId, millis: u32) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.slow_flush = Duration::from_millis(millis.into());
        }
    }

    /// `None` if the node is not connected.
    fn slow_flush_of(&self, node: NodeId) -> Option<Duration> {
        if node == self.id {
            Some(self.slow_flush)
        } else {
            self.peers.get(&node).map(|peer| peer.slow_flush)
        }
    }
}

impl Group {
    /// How much longer than usual a candidate, or a replica that has voted for it, waits for durable votes.
    /// Without this time, each election would be replaced by the next one before its votes arrive.
    pub(in crate::node) fn time_for_slow_votes(&self, host: &Host) -> Duration {
        let state = self.core.soft_state();
        if state.leader.is_some() || !(state.role == RoleKind::Candidate || self.contest.has_voted) {
            return Duration::ZERO;
        }

        // The election needs only the fastest majority.
        let membership = self.core.membership();
        let has_majority = |time: &Duration| {
            membership.is_quorum(|voter| host.slow_flush_of(voter.node).is_some_and(|own| own <= *time))
        };
        let times = membership.replicas().filter_map(|member| host.slow_flush_of(member.node));
        let of_majority = times.filter(has_majority).min().unwrap_or_default();

        of_majority.max(host.slow_flush).min(MAX_STALL) * FLUSHES_PER_ELECTION
    }
}
