//! What the documentation tells a host about cases that are easy to get wrong.

use raft_core::{
    AppendRequest, Configuration, Effect, Entry, Envelope, HardState, LogChange, LogId, LogIndex, Message,
    NodeId, Options, Payload, Persist, Raft, Replica, Restored, Term, TermRuns, Time,
};

use crate::cluster::{Cluster, replica};

fn voters() -> Configuration {
    Configuration::new([1, 2, 3].map(replica)).unwrap()
}

/// A log whose entries have these terms.
fn log(terms: &[u64]) -> TermRuns {
    let mut log = TermRuns::default();
    terms.iter().for_each(|term| log.append(Term::new(*term), 1));
    log
}

/// Brings a whole log, all of it committed.
fn append(terms: &[u64]) -> Message {
    let entries = log(terms);
    let LogId { term, index: commit } = entries.last_id();
    Message::Append(AppendRequest { term, entries, memberships: Vec::new(), commit, round: 1 })
}

/// A replica took entry 1 in the place of entry 2, and applied it without end. And in a debug build, even the right
/// entries made it panic if they came with a new term.
#[test]
fn a_replica_drops_an_envelope_whose_entries_are_repeated_or_out_of_order() {
    for (indexes, taken) in [([1, 1], 0), ([2, 1], 0), ([1, 2], 2)] {
        let mut follower = Replica::new(replica(2), voters(), Options::default(), 1, Time::ZERO);
        let entry = |index| Entry {
            id: LogId::new(Term::new(1), LogIndex::new(index)),
            payload: Payload::Command(()),
        };
        let (message, entries) = (append(&[1, 1]), indexes.map(entry).into());
        follower.receive(Time::ZERO, Envelope { from: replica(1), to: NodeId::new(2), message, entries });
        assert_eq!(follower.raft().log().len(), taken, "{indexes:?}");
    }
}

/// A follower that holds three entries of term 1, and knows that the first is committed.
fn restarted() -> Raft {
    let hard_state = HardState { term: Term::new(1), vote: None };
    let restored =
        Restored { hard_state, log: log(&[1, 1, 1]), committed: LogIndex::new(1), ..Restored::default() };
    Raft::new(replica(2), voters(), Options::default(), restored, 1, Time::ZERO)
}

#[test]
fn no_effect_repeats_the_restored_commit_index() {
    let mut raft = restarted();
    assert_eq!((raft.commit(), raft.poll_effect()), (LogIndex::new(1), None));
}

#[test]
fn a_write_holds_only_new_entries_and_they_may_be_committed_before_it_is_durable() {
    let mut raft = restarted();
    raft.receive(Time::ZERO, replica(1), append(&[1, 1, 1, 1]));
    let written = std::iter::from_fn(|| raft.poll_effect()).find_map(|effect| match effect {
        Effect::Persist(Persist { log: LogChange::Append { entries, .. }, .. }) => Some(entries.len()),
        _ => None,
    });
    assert_eq!((written, raft.durable().as_u64(), raft.commit().as_u64()), (Some(1), 3, 4));
}

/// The documentation said that no entry of a proposal is committed if its last one is replaced. A host that proposed them
/// all again applied the first ones twice.
#[test]
fn a_new_leader_may_commit_half_of_a_proposal() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.elect(), 1);
    let (now, raft) = (cluster.now, cluster.raft(1));
    let proposed = raft.propose(2).unwrap();
    raft.receive(now, replica(2), append(&[1, 1, 2]));
    assert_eq!(raft.commit(), proposed.last);
    assert_eq!(raft.log().term_at(proposed.first), Some(proposed.term));
    assert_ne!(raft.log().term_at(proposed.last), Some(proposed.term));
}
