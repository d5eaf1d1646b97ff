//! Commands and states for the tests of this crate and of those above it.

use raft_core::{DiskId, LogId, LogIndex, NodeId, ReplicaId, Term};
use raft_net::HostPort;
use uuid::Uuid;

use crate::state::*;

/// What the broker of [`register`] says about itself.
pub fn registration(id: u64) -> BrokerRegistration {
    let address = |base: u16| HostPort::new("127.0.0.1", base + id as u16).unwrap();
    BrokerRegistration {
        replica: ReplicaId::new(NodeId::new(id), disk(id)),
        kafka: address(9091),
        peer: address(7000),
        rack: None,
        knows: FeatureLevel::FIRST,
    }
}

/// The disk of the broker of [`register`].
pub fn disk(id: u64) -> DiskId {
    DiskId::new(0xd15c_0000 + u128::from(id))
}

/// Registers broker `id`, at most 1000.
pub fn register(id: u64) -> Command {
    Command::RegisterBroker(registration(id))
}

/// Registers broker `id` with this host in its address for other nodes.
pub fn register_on(id: u64, host: &str) -> Command {
    let peer = HostPort::new(host, 7000 + id as u16).unwrap();
    Command::RegisterBroker(BrokerRegistration { peer, ..registration(id) })
}

/// These brokers, the preferred leader first.
pub fn replicas(ids: &[u64]) -> Replicas {
    Replicas::new(ids.iter().copied().map(NodeId::new).collect()).unwrap()
}

/// The topic id with this number.
pub fn topic_id(id: u128) -> TopicId {
    TopicId::new(Uuid::from_u128(id))
}

/// A valid topic name.
pub fn name(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

/// Creates a topic for records with the given brokers per partition.
pub fn create(name: &str, id: u128, brokers: &[&[u64]]) -> Command {
    create_with(name, id, TopicKind::Records(TopicSettings::default()), brokers)
}

/// Like [`create`], for any kind of topic.
pub fn create_with(topic: &str, id: u128, kind: TopicKind, brokers: &[&[u64]]) -> Command {
    let partitions = brokers.iter().map(|ids| replicas(ids)).collect();
    Command::CreateTopic { name: name(topic), id: topic_id(id), kind, partitions }
}

/// Deletes a topic by name.
pub fn delete(topic: &str) -> Command {
    Command::DeleteTopic { topic: TopicRef::Name(name(topic)) }
}

/// The state after these commands, the first at index 1.
pub fn apply_all(commands: &[Command]) -> Metadata {
    let mut metadata = Metadata::default();
    for (index, command) in (1..).zip(commands) {
        metadata.apply(LogIndex::new(index), command.clone());
        assert_eq!(metadata.check_invariants(), Ok(()), "after {command:?}");
    }
    metadata
}

/// Applies a command, and checks all rules.
pub fn apply(metadata: &mut Metadata, command: Command) -> Response {
    let at = metadata.changed_at().next();
    let response = metadata.apply(at, command);
    assert_eq!(metadata.check_invariants(), Ok(()));
    response
}

/// Brokers 1 to 3, of which none has confirmed the recovery.
pub fn recovered() -> Metadata {
    let mut metadata = cluster_at(FeatureLevel::RECOVERY);
    apply_noop(&mut metadata, RECOVERY_TERM.as_u64());
    metadata
}

pub(crate) const RECOVERY_TERM: Term = Term::new(1_234_567);

/// Brokers 1 to 3 in a cluster of this level.
pub fn cluster_at(level: FeatureLevel) -> Metadata {
    let manager = NodeId::new(101);
    let mut commands = vec![Command::RegisterManager { manager, knows: level }];
    commands.extend(
        (1..=3).map(|id| Command::RegisterBroker(BrokerRegistration { knows: level, ..registration(id) })),
    );
    commands.push(Command::RaiseLevel { to: level, managers: vec![manager] });
    apply_all(&commands)
}

pub(crate) fn apply_noop(metadata: &mut Metadata, term: u64) {
    metadata.end_entry(LogId::new(Term::new(term), metadata.changed_at().next()));
    assert_eq!(metadata.check_invariants(), Ok(()));
}

/// The metadata after these commands, in a cluster with the newest feature level and the brokers 1 to `brokers`.
pub fn newest_cluster(brokers: u64, commands: &[Command]) -> Metadata {
    let knows = FeatureLevel::NEWEST;
    let manager = NodeId::new(101);
    let mut all = vec![
        Command::RegisterManager { manager, knows },
        Command::RaiseLevel { to: knows, managers: vec![manager] },
    ];

    let broker = |id| Command::RegisterBroker(BrokerRegistration { knows, ..registration(id) });
    all.extend((1..=brokers).map(broker));
    all.extend_from_slice(commands);
    apply_all(&all)
}
