//! Sends the probes that measure [delays](super::delays), and stretches the timeouts of groups and connections by them.

use std::time::Duration;

use raft_core::{GroupId, RoleKind, Time};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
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
    }
}

impl Node {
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
