//! What an operator does to a simulated cluster, and the losses that one can repair.
//!
//! A change that would leave no working majority does nothing, so that every list of steps ends in a cluster that can recover.

use raft_core::{Learner, Membership, MembershipChange, ReplicaId};

use super::host::Host;
use super::world::{GROUP, TIMEOUT, World};

impl<V> World<V> {
    fn membership(&self) -> Option<&Membership> {
        Some(self.node(self.leader()?)?.core(GROUP)?.membership())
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

    pub(super) fn are_voters_upgraded(&self) -> bool {
        self.membership()
            .is_some_and(|it| self.hosts.iter().all(|host| host.is_upgraded || !it.is_voter(host.id)))
    }

    fn change(&mut self, change: MembershipChange) {
        self.ask_leader(|node, now, ticket| node.change_membership(now, ticket, GROUP, change, TIMEOUT));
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
        let is_committed = leader.is_some_and(|leader| leader.settled_voters(GROUP).is_some());
        self.membership().is_some_and(|membership| {
            let agrees =
                |host: &Host<V>| host.membership == *membership || host.membership == Membership::none();
            is_committed
                && membership.learners().is_empty()
                && self.hosts.iter().all(agrees)
                && self.can_spare(membership, self.hosts[host].id, true)
        })
    }

    pub(super) fn lose_disk(&mut self, host: usize) {
        self.kill(host, false);
        self.hosts[host].is_newcomer = true;
        let replica = (self.program(host).new_replica)(None);
        let Host { life, is_upgraded, slow_load, .. } = self.hosts[host];
        let mut empty = Host::new(host as u64 + 1, life, replica);
        (empty.is_upgraded, empty.slow_load) = (is_upgraded, slow_load);
        self.hosts[host] = empty;
    }

    pub(super) fn lose_state(&mut self, host: usize) {
        self.kill(host, false);
        self.hosts[host].replica = (self.program(host).new_replica)(None);
        self.hosts[host].has_lost_state = self.hosts[host].has_applied;
    }

    /// Restarts a node with the upgraded program, or with the one before that.
    pub(super) fn deploy(&mut self, host: usize, is_upgraded: bool) {
        let Some(upgraded) = self.upgraded.clone().filter(|_| self.hosts[host].is_upgraded != is_upgraded)
        else {
            return;
        };
        self.kill(host, false);
        self.hosts[host].is_upgraded = is_upgraded;
        let left = self.hosts[host].replica.leave().map(|left| match &upgraded.conversions {
            Some((up, down)) => (if is_upgraded { up } else { down })(left),
            None => left,
        });
        self.hosts[host].replica = (self.program(host).new_replica)(left);
        self.boot(host);
    }
}
