//! Rare states in which the faults can end. The cluster must recover, and the checks must allow it the time to do so.

use super::*;
use crate::full::cluster::scenario::{ELECTION_TIMEOUT, GROUP, MS, calm_plan};
use crate::full::disk::Survival;
use crate::full::plan::{Fault, GroupPlan, Victim};

/// Whether the operation that proves the recovery is done.
fn has_committed(cluster: &Cluster) -> bool {
    let (group, operation) = cluster.healing.as_ref().unwrap().wanted[0];
    cluster.oracle.clients.is_done(group, operation)
}

/// All nodes restart before a learner has the entry that promotes it, and another voter loses its disk. The new leader
/// can commit nothing without that learner.
#[test]
fn a_learner_that_has_missed_its_promotion_does_not_stall_its_group() {
    let power_cut = Death::PowerCut(Survival::None);
    let mut plan = calm_plan(4);
    let learner = plan.groups[0].members.pop().unwrap();
    let mut cluster = Cluster::scenario(plan);
    let leader = cluster.leader();
    let replica = cluster.hosts[learner].replica;

    cluster.plan.groups[0].members.push(learner);
    cluster.run_until("the promotion is appended", |it| it.raft(leader).membership().is_voter(replica));
    cluster.kill(learner, power_cut).unwrap();
    cluster.run_until("the promotion is committed", |it| it.is_as_wanted(0));

    for voter in 0..learner {
        cluster.kill(voter, power_cut).unwrap();
    }
    cluster.replace_disk((leader + 1) % learner);
    cluster.heal().unwrap();

    let raft = cluster.raft(learner);
    assert!(raft.membership().learners().iter().any(|it| it.replica == replica));
    assert!(raft.commit() < raft.membership_index(), "the learner must be unable to apply its membership");
    cluster.assert_recovers();
}

#[test]
fn a_long_backlog_in_a_small_window_gets_the_time_that_it_needs() {
    let mut plan = calm_plan(2);
    plan.raft.max_append_bytes = 1;
    plan.raft.max_inflight_appends = 1;
    plan.network.latency = 35 * MS;
    let mut cluster = Cluster::scenario(plan);
    let leader = cluster.leader();

    cluster.kill(1 - leader, Death::Kill).unwrap();
    for _ in 0..350 {
        cluster.ask(leader, GROUP, What::Submit, 0, ELECTION_TIMEOUT).unwrap();
    }
    cluster.heal().unwrap();

    cluster.run_for(SMALL_WINDOW_TIMEOUTS * ELECTION_TIMEOUT + LOOK);
    assert!(!has_committed(&cluster), "the backlog must outlast the usual deadline");
    cluster.assert_recovers();
}

#[test]
fn a_late_transfer_of_leadership_is_no_failure_to_heal() {
    let deadline = HEALING_TIMEOUTS * ELECTION_TIMEOUT;
    let mut plan = calm_plan(3);
    plan.network.latency = LOOK;
    let mut cluster = Cluster::scenario(plan);
    cluster.heal().unwrap();
    cluster.run_until("the group commits", has_committed);

    // A follower that lacks an entry keeps the run going beyond the deadline.
    let leader = cluster.leader();
    cluster.strike(Fault::Pause { victim: Victim::Host(leader as u64 + 1), lasts: 3 * deadline }).unwrap();
    cluster.ask(leader, GROUP, What::Submit, 0, deadline).unwrap();
    cluster.run_for(deadline);

    cluster.hosts[leader].process.as_mut().unwrap().node.set_priority(GROUP, 0);
    cluster.run_until("the leader hands over", |it| it.leading(0).is_none());
    cluster.run_for(LOOK);
    assert!(cluster.leading(0).is_none(), "a check must fall into the transfer");
    cluster.assert_recovers();
}

/// A replica that knows of its removal refuses every operation, even if its own log still lists it as a voter.
#[test]
fn a_removed_replica_is_not_asked_whether_its_group_has_healed() {
    // In the root group, a removed replica would still receive the entry that removes it.
    let group = GroupId::new(1, 1);
    let mut plan = calm_plan(3);
    plan.groups.push(GroupPlan { group, ..plan.groups[0].clone() });
    let mut cluster = Cluster::scenario(plan);
    cluster.run_for(2 * ELECTION_TIMEOUT);

    let removed = cluster.plan.groups[1].members.pop().unwrap();
    cluster.kill(removed, Death::Kill).unwrap();
    cluster.run_until("the removal is committed", |it| it.is_as_wanted(1));
    cluster.run_for(10 * ELECTION_TIMEOUT);

    cluster.boot(removed, None, Death::Kill).unwrap();
    cluster.run_until("the replica is told", |it| it.is_told(removed, group));
    assert!(cluster.thinks_it_votes(removed, group));

    cluster.plan.groups[1].members.push(removed);
    assert_eq!(cluster.voting(1), [0, 1]);

    cluster.heal().unwrap();
    cluster.assert_recovers();
}
