//! One problem of the cluster as a value, so that no program has to read its text.

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

/// Something that is wrong. The names of the fields and kinds are a contract, and the text is not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// What is wrong.
    pub kind: ProblemKind,
    /// The broker that the problem is about, if it is about one broker.
    pub broker: Option<u64>,
    /// The problem and its remedy, for people.
    pub text: String,
}

/// The kinds of problems. A later version may add more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// A manager is unhealthy or down, or a node does not follow the metadata.
    Metadata,
    /// A broker has stopped a replica.
    ReplicaStopped,
    /// The only replica of a partition cannot read some records.
    DamagedRecords,
    /// Partitions have no leader.
    NoLeader,
    /// A disk is too full for records.
    DiskFull,
    /// A broker is unavailable.
    BrokerDown,
    /// The replicas of a lost or draining broker wait for other brokers.
    MoveBlocked,
    /// The replicas of a lost or draining broker fit on no other disk.
    NoSpaceForCopy,
    /// Copies to a broker do not grow.
    CopyStuck,
    /// A client or the cluster has reached a limit.
    LimitReached,
    /// A broker has stopped the compaction of partitions.
    CompactionStopped,
    /// A node reports a problem of its own, for example with its certificate or with the bucket.
    Reported,
    /// A node of another cluster calls the managers.
    ForeignNode,
    /// Replicas are catching up.
    UnderReplicated,
    /// Partitions hold one election after another.
    RepeatedElections,
    /// A deny ACL is for a certificate subject that is no client's user name.
    IneffectiveAcl,
    /// A kind of a later version.
    #[serde(other)]
    Unknown,
}

impl ProblemKind {
    pub(super) fn of_cluster(self, text: String) -> Problem {
        Problem { kind: self, broker: None, text }
    }

    pub(super) fn of_broker(self, broker: NodeId, text: String) -> Problem {
        Problem { kind: self, broker: Some(broker.as_u64()), text }
    }
}

impl Problem {
    /// Whether this problem can keep the replicas of a draining broker from moving.
    pub fn blocks_drain_of(&self, broker: NodeId) -> bool {
        use ProblemKind as Kind;

        match self.kind {
            Kind::NoSpaceForCopy | Kind::MoveBlocked | Kind::DamagedRecords => {
                self.broker == Some(broker.as_u64())
            }
            Kind::Metadata
            | Kind::ReplicaStopped
            | Kind::NoLeader
            | Kind::DiskFull
            | Kind::BrokerDown
            | Kind::CopyStuck
            | Kind::Unknown => true,
            Kind::LimitReached
            | Kind::CompactionStopped
            | Kind::Reported
            | Kind::ForeignNode
            | Kind::IneffectiveAcl
            | Kind::RepeatedElections
            | Kind::UnderReplicated => false,
        }
    }
}
