//! Which groups of a node campaign now, and which wait for their turn.

use std::collections::BTreeSet;

use raft_core::{GroupId, Message};

/// The most groups of a node that campaign at once. An election takes a few milliseconds, or some hundred on an
/// overloaded machine, so these are thousands of elections a second, and at least a thousand.
pub(super) const RUNNING: usize = 256;

/// The groups that have no leader and want to campaign.
#[derive(Debug, Default)]
pub(crate) struct Campaigns {
    running: BTreeSet<GroupId>,
    /// How many groups may campaign at once.
    pub(super) window: usize,
    /// Each group once: those that this node should lead, and the others.
    waiting: [Vec<GroupId>; 2],
    random: u64,
}

impl Campaigns {
    pub(crate) fn new(seed: u64) -> Self {
        Self { window: RUNNING, random: seed, ..Self::default() }
    }

    /// Returns whether a group that is not queued yet may campaign now. If not, the group is queued, and the slot of
    /// its previous campaign becomes free for another group.
    pub(super) fn may_begin(&mut self, group: GroupId, is_preferred: bool) -> bool {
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
    pub(super) fn next(&mut self) -> Option<GroupId> {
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
