//! A log in doubt: the disk has lost the end of a log that this replica may have acknowledged.

use raft_core::{
    DoubtQuery, DoubtReply, HardState, LogChange, LogId, MembershipChange, Message, RoleKind, Term,
    TimeoutNow, Vote, VoteReply,
};

use crate::cluster::{self, Cluster, id, index, ms, node, replica, term};

/// Voters with these logs, on nodes 1, 2 and so on. The disk of node 1 can be read up to entry `keep` only.
fn with_doubt(logs: &[&[u64]], keep: u64) -> Cluster {
    let hard = logs.iter().flat_map(|log| log.iter().copied()).max().unwrap_or(0);
    let mut c = Cluster::of_logs(hard, logs);
    c.crash(1);
    c.damage(1, keep);
    c.restart(1);
    assert!(c.raft(1).is_in_doubt());
    c
}

#[test]
fn a_replica_in_doubt_never_campaigns() {
    let mut c = with_doubt(&[&[1, 1, 1], &[1, 1, 1], &[1, 1, 1]], 2);
    c.isolate(1);
    let term = c.raft(1).hard_state().term;
    for _ in 0..500 {
        c.run(ms(10));
        assert_eq!(c.role(1), RoleKind::Follower);
    }
    let (now, last) = (c.now, c.raft(1).log().last_id());
    let term = c.raft(1).hard_state().term.max(term);
    c.raft(1).receive(now, replica(2), Message::TimeoutNow(TimeoutNow { term, last }));
    c.drain(1);
    assert_eq!(c.role(1), RoleKind::Follower, "not even when the leader tells it to");
}

#[test]
fn a_replica_in_doubt_votes_only_for_logs_that_reach_the_last_lost_entry() {
    let mut c = with_doubt(&[&[1, 1, 1], &[1, 1, 1], &[1, 1]], 1);
    let now = c.now;
    let mut ask = |t, last| {
        c.raft(1).receive(now, replica(3), Message::Vote(Vote { term: term(t), last }));
        c.drain(1);
        c.wire.pop_back().unwrap().2
    };
    let granted = |t, granted| Message::VoteReply(VoteReply { term: term(t), granted });
    assert_eq!(ask(2, id(2, 1)), granted(2, false), "it ends before the last lost entry");
    assert_eq!(ask(3, id(3, 1)), granted(3, true), "it holds the last lost entry");
    assert_eq!(ask(4, id(2, 2)), granted(4, true), "its last entry is of a later term than the lost ones");
}

#[test]
fn the_doubt_ends_once_the_resent_entries_are_durable() {
    let mut c = with_doubt(&[&[1, 1, 1], &[1, 1, 1], &[1, 1, 1]], 1);
    c.slow_disks = vec![1];
    c.run_until("a leader has sent what was lost", |c| {
        // Let the new term reach the disk, but not the entries.
        while c.at(1).writes.front().is_some_and(|(write, _)| write.log == LogChange::Unchanged) {
            c.finish_write(1);
        }
        c.raft(1).log().last_index() >= index(3)
    });
    assert!(c.raft(1).is_in_doubt(), "the entries are not durable yet");
    c.slow_disks.clear();
    c.finish_writes(1);
    assert!(!c.raft(1).is_in_doubt());
    c.elect();
    c.assert_converged();
}

#[test]
fn a_later_leader_without_the_lost_entries_ends_the_doubt_too() {
    // Only node 1 had entry 3.
    let mut c = with_doubt(&[&[1, 1, 1], &[1, 1], &[1, 1]], 2);
    let leader = c.elect();
    assert_ne!(leader, 1);
    c.run(ms(500));
    assert!(!c.raft(1).is_in_doubt());
    c.assert_converged();
}

/// The leader has counted acknowledgements that are no longer true.
#[test]
fn the_leader_resends_entries_that_a_follower_acknowledged_and_lost() {
    for keep in [0, 1, 4] {
        let mut c = Cluster::new(3);
        let leader = c.elect();
        c.propose(leader, 10);
        c.run(ms(300));
        let follower = c.other(leader);
        c.crash(follower);
        c.damage(follower, keep);
        c.restart(follower);
        c.run(ms(2_000));
        assert_eq!(c.leader(), Some(leader), "no election was needed");
        assert!(!c.raft(follower).is_in_doubt(), "keeps {keep}");
        c.assert_converged();
    }
}

