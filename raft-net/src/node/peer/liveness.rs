//! Which other nodes live, and which groups must hear of it.
//!
//! An idle group sleeps: it sends no heartbeats and has no timer. Its replicas rely on what their node reports about
//! the others ([`Raft::node_liveness`](raft_core::Raft::node_liveness)), so there is one ping for each pair of nodes,
//! however many groups they share:
//!
//! - A node **lives** while it is connected and pings. Each connection counts as a new life, because a process that has
//!   restarted always has a new one.
//! - A node is **silent** when its connection is closed, or when ten pings are missing, or more if it has been slow for
//!   a while or its link is [congested](super::congestion). A node whose disk hangs does not ping.
//! - A leader that steps down **withdraws**, because followers may sleep that rely on it. Its node tells the other nodes
//!   of the group with every ping, until each has confirmed that it knows. After a transfer, the successor first gets
//!   the time for its election.
//!
//! A confirmation counts although the other process may restart and forget: no frame that was sent before reaches the
//! new process, so no request to sleep under the former leader does.

use raft_core::{BootId, GroupId, Liveness, NodeId, ReplicaId, Term, Time};
use raft_wal::DiskRoom;

use crate::frame::FrameBody;
use crate::node::group::Group;
use crate::node::host::{Host, Peer};
use crate::node::limits::PING_INTERVAL;
use crate::node::peer::neighbours::{Neighbour, Withdrawal};
use crate::node::peer::standing_state::Standing;
use crate::node::{GROUPS_AT_ONCE, Node};

/// The most withdrawals in one frame.
const WITHDRAWALS: usize = 8192;

impl Host {
    pub(in crate::node) fn liveness(&self, node: NodeId) -> Liveness {
        match self.peers.get(&node) {
            Some(peer) if !peer.is_silent => Liveness::Live(peer.life),
            _ => Liveness::Silent,
        }
    }
}

impl Group {
    /// Tells the core which of the other members live, and watches them from now on. Lets all connected nodes follow the
    /// root group, whether they are members or not.
    pub(crate) fn watch_members(&mut self, host: &mut Host, now: Time) {
        let leader = self.core.soft_state().leader.filter(|leader| *leader != host.id);
        let members: Vec<NodeId> = self.others().chain(leader).chain(self.standings.observers()).collect();
        host.neighbours.set_members(self.id, &members);

        for node in members {
            self.core.node_liveness(now, node, host.liveness(node));
        }

        if self.id == GroupId::ROOT {
            for peer in host.peers.values() {
                self.core.admit_learner(now, peer.replica);
                self.core.node_liveness(now, peer.replica.node, host.liveness(peer.replica.node));
            }
        }
    }

    /// Queues a withdrawal after this replica has stopped leading in `term`. Sleeping followers may still rely on it.
    pub(crate) fn withdraw(&self, host: &mut Host, now: Time, term: Term, successor: Option<NodeId>) {
        let until = now.after(host.delays.election_time(self.stretch));
        let withdrawal = Withdrawal { term, successor: successor.map(|node| (node, until)) };
        for node in self.others().chain(self.standings.observers()) {
            host.neighbours.withdraw(node, self.id, withdrawal);
        }
    }
}

impl Node {
    /// `peer` is connected. This replaces an earlier connection to the same node.
    pub fn connected(&mut self, now: Time, peer: ReplicaId) {
        if peer.node == self.me.node {
            return;
        }

        self.disconnected(now, peer.node);
        self.host.forget_leader(peer.node);

        self.connections += 1;
        let life = BootId::new(self.connections);
        let state = Peer::new(now, peer, life, self.host.led.clone(), self.options.raft.election_timeout);
        self.host.peers.insert(peer.node, state);

        // The first frame says whether this disk has room: the peer may soon lead with the votes of this node.
        self.ping_one(peer);
        if !self.host.slow_flush.is_zero() {
            self.host.report_slow_flush(peer.node);
        }

        if let Some(root) = self.groups.get_mut(&GroupId::ROOT) {
            root.core.admit_learner(now, peer);
        }
        self.report_liveness(now, peer.node);
        self.host.requests.retry_now(now);
    }

    /// The connection to `node` is lost. The groups with a replica there suspect it at once.
    pub fn disconnected(&mut self, now: Time, node: NodeId) {
        if self.host.peers.remove(&node).is_none() {
            return;
        }

        self.host.forget_unrelated_nodes();
        self.host.delays.disconnected(node);
        self.report_liveness(now, node);

        if let Some(root) = self.groups.get_mut(&GroupId::ROOT) {
            root.core.dismiss_learner(node);
        }
    }

    /// Tells the groups with a replica on `node` whether it lives. The root group hears of all nodes.
    fn report_liveness(&mut self, now: Time, node: NodeId) {
        self.tell_group(now, GroupId::ROOT, node);
        let shared = self.host.neighbours.nodes.get(&node).map(|neighbour| &neighbour.groups);
        self.reports.extend(shared.into_iter().flatten().map(|id| (node, *id)));
        self.send_reports(now);
    }

