//! OffsetCommit, OffsetDelete and DeleteGroups: who may change what.

use broker_core::participant::Begin;
use broker_core::record::Offset;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::Txn;
use manager_metadata::{PartitionId, TopicId, TopicName};

use super::*;
use crate::group::RETENTION;

fn topic(name: &str) -> GroupTopic {
    GroupTopic {
        id: TopicId::new(Uuid::from_bytes([name.len() as u8; 16])),
        name: TopicName::new(name).unwrap(),
    }
}

fn commit(offset: i64) -> CommitOffsets {
    let committed = CommittedOffset {
        offset: Offset::new(offset),
        leader_epoch: LeaderEpoch::from_wire(3),
        metadata: "note".into(),
    };
    let partitions = vec![(PartitionId::new(0), committed)];
    CommitOffsets {
        group: group(),
        generation: None,
        member: None,
        instance: None,
        retention: None,
        topics: vec![TopicOffsets { topic: topic("lines"), partitions }],
    }
}

fn commit_of(member: &Joined, offset: i64) -> CommitOffsets {
    CommitOffsets {
        generation: Some(member.generation),
        member: Some(member.member.clone()),
        ..commit(offset)
    }
}

fn stored(broker: &Broker) -> Option<i64> {
    let offset = broker.store.offset(&group(), topic("lines").id, PartitionId::new(0));
    offset.map(|committed| committed.offset.as_i64())
}

impl Broker {
    fn delete(&mut self) -> Result<(), GroupError> {
        let ticket = self.ticket();
        self.coordinator.delete_group(ticket, group());
        self.run();
        match self.replies.remove(&ticket) {
            Some(Reply::GroupDeleted(deleted)) => deleted,
            other => panic!("{other:?}"),
        }
    }

