//! Receipt handles: a receipt of our own API, a dot, and a seal.
//!
//! In a standard queue, a delete finishes the message at the receipt's offset. So the seal is a checksum of the
//! receipt, of the topic's id and of the cluster's [history](broker_core::service::Catalog::history). A recreated
//! queue, a restored queue and a standby's copy each have their own topic id. The seal is no secret: the ACLs decide
//! who may delete.

use broker_gateway::Gateway;
use broker_gateway::leases::Receipt;
use data_encoding::HEXLOWER;
use manager_metadata::TopicId;
use md5::{Digest, Md5};

/// Writes and reads the handles of one queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Handles {
    topic: TopicId,
    history: u64,
}

/// Why a text is no handle of this queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InvalidHandle {
    Malformed,
    /// It was changed, or belongs to another queue or to another history of this queue.
    Foreign,
}

impl Handles {
    pub(super) fn of(gateway: &Gateway, topic: TopicId) -> Self {
        Self { topic, history: gateway.backend.history() }
    }

    pub(super) fn write(&self, receipt: Receipt) -> String {
        let receipt = receipt.text();
        let seal = self.seal(&receipt);
        receipt + "." + &seal
    }

    pub(super) fn read(&self, handle: &str) -> Result<Receipt, InvalidHandle> {
        let (text, seal) = handle.rsplit_once('.').ok_or(InvalidHandle::Malformed)?;
        let receipt = Receipt::parse(text).ok_or(InvalidHandle::Malformed)?;

        if seal == self.seal(text) { Ok(receipt) } else { Err(InvalidHandle::Foreign) }
    }

    fn seal(&self, receipt: &str) -> String {
        let md5 = Md5::new().chain_update(self.topic.as_uuid()).chain_update(self.history.to_be_bytes());
        HEXLOWER.encode(&md5.chain_update(receipt).finalize()[..8])
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_handle_is_valid_only_unchanged_and_in_its_own_topic_and_history() {
        let handles = Handles { topic: TopicId::new(Uuid::from_u128(1)), history: 0 };
        let receipt = Receipt::parse("00000000.0.41.7.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0").expect("a receipt");
        let handle = handles.write(receipt);
        assert_eq!(handles.read(&handle), Ok(receipt));

        assert_eq!(handles.read(&handle.replace(".41.", ".42.")), Err(InvalidHandle::Foreign));
        assert_eq!(Handles { history: 1, ..handles }.read(&handle), Err(InvalidHandle::Foreign));
        let other = Handles { topic: TopicId::new(Uuid::from_u128(2)), ..handles };
        assert_eq!(other.read(&handle), Err(InvalidHandle::Foreign));
        assert!((0..handle.len()).all(|length| handles.read(&handle[..length]).is_err()));
    }
}
