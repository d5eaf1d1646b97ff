//! Logs and snapshots that no coordinator writes.

use std::sync::LazyLock;
use std::time::Duration;

use broker_core::participant::{Begin, MarkerCount};
use broker_core::record::{LeaderEpoch, Offset};
use broker_core::service::ProducerIdentity;
use broker_core::service::group::*;
use broker_core::service::transaction::{Marker, Txn};
use broker_core::testing::edits::edited;
use bytes::Bytes;
use manager_metadata::{PartitionId, TopicId, TopicName};
use raft_core::{LogId, LogIndex, Term, Time};
use raft_net::{Body, LogMachine};

use super::store::{Command, Entry, Membership, StoredGeneration, StoredMember};
use super::{GroupCoordinator, GroupMachine, GroupReader, Settings};
use crate::coordinator::{Coordinator, LogTime};

/// An entry with each command.
static ENTRIES: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let group = || GroupName::new("g");
    let topic = GroupTopic {
        id: TopicId::new(uuid::Uuid::from_u128(7)),
        name: TopicName::new("lines").expect("a name"),
    };
    let partition = PartitionId::new(1);
    let committed = CommittedOffset { offset: Offset::new(9), leader_epoch: None, metadata: "m".to_owned() };
    let member = StoredMember {
        id: MemberId::new("a"),
        instance: Some(InstanceId::new("i")),
        client_id: "c".to_owned(),
        client_host: "h".to_owned(),
        session_timeout: Duration::from_secs(6),
        rebalance_timeout: Duration::from_secs(60),
        // Version 0, and the topic "lines".
        metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x05lines"),
        assignment: Bytes::from_static(b"all"),
    };
    let generation = StoredGeneration {
        generation: Generation::ZERO.next(),
        protocol_type: Some(ProtocolType::new(ProtocolType::CONSUMER)),
        membership: Some(Membership {
            protocol: ProtocolName::new("range"),
            leader: MemberId::new("a"),
            members: vec![member],
        }),
    };
    let offsets = TopicOffsets { topic: topic.clone(), partitions: vec![(partition, committed)] };
    let txn = Txn { producer: ProducerIdentity { id: 1, epoch: 0 }, number: 0 };
    let commands = [
        Command::CommitTxnOffsets {
            group: group(),
            begin: Begin { txn, asked_at: MarkerCount(0) },
            topics: vec![offsets.clone()],
        },
        Command::EndTxn(Marker { txn, commit: true, epoch: 0 }),
        Command::CommitOffsets { group: group(), retention: None, topics: vec![offsets] },
        Command::StoreGeneration { group: group(), generation },
        Command::Expire { groups: vec![group()], retention: Duration::from_secs(1) },
        Command::ForgetTopics { topics: vec![topic.id] },
        Command::DeleteOffsets {
            group: group(),
            topics: vec![TopicPartitions { topic, partitions: vec![partition] }],
        },
        Command::DeleteGroup { group: group() },
    ];
    let epoch = LeaderEpoch::from_term(Term::new(1));
    let entry = |command| Entry { epoch, at: LogTime::from_millis(1000), command }.to_bytes();
    commands.into_iter().map(entry).collect()
});

/// Feeds a replica with entries and snapshots: for each one a number for its kind, and edits of something valid.
///
/// # Panics
/// If the replica accepts a snapshot or an entry, and encodes it otherwise.
pub fn groups(input: &[u8]) {
    let (mut machine, mut reader) = GroupMachine::new();
    let (mut rest, mut index) = (input, LogIndex::ZERO);
    while let Some((kind, edits)) = rest.split_first() {
        let entry = ENTRIES.get(usize::from(*kind) % (ENTRIES.len() + 1));
        let mut bytes = entry.map_or_else(|| snapshot(&machine), |entry| entry.to_vec());
        rest = edited(&mut bytes, edits);
        if entry.is_some() {
            if let Some(entry) = Entry::from_bytes(&bytes) {
                assert_eq!(Entry::from_bytes(&entry.to_bytes()), Some(entry));
            }
            index = index.next();
            let _ = machine.apply(LogId::new(Term::new(1), index), &Body::Batch(bytes.into()));
        } else {
            let (mut other, its_reader) = GroupMachine::new();
            if other.restore(&mut bytes.as_slice()).is_ok() {
                (machine, reader) = (other, its_reader);
                let own = snapshot(&machine);
                machine.restore(&mut own.as_slice()).expect("its own snapshot");
                assert_eq!(snapshot(&machine), own);
            }
        }
        read(&reader);
    }
}

fn snapshot(machine: &GroupMachine) -> Vec<u8> {
    let mut state = Vec::new();
    machine.snapshot().expect("a snapshot")(&mut state).expect("a vector takes everything");
    state
}

/// Reads the state in every way that a new coordinator has.
fn read(reader: &GroupReader) {
    reader.read(|store| {
        assert!(store.is_sound());
        let mut coordinator =
            GroupCoordinator::load(Settings::dev(), LeaderEpoch::default(), Time::ZERO, store);
        let names: Vec<GroupName> = coordinator.list().into_iter().map(|listed| listed.group).collect();
        for group in names {
            let _ = (coordinator.describe(&group), store.fetch(&group, None), store.producers());
        }
        let _ = store.expirable(LogTime::from_millis(u64::MAX), Duration::from_secs(1), 10);
        if let Some(deadline) = coordinator.next_deadline() {
            coordinator.tick(deadline);
            while coordinator.next_output().is_some() {}
        }
    });
}
