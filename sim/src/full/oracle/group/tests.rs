//! Each test tells a group a short history that breaks one invariant.

use raft_core::{DiskId, VoteReply};

use super::*;
use crate::full::machine::Reply;
use crate::full::oracle::image::News;
use crate::full::oracle::state::State;

impl Group {
    /// A group of one node in which these operations are the entries from 1 on, committed and applied. The state after each
    /// is ten times its number.
    pub(crate) fn having_applied(operations: &[u64]) -> Self {
        let mut group = led(1, 1);
        for (index, operation) in (1..).zip(operations) {
            append(&mut group, &[1], 1, index, *operation);
            store(&mut group, 1, 1, index, *operation);
            group.commits(NodeId::new(1), LogIndex::new(index)).unwrap();
            let id = LogId::new(Term::new(1), LogIndex::new(index));
            group.applied(NodeId::new(1), id, *operation, Some(*operation), operation * 10).unwrap();
        }
        group
    }
}

fn node(number: u64) -> NodeId {
    NodeId::new(number)
}

fn replica(number: u64) -> ReplicaId {
    ReplicaId::new(node(number), DiskId::new(number.into()))
}

fn id(term: u64, index: u64) -> LogId {
    LogId::new(Term::new(term), LogIndex::new(index))
}

/// A replica is elected, with the vote of every other one.
fn elect(group: &mut Group, leader: u64, term: u64) -> Checked {
    let disk = HardState { term: Term::new(term), vote: Some(replica(leader)) };
    let vote = Message::VoteReply(VoteReply { term: disk.term, granted: true });
    let voters: Vec<NodeId> = group.replicas.keys().copied().filter(|voter| *voter != node(leader)).collect();
    for voter in voters {
        group.says(voter, node(leader), &vote, &disk).unwrap();
    }
    let state = SoftState { role: RoleKind::Leader, term: disk.term, leader: None };
    group.role_changed(node(leader), state, &disk)
}

/// Voters from 1 on, of which the first leads a term.
fn led(voters: u64, term: u64) -> Group {
    let mut group = Group::new(&(1..=voters).map(replica).collect::<Vec<_>>());
    elect(&mut group, 1, term).unwrap();
    group
}

/// Replicas append an entry with this operation. Its content is the same number.
fn append(group: &mut Group, nodes: &[u64], term: u64, index: u64, operation: u64) {
    for at in nodes {
        group.appended(node(*at), id(term, index), (operation, Some(operation)), None).unwrap();
    }
}

fn held(content: u64, raw: u64, request: Option<RequestId>) -> Held {
    Held { raw, content, request }
}

/// An entry becomes durable on a disk.
fn store(group: &mut Group, at: u64, term: u64, index: u64, content: u64) {
    group.durable(node(at), &News::Entry(id(term, index), held(content, content, None))).unwrap();
}

fn invariant<T: std::fmt::Debug>(checked: Checked<T>) -> Invariant {
    checked.unwrap_err().invariant
}

#[test]
fn another_entry_or_another_past_under_the_same_id_breaks_r3() {
    let group = || {
        let mut group = led(3, 1);
        append(&mut group, &[1, 2], 1, 1, 10);
        append(&mut group, &[1, 2], 1, 2, 20);
        group
    };
    assert_eq!(invariant(group().appended(node(3), id(1, 1), (11, None), None)), Invariant::R3);
    assert_eq!(invariant(group().appended(node(3), id(1, 2), (20, None), None)), Invariant::R3, "a gap");
    let mut group = group();
    elect(&mut group, 3, 2).unwrap();
    append(&mut group, &[3], 2, 1, 30);
    assert_eq!(
        invariant(group.appended(node(3), id(1, 2), (20, None), None)),
        Invariant::R3,
        "a term that falls"
    );
    group.seen(node(1), id(1, 1), &held(10, 5, None)).unwrap();
    assert_eq!(invariant(group.seen(node(2), id(1, 1), &held(10, 6, None))), Invariant::R3);
    assert_eq!(
        invariant(group.seen(node(2), id(9, 1), &held(10, 5, None))),
        Invariant::R3,
        "it was never appended"
    );
}

#[test]
fn a_leader_that_cuts_its_log_or_takes_entries_of_another_term_breaks_r2() {
    let mut group = led(3, 1);
    append(&mut group, &[1, 2], 1, 1, 10);
    append(&mut group, &[1], 1, 2, 20);
    assert_eq!(invariant(group.truncated(node(1), LogIndex::new(1))), Invariant::R2);
    elect(&mut group, 2, 2).unwrap();
    assert_eq!(invariant(group.appended(node(2), id(1, 2), (20, None), None)), Invariant::R2);
}

