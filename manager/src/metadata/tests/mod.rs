//! Every command and every refusal, and the invariants after any sequence of commands.

mod access;
mod assignments;
mod configs;
mod encoding;
mod levels;
mod nodes;
mod properties;
pub(crate) mod recovery;
mod topics;

use raft_core::{DiskId, LogIndex, NodeId, ReplicaId};
use raft_net::HostPort;
use uuid::Uuid;

use super::*;

/// What the broker of [`register`] says about itself.
pub(crate) fn introduction(id: u64) -> Introduction {
    let address = |base: u16| HostPort::new("127.0.0.1", base + id as u16).unwrap();
    Introduction {
        replica: ReplicaId::new(NodeId::new(id), disk(id)),
        kafka: address(9091),
        peer: address(7000),
        rack: None,
        knows: FeatureLevel::FIRST,
    }
}

/// The disk of the broker of [`register`].
pub(crate) fn disk(id: u64) -> DiskId {
    DiskId::new(0xd15c_0000 + u128::from(id))
}

/// Registers broker `id`, at most 1000.
pub(crate) fn register(id: u64) -> Command {
    Command::RegisterBroker(introduction(id))
}

/// These brokers, the preferred leader first.
pub(crate) fn replicas(ids: &[u64]) -> Replicas {
    Replicas::new(ids.iter().copied().map(NodeId::new).collect()).unwrap()
}

pub(crate) fn topic_id(id: u128) -> TopicId {
    TopicId::new(Uuid::from_u128(id))
}

fn name(name: &str) -> TopicName {
    TopicName::new(name).unwrap()
}

/// Creates a topic for records with the given brokers per partition.
pub(crate) fn create(name: &str, id: u128, brokers: &[&[u64]]) -> Command {
    create_with(name, id, TopicKind::Records(TopicSettings::default()), brokers)
}

pub(crate) fn create_with(topic: &str, id: u128, kind: TopicKind, brokers: &[&[u64]]) -> Command {
    let partitions = brokers.iter().map(|ids| replicas(ids)).collect();
    Command::CreateTopic { name: name(topic), id: topic_id(id), kind, partitions }
}

/// Deletes a topic by name.
pub(crate) fn delete(topic: &str) -> Command {
    Command::DeleteTopic { topic: TopicRef::Name(name(topic)) }
}

/// The state after these commands, the first at index 1.
pub(crate) fn apply_all(commands: &[Command]) -> Metadata {
    let mut metadata = Metadata::default();
    for (index, command) in (1..).zip(commands) {
        metadata.apply(LogIndex::new(index), command.clone());
        assert_eq!(metadata.check_invariants(), Ok(()), "after {command:?}");
    }
    metadata
}

/// Applies a command, and checks all rules.
fn apply(metadata: &mut Metadata, command: Command) -> Response {
    let at = metadata.changed_at().next();
    let response = metadata.apply(at, command);
    assert_eq!(metadata.check_invariants(), Ok(()));
    response
}

/// Applies a command that must change nothing.
fn refuse(metadata: &Metadata, command: Command) -> Response {
    let mut after = metadata.clone();
    let response = apply(&mut after, command);
    assert_eq!(after, *metadata, "a refused command changed something");
    response
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
