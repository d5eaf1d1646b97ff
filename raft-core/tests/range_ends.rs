//! Indexes and terms at the end of their range. No group gets there by counting, but a damaged message or disk can put it
//! there. The replica then refuses what would overflow, and keeps its invariants.

use proptest::prelude::*;
use raft_core::{
    AppendRequest, ChangeError, HardState, Learner, LogId, MembershipChange, Message, ProposeError, Restored,
    RoleKind, Snapshot, SnapshotOffer, Term, TermRuns,
};

use crate::cluster::{id, index, replica, voters};
use crate::host::{self, Host, Input};

const MAX: u64 = u64::MAX;

/// The first of `size` voters, whose log starts after `last`.
fn restored(size: u64, last: LogId, doubt: Option<LogId>) -> Host {
    let hard_state = HardState { term: last.term, vote: None };
    Host::new(
        voters(1..=size).into(),
        Restored { hard_state, log: TermRuns::empty(last), doubt, ..Restored::default() },
    )
}

fn offer(term: u64, last: LogId, size: u64) -> Input {
    let snapshot = Snapshot { last, membership: voters(1..=size).into() };
    Input::Receive(replica(2), Message::Snapshot(SnapshotOffer { term: Term::new(term), snapshot, round: 0 }))
}

/// An append of `count` entries after `before`, or of as many as there are numbers for.
fn append(term: u64, before: LogId, count: u64) -> Input {
    let (term, mut entries) = (Term::new(term).max(before.term), TermRuns::empty(before));
    entries.append(term, count.min(MAX - before.index.as_u64()));
    let request = AppendRequest { term, entries, memberships: Vec::new(), commit: index(MAX), round: 0 };
    Input::Receive(replica(2), Message::Append(request))
}

fn time_out(host: &mut Host) {
    host.put(Input::Tick(1_200));
    host.put(Input::Write(9));
    host.put(Input::Write(9));
}

#[test]
fn a_snapshot_at_the_largest_index_is_ignored() {
    let mut host = host::host(0, 1);
    for input in [offer(2, id(MAX, 1), 1), Input::Installed(None), Input::Tick(951), Input::Write(3)] {
        host.put(input);
    }
    assert_eq!(host.raft.log().last_id(), id(1, 1));
    assert_eq!(host.raft.soft_state().role, RoleKind::Leader);
}

#[test]
fn an_append_that_reaches_the_largest_index_is_ignored() {
    let mut host = restored(3, id(MAX - 2, 1), None);
    host.put(append(1, id(MAX - 2, 1), 2));
    assert_eq!(host.raft.log().last_index(), index(MAX - 2));
    host.put(append(1, id(MAX - 2, 1), 1));
    assert_eq!(host.raft.log().last_index(), index(MAX - 1));
}

#[test]
fn a_replica_without_a_next_index_or_term_does_not_campaign() {
    for last in [id(MAX - 1, 1), id(MAX, 1), id(5, MAX)] {
        let mut host = restored(1, last, None);
        time_out(&mut host);
        assert_eq!((host.raft.soft_state().role, host.raft.log().last_id()), (RoleKind::Follower, last));
    }
}

#[test]
fn a_leader_refuses_entries_beyond_the_last_index() {
    let mut host = restored(1, id(MAX - 3, MAX - 1), None);
    time_out(&mut host);
    assert!(host.raft.is_serving());
    let change = MembershipChange::AddLearner(Learner { replica: replica(2), replaces: None });
    assert_eq!(host.raft.propose_membership(host.now, change), Err(ChangeError::LogExhausted));
    assert_eq!(host.raft.propose(2), Err(ProposeError::Full));
    host.put(Input::Propose(1));
    assert_eq!(host.raft.log().last_id(), id(MAX - 1, MAX));
    assert_eq!(host.raft.propose(1), Err(ProposeError::Full));
}

#[derive(Clone, Debug)]
enum Step {
    Put(Input),
    /// A vote or an acknowledgement of this node.
    Help(u64),
}

fn high_term() -> impl Strategy<Value = u64> {
    prop_oneof![1..4_u64, MAX - 3..=MAX]
}

fn high_entry() -> impl Strategy<Value = LogId> {
    (MAX - 6..=MAX, high_term()).prop_map(|(index, term)| id(index, term))
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => host::input().prop_map(Step::Put),
        8 => (2..4_u64).prop_map(Step::Help),
        2 => (1..3_u64).prop_map(|count| Step::Put(Input::Propose(count))),
        1 => (high_term(), high_entry(), 1..4_u64).prop_map(|(term, last, size)| Step::Put(offer(term, last, size))),
        1 => (high_term(), high_entry(), 0..4_u64).prop_map(|(term, at, count)| Step::Put(append(term, at, count))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_input_breaks_a_replica_near_the_end_of_its_indexes_or_terms(
        size in 1..=3_u64,
        last in high_entry(),
        doubt in prop::option::weighted(0.2, high_entry()),
        steps in prop::collection::vec(step(), 0..80),
    ) {
        let mut host = restored(size, last, doubt);
        host.put(Input::Tick(1_200));
        for step in steps {
            let input = match step {
                Step::Put(input) => Some(input),
                Step::Help(node) => host.helpful(node),
            };
            input.into_iter().for_each(|input| host.put(input));
        }
    }
}
