//! The metadata of a small cluster, for unit tests.

use manager_metadata::testing::replicas;
use manager_metadata::{
    BrokerRegistration, Command, FeatureLevel, Metadata, Topic, TopicId, TopicKind, TopicName, TopicSettings,
};
use raft_core::{DiskId, LogIndex, NodeId, ReplicaId};
use raft_net::HostPort;

pub(crate) fn broker(id: u64) -> ReplicaId {
    ReplicaId::new(NodeId::new(id), DiskId::new(id.into()))
}

pub(crate) fn apply(metadata: &mut Metadata, command: Command) {
    let at = metadata.changed_at().next();
    metadata.apply(at, command);
    assert_eq!(metadata.changed_at(), at, "refused");
}

/// Brokers 1 to 4, and the topic `lines` with one partition on the first three.
pub(crate) fn cluster() -> Metadata {
    let mut metadata = Metadata::default();
    for id in 1..=4 {
        let address = HostPort::new("b", id as u16).expect("an address");
        apply(
            &mut metadata,
            Command::RegisterBroker(BrokerRegistration {
                replica: broker(id),
                kafka: address.clone(),
                peer: address,
                rack: None,
                knows: FeatureLevel::NEWEST,
            }),
        );
    }
    assert_eq!(metadata.changed_at(), LogIndex::new(4));
    let name = TopicName::new("lines").expect("a name");
    let kind = TopicKind::Records(TopicSettings::default());
    let partitions = vec![replicas(&[1, 2, 3])];
    apply(&mut metadata, Command::CreateTopic { name, id: TopicId::random(), kind, partitions });
    metadata
}

pub(crate) fn lines(metadata: &Metadata) -> &Topic {
    metadata.topic("lines").expect("the topic")
}
