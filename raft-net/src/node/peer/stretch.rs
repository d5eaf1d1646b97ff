//! Measures [delays](super::delays) and [congestion](super::congestion), and adapts the timeouts of groups and connections to them.

use std::time::Duration;

use raft_core::{GroupId, NodeId, RoleKind, Time};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::mutant::Mutant;
use crate::node::peer::delays::{MANY_GROUPS, UNOPPOSED_STRETCH};

impl Group {
    /// Adapts the timeouts of the core to the nodes that it waits for: the leader, or else all connected members.
    pub(in crate::node) fn stretch_timeouts(&mut self, host: &Host) {
        let state = self.core.soft_state();
        let of = |node| if host.peers.contains_key(&node) { host.delays.stretch(node) } else { 1 };
        self.stretch = match state.leader {
            _ if host.delays.max_stretch() == 1 => 1,
            Some(leader) if leader != host.id => of(leader),
            _ => self.others().map(of).max().unwrap_or(1),
        };
        if state.role == RoleKind::Candidate && !self.contest.is_refused && host.delays.is_enabled {
            self.stretch = self.stretch.max(UNOPPOSED_STRETCH);
        }
        self.core.stretch_timeouts(self.stretch);

        let for_disks = self.time_for_slow_votes(host);
        if host.is_congested || self.is_extended || !for_disks.is_zero() {
            let extension = match state.leader {
                Some(leader) if leader == host.id => self.core.peers().map(|node| host.extension(node)).max(),
                // A leader that has announced its withdrawal sends no more heartbeats.
                Some(leader) if host.leaders.contains_key(&self.id) => Some(host.extension(leader)),
                _ => None,
            };
            self.core.extend_timeouts(extension.unwrap_or_default());

            let for_election = self.election_extension(host) + for_disks;
            self.contest.extension_millis = for_election.as_millis().try_into().unwrap_or(u16::MAX);
            self.is_extended = extension > Some(Duration::ZERO) || self.contest.extension_millis > 0;
        }
    }

    /// How long the requests and the votes of an election may wait behind the frames of other groups. The core extends
    /// only the timers between a leader and its followers.
    fn election_extension(&self, host: &Host) -> Duration {
        let is_campaigning =
            matches!(self.core.soft_state().role, RoleKind::PreCandidate | RoleKind::Candidate);
        if !is_campaigning || host.has(Mutant::ElectionIgnoresCongestion) {
            return Duration::ZERO;
        }

        let voters =
            self.core.membership().replicas().filter(|member| self.core.membership().is_voter(*member));
        voters.map(|voter| host.extension(voter.node)).max().unwrap_or_default()
    }
}

impl Host {
    /// How much longer than usual a timer waits for this node.
    pub(in crate::node) fn extension(&self, node: NodeId) -> Duration {
        self.peers.get(&node).map_or(Duration::ZERO, |peer| peer.congestion.extension())
    }

    /// Whether a reply is lost that `node` would have sent by `due`. If not, ask again in a moment.
    pub(in crate::node) fn is_reply_lost(&mut self, now: Time, node: NodeId, due: Time) -> bool {
        self.peers.get_mut(&node).map_or(now >= due, |peer| peer.is_reply_lost(now, due))
    }

    pub(in crate::node) fn update_congestion(&mut self, now: Time) {
        self.is_congested = false;
        for peer in self.peers.values_mut() {
            self.is_congested |= !peer.congestion.update(now).is_zero();
        }
    }

    pub(in crate::node) fn send_barriers(&mut self, now: Time) {
        let due =
            self.peers.iter_mut().filter_map(|(to, peer)| Some((*to, peer.congestion.poll_barrier(now)?)));
        for (to, barrier) in due.collect::<Vec<_>>() {
            self.send(GroupId::ROOT, to, barrier);
        }
    }
}

impl Node {
    /// So many more bytes of an incomplete frame have arrived from a node. Report that about every 50 ms. Without these reports, a
    /// frame that takes longer than an election timeout looks like silence.
    pub fn receiving(&mut self, now: Time, from: NodeId, bytes: usize) {
        if let Some(peer) = self.host.peers.get_mut(&from) {
            peer.congestion.arrived(now, bytes);
        }
    }

    pub(in crate::node) fn probe_delays(&mut self, now: Time) {
        self.host.delays.is_enabled = self.groups.len() >= MANY_GROUPS;
        for (to, probe) in self.host.delays.on_ping(now) {
            self.host.send(GroupId::ROOT, to, probe);
        }
    }

    /// How long a connection may be silent before the runtime closes it.
    pub(crate) fn tolerated_silence(&self) -> Duration {
        self.host.delays.tolerated_silence()
    }
}