#[test]
fn the_doubt_stays_while_a_lost_entry_is_missing() {
    let mut c = with_doubt(&[&[1, 1, 1, 1], &[1, 1, 1, 1], &[1, 1, 1, 1]], 1);
    let now = c.now;
    let part = Message::Append(raft_core::AppendRequest {
        term: term(1),
        entries: cluster::log_of(&[1, 1, 1]).slice(index(1), index(3)).unwrap(),
        memberships: vec![],
        commit: index(0),
        round: 1,
    });
    c.raft(1).receive(now, replica(2), part);
    c.drain(1);
    assert_eq!(c.raft(1).durable(), index(3));
    assert!(c.raft(1).is_in_doubt());
}

#[test]
fn a_nack_quorum_ends_the_doubt() {
    // Only node 1 had entries 3 and 4. Node 2 cannot become leader, because it cannot reach node 3.
    let mut c = with_doubt(&[&[1, 1, 1, 1], &[1, 1], &[1, 1]], 2);
    c.cut = vec![(2, 3), (3, 2)];
    c.run_until("it is free", |c| !c.raft(1).is_in_doubt());
    c.heal();
    c.elect();
    c.assert_converged();
}

#[test]
fn one_nack_of_three_does_not_end_the_doubt() {
    let mut c = with_doubt(&[&[1, 1, 1, 1], &[1, 1], &[1, 1]], 2);
    c.crash(3);
    c.run(ms(10_000));
    assert!(
        c.raft(1).is_in_doubt(),
        "3 may hold the lost entries, and could have committed them together with 1"
    );
    assert_eq!(c.leader(), None);
    c.restart(3);
    c.elect();
    c.assert_converged();
}

/// Nodes 1 and 2 have committed an entry. Node 1 loses it, and one more entry that no other node has.
#[test]
fn nacks_for_the_last_lost_entry_do_not_cover_the_entries_before_it() {
    let mut c = Cluster::new(3);
    c.elect();
    let shared = c.propose(1, 1);
    c.cut = vec![(1, 3), (3, 1)];
    let committed = c.propose(1, 1);
    c.settle();
    assert_eq!(c.at(1).committed, committed.last);
    c.cut.extend([(1, 2), (2, 1)]);
    c.propose(1, 1); // No other node gets this entry.
    c.settle();
    c.crash(1);
    c.damage(1, shared.last.as_u64());
    // Node 2 holds the committed entry, node 3 does not. Both can reach node 1, but not each other.
    c.cut = vec![(2, 3), (3, 2)];
    c.restart(1);
    c.run(ms(5_000));
    // Now node 2 is gone. Nodes 1 and 3 must not go on without the committed entry.
    c.isolate(2);
    c.cut.retain(|link| *link != (1, 3) && *link != (3, 1));
    c.run(ms(5_000)); // The harness fails if a leader lacks the committed entry.
    c.heal();
    c.elect();
    c.assert_converged();
}

fn query(of_term: u64, after: LogId, extent: LogId) -> Message {
    Message::Doubt(DoubtQuery { term: term(of_term), after, extent })
}

fn answer(of_term: u64, after: LogId, extent: LogId, holds: bool) -> Message {
    Message::DoubtReply(DoubtReply { term: term(of_term), after, extent, holds })
}

#[test]
fn a_nack_is_given_only_in_a_later_term_than_that_of_the_lost_entries() {
    let mut c = Cluster::of_logs(1, &[&[1], &[1], &[1]]);
    let (now, after, extent) = (c.now, id(1, 1), id(2, 1));
    c.raft(2).receive(now, replica(1), query(1, after, extent));
    c.drain(2);
    assert!(c.wire.is_empty(), "a leader of term 1 could still send it the entry");
    c.slow_disks = vec![2];
    c.raft(2).receive(now, replica(1), query(2, after, extent));
    c.drain(2);
    assert!(c.wire.is_empty(), "term 2 is not on disk yet");
    c.finish_writes(2);
    assert_eq!(c.wire.pop_front(), Some((2, 1, answer(2, after, extent, false))));
    assert_eq!(c.at(2).disk.hard_state, HardState { term: term(2), vote: None });
}

