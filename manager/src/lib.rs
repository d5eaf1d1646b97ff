//! The control plane of Flotilla: which brokers, topics and users there are, and where each partition belongs.
//!
//! This [`Metadata`] is the state of one Raft group. Three or five managers vote in it, and every broker follows it as a
//! learner. So each process has all of it in memory, and no second protocol carries it. Managers hold no records, and
//! choose no leaders: each partition elects its own.
//!
//! # Example
//!
//! The decisions do no I/O, so you can try them without a cluster. Four brokers register, and share a topic:
//!
//! ```
//! use manager::metadata::{BrokerRegistration, Command, FeatureLevel, TopicKind};
//! use manager::{Metadata, TopicId, TopicName, placement};
//! use raft_core::{DiskId, NodeId, ReplicaId};
//! use raft_net::HostPort;
//!
//! let mut metadata = Metadata::default();
//! let live = [1, 2, 3, 4].map(NodeId::new);
//! for id in live {
//!     let broker = BrokerRegistration {
//!         replica: ReplicaId::new(id, DiskId::new(id.as_u64().into())),
//!         kafka: HostPort::new(format!("broker-{id}"), 9092)?,
//!         peer: HostPort::new(format!("broker-{id}"), 7001)?,
//!         rack: None,
//!         knows: FeatureLevel::NEWEST,
//!     };
//!     metadata.apply(metadata.changed_at().next(), Command::RegisterBroker(broker));
//! }
//!
//! // The proposer draws the id and places 8 partitions of 3 replicas. So all nodes apply the same command.
//! let create = Command::CreateTopic {
//!     name: TopicName::new("orders")?,
//!     id: TopicId::random(),
//!     kind: TopicKind::Records(Default::default()),
//!     partitions: placement::place(8, 3, &metadata.candidates(&live), 0)?,
//! };
//! metadata.apply(metadata.changed_at().next(), create);
//!
//! for broker in metadata.candidates(&live) {
//!     assert_eq!((broker.load.replicas, broker.load.leaders), (6, 2));
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Where to read
//!
//! | to learn | read |
//! |---|---|
//! | what is replicated, and how partitions are placed | [`metadata`], a crate of its own |
//! | how a manager starts | [`serve`] |
//! | what it does by itself: reassignments and upgrades | [`controller`] |
//! | what operators see | [`status`], [`events`], [`console`] |
//! | what they can request, and who may | [`admin`] |
#![forbid(unsafe_code)]

pub mod admin;
pub mod cli;
pub mod console;
pub mod controller;
pub mod events;
pub mod migrate;
pub mod repair;
pub mod serve;
pub mod status;

pub use manager_metadata as metadata;
pub use manager_metadata::{
    BrokerId, ManagerClient, Metadata, MetadataMachine, MetadataView, PartitionId, TopicId, TopicName,
    placement,
};
