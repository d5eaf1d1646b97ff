//! Groups campaign in turns.
//!
//! When a node dies, thousands of groups may need another leader. If all campaigned at once, the nodes would be busy with
//! questions that are out of date when they are answered, and would ask again. So a part of the groups campaigns, and
//! the others wait. That is safe, because Raft does not need timers to be exact.
//!
//! The slower the peers respond, the fewer groups campaign at once. Two replicas of a group rarely both become candidates:
//! each node begins with the groups whose first voter it is, and if two pre-votes cross, one of them yields.

use std::collections::BTreeSet;

use raft_core::{GroupId, Message, NodeId, PreVote, PreVoteReply, RoleKind, Term, Time};

use crate::frame::FrameBody;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;

/// The most groups of a node that campaign at once. An election takes a few milliseconds, or some hundred on an
/// overloaded machine, so these are thousands of elections a second, and at least a thousand.
const RUNNING: usize = 256;
/// The same for the slowest peers.
const MIN_RUNNING: usize = 16;

/// The groups that have no leader and want to campaign.
#[derive(Debug, Default)]
pub(crate) struct Campaigns {
    running: BTreeSet<GroupId>,
    /// How many groups may campaign at once.
    window: usize,
    /// Each group once: those that this node should lead, and the others.
    waiting: [Vec<GroupId>; 2],
    random: u64,
}

impl Campaigns {
    pub(crate) fn new(seed: u64) -> Self {
        Self { window: RUNNING, random: seed, ..Self::default() }
    }

    /// A group that is not waiting wants to campaign, perhaps again. Returns whether it may. Otherwise it waits from now
    /// on, and a campaign that has not succeeded leaves its place to another group.
    fn may_begin(&mut self, group: GroupId, is_preferred: bool) -> bool {
        self.running.remove(&group);
        let is_free = self.waiting.iter().all(Vec::is_empty) && self.running.len() < self.window;
        if is_free {
            self.running.insert(group);
        } else {
            self.waiting[usize::from(!is_preferred)].push(group);
        }
        is_free
    }

    /// The next group whose turn it is. It is chosen at random: if two nodes had the same order, they would campaign
    /// against each other in every group.
    fn next(&mut self) -> Option<GroupId> {
        if self.running.len() >= self.window {
            return None;
        }
        let waiting = self.waiting.iter_mut().find(|waiting| !waiting.is_empty())?;
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        let group = waiting.swap_remove((self.random >> 33) as usize % waiting.len());
        self.running.insert(group);
        Some(group)
    }

    /// A refusal ends a campaign, until the core tries again.
    pub(in crate::node) fn heard(&mut self, group: GroupId, message: &Message) {
        if matches!(message, Message::PreVoteReply(reply) if !reply.granted) {
            self.ended(group);
        }
    }

    /// The group is removed from this node.
    pub(in crate::node) fn removed(&mut self, group: GroupId) {
        self.running.remove(&group);
        self.waiting.iter_mut().for_each(|waiting| waiting.retain(|other| *other != group));
    }

    /// The replica does not campaign, or it leads and serves.
    pub(in crate::node) fn ended(&mut self, group: GroupId) {
        self.running.remove(&group);
    }
}

impl Group {
    /// Notes what a message says about rivals. Returns `false` if the core is not to see it.
    ///
    /// When two pre-votes cross, both would succeed, and the vote might be split. So the replica that comes later in the
    /// order of the voters ignores the grants for its attempt. If its rival does not win, it tries again as usual.
    pub(in crate::node) fn arbitrate(&mut self, from: NodeId, message: &Message) -> bool {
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
    fn rank(&self, node: NodeId) -> Option<usize> {
        let voters = self.core.membership().voters();
        let position = |node| voters.voters().iter().position(|voter| voter.node == node);
        let count = voters.voters().len();
        Some((position(node)? + count - position(voters.first()?)?) % count)
    }

    /// Tells the core the time. It may begin a new attempt.
    fn tick(&mut self, host: &mut Host, now: Time) {
        self.contest.has_yielded &= !self.is_due(now);
        self.core.tick(now);
        self.drain(host, now, Vec::new());
    }

    fn is_due(&self, now: Time) -> bool {
        self.core.next_deadline().is_some_and(|at| at <= now)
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
    /// Tells a group the time, unless it would campaign and has to wait for that.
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

    /// This node has not opened the group yet. It says so, because a campaign without an answer keeps others waiting.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(count: usize) -> impl Iterator<Item = GroupId> {
        (0..count).map(|number| GroupId::new(number as u32, 1))
    }

    #[test]
    fn only_some_groups_campaign_at_once() {
        let mut campaigns = Campaigns::new(1);
        let begun = groups(3 * RUNNING).filter(|group| campaigns.may_begin(*group, false)).count();
        assert_eq!((begun, campaigns.next()), (RUNNING, None));
        campaigns.ended(GroupId::new(0, 1));
        assert!(campaigns.next().is_some() && campaigns.next().is_none());
    }

    /// They have no majority, for example because other nodes have not opened them yet.
    #[test]
    fn groups_that_cannot_win_do_not_keep_others_from_campaigning() {
        let mut campaigns = Campaigns::new(1);
        let mut running: Vec<GroupId> =
            groups(4 * RUNNING).filter(|group| campaigns.may_begin(*group, false)).collect();
        let mut had_turn: BTreeSet<GroupId> = running.iter().copied().collect();
        for _ in 0..100 {
            let again =
                running.into_iter().filter(|group| campaigns.may_begin(*group, false)).collect::<Vec<_>>();
            running = again.into_iter().chain(std::iter::from_fn(|| campaigns.next())).collect();
            had_turn.extend(&running);
        }
        assert_eq!(had_turn.len(), 4 * RUNNING);
    }
}