#[test]
fn a_voter_that_may_hold_a_lost_entry_gives_no_nack() {
    let mut c = Cluster::of_logs(1, &[&[1, 1, 1], &[1, 1], &[1, 1]]);
    c.crash(3);
    c.at(3).disk.doubt = Some(id(9, 1));
    c.restart(3);
    let (now, after, extent) = (c.now, id(1, 1), id(3, 1));
    for to in [2, 3] {
        c.raft(to).receive(now, replica(1), query(5, after, extent));
        c.drain(to);
        assert_eq!(c.wire.pop_front(), Some((to, 1, answer(5, after, extent, true))), "node {to}");
    }
    let mut c = Cluster::new(3);
    c.elect();
    c.propose(1, 5);
    c.run(ms(300));
    c.compact(2, 4);
    c.now = c.now.after(ms(3_000));
    let (now, after, extent) = (c.now, id(2, 1), id(3, 2));
    c.raft(2).receive(now, replica(1), query(5, after, extent));
    c.drain(2);
    assert_eq!(c.wire.pop_front(), Some((2, 1, answer(5, after, extent, true))));
}

#[test]
fn an_entry_of_a_later_term_is_not_the_lost_one() {
    let mut c = Cluster::of_logs(4, &[&[1, 1, 1], &[1, 1, 4], &[1, 1]]);
    let (now, after, extent) = (c.now, id(2, 1), id(3, 1));
    c.raft(2).receive(now, replica(1), query(5, after, extent));
    c.drain(2);
    assert_eq!(c.wire.pop_front(), Some((2, 1, answer(5, after, extent, false))));
}

/// Node 1 held three entries of term 1. A leader of term 2 replaced the last two by one entry, and nodes 1 and 2
/// committed it. Then the disk of node 1 lost that write, so the three old entries were back. They were longer than the
/// log of node 2, which therefore answered that it held nothing after them. So node 1 voted for node 3, which lacked
/// the committed entry.
#[test]
fn a_voter_gives_no_nack_if_the_lost_part_began_with_a_cut_that_it_has_seen() {
    let mut c = Cluster::of_logs(2, &[&[1, 1, 1], &[1, 2], &[1, 1, 1]]);
    c.crash(3);
    c.at(3).disk.doubt = Some(id(2, 2));
    c.restart(3);
    let (now, after, extent) = (c.now, id(3, 1), id(2, 2));
    for (to, why) in [(2, "it holds the entry"), (3, "it may have held the entry")] {
        c.raft(to).receive(now, replica(1), query(5, after, extent));
        c.drain(to);
        assert_eq!(c.wire.pop_front(), Some((to, 1, answer(5, after, extent, true))), "{why}");
    }
}

/// Terms never fall along a log. After an entry of term 4, no lost entry can be of term 1. The simulator found that
/// nodes with such old entries refused a nack, and left a group without a leader (seed 50004942).
#[test]
fn an_entry_of_an_earlier_term_is_not_the_lost_one() {
    let mut c = Cluster::of_logs(6, &[&[1, 4, 4], &[1, 1, 1], &[1, 1]]);
    let (now, after, extent) = (c.now, id(2, 4), id(3, 4));
    c.raft(2).receive(now, replica(1), query(7, after, extent));
    c.drain(2);
    assert_eq!(c.wire.pop_front(), Some((2, 1, answer(7, after, extent, false))));
}