    /// Delivers some of the reports. The next pumps deliver the rest: if a node with thousands of groups were busy with
    /// them for long, it would miss its own pings, and the others would suspect it.
    pub(in crate::node) fn send_reports(&mut self, now: Time) {
        for _ in 0..GROUPS_AT_ONCE {
            let Some((node, id)) = self.reports.pop_first() else { return };
            self.tell_group(now, id, node);
        }
    }

    fn tell_group(&mut self, now: Time, id: GroupId, node: NodeId) {
        let liveness = self.host.liveness(node);
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.standings.contact = group.contact(&self.host, now).max(group.standings.contact);

        if liveness == Liveness::Silent {
            if group.standings.others.contains_key(&node) {
                group.take_standing(&mut self.host, now, node, Standing::USUAL);
            }
            // The core ignores a second report of silence, but appends may have been lost since the first.
            group.core.peer_unreachable(now, node);
        }

        group.core.node_liveness(now, node, liveness);
        group.drain(&mut self.host, now, Vec::new());
        self.ready.insert(id);
    }

    /// Tells all peers that this node lives, unless its disk hangs.
    pub(in crate::node) fn ping(&mut self, now: Time) {
        if self.is_silenced_by_disk(now) {
            return;
        }

        let peers: Vec<ReplicaId> = self.host.peers.values().map(|peer| peer.replica).collect();
        for to in peers {
            self.ping_one(to);
        }

        self.send_withdrawals(now);
        self.probe_delays(now);
    }

    fn ping_one(&mut self, to: ReplicaId) {
        let marks = self.wal.marks();
        let remembered = self.wal.peer_marks(to.disk).unwrap_or(0);
        let has_room = self.disk_room() == DiskRoom::Enough;
        self.host.send(GroupId::ROOT, to.node, FrameBody::Ping { marks, remembered, has_room });

        if !has_room {
            self.offer_reserve(to.node);
        }
    }

    pub(in crate::node) fn heard_ping(&mut self, now: Time, from: NodeId) {
        let Some(peer) = self.host.peers.get_mut(&from) else { return };
        peer.missing_pings = 0;
        if std::mem::take(&mut peer.is_silent) {
            self.report_liveness(now, from);
        }
    }

    /// Counts one missing ping for each peer, and marks peers that have missed too many as silent. The node counts
    /// instead of reading the clock, so that it does not suspect all peers after a pause of its own.
    pub(in crate::node) fn count_missing_pings(&mut self, now: Time) {
        let mut silent = Vec::new();
        for (node, peer) in &mut self.host.peers {
            peer.missing_pings = peer.missing_pings.saturating_add(1);
            let queued = (peer.congestion.extension().as_millis() / PING_INTERVAL.as_millis()) as u32;

            if !peer.is_silent
                && peer.missing_pings.saturating_sub(queued) >= self.host.delays.tolerated_pings(*node)
            {
                peer.is_silent = true;
                tracing::warn!(peer = %node, "the peer is connected, but sends no pings");
                silent.push(*node);
            }
        }

        for node in silent {
            self.report_liveness(now, node);
        }
    }

    /// Tells each connected node which groups this one leads no more, until it confirms that.
    fn send_withdrawals(&mut self, now: Time) {
        let mut frames = Vec::new();
        let peers = &self.host.peers;
        let is_due = |withdrawal: &Withdrawal| {
            withdrawal.successor.is_none_or(|(node, until)| now >= until || !peers.contains_key(&node))
        };

        for (node, Neighbour { groups, withdrawn }) in &mut self.host.neighbours.nodes {
            if !peers.contains_key(node) {
                // The peer may never return, so drop the withdrawals of groups that it no longer shares with this node.
                // The peer notices the lost connection anyway.
                withdrawn.retain(|group, _| groups.contains(group));
                continue;
            }

            let due = withdrawn.iter().filter(|(_, withdrawal)| is_due(withdrawal));
            let terms: Vec<(GroupId, Term)> =
                due.map(|(group, withdrawal)| (*group, withdrawal.term)).collect();
            frames.extend(terms.chunks(WITHDRAWALS).map(|terms| (*node, terms.to_vec())));
        }

        for (to, terms) in frames {
            self.host.send(GroupId::ROOT, to, FrameBody::Withdraw { terms });
        }
    }

    /// Handles a peer's notice that it no longer leads these groups in these terms, and confirms the notice.
    pub(in crate::node) fn on_withdraw(&mut self, now: Time, from: NodeId, terms: Vec<(GroupId, Term)>) {
        // Term zero marks a probe of the delay.
        for (id, term) in terms.iter().filter(|(_, term)| *term > Term::ZERO) {
            if let Some(group) = self.groups.get_mut(id) {
                group.standings.contact = group.contact(&self.host, now);
                group.core.leader_withdrew(now, from, *term);
                group.drain(&mut self.host, now, Vec::new());
                self.ready.insert(*id);
            }
        }

        self.host.send(GroupId::ROOT, from, FrameBody::WithdrawReply { terms });
    }

    pub(in crate::node) fn on_withdraw_reply(&mut self, now: Time, from: NodeId, terms: &[(GroupId, Term)]) {
        self.host.delays.echoed(now, from, terms);
        self.host.neighbours.confirmed(from, terms);
    }
}