#[test]
fn a_commit_counts_what_is_on_disks_or_was_lost() {
    let mut group = led(3, 1);
    append(&mut group, &[1, 2], 1, 1, 10);
    store(&mut group, 1, 1, 1, 10);
    assert_eq!(invariant(group.commits(node(1), LogIndex::new(1))), Invariant::R8);
    group.opened(replica(1));
    elect(&mut group, 1, 1).unwrap();
    append(&mut group, &[1], 1, 1, 10);
    store(&mut group, 2, 1, 1, 10);
    group.lost(node(2));
    group.commits(node(1), LogIndex::new(1)).unwrap();
    group.commits(node(2), LogIndex::new(1)).unwrap();
    assert_eq!(invariant(group.truncated(node(2), LogIndex::ZERO)), Invariant::L2);
}

#[test]
fn applying_with_a_gap_or_to_another_state_breaks_r5() {
    let mut group = led(3, 1);
    append(&mut group, &[1, 2], 1, 1, 10);
    append(&mut group, &[1, 2], 1, 2, 20);
    assert_eq!(invariant(group.applied(node(1), id(1, 2), 20, Some(20), 0)), Invariant::R5);
    group.applied(node(1), id(1, 1), 10, Some(10), 5).unwrap();
    assert_eq!(invariant(group.applied(node(2), id(1, 1), 10, Some(10), 6)), Invariant::R5);
    assert_eq!(invariant(group.applied(node(1), id(1, 1), 10, Some(10), 5)), Invariant::R5, "twice");
}

#[test]
fn a_snapshot_that_is_not_the_state_after_its_last_entry_breaks_l11() {
    let counts = |last, state: Option<(u64, u64)>| {
        let state = state.map(|(index, digest)| State {
            hash: digest,
            reply: Reply { index, digest },
            has_members: true,
        });
        Group::having_applied(&[5, 6]).durable(node(1), &News::State(id(1, last), state))
    };
    counts(2, Some((2, 60))).unwrap();
    assert_eq!(invariant(counts(2, None)), Invariant::L11, "it is not whole");
    assert_eq!(invariant(counts(2, Some((2, 61)))), Invariant::L11);
    assert_eq!(invariant(counts(2, Some((1, 50)))), Invariant::L11, "it lacks an entry");
    assert_eq!(invariant(counts(1, Some((2, 60)))), Invariant::L11, "it has one too many");
    assert_eq!(invariant(counts(3, Some((2, 60)))), Invariant::L11, "it is not committed");
}

#[test]
fn a_replica_that_continues_from_another_state_breaks_r5() {
    let mut group = led(2, 1);
    for index in 1..=2 {
        append(&mut group, &[1], 1, index, index);
        store(&mut group, 1, 1, index, index);
        store(&mut group, 2, 1, index, index);
        group.commits(node(1), LogIndex::new(index)).unwrap();
        group.applied(node(1), id(1, index), index, Some(index), index * 10).unwrap();
    }
    assert_eq!(invariant(group.restarted(node(2), id(1, 3))), Invariant::L11, "it is not committed");
    group.restarted(node(2), id(1, 2)).unwrap();
    assert_eq!(invariant(group.restored(node(2), Reply { index: 2, digest: 10 })), Invariant::R5);
    group.restored(node(2), Reply { index: 2, digest: 20 }).unwrap();
    assert_eq!(group.progress(node(2)).unwrap().log, id(1, 2));
}

#[test]
fn a_repeated_operation_is_skipped_and_applying_it_breaks_x3() {
    for is_skipped in [true, false] {
        let mut group = led(1, 1);
        for (index, operation) in [(1, 10), (2, 20), (3, 10), (4, 40)] {
            append(&mut group, &[1], 1, index, operation);
        }
        group.applied(node(1), id(1, 1), 10, Some(10), 5).unwrap();
        group.applied(node(1), id(1, 2), 20, Some(20), 6).unwrap();
        if is_skipped {
            group.applied(node(1), id(1, 4), 40, Some(40), 7).unwrap();
        } else {
            assert_eq!(invariant(group.applied(node(1), id(1, 3), 10, Some(10), 7)), Invariant::X3);
        }
    }
}

/// A command that is sent again may come so late that its origin has given it up: every replica skips it.
#[test]
fn a_command_is_skipped_once_its_origin_has_given_it_up() {
    for (sequence, is_valid) in [(3, true), (5, false)] {
        let mut group = led(1, 1);
        let origin = Origin { node: node(1), boot: 1 };
        for (index, sequence, answered_below) in [(1, 4, 4), (2, sequence, 1), (3, 6, 4)] {
            append(&mut group, &[1], 1, index, index);
            let request = RequestId { origin, sequence, answered_below };
            group.seen(node(1), id(1, index), &held(index, 0, Some(request))).unwrap();
        }
        group.applied(node(1), id(1, 1), 1, Some(1), 7).unwrap();
        assert_eq!(group.applied(node(1), id(1, 3), 3, Some(3), 8).is_ok(), is_valid);
    }
}