#[test]
fn repeated_nacks_and_those_of_strangers_do_not_count() {
    let mut c = with_doubt(&[&[1, 1, 1], &[1, 1], &[1, 1], &[1, 1], &[1, 1]], 2);
    c.isolate(1);
    c.run(ms(1_100)); // By now it has asked the voters.
    let t = c.raft(1).hard_state().term.as_u64();
    let (now, after, extent) = (c.now, id(2, 1), id(3, 1));
    let nack = answer(t, after, extent, false);
    c.raft(1).receive(now, replica(4), answer(t, id(1, 1), extent, false));
    c.raft(1).receive(now, replica(4), answer(t, after, id(4, 1), false));
    c.raft(1).receive(now, replica(4), answer(1, after, extent, false));
    for from in [replica(2), replica(2), replica(9), cluster::incarnation(3, 7)] {
        c.raft(1).receive(now, from, nack.clone());
    }
    assert!(c.raft(1).is_in_doubt(), "one nack of five");
    c.raft(1).receive(now, replica(3), nack.clone());
    assert!(c.raft(1).is_in_doubt(), "three of five may still hold it");
    c.raft(1).receive(now, replica(4), nack);
    assert!(!c.raft(1).is_in_doubt());
}

/// The first lost entry may have ended the joint membership: then the incoming voters alone could commit it. Or the
/// lost part began with a cut of the joint membership: then the outgoing voters alone could.
#[test]
fn while_joint_it_takes_a_nack_quorum_of_the_incoming_voters_and_one_of_the_outgoing_ones() {
    use raft_core::{Membership, Raft, Restored, Time};
    let joint = |c| Membership::new(cluster::voters([4, 5, 6]), Some(cluster::voters(c)), vec![]).unwrap();
    let open = || {
        let restored = Restored {
            hard_state: HardState { term: term(1), vote: None },
            log: cluster::log_of(&[1, 1]),
            doubt: Some(id(3, 1)),
            ..Restored::default()
        };
        Raft::new(replica(1), joint([1, 2, 3]), raft_core::Options::default(), restored, 1, Time::ZERO)
    };
    let nack = answer(2, id(2, 1), id(3, 1), false);
    for (nacks, is_free) in
        [(vec![2, 4], false), (vec![2, 3], false), (vec![5, 6], false), (vec![2, 3, 5, 6], true)]
    {
        let mut raft = open();
        for from in nacks {
            raft.receive(Time::ZERO, replica(from), nack.clone());
        }
        assert_eq!(!raft.is_in_doubt(), is_free);
    }
}

/// The lost entries include a membership change, and an entry that only the new voters committed.
#[test]
fn nacks_of_former_voters_do_not_cover_what_later_voters_committed() {
    let mut c = Cluster::new(3);
    c.elect();
    c.add_blank(4);
    c.run(ms(200));
    let before = c.raft(1).log().last_index();
    // Node 3 is cut off, and does not learn of the change.
    c.isolate(3);
    c.change(1, cluster::replaces(4, 3)).unwrap();
    c.run_until("4 votes", |c| c.voters_at(1) == [1, 2, 4] && !c.raft(1).membership().is_joint());
    c.run(ms(200));
    c.cut.extend([(1, 2), (2, 1), (2, 4), (4, 2)]);
    let committed = c.propose(1, 3); // Only nodes 1 and 4 commit this.
    c.settle();
    assert_eq!(c.at(1).committed, committed.last);
    c.crash(1);
    c.damage(1, before.as_u64());
    // Node 1 can reach nodes 2 and 3 only.
    c.cut.clear();
    c.isolate(4);
    c.cut.extend([(2, 3), (3, 2)]);
    c.restart(1);
    c.run(ms(5_000));
    c.isolate(2);
    c.run(ms(5_000)); // The harness fails if 1 and 3 elect one of them.
    c.heal();
    c.elect();
    c.assert_converged();
}

/// Node 2 is removed, and node 1 commits further entries alone. Then it loses everything after the joint membership.
#[test]
fn a_nack_of_a_removed_voter_does_not_end_the_doubt() {
    let mut c = Cluster::new(2);
    assert_eq!(c.elect(), 1);
    let joint = c.change(1, MembershipChange::Voters(cluster::voters([1]))).unwrap();
    // Node 2 gets the joint membership, and nothing after it.
    while c.raft(1).membership().is_joint() {
        let (from, to, message) = c.wire.pop_front().unwrap();
        c.deliver(from, to, message);
    }
    c.wire.clear();
    c.isolate(2);
    let committed = c.propose(1, 3).last;
    assert_eq!(c.committed(1), committed);
    c.crash(1);
    c.damage(1, joint.last.as_u64());
    c.heal();
    c.restart(1);
    c.run(ms(10_000)); // The harness fails if 1 leads without the committed entry.
    assert!(c.raft(1).is_in_doubt());
}

