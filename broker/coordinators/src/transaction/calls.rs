//! What coordinators and participants ask of each other. Brokers exchange the postcard encoding, so never reorder variants or
//! fields.

use broker_core::service::share::ShareProgress;
use broker_core::service::transaction::{Marker, TransactionError, Txn, TxnProducer};
use broker_core::share::SharePolicy;
use bytes::Bytes;
use raft_core::{GroupId, LogIndex};
use serde::{Deserialize, Serialize};

use crate::coordinator::encode;

/// The most participants that one call names, so that it fits into a frame.
pub const PARTICIPANTS_PER_CALL: usize = 8_192;

/// A request from one broker to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// To the coordinator.
    Join(Join),
    /// To the leader of these participants.
    Mark {
        /// How the transaction has ended.
        marker: Marker,
        /// Their Raft groups.
        participants: Vec<GroupId>,
    },
    /// From the coordinator of a share group to a leader. From feature level 9 on.
    ShareProgress(ProgressQuestion),
    /// From the leader of a share-partition that cannot reach the managers, to any broker: the current configs of the share
    /// groups with these numbers. From feature level 10 on.
    ShareConfigs(Vec<u64>),
}

/// The configs of a share group, as the managers have confirmed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedConfigs {
    /// What the leader of a share-partition works by.
    pub policy: SharePolicy,
    /// `errors.deadletterqueue.topic.name`
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`
    pub copies_dead_letters: bool,
}

/// Asks how far a share group has come in some partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgressQuestion {
    /// The name of the share group.
    pub group: String,
    /// The leader's metadata must be at least this new.
    pub changed_at: LogIndex,
    /// The Raft groups of the partitions.
    pub partitions: Vec<GroupId>,
}

/// Asks whether participants belong to a producer's open transaction (KIP-890 part 1). In protocol V2, adds them (part 2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// The producer.
    pub producer: TxnProducer,
    /// Their Raft groups.
    pub participants: Vec<GroupId>,
}

/// The answer to a [`Join`]. It was true at some moment after the question was sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// The open transaction.
    pub txn: Txn,
    /// The participants that are not on its list, sorted. All others will get a marker.
    pub outside: Vec<GroupId>,
}

impl Joined {
    /// The transaction, if this participant belongs to it.
    ///
    /// # Errors
    /// [`TransactionError::InvalidState`] if it does not.
    pub fn txn_of(&self, participant: GroupId) -> Result<Txn, TransactionError> {
        if self.outside.binary_search(&participant).is_ok() {
            Err(TransactionError::InvalidState)
        } else {
            Ok(self.txn)
        }
    }
}

/// The response to a [`Call`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// To [`Call::Join`].
    Joined(Result<Joined, TransactionError>),
    /// To [`Call::Mark`]: the participants that have committed the marker.
    Marked(Vec<GroupId>),
    /// To [`Call::ShareProgress`], in its order: `None` for a partition that the broker does not lead.
    ShareProgress(Vec<Option<ShareProgress>>),
    /// To [`Call::ShareConfigs`], in its order: `None` if the managers have not answered.
    ShareConfigs(Option<Vec<ConfirmedConfigs>>),
}

impl Call {
    /// Encodes the call.
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes a call; `None` if this version does not know it.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl Response {
    /// Encodes the response.
    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes a response; `None` if this version does not know it.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}