    fn delete_offsets(&mut self, names: &[&str]) -> Result<StillSubscribed, GroupError> {
        let ticket = self.ticket();
        let partitions = vec![PartitionId::new(0)];
        let topics =
            names.iter().map(|name| TopicPartitions { topic: topic(name), partitions: partitions.clone() });
        self.coordinator.delete_offsets(ticket, group(), topics.collect());
        self.run();
        match self.replies.remove(&ticket) {
            Some(Reply::OffsetsDeleted(deleted)) => deleted,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_commit_is_answered_once_the_log_has_it() {
    let mut broker = Broker::new();
    broker.is_held = true;
    let ticket = broker.start_commit(commit(7));
    assert!(broker.is_waiting(ticket));
    broker.release();
    assert_eq!((broker.committed(ticket), stored(&broker)), (Ok(()), Some(7)));
    assert_eq!(broker.state(), GroupState::Empty, "a group can consist of its offsets");
    assert_eq!(broker.coordinator.list()[0].protocol_type, None);

    broker.is_held = true;
    let ticket = broker.start_commit(commit(8));
    broker.fail(NotReplicated::TimedOut, Fate::Lost);
    assert_eq!(broker.committed(ticket), Err(GroupError::Unavailable));
}

#[test]
fn only_members_of_the_current_generation_may_commit_to_a_group_that_has_members() {
    let mut broker = Broker::new();
    let members = broker.stable(&["a", "b"]);
    let committed = |broker: &mut Broker, request| {
        let ticket = broker.start_commit(request);
        broker.committed(ticket)
    };
    let old = Joined { generation: Generation::ZERO, ..members[0].clone() };
    let unknown = Joined { member: MemberId::new("x"), ..members[0].clone() };
    assert_eq!(committed(&mut broker, commit(1)), Err(GroupError::UnknownMember));
    assert_eq!(committed(&mut broker, commit_of(&unknown, 1)), Err(GroupError::UnknownMember));
    assert_eq!(committed(&mut broker, commit_of(&old, 1)), Err(GroupError::IllegalGeneration));
    let elsewhere = CommitOffsets { group: GroupName::new("other"), ..commit_of(&old, 1) };
    assert_eq!(committed(&mut broker, elsewhere), Err(GroupError::IllegalGeneration));
    assert_eq!((committed(&mut broker, commit_of(&members[0], 5)), stored(&broker)), (Ok(()), Some(5)));

    // While the others join again, a member may still commit what it has read.
    let a = broker.start_join(again(&members[0], client("a")));
    assert_eq!(committed(&mut broker, commit_of(&members[1], 6)), Ok(()));
    let b = broker.start_join(again(&members[1], client("b")));
    let (a, b) = (broker.joined(a).unwrap(), broker.joined(b).unwrap());
    assert_eq!(committed(&mut broker, commit_of(&members[1], 7)), Err(GroupError::IllegalGeneration));
    assert_eq!(committed(&mut broker, commit_of(&b, 7)), Err(GroupError::RebalanceInProgress));
    assert_eq!((stored(&broker), a.generation), (Some(6), b.generation));
}

#[test]
fn a_commit_shows_that_a_member_is_alive() {
    let mut broker = Broker::new();
    let member = broker.stable(&["a"]).remove(0);
    for offset in 0..4 {
        broker.pass(secs(9));
        let ticket = broker.start_commit(commit_of(&member, offset));
        assert_eq!(broker.committed(ticket), Ok(()));
    }
}

#[test]
fn a_commit_with_too_much_text_is_refused() {
    let mut broker = Broker::with(Settings { commit_bytes_max: 3, ..Settings::dev() });
    let ticket = broker.start_commit(commit(1));
    assert_eq!(broker.committed(ticket), Err(GroupError::TooLarge));
}

#[test]
fn only_a_group_without_members_can_be_deleted() {
    let mut broker = Broker::new();
    assert_eq!(broker.delete(), Err(GroupError::NotFound));
    let member = broker.stable(&["a"]).remove(0);
    let ticket = broker.start_commit(commit_of(&member, 5));
    assert_eq!((broker.committed(ticket), broker.delete()), (Ok(()), Err(GroupError::NotEmpty)));
    broker.pass(SESSION);
    assert_eq!((broker.state(), broker.delete()), (GroupState::Empty, Ok(())));
    assert_eq!((broker.state(), stored(&broker)), (GroupState::Dead, None));
}

#[test]
fn while_a_group_is_being_deleted_clients_try_again_later() {
    let mut broker = Broker::new();
    let ticket = broker.start_commit(commit(5));
    assert_eq!(broker.committed(ticket), Ok(()));
    broker.is_held = true;
    let (deletion, second) = (broker.ticket(), broker.ticket());
    broker.coordinator.delete_group(deletion, group());
    broker.coordinator.delete_group(second, group());
    let (join, commit) = (broker.start_join(client("a")), broker.start_commit(commit(6)));
    assert_eq!(broker.joined(join), Err(GroupError::Unavailable));
    assert_eq!(broker.committed(commit), Err(GroupError::Unavailable));
    assert_eq!(broker.replies.remove(&second), Some(Reply::GroupDeleted(Err(GroupError::NotFound))));
    broker.release();
    assert_eq!(broker.replies.remove(&deletion), Some(Reply::GroupDeleted(Ok(()))));
    let join = broker.start_join(client("a"));
    assert!(broker.joined(join).is_ok());
}

/// A member joined meanwhile, and then the log deleted its group.
#[test]
fn no_member_joins_an_unknown_group_during_its_deletion() {
    let mut broker = Broker::new();
    broker.is_held = true;
    let deletion = broker.ticket();
    broker.coordinator.delete_group(deletion, group());
    let join = broker.start_join(client("a"));
    assert_eq!(broker.joined(join), Err(GroupError::Unavailable));
    broker.fail(NotReplicated::TimedOut, Fate::Lost);
    assert_eq!(broker.replies.remove(&deletion), Some(Reply::GroupDeleted(Err(GroupError::Unavailable))));
    assert_eq!(broker.coordinator.list(), [], "it is still unknown");
}

/// KIP-496
#[test]
fn offsets_of_topics_that_the_group_reads_are_not_deleted() {
    let mut broker = Broker::new();
    assert_eq!(broker.delete_offsets(&["lines"]), Err(GroupError::NotFound));
    let member = broker.stable(&["a"]).remove(0);
    let ticket = broker.start_commit(commit_of(&member, 5));
    assert_eq!(broker.committed(ticket), Ok(()));
    assert_eq!(broker.delete_offsets(&["lines", "other-one"]), Ok(vec![topic("lines").name]));
    assert_eq!(stored(&broker), Some(5));
    broker.pass(SESSION);
    assert_eq!((broker.delete_offsets(&["lines"]), stored(&broker)), (Ok(vec![]), None));

    let mut broker = Broker::new();
    let connect = JoinGroup { protocol_type: ProtocolType::new("connect"), ..client("a") };
    broker.start_join(connect);
    assert_eq!(broker.delete_offsets(&["lines"]), Err(GroupError::NotEmpty));
}

#[test]
fn old_offsets_expire_but_not_those_of_a_group_that_is_coming_back() {
    let mut broker = Broker::new();
    let ticket = broker.start_commit(commit(5));
    assert_eq!(broker.committed(ticket), Ok(()));
    broker.pass(secs(100));
    let expire = |broker: &mut Broker| {
        let now = LogTime::from_millis(broker.now.as_micros() / 1000);
        let candidates = broker.store.expirable(now, secs(100), 10);
        assert_eq!(candidates, [group()]);
        broker.coordinator.expire(candidates, secs(100));
        broker.run();
    };
    let member = broker.start_join(client("a"));
    let member = broker.joined(member).unwrap();
    expire(&mut broker);
    assert_eq!(stored(&broker), Some(5));
    let leaving = Leaving { member: Some(member.member), instance: None, reason: None };
    broker.coordinator.leave(broker.now, &group(), &[leaving]);
    broker.run();
    broker.pass(secs(100));
    expire(&mut broker);
    assert_eq!((stored(&broker), broker.state()), (None, GroupState::Dead));
}

/// They could fill the store for years.
#[test]
fn a_client_cannot_keep_offsets_longer_than_others() {
    let mut broker = Broker::new();
    let retention = Some(100 * RETENTION);
    let ticket = broker.start_commit(CommitOffsets { retention, ..commit(7) });
    assert_eq!(broker.committed(ticket), Ok(()));
    let later = LogTime::from_millis(RETENTION.as_millis() as u64);
    assert_eq!(broker.store.expirable(later, RETENTION, 1), [group()]);
}

/// Without its position, a redrive would send old dead letters again.
#[test]
fn a_redrive_keeps_its_position_for_as_long_as_it_asks() {
    let mut broker = Broker::new();
    let (group, retention) = (GroupName::new("workers.redrive.jobs"), Some(100 * RETENTION));
    let ticket = broker.start_commit(CommitOffsets { group, retention, ..commit(7) });
    assert_eq!(broker.committed(ticket), Ok(()));
    let later = LogTime::from_millis(99 * RETENTION.as_millis() as u64);
    assert_eq!(broker.store.expirable(later, RETENTION, 1), []);
}

#[test]
fn a_transaction_needs_the_current_generation_if_it_names_one_and_no_rebalance_stops_it() {
    let mut broker = Broker::new();
    let member = broker.stable(&["a"]).remove(0);
    let ticket = broker.start_join(again(&member, client("a")));
    let rejoined = broker.joined(ticket).unwrap();
    let mut commit_in_txn = |request| {
        let txn = Txn { producer: ProducerIdentity { id: 1, epoch: 0 }, number: 0 };
        let (ticket, begin) = (broker.ticket(), Begin { txn, asked_at: broker.store.markers() });
        broker.coordinator.commit_offsets(broker.now, ticket, request, Some(begin));
        broker.run();
        broker.committed(ticket)
    };
    assert_eq!(commit_in_txn(commit_of(&member, 1)), Err(GroupError::IllegalGeneration));
    assert_eq!(commit_in_txn(commit_of(&rejoined, 2)), Ok(()));
    assert_eq!(commit_in_txn(commit(3)), Ok(()));
    let ticket = broker.start_commit(commit_of(&rejoined, 4));
    assert_eq!((broker.committed(ticket), stored(&broker)), (Err(GroupError::RebalanceInProgress), None));
}