#[test]
fn a_log_that_goes_beyond_the_lost_entries_is_not_in_doubt() {
    let mut c = Cluster::of_logs(2, &[&[1, 2], &[1, 2], &[1, 2]]);
    c.crash(1);
    c.at(1).disk.doubt = Some(id(9, 1));
    c.restart(1);
    assert!(!c.raft(1).is_in_doubt());
    assert!(LogId::new(Term::new(2), index(2)) > id(9, 1));
    assert_eq!(c.raft(1).matched(node(2)), None);
}

/// The entry is cut from the log, but still on disk: a crash now would bring it back.
#[test]
fn a_nack_waits_until_the_entry_is_cut_on_disk_too() {
    let mut c = Cluster::of_logs(1, &[&[1, 1], &[1, 1], &[1, 1]]);
    c.slow_disks = vec![2];
    let now = c.now;
    let mut entries = raft_core::TermRuns::empty(id(1, 1));
    entries.append(term(3), 1);
    let (memberships, commit, round) = (vec![], index(0), 1);
    let overwrites = raft_core::AppendRequest { term: term(4), entries, memberships, commit, round };
    c.raft(2).receive(now, replica(3), Message::Append(overwrites));
    c.drain(2);
    c.finish_write(2); // The new term is on disk, the cut is not.
    let now = now.after(ms(2_000));
    c.raft(2).receive(now, replica(1), query(4, id(1, 1), id(2, 1)));
    let is_nack = |(_, _, m): &(u64, u64, Message)| matches!(m, Message::DoubtReply(reply) if !reply.holds);
    for _ in 0..9 {
        c.drain(2);
        let is_forgotten = c.replicas[&2].disk.log.term_at(index(2)) == Some(term(3));
        assert!(is_forgotten || !c.wire.iter().any(is_nack));
        c.finish_write(2);
    }
    c.raft(2).receive(now, replica(1), query(4, id(1, 1), id(2, 1)));
    c.drain(2);
    assert!(c.wire.iter().any(is_nack));
}

/// Node 2 does not hold the lost entry, but its nack must wait for the new term. Meanwhile the leader of that term sends
/// the entry, and one fsync covers both. Then "I hold none" is no longer true. Node 1 needs no answer: it has a leader.
#[test]
fn a_nack_is_dropped_if_a_leader_sends_the_entry_before_it_leaves() {
    let mut c = Cluster::of_logs(1, &[&[1, 1], &[1], &[1, 1]]);
    c.slow_disks = vec![2];
    let now = c.now;
    c.raft(2).receive(now, replica(1), query(2, id(1, 1), id(2, 1)));
    let entries = cluster::log_of(&[1, 1]).slice(index(1), index(2)).unwrap();
    let (memberships, commit, round) = (vec![], index(0), 1);
    let sends = raft_core::AppendRequest { term: term(2), entries, memberships, commit, round };
    c.raft(2).receive(now, replica(3), Message::Append(sends));
    c.drain(2);
    assert!(c.wire.is_empty(), "term 2 is not on disk yet");
    c.finish_writes(2);
    assert_eq!(c.replicas[&2].disk.log.last_id(), id(2, 1));
    assert!(c.wire.iter().all(|(_, to, _)| *to == 3), "{:?}", c.wire);
    assert_eq!(c.wire.len(), 1, "it acknowledges the entry");
}

/// A power cut damaged two logs. The entries that node 2 lost come before those that node 1 asks about, so node 2 can
/// answer.
#[test]
fn replicas_in_doubt_about_different_entries_can_answer_each_other() {
    let mut c = Cluster::of_logs(1, &[&[1, 1, 1], &[1, 1], &[1]]);
    for (node, keep) in [(1, 2), (2, 1)] {
        c.crash(node);
        c.damage(node, keep);
    }
    for node in [1, 2] {
        c.restart(node);
        assert!(c.raft(node).is_in_doubt());
    }
    // Only node 1 had entry 3. When its doubt has ended, its log reaches beyond the entries that node 2 lost.
    assert_eq!(c.elect(), 1);
}
