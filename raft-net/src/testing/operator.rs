//! What an operator does to a simulated cluster, and the losses that one can repair.
//!
//! A change that would leave no working majority does nothing, so that every list of steps ends in a cluster that can recover.

use raft_core::{Learner, Membership, MembershipChange, ReplicaId};

use super::host::{Host, replica_id};
use super::world::{STRAGGLING, TIMEOUT, World};

impl<V> World<V> {
    fn membership(&self) -> Option<&Membership> {
        Some(self.node(self.leader()?)?.core(self.group())?.membership())
    }

    /// Whether a voter still has its disk and its state.
    fn is_intact(&self, voter: ReplicaId) -> bool {
        self.hosts.iter().any(|host| host.id == voter && !host.has_lost_state)
    }

    /// Whether the voters have a working majority without this one, if it keeps its vote or not.
    fn can_spare(&self, membership: &Membership, spared: ReplicaId, keeps_vote: bool) -> bool {
        let voters = membership.voters().voters().iter().filter(|voter| keeps_vote || **voter != spared);
        2 * voters.clone().filter(|voter| **voter != spared && self.is_intact(**voter)).count()
            > voters.count()
    }

    /// Whether no voter that still has its state runs the first program.
    pub(super) fn are_voters_upgraded(&self) -> bool {
        let mut old = self.hosts.iter().filter(|host| !host.is_upgraded && !host.has_lost_state);
        self.membership().is_some_and(|it| old.all(|host| !it.is_voter(host.id)))
    }

    fn change(&mut self, change: MembershipChange) {
        let group = self.group();
        let ticket = self.untracked();
        let Some(leader) = self.leader() else { return };

        self.hosts[leader].process.iter_mut().for_each(|process| process.changes.push(ticket));
        self.input(leader, |node, now| node.change_membership(now, ticket, group, change, TIMEOUT));
    }

    /// Whether the group still counts on an earlier disk of a node. Its present one gets no entries until it replaces that.
    pub(super) fn has_vote_of_lost_disk(&self, host: usize) -> bool {
        let present = self.hosts[host].id;
        self.membership()
            .and_then(|it| it.voters().voter_on(present.node))
            .is_some_and(|voter| voter != present)
    }

    pub(super) fn add_voter(&mut self, host: usize) {
        let replica = self.hosts[host].id;
        if let Some(membership) =
            self.membership().filter(|it| !it.is_member(replica) && self.is_intact(replica))
        {
            let replaces = membership.voters().voter_on(replica.node);
            self.change(MembershipChange::AddLearner(Learner { replica, replaces }));
        }
    }

    pub(super) fn remove_voter(&mut self, host: usize) {
        if let Some(membership) = self.membership()
            && let Some(voter) = membership.voters().voter_on(self.hosts[host].id.node)
            && self.can_spare(membership, voter, false)
        {
            self.change(MembershipChange::RemoveVoter(voter));
        }
    }

    /// Whether the group survives the loss of a replica. No change of its members may be under way, on any disk.
    pub(super) fn may_lose(&self, host: usize) -> bool {
        let leader = self.leader().and_then(|leader| self.node(leader));
        let is_committed = leader.is_some_and(|leader| leader.settled_voters(self.group()).is_some());
        self.membership().is_some_and(|membership| {
            let agrees =
                |host: &Host<V>| host.membership == *membership || host.membership == Membership::none();
            is_committed
                && self.hosts.iter().flat_map(|host| &host.process).all(|it| it.changes.is_empty())
                && membership.learners().is_empty()
                && self.hosts.iter().all(|host| agrees(host) && !host.is_in_doubt)
                && self.can_spare(membership, self.hosts[host].id, true)
        })
    }

    pub(super) fn lose_disk(&mut self, host: usize) {
        self.kill(host, false);
        self.hosts[host].is_newcomer = true;
        let replica = (self.program(host).new_replica)(None);
        let Host { life, is_upgraded, slow_load, slow_apply, priority, holds_version, .. } = self.hosts[host];
        // The id of a disk comes from the life, and the lost disk may not have had a process yet.
        let node = host as u64 + 1;
        let life = life + u64::from(replica_id(node, life) == self.hosts[host].id);
        let empty = Host::new(node, life, replica);
        self.hosts[host] = Host { is_upgraded, slow_load, slow_apply, priority, holds_version, ..empty };
    }

    pub(super) fn lose_state(&mut self, host: usize) {
        self.kill(host, false);
        self.hosts[host].replica = (self.program(host).new_replica)(None);
        self.hosts[host].has_lost_state = self.hosts[host].has_applied;
    }

    pub(super) fn set_priority(&mut self, host: usize, priority: u8) {
        let group = self.group();
        self.hosts[host].priority = priority;
        self.hosts[host].process.iter_mut().for_each(|process| process.handed_over_in = None);

        self.input(host, |node, _| node.set_priority(group, priority));
    }

    /// Does what [`NodeHandle::hand_over`](crate::NodeHandle::hand_over) does.
    pub(super) fn hand_over(&mut self, host: usize) {
        let group = self.group();
        let term = |host| Some(self.node(host)?.core(group)?.hard_state().term);
        let highest = (0..self.hosts.len()).filter_map(term).max();
        self.hosts[host].process.iter_mut().for_each(|process| process.handed_over_in = highest);

        let ticket = self.untracked();
        self.input(host, |node, now| {
            node.suspend_priorities();
            node.transfer_leadership(now, ticket, group, None, TIMEOUT);
        });
    }

    pub(super) fn finish_upgrade(&mut self, host: usize) {
        if std::mem::take(&mut self.hosts[host].holds_version) {
            self.input(host, |node, _| node.set_write_version(u32::MAX));
        }
    }

    /// Lets the leader ask a node that is no member to follow the group, or to stop that.
    pub(super) fn set_observer(&mut self, host: usize, observes: bool) {
        let group = self.group();
        let replica = self.hosts[host].id;
        if self.membership().is_none_or(|membership| membership.is_member(replica)) {
            return;
        }

        self.ask_leader(|node, _, _| match observes {
            true => node.observe(group, replica.node),
            false => node.stop_observing(group, replica.node),
        });
    }

    /// Restarts a node with the upgraded program, or with the one before that.
    pub(super) fn deploy(&mut self, host: usize, is_upgraded: bool) {
        let Some(upgraded) = self.upgraded.clone().filter(|_| self.hosts[host].is_upgraded != is_upgraded)
        else {
            return;
        };
        self.kill(host, false);
        self.hosts[host].is_upgraded = is_upgraded;
        // A leader of another version cannot compare the types of a foreign client.
        self.history
            .calls
            .iter_mut()
            .for_each(|call| call.is_foreign &= call.ended.is_some_and(|at| at + STRAGGLING < self.now));

        let left = self.hosts[host].replica.leave();
        let left = if is_upgraded { upgraded.upgrade(left) } else { upgraded.downgrade(left) };
        self.hosts[host].replica = (self.program(host).new_replica)(left);
        self.boot(host);
    }
}
