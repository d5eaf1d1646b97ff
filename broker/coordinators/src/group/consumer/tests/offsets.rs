//! Commits with member epochs, and the life of offsets.

use broker_core::participant::{Begin, MarkerCount};
use broker_core::record::Offset;
use broker_core::service::ProducerIdentity;
use broker_core::service::transaction::Txn;

use super::*;
use crate::coordinator::LogTime;
use crate::group::RETENTION;

fn offset(name: &str, partition: u32) -> CommitOffsets {
    let offset = CommittedOffset { offset: Offset::new(7), leader_epoch: None, metadata: String::new() };
    let topics =
        vec![TopicOffsets { topic: topic(name), partitions: vec![(PartitionId::new(partition), offset)] }];
    CommitOffsets { group: group(), generation: None, member: None, instance: None, retention: None, topics }
}

fn by(member: &Consumer, name: &str, partition: u32) -> CommitOffsets {
    CommitOffsets {
        generation: Some(member.epoch),
        member: Some(MemberId::new(member.id)),
        ..offset(name, partition)
    }
}

impl Cluster {
    fn commit(&mut self, request: CommitOffsets) -> Result<(), GroupError> {
        let ticket = self.broker.start_commit(request);
        self.broker.committed(ticket)
    }

    fn commit_in_transaction(&mut self, request: CommitOffsets) -> Result<(), GroupError> {
        let txn = Txn { producer: ProducerIdentity { id: 1, epoch: 0 }, number: 0 };
        let (ticket, begin) = (self.broker.ticket(), Begin { txn, asked_at: MarkerCount(0) });
        self.broker.coordinator.commit_offsets(self.broker.now, ticket, request, Some(begin));
        self.broker.run();
        self.broker.committed(ticket)
    }

    fn request(&mut self, request: Request) -> Option<Reply> {
        let ticket = self.broker.ticket();
        self.broker.coordinator.handle(self.broker.now, ticket, request);
        self.broker.run();
        self.broker.replies.remove(&ticket)
    }

    fn topics_with_offsets(&self) -> Vec<String> {
        self.broker.store.offsets(&group()).iter().map(|it| it.topic.name.to_string()).collect()
    }

    fn expire(&mut self) {
        let now = LogTime::from_millis(self.broker.now.as_micros() / 1000);
        self.broker.coordinator.expire(self.broker.store.expirable(now, RETENTION, 10), RETENTION);
        self.broker.run();
    }
}

/// KIP-1251, KAFKA-20066
#[test]
fn a_commit_counts_from_the_epoch_in_which_the_member_got_the_partition() {
    let mut cluster = Cluster::new();
    let (mut ann, mut bob) = cluster.revoking();
    let (earlier, waiting) = (ann.clone(), bob.clone());
    assert_eq!(cluster.commit(by(&earlier, "lines", 3)), Ok(()), "before she gives it up");
    cluster.settle(&mut [&mut ann, &mut bob]);
    cluster.set_topic("lines", 6);
    cluster.settle(&mut [&mut ann, &mut bob]);
    cluster.take_over(Fate::Lost);
    let added = bob.owned.last().expect("a partition").1.as_u32();
    let later = Consumer { epoch: ann.epoch.next(), ..ann.clone() };
    for (request, is_accepted) in [
        (by(&earlier, "lines", 0), true),
        (by(&earlier, "lines", 3), false),
        (by(&waiting, "lines", 3), true),
        (by(&waiting, "lines", added), false),
        (by(&bob, "lines", added), true),
        (by(&later, "lines", 0), false),
        (CommitOffsets { generation: None, ..by(&ann, "lines", 0) }, false),
    ] {
        let expected = |error| if is_accepted { Ok(()) } else { Err(error) };
        assert_eq!(cluster.commit(request.clone()), expected(GroupError::StaleMemberEpoch), "{request:?}");
        assert_eq!(cluster.commit_in_transaction(request), expected(GroupError::StaleMemberEpoch));
    }
}

#[test]
fn only_a_transaction_commits_without_a_member_while_the_group_has_members() {
    let mut cluster = Cluster::new();
    let ann = cluster.alone();
    assert_eq!(cluster.commit(offset("lines", 0)), Err(GroupError::UnknownMember));
    assert_eq!(cluster.commit_in_transaction(offset("lines", 0)), Ok(()));
    assert_eq!(cluster.ask(ann.leaving()), Ok(None));
    assert_eq!(cluster.commit(by(&ann, "lines", 0)), Err(GroupError::UnknownMember));
    assert_eq!(cluster.commit(offset("lines", 0)), Ok(()));
    assert_eq!(cluster.described().state, GroupState::Empty);
}

#[test]
fn a_member_fetches_offsets_only_with_its_epoch() {
    let mut cluster = Cluster::new();
    let ann = cluster.alone();
    let check =
        |id, epoch| cluster.broker.coordinator.check_member_epoch(&group(), &MemberId::new(id), epoch);
    assert_eq!(check("ann", Some(ann.epoch)), Ok(()));
    assert_eq!(check("ann", Some(ann.epoch.next())), Err(GroupError::StaleMemberEpoch));
    assert_eq!(check("bob", Some(ann.epoch)), Err(GroupError::UnknownMember));
}

