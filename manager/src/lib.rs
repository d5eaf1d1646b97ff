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
//! use manager::metadata::{Command, FeatureLevel, Introduction, TopicKind};
//! use manager::{Metadata, TopicId, TopicName, placement};
//! use raft_core::{DiskId, NodeId, ReplicaId};
//! use raft_net::HostPort;
//!
//! let mut metadata = Metadata::default();
//! let live = [1, 2, 3, 4].map(NodeId::new);
//! for id in live {
//!     let broker = Introduction {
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
//! In a cluster, [`ManagerClient`] sends such commands through the log, a [`MetadataMachine`] applies them on each node, and
//! the rest of the process reads its [`MetadataView`]. A view can be old: call [`ManagerClient::read_current`] before you do
//! something that cannot be undone.
//!
//! # Where to read
//!
//! | to learn | read |
//! |---|---|
//! | what is replicated, and its rules | [`metadata`], then [`machine`] and [`client`] |
//! | where new partitions go | [`placement`], [`racks`] |
//! | what happens when a broker is lost, drains or joins | [`restore`] |
//! | how a node starts, and how versions mix | [`serve`], [`join`], [`upgrade`] |
//! | what operators see | [`status`], [`report`], [`lists`], [`events`], [`metrics`], [`console`] |
//! | what they can ask for, and who may | [`admin`], [`http`], [`login`], [`guard`] |
//! | what the programs `manager` and `broker` share | [`input`], [`output`], [`process`], [`recover`], [`table`], [`trust`] |
#![forbid(unsafe_code)]

pub mod admin;
pub mod client;
pub mod console;
mod cut_off;
pub mod events;
pub mod guard;
pub mod http;
pub mod input;
pub mod join;
pub mod lists;
pub mod login;
pub mod machine;
pub mod manual;
pub mod metadata;
pub mod metrics;
pub mod migrate;
pub mod output;
pub mod placement;
pub mod process;
pub mod racks;
pub mod ready;
pub mod recover;
pub mod report;
pub mod restore;
pub mod rounds;
pub mod serve;
pub mod status;
pub mod table;
pub mod trust;
pub mod upgrade;

pub use client::ManagerClient;
pub use machine::{MetadataMachine, MetadataView};
pub use metadata::{BrokerId, Metadata, PartitionId, TopicId, TopicName};
