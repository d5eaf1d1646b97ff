//! Groups campaign in turns.
//!
//! When a node dies, thousands of groups may need another leader. If all campaigned at once, the nodes would be busy with
//! questions that are out of date when they are answered, and would ask again. So a part of the groups campaigns, and
//! the others wait. That is safe, because Raft does not need timers to be exact.
//!
//! The slower the peers respond, the fewer groups campaign at once. Two replicas of a group rarely both become candidates:
//! each node begins with the groups whose first voter it is, and if two pre-votes cross, one of them yields.

use raft_core::{GroupId, Message, NodeId, PreVote, PreVoteReply, RoleKind, Term, Time};

use super::campaign_queue::RUNNING;
use crate::frame::FrameBody;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;

/// The most groups that campaign at once when the peers are at their slowest.
const MIN_RUNNING: usize = 16;

impl Group {
    /// Records what a message reveals about rival candidates. Returns `false` if the message must not reach the core.
    ///
    /// When two pre-votes cross, both would succeed, and the vote might be split. So the replica that comes later in the
    /// order of the voters ignores the grants for its attempt. If its rival does not win, it tries again as usual.
    pub(in crate::node) fn arbitrate(&mut self, from: NodeId, message: &Message) -> bool {
        if let Message::PreVote(rival) = message
            && rival.last < self.core.log().last_id()
            && self.core.soft_state().leader.is_none()
        {
            self.standings.outvoted = self.standings.outvoted.saturating_add(1);
        }

        match message {
            Message::PreVote(rival) if self.core.soft_state().role == RoleKind::PreCandidate => {
                let can_win =
                    rival.term >= self.core.hard_state().term && rival.last >= self.core.log().last_id();
                let ranks = self.rank(from).zip(self.rank(self.core.me().node));
                self.contest.has_yielded |= can_win && ranks.is_some_and(|(theirs, mine)| theirs < mine);
            }
            Message::PreVoteReply(reply) => return !(reply.granted && self.contest.has_yielded),
            Message::VoteReply(reply) => self.contest.is_refused |= !reply.granted,
            _ => {}
        }

        true
    }

    /// The position of a node among the voters, counted from the first voter on.
    pub(in crate::node) fn rank(&self, node: NodeId) -> Option<usize> {
        let voters = self.core.membership().voters();
        let position = |node| voters.voters().iter().position(|voter| voter.node == node);
        let count = voters.voters().len();
        Some((position(node)? + count - position(voters.first()?)?) % count)
    }

    /// Ticks the core, which may start a new campaign.
    fn tick(&mut self, host: &mut Host, now: Time) {
        self.contest.has_yielded &= !self.is_due(now);
        self.update_standing(host, now, false);
        if self.contest.extension_millis == 0 || self.is_due(now) {
            self.core.tick(now);
        }
        self.drain(host, now, Vec::new());
    }

    fn is_due(&self, now: Time) -> bool {
        self.core_deadline().is_some_and(|at| at <= now)
    }

    /// Whether this replica campaigns, or has just won and does not serve yet.
    pub(in crate::node) fn is_electing(&self) -> bool {
        match self.core.soft_state().role {
            RoleKind::Follower => false,
            RoleKind::PreCandidate | RoleKind::Candidate => true,
            RoleKind::Leader => !self.core.is_serving(),
        }
    }
}

impl Node {
    /// Ticks a group, unless that would start a campaign for which the group must wait its turn.
    pub(in crate::node) fn tick_group(&mut self, now: Time, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.stretch_timeouts(&self.host);

        let is_reachable = |node| node == self.me.node || self.host.peers.contains_key(&node);
        // Without a majority a campaign costs nothing, because there is hardly anyone to ask.
        let has_no_leader = group.core.soft_state().leader.is_none();
        if has_no_leader && group.is_told_of_removal {
            self.ready.insert(id);
            return;
        }

        let needs_turn = has_no_leader && group.core.membership().is_quorum(|voter| is_reachable(voter.node));
        if !needs_turn {
            // It may have had a majority when its turn began.
            self.campaigns.ended(id);
        }

        if needs_turn && group.is_due(now) && !group.waits_for_turn {
            // A replica that cannot win must not stay ahead of the others, so only its first attempt has priority.
            let is_preferred = group.rank(self.me.node) == Some(0) && !group.is_electing();
            group.waits_for_turn = !self.campaigns.may_begin(id, is_preferred);
        }

        if !(needs_turn && group.waits_for_turn) {
            group.tick(&mut self.host, now);
        }
        self.ready.insert(id);
    }

    /// Refuses a pre-vote for a group that is not open on this node. An unanswered campaign would keep the sender's
    /// other groups waiting.
    pub(in crate::node) fn refuse_pre_vote(&mut self, group: GroupId, to: NodeId, message: &Message) {
        if let Message::PreVote(PreVote { attempt, .. }) = *message {
            let reply = PreVoteReply { term: Term::ZERO, attempt, granted: false };
            let message = Message::PreVoteReply(reply);
            self.host.send(group, to, FrameBody::Raft { message, entries: Vec::new() });
        }
    }

    /// Lets waiting groups campaign, as many as there is room for.
    pub(in crate::node) fn begin_campaigns(&mut self, now: Time) {
        self.campaigns.window = (RUNNING / usize::from(self.host.delays.max_stretch())).max(MIN_RUNNING);
        while let Some(id) = self.campaigns.next() {
            match self.groups.get_mut(&id) {
                Some(group) if group.core.soft_state().leader.is_none() => {
                    group.waits_for_turn = false;
                    group.tick(&mut self.host, now);
                    self.ready.insert(id);
                }
                found => {
                    found.into_iter().for_each(|group| group.waits_for_turn = false);
                    self.campaigns.ended(id);
                }
            }
        }
    }
}
