//! When a replica returns to its leader, and when its [log is synced](super::log_sync).

use raft_core::NodeId;

use crate::node::group::Group;
use crate::node::host::Host;

impl Group {
    /// Whether the connection to `leader` is newer than this replica's last contact with any leader. After an ordinary
    /// election, it is not.
    pub(in crate::node) fn is_returning_to(&self, host: &Host, leader: NodeId) -> bool {
        let connected_at = host.peers.get(&leader).map(|peer| peer.connected_at);
        self.standings.contact < connected_at
    }

    /// Completes the sync of a replica that has just won an election. The replica is returning if it has had no contact
    /// with a leader since it connected to the other members.
    pub(in crate::node) fn complete_log_sync_as_leader(&mut self, host: &Host) {
        let connections = self.others().filter_map(|node| host.peers.get(&node));
        let is_returning = self.standings.contact < connections.map(|peer| peer.connected_at).min();

        let log = self.core.log();
        let own_run = log.runs().last().filter(|run| run.term == self.core.hard_state().term);
        let last = own_run.map_or(log.last_index(), |run| run.first.prev());
        self.log_syncs.elected(last, is_returning);
    }

    /// Completes the sync if the log has all that the leader has committed. Call it after an append or a request to
    /// sleep, because the offer of a snapshot does not contain the leader's commit index.
    pub(in crate::node) fn complete_log_sync(&mut self) {
        if !self.log_syncs.is_under_way() {
            return;
        }

        // Only an entry of the leader's own term proves that no conflicting entry is left.
        let commit = self.core.commit();
        let is_of_this_term = self.core.log().term_at(commit) == Some(self.core.hard_state().term);
        if self.core.is_asleep() || is_of_this_term && self.standings.freshness.is_reached_by(commit) {
            self.log_syncs.complete(self.core.log().last_index());
        }
    }
}
