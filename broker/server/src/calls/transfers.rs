//! Joins the parts of batches that are too large for one call.

use std::collections::HashMap;
use std::sync::Arc;

use broker_coordinators::calls::BatchPart;
use broker_core::record::MAX_BATCH_BYTES;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::NodeId;

/// The batches of several parts that are under way: one to each other broker, and one from each.
#[derive(Default)]
pub(crate) struct Transfers {
    sending: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<()>>>>,
    receiving: Mutex<HashMap<NodeId, Vec<u8>>>,
}

impl Transfers {
    pub(super) async fn turn(&self, to: NodeId) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = self.sending.lock().entry(to).or_default().clone();
        turn.lock_owned().await
    }

    /// Returns the whole batch after its last part. Its CRC shows whether the parts belong together.
    pub(super) fn take(&self, from: NodeId, part: BatchPart) -> Result<Option<Bytes>, String> {
        if part.at == 0 && part.is_last {
            return Ok(Some(part.bytes));
        }
        let mut receiving = self.receiving.lock();
        let mut batch = receiving.remove(&from).filter(|_| part.at > 0).unwrap_or_default();
        if batch.len() != part.at || part.at > MAX_BATCH_BYTES {
            return Err("a part of the batch is missing".to_owned());
        }
        batch.extend_from_slice(&part.bytes);
        if part.is_last {
            return Ok(Some(batch.into()));
        }
        receiving.insert(from, batch);
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::GroupId;

    use super::*;

    #[test]
    fn a_batch_is_put_together_only_from_consecutive_parts_of_one_broker() {
        let transfers = Transfers::default();
        let take = |from, at, is_last, bytes: &'static str| {
            transfers.take(
                NodeId::new(from),
                BatchPart { group: GroupId::new(1, 1), at, is_last, bytes: bytes.into() },
            )
        };
        assert_eq!(take(1, 0, false, "abandoned"), Ok(None));
        assert_eq!(take(1, 0, false, "ab"), Ok(None));
        assert_eq!(take(1, 0, true, "small"), Ok(Some("small".into())));
        assert!(take(2, 2, true, "xy").is_err());
        assert_eq!(take(1, 2, true, "cd"), Ok(Some("abcd".into())));
        assert!(take(1, 4, true, "ef").is_err());
    }
}