#[test]
fn the_offsets_of_an_idle_group_stay_as_long_as_it_reads_their_topics() {
    for (pattern, kept) in [(None, vec!["lines"]), (Some("x.*".to_owned()), vec!["old", "lines"])] {
        let mut cluster = Cluster::new();
        cluster.view.configs.consumer_session_timeout = 2 * RETENTION;
        let ann = cluster.join_with("ann", ConsumerHeartbeat { pattern, ..joining("") });
        assert_eq!(["lines", "old"].map(|name| cluster.commit(by(&ann, name, 0))), [Ok(()), Ok(())]);
        cluster.broker.pass(RETENTION + secs(24 * 3600));
        cluster.expire();
        assert_eq!(cluster.topics_with_offsets(), kept);
        let refused = Reply::GroupDeleted(Err(GroupError::NotEmpty));
        assert_eq!(cluster.request(Request::DeleteGroup(group())), Some(refused));

        assert_eq!(cluster.ask(ann.leaving()), Ok(None));
        cluster.broker.pass(RETENTION - secs(1));
        cluster.expire();
        assert_eq!(cluster.topics_with_offsets(), kept);
        cluster.broker.pass(secs(1));
        cluster.expire();
        assert_eq!((cluster.topics_with_offsets(), cluster.broker.coordinator.list()), (vec![], vec![]));
    }
}

#[test]
fn offsets_of_topics_that_a_name_or_a_pattern_finds_are_not_deleted() {
    let mut cluster = Cluster::new();
    let all = ["lines", "log", "old"];
    all[1..].iter().for_each(|name| cluster.set_topic(name, 1));
    let mut ann =
        cluster.join_with("ann", ConsumerHeartbeat { pattern: Some("lo.".to_owned()), ..joining("") });
    assert!(all.iter().all(|name| cluster.commit(by(&ann, name, 0)).is_ok()));
    let topics =
        all.map(|name| TopicPartitions { topic: topic(name), partitions: vec![PartitionId::new(0)] });
    for kept in [&all[..], &all[..2]] {
        let kept = kept.iter().map(|name| topic(name).name).collect();
        let reply = cluster.request(Request::DeleteOffsets(group(), topics.to_vec()));
        assert_eq!(reply, Some(Reply::OffsetsDeleted(Ok(kept))));
        cluster.settle(&mut [&mut ann]);
    }
    assert_eq!(cluster.topics_with_offsets(), ["log", "lines"]);
}

#[test]
fn an_empty_group_changes_its_protocol_with_its_offsets_and_a_deleted_one_starts_anew() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.commit(offset("lines", 0)), Ok(()));
    for _ in 0..2 {
        let ann = cluster.alone();
        cluster.take_over(Fate::Lost);
        assert_eq!(cluster.broker.coordinator.list()[0].group_type, GroupType::Consumer);
        assert_eq!(cluster.ask(ann.leaving()), Ok(None));

        let old = cluster.broker.stable(&["old"]).remove(0);
        assert!(old.generation > ann.epoch);
        cluster.take_over(Fate::Lost);
        assert_eq!(cluster.broker.coordinator.list()[0].group_type, GroupType::Classic);
        cluster.broker.pass(SESSION);
        assert_eq!(cluster.topics_with_offsets(), ["lines"]);
    }
    let ann = cluster.alone();
    assert_eq!(cluster.ask(ann.leaving()), Ok(None));
    assert_eq!(cluster.request(Request::DeleteGroup(group())), Some(Reply::GroupDeleted(Ok(()))));
    assert_eq!((cluster.topics_with_offsets(), cluster.broker.coordinator.list()), (vec![], vec![]));
    assert!(cluster.alone().epoch < ann.epoch);
}

#[test]
fn an_offset_for_a_deleted_topic_does_not_land_on_a_new_one_with_its_name() {
    let mut cluster = Cluster::new();
    cluster.set_topic("other", 1);
    let mut ann =
        cluster.join_with("ann", ConsumerHeartbeat { topics: names(&["lines", "other"]), ..joining("ann") });
    cluster.settle(&mut [&mut ann]);
    let reborn = GroupTopic { id: topic("reborn").id, ..topic("lines") };
    cluster.set_topic("lines", 0);
    cluster.view.topics.push(KnownTopic { topic: reborn.clone(), partitions: 4 });
    let commit = |ann: &Consumer| {
        let mut request = by(ann, "lines", 0);
        request.topics[0].topic = reborn.clone();
        request.topics.extend(offset("other", 0).topics);
        request
    };
    cluster.assign();
    assert_eq!(cluster.commit(commit(&ann)), Ok(()), "before she hears of the deletion");
    cluster.beat(&mut ann);
    assert_eq!(ann.owned, partitions("other", [0]));
    assert_eq!(cluster.commit(commit(&ann)), Ok(()), "while she gives the partitions up");
    assert_eq!(cluster.commit_in_transaction(commit(&ann)), Ok(()));
    assert_eq!(cluster.topics_with_offsets(), ["other"]);
    assert_eq!(cluster.broker.store.unstable(&group()), Vec::from_iter(partitions("other", [0])));

    cluster.settle(&mut [&mut ann]);
    assert_eq!(cluster.commit(commit(&ann)), Ok(()));
    assert_eq!(cluster.topics_with_offsets(), ["other", "lines"]);
}
