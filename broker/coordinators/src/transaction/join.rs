//! What a participant asks the coordinator of a transaction. Brokers exchange the postcard encoding, so never reorder fields.

use broker_core::service::transaction::{TransactionError, Txn, TxnProducer};
use raft_core::GroupId;
use serde::{Deserialize, Serialize};

/// The most participants that one call names, so that it fits into a frame.
pub const PARTICIPANTS_PER_CALL: usize = 8_192;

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
